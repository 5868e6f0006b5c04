// Preloaded into a broker on Linux, to make its disk slow.
//
// The file that SLOWDISK names holds "DIRECTORY SYNC_MS WRITE_MS", or nothing. Below that directory, SYNC_MS delays
// fsync, fdatasync and writes with O_DSYNC, and WRITE_MS delays write, open and rename. Calls sleep side by side, which
// is kinder than a real disk. The file SLOWDISK_LOG lists the delayed calls of the main thread, Node's event loop.
//
// Connections leave from the loopback address SOURCE_ADDRESS, so that a proxy can tell which broker calls.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { SYNC, WRITE };
static __thread char directory[256];
static __thread long delays[2], read_at;

static void read_control(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
  long ms = now.tv_sec * 1000 + now.tv_nsec / 1000000;
  if (ms - read_at < 100 || !getenv("SLOWDISK")) return;
  read_at = ms;
  char text[300] = "";
  int fd = syscall(SYS_openat, AT_FDCWD, getenv("SLOWDISK"), O_RDONLY);
  if (fd >= 0) { syscall(SYS_read, fd, text, sizeof text - 1); close(fd); }
  if (sscanf(text, "%255s %ld %ld", directory, &delays[SYNC], &delays[WRITE]) != 3) delays[SYNC] = delays[WRITE] = 0;
}

static void delay(int kind, const char *call, int fd, const char *path) {
  int saved = errno;
  read_control();
  if (kind == WRITE && delays[SYNC] && fd >= 0 && fcntl(fd, F_GETFL) & O_DSYNC) delay(SYNC, call, fd, path);
  if (delays[kind]) {
    char link[40], target[400] = "", line[500];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (!path) path = readlink(link, target, sizeof target - 1) > 0 ? target : "";
    if (!strncmp(path, directory, strlen(directory))) {
      if (getenv("SLOWDISK_LOG") && gettid() == getpid()) {
        int log = syscall(SYS_openat, AT_FDCWD, getenv("SLOWDISK_LOG"), O_WRONLY | O_APPEND | O_CREAT, 0644);
        syscall(SYS_write, log, line, snprintf(line, sizeof line, "%s %.400s\n", call, path + strlen(directory)));
        close(log);
      }
      struct timespec left = {delays[kind] / 1000, delays[kind] % 1000 * 1000000};
      while (nanosleep(&left, &left) && errno == EINTR) {}
    }
  }
  errno = saved;
}

#define NEXT(name) static __typeof__(name) *next; if (!next) next = dlsym(RTLD_NEXT, #name)
#define WRAP(type, name, kind, fd, path, params, args) type name params { NEXT(name); delay(kind, #name, fd, path); return next args; }
#define OPEN(name) int name(const char *path, int flags, ...) { \
  NEXT(name); va_list rest; va_start(rest, flags); int mode = va_arg(rest, int); va_end(rest); \
  delay(WRITE, "open", -1, path); return next(path, flags, mode); }
WRAP(int, fsync, SYNC, fd, 0, (int fd), (fd))
WRAP(int, fdatasync, SYNC, fd, 0, (int fd), (fd))
WRAP(ssize_t, write, WRITE, fd, 0, (int fd, const void *b, size_t n), (fd, b, n))
WRAP(ssize_t, writev, WRITE, fd, 0, (int fd, const struct iovec *v, int n), (fd, v, n))
WRAP(ssize_t, pwrite, WRITE, fd, 0, (int fd, const void *b, size_t n, off_t at), (fd, b, n, at))
WRAP(ssize_t, pwrite64, WRITE, fd, 0, (int fd, const void *b, size_t n, off64_t at), (fd, b, n, at))
WRAP(int, rename, WRITE, -1, from, (const char *from, const char *to), (from, to))
OPEN(open)
OPEN(open64)

int connect(int fd, const struct sockaddr *to, socklen_t length) {
  NEXT(connect);
  const char *source = getenv("SOURCE_ADDRESS");
  struct sockaddr_in from = {.sin_family = AF_INET};
  if (source && to->sa_family == AF_INET && inet_aton(source, &from.sin_addr)) bind(fd, (struct sockaddr *)&from, sizeof from);
  return next(fd, to, length);
}
