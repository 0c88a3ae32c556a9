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

/* --- spilling to a file --- */

/* A queue of bytes of any size, which is filled and then emptied as a whole. What exceeds
 * SPILL_MEMORY_BYTES is kept in an unlinked file in $TMPDIR or /tmp. A zeroed struct is empty. */
struct spill {
    uint8_t *memory;
    uint64_t size;
    FILE *file; /* The bytes after those in `memory`, or NULL. */
};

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

/* This function and spill_drain return false and set errno if the file cannot be used. */
static bool spill_add(struct spill *s, struct bytes data)
{
    size_t used = (size_t)MIN(s->size, SPILL_MEMORY_BYTES);
    size_t fitting = MIN(data.size, SPILL_MEMORY_BYTES - used);

    if (s->memory == NULL) {
        s->memory = xmalloc(SPILL_MEMORY_BYTES);
    }
    memcpy(s->memory + used, data.data, fitting);
    s->size += data.size;
    if (fitting == data.size) {
        return true;
    }
    if (s->file == NULL) {
        s->file = open_temporary();
    }
    return s->file != NULL && fwrite(data.data + fitting, data.size - fitting, 1, s->file) == 1;
}

/* Passes the content to `take` in pieces, and empties the queue. */
static bool spill_drain(
        struct spill *s, void (*take)(void *context, struct bytes piece), void *context)
{
    size_t size = (size_t)MIN(s->size, SPILL_MEMORY_BYTES);

    if (s->file != NULL && fseek(s->file, 0, SEEK_SET) != 0) {
        return false;
    }
    while (size > 0) {
        take(context, bytes_of(s->memory, size));
        s->size -= size;
        size = s->file != NULL ? fread(s->memory, 1, SPILL_MEMORY_BYTES, s->file) : 0;
    }
    if (s->file != NULL) {
        (void)fclose(s->file);
        s->file = NULL;
    }
    return s->size == 0;
}

/* --- merging ---
 *
 *   a feed ──► its incomplete line ──► complete lines ──┬──────────┬──► queue ──► output
 *                                                       └─► held ──┘
 *
 * A line that stays incomplete is probably a prompt or a progress bar, and is shown after
 * MERGER_SHOW_MS. Its feed then owns the output, and the lines of all others are held until that
 * line ends. Only a full queue makes these functions wait for the reader of the output. They exit
 * the process if they cannot write. */

struct merger_feed {
    struct spill line; /* The incomplete line, unless it is being shown. */
    uint64_t show_ms; /* When that line is due. */
};

struct merger {
    int fd;
    size_t write_bytes; /* A write of this size does not block after poll has reported room. */
    struct merger_feed *feeds;
    size_t feeds_count;
    struct merger_feed *owner; /* This is NULL while no incomplete line is being shown. */
    struct spill held;
    uint8_t *queue; /* A ring buffer. */
    size_t queue_start;
    size_t queue_size;
};

static void merger_init(struct merger *m, int fd, size_t feeds_count)
{
    struct stat file;
    bool is_regular = fstat(fd, &file) == 0 && S_ISREG(file.st_mode);

    /* O_NONBLOCK cannot be used, because it would affect every process that shares the output. */
    *m = (struct merger){.fd = fd,
            .write_bytes = is_regular ? MERGER_QUEUE_BYTES : PIPE_BUF,
            .feeds = xcalloc(feeds_count, sizeof(*m->feeds)),
            .feeds_count = feeds_count,
            .queue = xmalloc(MERGER_QUEUE_BYTES)};
}

/* --- the queue --- */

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

/* Writes a part of the queue. Call this when the queue is not empty and the output has room. */
static void merger_write(struct merger *m)
{
    write_at_most(m, m->write_bytes);
}

static void write_all(struct merger *m)
{
    while (m->queue_size > 0) {
        write_at_most(m, m->queue_size);
    }
}

static void enqueue(void *context, struct bytes data)
{
    struct merger *m = context;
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

/* --- lines --- */

static void check_spill(struct merger *m, bool has_succeeded)
{
    int reason = errno;

    if (!has_succeeded) {
        write_all(m);
        _exit(cmd_fail(CMD_EXIT_FAILURE,
                "cannot keep the output in a temporary file until a line is complete: %s; set "
                "TMPDIR, or pass --direct-output",
                strerror(reason)));
    }
}

static void pass_on(void *context, struct bytes data)
{
    struct merger *m = context;

    if (m->owner != NULL) {
        check_spill(m, spill_add(&m->held, data));
    } else {
        enqueue(m, data);
    }
}

static void release_output(struct merger *m)
{
    m->owner = NULL;
    check_spill(m, spill_drain(&m->held, enqueue, m));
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
        check_spill(m, spill_drain(&in->line, pass_on, m));
        pass_on(m, cut_after(&data, newline));
    }
    if (in->line.size == 0) {
        in->show_ms = now_ms + MERGER_SHOW_MS;
    }
    check_spill(m, spill_add(&in->line, data));
    if (in->line.size >= SPILL_MEMORY_BYTES) {
        in->show_ms = MIN(in->show_ms, now_ms);
    }
}

/* The feed has ended. An incomplete line that has not been shown waits for merger_finish. */
static void merger_end(struct merger *m, size_t feed)
{
    m->feeds[feed].show_ms = DEADLINE_NEVER;
    if (m->owner == &m->feeds[feed]) {
        release_output(m);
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
    check_spill(m, spill_drain(&oldest->line, enqueue, m));
    m->owner = oldest;
    return -1;
}

/* Writes everything. Incomplete lines come last, so that they spoil no complete line. */
static void merger_finish(struct merger *m)
{
    release_output(m);
    for (size_t i = 0; i < m->feeds_count; i++) {
        check_spill(m, spill_drain(&m->feeds[i].line, enqueue, m));
    }
    write_all(m);
}

/* --- the relay's process --- */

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

/* --- the command's side --- */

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
