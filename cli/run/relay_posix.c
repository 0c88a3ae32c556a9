#define _GNU_SOURCE /* memrchr, pipe2 */
#include "cli/run/relay_posix.h"

#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/ioctl.h>

#include "base/files/descriptor_posix.h"
#include "base/xmalloc.h"
#include "cli/common/children_posix.h"
#include "cli/common/cmd.h"

struct feed {
    int fd;
    char *held; /* The incomplete line, in a buffer of RELAY_LINE_BYTES. */
    size_t size;
};

static void pass_on(struct feed *in, size_t size, int out_fd)
{
    for (size_t done = 0; done < size;) {
        ssize_t written = write(out_fd, in->held + done, size - done);

        if (written >= 0) {
            done += (size_t)written;
        } else if (errno == EAGAIN || errno == EINTR) {
            (void)poll(&(struct pollfd){out_fd, POLLOUT, 0}, 1, -1);
        } else if (errno == EPIPE) {
            _exit(CLI_EXIT_DONE);
        } else {
            _exit(cmd_fail(CLI_EXIT_FAILURE, "cannot write the output: %s", strerror(errno)));
        }
    }
    in->size -= size;
    memmove(in->held, in->held + size, in->size);
}

/* Reads once, and passes on the complete lines. Returns the number of bytes read. */
static int receive(struct feed *in, int out_fd)
{
    ssize_t size = read(in->fd, in->held + in->size, RELAY_LINE_BYTES - in->size);
    const char *newline;

    if (size <= 0) {
        descriptor_close(&in->fd);
        return 0;
    }
    newline = memrchr(in->held + in->size, '\n', (size_t)size);
    in->size += (size_t)size;
    if (newline != NULL) {
        pass_on(in, (size_t)(newline + 1 - in->held), out_fd);
    } else if (in->size == RELAY_LINE_BYTES) {
        pass_on(in, in->size, out_fd);
    }
    return (int)size;
}

/* Reads from each pipe that becomes ready in time. Returns false once all pipes have ended. */
static bool receive_ready(struct feed *feeds, size_t count, int out_fd, int timeout_ms)
{
    struct pollfd fds[RELAY_PIPES_MAX] = {{0}};
    bool is_any_open = false;

    for (size_t i = 0; i < count; i++) {
        fds[i] = (struct pollfd){feeds[i].fd, POLLIN, 0};
    }
    (void)poll(fds, count, timeout_ms);
    for (size_t i = 0; i < count; i++) {
        if (fds[i].revents != 0) {
            (void)receive(&feeds[i], out_fd);
        }
        is_any_open = is_any_open || feeds[i].fd >= 0;
    }
    return is_any_open;
}

/* Passes on what has been written so far. Incomplete lines come last, to spoil no complete one. */
static void flush(struct feed *feeds, size_t count, int out_fd)
{
    for (size_t i = 0; i < count; i++) {
        int unread = 0;

        (void)ioctl(feeds[i].fd, FIONREAD, &unread);
        while (unread > 0 && feeds[i].fd >= 0) {
            unread -= receive(&feeds[i], out_fd);
        }
    }
    for (size_t i = 0; i < count; i++) {
        pass_on(&feeds[i], feeds[i].size, out_fd);
    }
}

static _Noreturn void run(struct feed *feeds, size_t count, int out_fd)
{
    int kept[RELAY_PIPES_MAX + 2] = {out_fd, STDERR_FILENO};
    bool is_any_open;

    for (size_t i = 0; i < count; i++) {
        kept[i + 2] = feeds[i].fd;
        feeds[i].held = xmalloc(RELAY_LINE_BYTES);
    }
    children_close_files(kept, count + 2);
    while (feeds[count - 1].fd >= 0) {
        (void)receive_ready(feeds, count, out_fd, -1);
    }
    flush(feeds, count, out_fd);
    is_any_open = receive_ready(feeds, count, out_fd, 0);
    if (is_any_open && fork() > 0) {
        _exit(CLI_EXIT_DONE);
    }
    while (is_any_open) {
        is_any_open = receive_ready(feeds, count, out_fd, -1);
    }
    flush(feeds, count, out_fd);
    _exit(CLI_EXIT_DONE);
}

bool relay_open(struct relay *r, int out_fd, size_t programs_count)
{
    struct feed feeds[RELAY_PIPES_MAX] = {{0}};
    pid_t pid = -1;
    int ends[2];

    *r = (struct relay){0};
    while (r->pipes_count <= programs_count && pipe2(ends, O_CLOEXEC) == 0) {
        feeds[r->pipes_count].fd = ends[0];
        r->pipes[r->pipes_count++] = ends[1];
    }
    if (r->pipes_count > programs_count) {
        pid = fork();
    }
    if (pid == 0) {
        run(feeds, r->pipes_count, out_fd);
    }
    for (size_t i = 0; i < r->pipes_count; i++) {
        descriptor_close(&feeds[i].fd);
    }
    r->pid = pid > 0 ? pid : 0;
    return pid > 0;
}

void relay_close(struct relay *r)
{
    for (size_t i = 0; i < r->pipes_count; i++) {
        descriptor_close(&r->pipes[i]);
    }
}

bool relay_note_exit(struct relay *r, pid_t pid, int status)
{
    if (pid != r->pid) {
        return false;
    }
    r->pid = 0;
    return status != 0;
}
