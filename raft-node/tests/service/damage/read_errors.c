// Preloaded into a node: reads of files below $BAD_DIR fail with EIO while the file $BAD_SWITCH exists.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int is_bad(int fd) {
  char link[32], path[4096] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  return readlink(link, path, sizeof path - 1) > 0 && strstr(path, getenv("BAD_DIR")) == path &&
         access(getenv("BAD_SWITCH"), F_OK) == 0;
}

#define WRAP(name, parameters, arguments)                             \
  ssize_t name parameters {                                           \
    if (is_bad(fd)) {                                                 \
      errno = EIO;                                                    \
      return -1;                                                      \
    }                                                                 \
    return ((ssize_t(*) parameters)dlsym(RTLD_NEXT, #name))arguments; \
  }

WRAP(read, (int fd, void *b, size_t n), (fd, b, n))
WRAP(pread, (int fd, void *b, size_t n, off_t at), (fd, b, n, at))
WRAP(pread64, (int fd, void *b, size_t n, off64_t at), (fd, b, n, at))
