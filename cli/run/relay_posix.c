#define _GNU_SOURCE /* memrchr, pipe2 */
#include "cli/run/relay_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/deadline.h"
#include "base/files/descriptor_posix.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "connectors/common/children_posix.h"
#include "connectors/common/cmd.h"

enum {
    READ_BYTES = 64 << 10, /* The default capacity of a pipe. */
    SPILL_MEMORY_BYTES = 1 << 20,
    MERGER_SHOW_MS = 500,
    MERGER_QUEUE_BYTES = 16 << 20,
};

/* --- merging ---
 *
 *   a feed ──► its incomplete line ──► complete lines ──┬──────────┬──► queue ──► output
 *                                                       └─► held ──┘
 *
 * A line that stays incomplete is probably a prompt or a progress bar, and is shown after
 * MERGER_SHOW_MS. Its feed then owns the output, and the lines of all others are held until that
 * line ends. Only a full queue makes these functions wait for the reader of the output. They exit
 * the process if they cannot write. */

/* A queue of bytes of any size, which is filled and then emptied as a whole. What exceeds
 * SPILL_MEMORY_BYTES is kept in an unlinked file in $TMPDIR or /tmp. A zeroed struct is empty. */
struct spill {
    uint8_t *memory;
    uint64_t size;
    FILE *file; /* The bytes after those in `memory`, or NULL. */
};

struct merger_feed {
    int fd; /* This is -1 once the pipe has ended. */
    struct spill line; /* The incomplete line, unless it is being shown. */
    uint64_t show_ms; /* When that line is due. */
};

struct merger {
    int fd;
    /* A write of this size does not block after poll has reported room. O_NONBLOCK cannot be used,
     * because it would affect every process that shares the output. */
    size_t write_bytes;
    struct merger_feed feeds[RELAY_PIPES_MAX];
    size_t feeds_count;
    size_t open_count;
    int epoll_fd;
    /* The relay's clock is read before it looks at the pipes, so that a wait for the output does
     * not make a line due whose rest has arrived in the meantime. */
    uint64_t polled_ms;
    struct merger_feed *owner; /* This is NULL while no incomplete line is being shown. */
    struct spill held;
    uint8_t *queue; /* A ring buffer. */
    size_t queue_start;
    size_t queue_size;
};

static void write_at_most(struct merger *m, size_t limit)
{
    size_t size = MIN(m->queue_size, MERGER_QUEUE_BYTES - m->queue_start);
    ssize_t written = write(m->fd, m->queue + m->queue_start, MIN(size, limit));

    if (written >= 0) {
        m->queue_size -= (size_t)written;
        m->queue_start =
                m->queue_size == 0 ? 0 : (m->queue_start + (size_t)written) % MERGER_QUEUE_BYTES;
    } else if (errno == EAGAIN || errno == EINTR) {
        (void)poll(&(struct pollfd){m->fd, POLLOUT, 0}, 1, -1);
    } else if (errno == EPIPE) {
        _exit(CMD_EXIT_DONE);
    } else {
        _exit(cmd_fail(CMD_EXIT_FAILURE, "cannot write the output: %s", strerror(errno)));
    }
}

static void write_all(struct merger *m)
{
    while (m->queue_size > 0) {
        write_at_most(m, m->queue_size);
    }
}

static void enqueue(struct merger *m, struct bytes data)
{
    size_t end;
    size_t first;

    while (m->queue_size + data.size > MERGER_QUEUE_BYTES) {
        write_at_most(m, data.size);
    }
    end = (m->queue_start + m->queue_size) % MERGER_QUEUE_BYTES;
    first = MIN(data.size, MERGER_QUEUE_BYTES - end);
    memcpy(m->queue + end, data.data, first);
    memcpy(m->queue, data.data + first, data.size - first);
    m->queue_size += data.size;
}

static _Noreturn void fail_to_spill(struct merger *m)
{
    int reason = errno;

    write_all(m);
    _exit(cmd_fail(CMD_EXIT_FAILURE,
            "cannot keep the output in a temporary file until a line is complete: %s; set "
            "TMPDIR, or pass --direct-output",
            strerror(reason)));
}

/* tmpfile() would ignore TMPDIR. */
static FILE *open_temporary(void)
{
    const char *directory = getenv("TMPDIR");
    char path[PATH_MAX];
    int fd;

    (void)snprintf(path, sizeof(path), "%s/weft-XXXXXX",
            directory != NULL && *directory != '\0' ? directory : "/tmp");
    fd = mkstemp(path);
    if (fd < 0) {
        return NULL;
    }
    (void)unlink(path);
    return fdopen(fd, "w+");
}

static void spill_add(struct merger *m, struct spill *s, struct bytes data)
{
    size_t used = (size_t)MIN(s->size, SPILL_MEMORY_BYTES);
    size_t fitting = MIN(data.size, SPILL_MEMORY_BYTES - used);

    if (s->memory == NULL) {
        s->memory = xmalloc(SPILL_MEMORY_BYTES);
    }
    memcpy(s->memory + used, data.data, fitting);
    s->size += data.size;
    if (fitting == data.size) {
        return;
    }
    if (s->file == NULL) {
        s->file = open_temporary();
    }
    if (s->file == NULL || fwrite(data.data + fitting, data.size - fitting, 1, s->file) != 1) {
        fail_to_spill(m);
    }
}

static void pass_on(struct merger *m, struct bytes data)
{
    if (m->owner != NULL) {
        spill_add(m, &m->held, data);
    } else {
        enqueue(m, data);
    }
}

/* Passes the content on, and empties the spill. */
static void spill_drain(struct merger *m, struct spill *s)
{
    size_t size = (size_t)MIN(s->size, SPILL_MEMORY_BYTES);

    if (s->file != NULL && fseek(s->file, 0, SEEK_SET) != 0) {
        fail_to_spill(m);
    }
    while (size > 0) {
        pass_on(m, bytes_of(s->memory, size));
        s->size -= size;
        size = s->file != NULL ? fread(s->memory, 1, SPILL_MEMORY_BYTES, s->file) : 0;
    }
    if (s->size > 0) {
        fail_to_spill(m);
    }
    if (s->file != NULL) {
        (void)fclose(s->file);
        s->file = NULL;
    }
}

static void release_output(struct merger *m)
{
    m->owner = NULL;
    spill_drain(m, &m->held);
}

/* Removes and returns the part of `data` that ends with `newline`. */
static struct bytes cut_after(struct bytes *data, const uint8_t *newline)
{
    struct bytes part = bytes_of(data->data, (size_t)(newline + 1 - data->data));

    *data = bytes_of(newline + 1, data->size - part.size);
    return part;
}

static void merger_add(struct merger *m, size_t feed, struct bytes data, uint64_t now_ms)
{
    struct merger_feed *in = &m->feeds[feed];
    const uint8_t *newline;

    if (in == m->owner) {
        newline = memchr(data.data, '\n', data.size);
        if (newline == NULL) {
            enqueue(m, data);
            return;
        }
        enqueue(m, cut_after(&data, newline));
        release_output(m);
    }
    newline = memrchr(data.data, '\n', data.size);
    if (newline != NULL) {
        spill_drain(m, &in->line);
        pass_on(m, cut_after(&data, newline));
    }
    if (in->line.size == 0) {
        in->show_ms = now_ms + MERGER_SHOW_MS;
    }
    spill_add(m, &in->line, data);
    if (in->line.size >= SPILL_MEMORY_BYTES) {
        in->show_ms = MIN(in->show_ms, now_ms);
    }
}

/* Shows the oldest incomplete line if it is due. Returns the time until it is due, or else -1. */
static int merger_show_due(struct merger *m, uint64_t now_ms)
{
    struct merger_feed *oldest = NULL;
    uint64_t show_ms = DEADLINE_NEVER;

    for (size_t i = 0; m->owner == NULL && i < m->feeds_count; i++) {
        if (m->feeds[i].line.size > 0 && m->feeds[i].show_ms < show_ms) {
            oldest = &m->feeds[i];
            show_ms = oldest->show_ms;
        }
    }
    if (oldest == NULL) {
        return -1;
    }
    if (now_ms < show_ms) {
        return (int)(show_ms - now_ms);
    }
    spill_drain(m, &oldest->line);
    m->owner = oldest;
    return -1;
}

/* --- the relay's process --- */

/* With EPOLLONESHOT, epoll lists the pipes in the order in which they have become readable. */
static bool watch(const struct merger *m, size_t index, int operation)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT, .data.u64 = index};

    return epoll_ctl(m->epoll_fd, operation, m->feeds[index].fd, &event) == 0;
}

/* Reads once, and returns the number of bytes. */
static int receive(struct merger *m, size_t index)
{
    uint8_t data[READ_BYTES];
    ssize_t size = read(m->feeds[index].fd, data, sizeof(data));

    if (size <= 0) {
        descriptor_close(&m->feeds[index].fd);
        m->open_count--;
        m->feeds[index].show_ms = DEADLINE_NEVER; /* An incomplete line waits for `flush`. */
        if (m->owner == &m->feeds[index]) {
            release_output(m);
        }
        return 0;
    }
    (void)watch(m, index, EPOLL_CTL_MOD);
    merger_add(m, index, bytes_of(data, (size_t)size), client_now_ms());
    return (int)size;
}

static void receive_ready(struct merger *m)
{
    struct epoll_event events[RELAY_PIPES_MAX];
    int count;

    m->polled_ms = client_now_ms();
    count = epoll_wait(m->epoll_fd, events, RELAY_PIPES_MAX, 0);
    for (int i = 0; i < count; i++) {
        (void)receive(m, (size_t)events[i].data.u64);
    }
}

static void take_turn(struct merger *m)
{
    int timeout_ms = merger_show_due(m, m->polled_ms);
    struct pollfd fds[] = {{m->epoll_fd, POLLIN, 0}, {m->queue_size > 0 ? m->fd : -1, POLLOUT, 0}};

    (void)poll(fds, COUNT_OF(fds), timeout_ms);
    if (fds[1].revents != 0) {
        write_at_most(m, m->write_bytes);
    }
    receive_ready(m);
}

/* Writes what the pipes contain now, even if a background process keeps filling them. */
static void flush(struct merger *m)
{
    for (size_t i = 0; i < m->feeds_count; i++) {
        int unread = 0;

        (void)ioctl(m->feeds[i].fd, FIONREAD, &unread);
        while (unread > 0 && m->feeds[i].fd >= 0) {
            unread -= receive(m, i);
        }
    }
    release_output(m);
    /* Incomplete lines come last, so that they spoil no complete line. */
    for (size_t i = 0; i < m->feeds_count; i++) {
        spill_drain(m, &m->feeds[i].line);
    }
    write_all(m);
}

static _Noreturn void run(struct merger *m)
{
    int kept[RELAY_PIPES_MAX + 2] = {m->fd, STDERR_FILENO};
    struct stat file;
    bool is_regular = fstat(m->fd, &file) == 0 && S_ISREG(file.st_mode);

    for (size_t i = 0; i < m->feeds_count; i++) {
        kept[i + 2] = m->feeds[i].fd;
    }
    children_close_files(kept, m->feeds_count + 2);
    m->write_bytes = is_regular ? MERGER_QUEUE_BYTES : PIPE_BUF;
    m->queue = xmalloc(MERGER_QUEUE_BYTES);
    m->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    for (; m->open_count < m->feeds_count; m->open_count++) {
        if (m->epoll_fd < 0 || !watch(m, m->open_count, EPOLL_CTL_ADD)) {
            _exit(cmd_fail(CMD_EXIT_FAILURE, "cannot relay the output: %s", strerror(errno)));
        }
    }
    while (m->feeds[m->feeds_count - 1].fd >= 0) {
        take_turn(m);
    }
    flush(m);
    receive_ready(m);
    if (m->open_count > 0 && fork() > 0) {
        _exit(CMD_EXIT_DONE);
    }
    while (m->open_count > 0) {
        take_turn(m);
    }
    flush(m);
    _exit(CMD_EXIT_DONE);
}

/* --- the command's side --- */

bool relay_open(struct relay *r, int out_fd, size_t programs_count)
{
    struct merger merger = {.fd = out_fd};
    pid_t pid = -1;
    int ends[2];

    *r = (struct relay){0};
    while (r->pipes_count <= programs_count && pipe2(ends, O_CLOEXEC) == 0) {
        merger.feeds[merger.feeds_count++].fd = ends[0];
        r->pipes[r->pipes_count++] = ends[1];
    }
    if (r->pipes_count > programs_count) {
        pid = fork();
    }
    if (pid == 0) {
        run(&merger);
    }
    for (size_t i = 0; i < merger.feeds_count; i++) {
        descriptor_close(&merger.feeds[i].fd);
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
