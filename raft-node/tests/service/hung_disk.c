// Preloaded into a node: calls on files below $HUNG_DIR wait while the file $HUNG_SWITCH exists.
// Only durable writes do, unless $HUNG_CALLS is "all".
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int is_hung(int is_durable) {
  return (is_durable || strcmp(getenv("HUNG_CALLS"), "all") == 0) &&
         access(getenv("HUNG_SWITCH"), F_OK) == 0;
}

static void wait_at(const char *path, int is_durable) {
  while (strstr(path, getenv("HUNG_DIR")) == path && is_hung(is_durable)) usleep(20000);
}

static void wait_on(int fd, int is_durable) {
  if (!is_hung(is_durable)) return;
  char link[32], path[4096] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  if (readlink(link, path, sizeof path - 1) > 0) wait_at(path, is_durable);
}

#define WRAP(type, name, parameters, arguments, wait)             \
  type name parameters {                                          \
    wait;                                                         \
    return ((type(*) parameters)dlsym(RTLD_NEXT, #name))arguments; \
  }

WRAP(int, fsync, (int fd), (fd), wait_on(fd, 1))
WRAP(int, fdatasync, (int fd), (fd), wait_on(fd, 1))
WRAP(ssize_t, pwrite64, (int fd, const void *b, size_t n, off64_t at), (fd, b, n, at),
     wait_on(fd, fcntl(fd, F_GETFL) & O_DSYNC))
WRAP(ssize_t, pwrite, (int fd, const void *b, size_t n, off_t at), (fd, b, n, at), wait_on(fd, 0))
WRAP(ssize_t, pread64, (int fd, void *b, size_t n, off64_t at), (fd, b, n, at), wait_on(fd, 0))
WRAP(ssize_t, pread, (int fd, void *b, size_t n, off_t at), (fd, b, n, at), wait_on(fd, 0))
WRAP(ssize_t, write, (int fd, const void *b, size_t n), (fd, b, n), wait_on(fd, 0))
WRAP(ssize_t, read, (int fd, void *b, size_t n), (fd, b, n), wait_on(fd, 0))
WRAP(char *, realpath, (const char *path, char *out), (path, out), wait_at(path, 0))
WRAP(int, rename, (const char *path, const char *to), (path, to), wait_at(path, 0))
WRAP(int, unlink, (const char *path), (path), wait_at(path, 0))
