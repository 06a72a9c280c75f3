// Preloaded into a node: reads of blob files take $DELAY_US. Each one adds a line to the file $READS, and waits
// for as long as the file $HOLD exists. A line has the number of such reads that are in progress.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static _Atomic int in_progress;

static void wait_for_disk(int fd) {
  char link[32], path[4096] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  if (readlink(link, path, sizeof path - 1) <= 0 || !strstr(path, ".blob")) return;
  FILE *reads = fopen(getenv("READS"), "a");
  fprintf(reads, "%d\n", ++in_progress);
  fclose(reads);
  do usleep(atoi(getenv("DELAY_US")));
  while (access(getenv("HOLD"), F_OK) == 0);
  --in_progress;
}

#define WRAP(name, parameters, arguments)                             \
  ssize_t name parameters {                                           \
    wait_for_disk(fd);                                                \
    return ((ssize_t(*) parameters)dlsym(RTLD_NEXT, #name))arguments; \
  }

WRAP(pread, (int fd, void *b, size_t n, off_t at), (fd, b, n, at))
WRAP(pread64, (int fd, void *b, size_t n, off64_t at), (fd, b, n, at))
