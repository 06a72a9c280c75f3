/* Lets a program start whose allocator is jemalloc and whose clocks are those of libfaketime.
 *
 * libfaketime looks for the functions that it replaces when one of them is called first, and allocates memory
 * for that. If the first call comes from jemalloc, which is being initialised then, the program deadlocks.
 * So these two functions, which jemalloc calls there, are answered here until libfaketime is ready. This library
 * has to be preloaded before it, and is then initialised after it. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int (*next_gettime)(clockid_t, struct timespec *);
static int (*next_cond_init)(pthread_cond_t *, const pthread_condattr_t *);

int clock_gettime(clockid_t clock, struct timespec *now) {
  if (next_gettime) return next_gettime(clock, now);
  return (int)syscall(SYS_clock_gettime, clock, now);
}

int pthread_cond_init(pthread_cond_t *cond, const pthread_condattr_t *attributes) {
  if (next_cond_init) return next_cond_init(cond, attributes);
  /* The same as PTHREAD_COND_INITIALIZER. jemalloc passes no attributes. */
  memset(cond, 0, sizeof *cond);
  return 0;
}

__attribute__((constructor)) static void ready(void) {
  *(void **)&next_gettime = dlsym(RTLD_NEXT, "clock_gettime");
  *(void **)&next_cond_init = dlsym(RTLD_NEXT, "pthread_cond_init");
}
