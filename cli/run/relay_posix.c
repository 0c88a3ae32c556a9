#define _GNU_SOURCE /* pipe2 */
#include "cli/run/relay_posix.h"

#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>

#include "api/client_posix.h"
#include "base/files/descriptor_posix.h"
#include "base/macros.h"
#include "cli/common/ask.h"
#include "cli/run/merger_posix.h"
#include "connectors/common/children_posix.h"

enum {
    READ_BYTES = 64 << 10, /* The default capacity of a pipe. */
};

/* The state of the relay's process. */
struct feeds {
    int fds[RELAY_PIPES_MAX]; /* Each is -1 once its pipe has ended. */
    size_t count;
    size_t open_count;
    int epoll_fd;
    struct merger merger;
    /* The relay's clock is read before it looks at the pipes, so that a wait for the output does
     * not make a line due whose rest has arrived in the meantime. */
    uint64_t polled_ms;
};

/* With EPOLLONESHOT, epoll lists the pipes in the order in which they have become readable. */
static bool watch(const struct feeds *f, size_t index, int operation)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT, .data.u64 = index};

    return epoll_ctl(f->epoll_fd, operation, f->fds[index], &event) == 0;
}

/* Reads once, and returns the number of bytes. */
static int receive(struct feeds *f, size_t index)
{
    uint8_t data[READ_BYTES];
    ssize_t size = read(f->fds[index], data, sizeof(data));

    if (size <= 0) {
        descriptor_close(&f->fds[index]);
        f->open_count--;
        merger_end(&f->merger, index);
        return 0;
    }
    (void)watch(f, index, EPOLL_CTL_MOD);
    merger_add(&f->merger, index, bytes_of(data, (size_t)size), client_now_ms());
    return (int)size;
}

static void receive_ready(struct feeds *f)
{
    struct epoll_event events[RELAY_PIPES_MAX];
    int count;

    f->polled_ms = client_now_ms();
    count = epoll_wait(f->epoll_fd, events, RELAY_PIPES_MAX, 0);
    for (int i = 0; i < count; i++) {
        (void)receive(f, (size_t)events[i].data.u64);
    }
}

static void take_turn(struct feeds *f)
{
    struct merger *m = &f->merger;
    int timeout_ms = merger_show_due(m, f->polled_ms);
    struct pollfd fds[] = {{f->epoll_fd, POLLIN, 0}, {m->queue_size > 0 ? m->fd : -1, POLLOUT, 0}};

    (void)poll(fds, COUNT_OF(fds), timeout_ms);
    if (fds[1].revents != 0) {
        merger_write(m);
    }
    receive_ready(f);
}

/* Writes what the pipes contain now, even if a background process keeps filling them. */
static void flush(struct feeds *f)
{
    for (size_t i = 0; i < f->count; i++) {
        int unread = 0;

        (void)ioctl(f->fds[i], FIONREAD, &unread);
        while (unread > 0 && f->fds[i] >= 0) {
            unread -= receive(f, i);
        }
    }
    merger_finish(&f->merger);
}

static _Noreturn void run(struct feeds *f, int out_fd)
{
    int kept[RELAY_PIPES_MAX + 2] = {out_fd, STDERR_FILENO};

    memcpy(kept + 2, f->fds, sizeof(f->fds));
    children_close_files(kept, f->count + 2);
    merger_init(&f->merger, out_fd, f->count);
    f->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    for (; f->open_count < f->count; f->open_count++) {
        if (f->epoll_fd < 0 || !watch(f, f->open_count, EPOLL_CTL_ADD)) {
            _exit(cmd_fail(CMD_EXIT_FAILURE, "cannot relay the output: %s", strerror(errno)));
        }
    }
    while (f->fds[f->count - 1] >= 0) {
        take_turn(f);
    }
    flush(f);
    receive_ready(f);
    if (f->open_count > 0 && fork() > 0) {
        _exit(CMD_EXIT_DONE);
    }
    while (f->open_count > 0) {
        take_turn(f);
    }
    flush(f);
    _exit(CMD_EXIT_DONE);
}

bool relay_open(struct relay *r, int out_fd, size_t programs_count)
{
    struct feeds feeds = {.count = 0};
    pid_t pid = -1;
    int ends[2];

    *r = (struct relay){0};
    while (r->pipes_count <= programs_count && pipe2(ends, O_CLOEXEC) == 0) {
        feeds.fds[feeds.count++] = ends[0];
        r->pipes[r->pipes_count++] = ends[1];
    }
    if (r->pipes_count > programs_count) {
        pid = fork();
    }
    if (pid == 0) {
        run(&feeds, out_fd);
    }
    for (size_t i = 0; i < feeds.count; i++) {
        descriptor_close(&feeds.fds[i]);
    }
    r->pid = pid > 0 ? pid : 0;
    return pid > 0;
}

void relay_hand_over(struct relay *r, size_t program)
{
    if (program < r->pipes_count) {
        descriptor_close(&r->pipes[program]);
    }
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
