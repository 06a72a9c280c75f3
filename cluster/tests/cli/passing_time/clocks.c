/* Lets time pass for a program: all its clocks are ahead by the seconds in the file that SKIPPED_SECONDS names.
 *
 * libfaketime can move the monotonic clocks too, but not the deadlines that Rust passes to futex(2). */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

/* The C library's function of this name. The allocator calls some of them before any constructor has run. */
#define NEXT(name) \
  ({ static __typeof__(name) *next; next ? next : (next = (__typeof__(name) *)dlsym(RTLD_NEXT, #name)); })

struct file {
  uint8_t slot;
  int64_t seconds[2];
};

static const struct file none = {1, {0, 0}};
static const volatile struct file *file = &none;

__attribute__((constructor)) static void map_file(void) {
  int descriptor = open(getenv("SKIPPED_SECONDS"), O_RDONLY);
  void *mapped = mmap(NULL, sizeof *file, PROT_READ, MAP_SHARED, descriptor, 0);
  if (mapped == MAP_FAILED) abort();
  close(descriptor);
  file = mapped;
}

static int64_t skipped(void) {
  return file->seconds[__atomic_load_n(&file->slot, __ATOMIC_ACQUIRE) - 1];
}

/* The deadline on the kernel's clock. */
static struct timespec real(const struct timespec *deadline) {
  time_t seconds = deadline->tv_sec - skipped();
  return (struct timespec){seconds < 0 ? 0 : seconds, deadline->tv_nsec};
}

int clock_gettime(clockid_t clock, struct timespec *now) {
  int result = NEXT(clock_gettime)(clock, now);
  int is_processor_time = clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
  if (result == 0 && !is_processor_time) now->tv_sec += skipped();
  return result;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
  int result = NEXT(gettimeofday)(now, zone);
  now->tv_sec += skipped();
  return result;
}

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
  struct timespec until = real(deadline);
  return NEXT(pthread_cond_timedwait)(condition, mutex, &until);
}

int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *mutex, clockid_t clock,
                           const struct timespec *deadline) {
  struct timespec until = real(deadline);
  return NEXT(pthread_cond_clockwait)(condition, mutex, clock, &until);
}

long syscall(long number, ...) {
  long argument[6];
  va_list given;
  va_start(given, number);
  for (int at = 0; at < 6; at++) argument[at] = va_arg(given, long);
  va_end(given);
  struct timespec until;
  if (number == SYS_futex && (argument[1] & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET && argument[3]) {
    until = real((const struct timespec *)argument[3]);
    argument[3] = (long)&until;
  }
  return NEXT(syscall)(number, argument[0], argument[1], argument[2], argument[3], argument[4], argument[5]);
}
