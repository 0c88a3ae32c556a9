#define _GNU_SOURCE /* memrchr */
#include "cli/run/merger_posix.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/deadline.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "connectors/common/cmd.h"

void merger_init(struct merger *m, int fd, size_t feeds_count)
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

void merger_write(struct merger *m)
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

void merger_add(struct merger *m, size_t feed, struct bytes data, uint64_t now_ms)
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

void merger_end(struct merger *m, size_t feed)
{
    m->feeds[feed].show_ms = DEADLINE_NEVER;
    if (m->owner == &m->feeds[feed]) {
        release_output(m);
    }
}

int merger_show_due(struct merger *m, uint64_t now_ms)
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

void merger_finish(struct merger *m)
{
    release_output(m);
    for (size_t i = 0; i < m->feeds_count; i++) {
        check_spill(m, spill_drain(&m->feeds[i].line, enqueue, m));
    }
    write_all(m);
}
