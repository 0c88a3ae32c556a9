/* Simulates the suspension of a machine. Loaded with LD_PRELOAD, it subtracts the
 * milliseconds in the file $SUSPENDED from the program's monotonic clock. To suspend the
 * program, stop it, add the time to the file, and continue it. */
#define _GNU_SOURCE

#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *suspended_ms;

__attribute__((constructor)) static void begin(void)
{
    const char *path = getenv("SUSPENDED");
    int fd = path == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC);
    void *map =
            fd < 0 ? MAP_FAILED : mmap(NULL, sizeof(*suspended_ms), PROT_READ, MAP_SHARED, fd, 0);

    if (map == MAP_FAILED) {
        abort();
    }
    (void)close(fd);
    suspended_ms = map;
}

int clock_gettime(clockid_t clock, struct timespec *t)
{
    long code = syscall(SYS_clock_gettime, clock, t);

    if (code == 0 && suspended_ms != NULL &&
            (clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE)) {
        int64_t ns = t->tv_sec * 1000000000 + t->tv_nsec - *suspended_ms * 1000000;

        t->tv_sec = ns / 1000000000;
        t->tv_nsec = ns % 1000000000;
    }
    return (int)code;
}
