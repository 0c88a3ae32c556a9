#define _GNU_SOURCE /* F_SETPIPE_SZ */

#include "cli/recv/stdout_posix.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/macros.h"

static bool is_read_only(int fd)
{
    return (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY;
}

/* Reopens the pipe that `fd` refers to in non-blocking mode. Returns -1 if `fd` is not a writable
 * pipe, if there is no /proc, or if the pipe belongs to another user. */
static int open_pipe(int fd)
{
    char path[32];
    struct stat st;

    if (fstat(fd, &st) != 0 || !S_ISFIFO(st.st_mode) || is_read_only(fd)) {
        return -1;
    }
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    return open(path, O_WRONLY | O_NONBLOCK | O_CLOEXEC);
}

/* Regular files and /dev/null accept a write of any size at once. */
static bool may_block(int fd)
{
    struct stat st;

    if (fstat(fd, &st) != 0) {
        return true;
    }
    return !S_ISREG(st.st_mode) && (!S_ISCHR(st.st_mode) || isatty(fd) != 0);
}

int stdout_open(struct stdout_file *out)
{
    int fd = STDOUT_FILENO;
    int pipe_fd = open_pipe(fd);

    out->fd = pipe_fd >= 0 ? pipe_fd : fd;
    out->write_max = pipe_fd < 0 && may_block(fd) ? PIPE_BUF : SIZE_MAX;
    out->may_grow = pipe_fd >= 0 && fcntl(pipe_fd, F_GETPIPE_SZ) < STDOUT_PIPE_BYTES;
    /* poll never reports room for a file that is open for reading only, as with `>&0`. */
    return is_read_only(fd) ? -1 : 0;
}

void stdout_close(struct stdout_file *out)
{
    if (out->fd > STDERR_FILENO) {
        (void)close(out->fd);
    }
    out->fd = -1;
}

static void grow_if_fast(struct stdout_file *out, size_t bytes, uint64_t now_ms)
{
    if (now_ms - out->since_ms > 1000) {
        out->since_ms = now_ms;
        out->taken_bytes = 0;
    }
    out->taken_bytes += bytes;
    if (out->taken_bytes >= STDOUT_FAST_BYTES) {
        out->may_grow = false;
        /* The system may refuse to grow the pipe, because it limits the total size of a user's pipes. */
        (void)fcntl(out->fd, F_SETPIPE_SZ, STDOUT_PIPE_BYTES);
    }
}

ssize_t stdout_write(struct stdout_file *out, struct bytes data, uint64_t now_ms)
{
    ssize_t written = write(out->fd, data.data, MIN(data.size, out->write_max));

    if (written > 0 && out->may_grow) {
        grow_if_fast(out, (size_t)written, now_ms);
    }
    return written;
}
