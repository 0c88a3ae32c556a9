/* How the thread of batches reports to the program, and waits for it. */
#include <fcntl.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/macros.h"
#include "clients/c/batches/batch_sink_internal_posix.h"

/* --- progress reports for the program --- */

void batch_sink_read_progress(struct batch_sink *s, struct batch_progress *progress)
{
    eventfd_t count;

    (void)eventfd_read(s->progress_fd, &count);
    (void)pthread_mutex_lock(&s->mutex);
    *progress = s->progress;
    (void)pthread_mutex_unlock(&s->mutex);
}

void batch_sink_set_reason(struct batch_sink *s, const char *reason)
{
    bool differs;

    (void)pthread_mutex_lock(&s->mutex);
    differs = strcmp(s->progress.reason.text, reason) != 0;
    (void)error_set(&s->progress.reason, 0, "%s", reason);
    (void)pthread_mutex_unlock(&s->mutex);
    if (differs) {
        (void)eventfd_write(s->progress_fd, 1); /* An event loop can then explain its timeout. */
    }
}

void batch_sink_set_state(struct batch_sink *s, enum batch_sink_state state)
{
    (void)pthread_mutex_lock(&s->mutex);
    s->progress.state = state;
    (void)pthread_mutex_unlock(&s->mutex);
    (void)eventfd_write(s->progress_fd, 1);
}

/* The caller holds the mutex. */
static int pop_event(struct batch_sink *s, struct error *text)
{
    const char *event;

    if (s->events_count == 0) {
        return 0;
    }
    event = (const char *)s->events.data + s->events.start;
    s->events.start += strlen(event) + 1;
    s->events_count--;
    return error_set(text, event[0], "%s", event + 1);
}

int batch_sink_take_event(struct batch_sink *s, struct error *text)
{
    int type;

    (void)pthread_mutex_lock(&s->mutex);
    type = pop_event(s, text);
    (void)pthread_mutex_unlock(&s->mutex);
    return type;
}

void batch_sink_add_event(struct batch_sink *s, enum weft_event_type type, const char *text)
{
    struct error event;
    uint8_t *room;
    size_t size;

    (void)error_set(&event, 0, "%c%s", type, text);
    size = strlen(event.text) + 1;
    (void)pthread_mutex_lock(&s->mutex);
    if (s->events_count == BATCH_EVENTS_MAX) {
        (void)pop_event(s, NULL);
    }
    room = byte_queue_reserve(&s->events, size);
    if (room != NULL) {
        memcpy(room, event.text, size);
        s->events.end += size;
        s->events_count++;
    }
    (void)pthread_mutex_unlock(&s->mutex);
    (void)eventfd_write(s->progress_fd, 1);
}

void batch_sink_add_loss(struct batch_sink *s, const char *text)
{
    (void)pthread_mutex_lock(&s->mutex);
    if (s->progress.lost++ == 0) {
        (void)error_set(&s->progress.loss, 0, "%s", text);
    }
    (void)pthread_mutex_unlock(&s->mutex);
    batch_sink_add_event(s, WEFT_SOURCE_LOST, text);
}

static uint64_t find_settled_epoch(const struct commit_files *f)
{
    uint64_t unsettled = f->earliest;

    if (f->is_marked && f->has_marked) {
        unsettled = MIN(unsettled, f->marked.epoch);
    }
    return unsettled == 0 ? 0 : unsettled - 1;
}

void batch_sink_update_ready(struct batch_sink *s)
{
    uint64_t published = MAX(s->files.files.published, s->committer.earlier_files.files.published);
    uint64_t before = s->files.files.earliest - 1;
    uint64_t ready;

    s->highest_epoch = MAX(s->highest_epoch, published);
    status_add_batches(&s->reporter, s->highest_epoch, find_settled_epoch(&s->files.files));
    ready = MIN(s->highest_epoch, before);
    if (ready > s->committer.lifecycle.settle.readable) {
        s->previous_ready = s->committer.lifecycle.settle.readable;
        s->committer.lifecycle.settle.readable = ready;
        s->full_disk_pause_ms = 0;
        (void)pthread_mutex_lock(&s->mutex);
        s->progress.ready = ready;
        (void)pthread_mutex_unlock(&s->mutex);
        (void)eventfd_write(s->progress_fd, 1);
    }
}

/* --- waiting --- */

int batch_sink_wait(void *context, struct weft_poll what, int timeout_ms)
{
    struct batch_sink *s = context;
    struct pollfd fds[] = {{s->resume_fd, POLLIN, 0}, {what.fd, what.events, 0}};
    eventfd_t count;

    if (s->committer.lifecycle.step == LIFECYCLE_WAIT) {
        batch_sink_set_reason(s, s->committer.lifecycle.message.text);
    }
    if (!s->is_closed && poll(fds, COUNT_OF(fds), timeout_ms) > 0 && fds[0].revents != 0) {
        (void)eventfd_read(s->resume_fd, &count);
    }
    return s->is_closed ? CLOSED : 0;
}

bool batch_sink_pause(struct batch_sink *s, uint64_t until_ms)
{
    return batch_sink_wait(s, (struct weft_poll){.fd = -1}, client_remaining_ms(until_ms)) != 0;
}

bool batch_sink_has_made_room(const struct batch_sink *s)
{
    return s->usage.middle[0] != '\0' && faccessat(s->dir.fd, s->usage.middle, F_OK, 0) != 0;
}
