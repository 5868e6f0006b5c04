/*
 * A library for LD_PRELOAD that shifts the wall clock of a broker, as an operator or a wrong time server would.
 * Monotonic time and the dates of files stay correct.
 *
 * A process with the arguments `--config FOLDER/NAME` maps the file `$SHIFTED_CLOCKS/NAME`, and adds the 64-bit
 * number of milliseconds in it to each reading. All other processes keep the true time.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_S 1000000000LL

static const volatile int64_t *shift_ms;

/* glibc passes the arguments of main to constructors. */
__attribute__((constructor)) static void map_shift(int count, char **arguments) {
  const char *folder = getenv("SHIFTED_CLOCKS");
  for (int at = 1; folder != NULL && at + 1 < count; at++) {
    if (strcmp(arguments[at], "--config") != 0) continue;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", folder, basename(arguments[at + 1]));
    int file = open(path, O_RDONLY);
    void *mapped = mmap(NULL, sizeof *shift_ms, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) {
      fprintf(stderr, "shifted-clock: cannot map %s\n", path);
      exit(1);
    }
    close(file);
    shift_ms = mapped;
  }
}

int clock_gettime(clockid_t clock, struct timespec *now) {
  static int (*read_true)(clockid_t, struct timespec *);
  if (read_true == NULL) read_true = dlsym(RTLD_NEXT, "clock_gettime");
  int failed = read_true(clock, now);
  int is_wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
  if (failed || !is_wall || shift_ms == NULL) return failed;
  int64_t ns = now->tv_sec * NS_PER_S + now->tv_nsec + *shift_ms * 1000000;
  *now = (struct timespec){.tv_sec = ns / NS_PER_S, .tv_nsec = ns % NS_PER_S};
  return 0;
}

int gettimeofday(struct timeval *now, void *zone) {
  struct timespec exact;
  clock_gettime(CLOCK_REALTIME, &exact);
  *now = (struct timeval){.tv_sec = exact.tv_sec, .tv_usec = exact.tv_nsec / 1000};
  return 0;
}

time_t time(time_t *seconds) {
  struct timespec exact;
  clock_gettime(CLOCK_REALTIME, &exact);
  if (seconds != NULL) *seconds = exact.tv_sec;
  return exact.tv_sec;
}
