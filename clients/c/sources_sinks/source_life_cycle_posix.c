/* Opens and closes a source, runs its thread, and awaits its records if it was never finished.
 *
 * At exit, each open source awaits its records, as a file would be flushed. If records may have
 * been lost without the program's knowledge, then or earlier, the process prints the reason, and
 * its exit code 0 becomes 1. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/list.h"
#include "base/macros.h"
#include "clients/c/sources_sinks/source_internal_posix.h"
#include "clients/c/thread_posix.h"

enum {
    UNFINISHED_WAIT_MS = 10000, /* How long a source that was not finished awaits its commit. */
    UNDIVIDED_LINGER_MS = 50,
};

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): the exit has no context. */
static pthread_mutex_t list_mutex = PTHREAD_MUTEX_INITIALIZER;
static struct weft_source *list;
static atomic_bool has_loss;
static atomic_bool has_printed_loss;
static struct error loss;
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

/* A forked child is not responsible for its parent's sources. */
static void clear_in_child(void)
{
    (void)pthread_mutex_init(&list_mutex, NULL);
    list = NULL;
    has_loss = false;
    has_printed_loss = false;
}

static void watch_forks(void)
{
    (void)pthread_atfork(NULL, NULL, clear_in_child);
}

static void add_to_list(struct weft_source *s)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, watch_forks);
    (void)pthread_mutex_lock(&list_mutex);
    s->is_listed = true;
    s->next = list;
    list = s;
    (void)pthread_mutex_unlock(&list_mutex);
}

/* Remembers the first loss for the exit. */
static void note_loss(const char *stage, const char *cause)
{
    if (!atomic_exchange(&has_loss, true)) {
        (void)error_set(&loss, 0,
                "a source of stage %s was never finished, and its last records may be lost: %s",
                stage, cause);
    }
}

/* Returns false if it must be called again after LINGER_MS. */
static bool flush_lingering(struct weft_source *s)
{
    if (stream_result(&s->stream) == WEFT_OK) {
        source_close_frame(s);
        client_flush(&s->stream.client);
        s->has_lingered = (s->options & WEFT_SOURCE_BACKGROUND) != 0;
    }
    return stream_result(&s->stream) != WEFT_OK || client_queued_bytes(&s->stream.client) == 0;
}

/* A repetition shows only in several records. On a busy machine, an interpreter may need more than
 * LINGER_MS to send them, and the first would then be duplicated. */
static int linger_ms(const struct weft_source *s)
{
    if ((s->options & WEFT_SOURCE_BACKGROUND) != 0 &&
            source_beginning_may_repeat(&s->state.beginning)) {
        return UNDIVIDED_LINGER_MS;
    }
    return LINGER_MS;
}

static void *run_linger_thread(void *context)
{
    struct weft_source *s = context;
    struct linger *l = &s->linger;

    (void)pthread_mutex_lock(&l->mutex);
    while (!l->is_closing) {
        if (!l->is_due) {
            (void)pthread_cond_wait(&l->changed, &l->mutex);
            continue;
        }
        (void)thread_wait(&l->changed, &l->mutex, linger_ms(s));
        if (!l->is_closing) {
            l->is_due = !flush_lingering(s);
        }
    }
    (void)pthread_mutex_unlock(&l->mutex);
    return NULL;
}

bool source_start_thread(struct weft_source *s)
{
    struct linger *l = &s->linger;

    thread_init_mutex(&l->mutex, PTHREAD_MUTEX_RECURSIVE);
    thread_init_condition(&l->changed);
    (void)pthread_mutex_lock(&l->mutex);
    if (!thread_start(&l->thread, run_linger_thread, s)) {
        (void)pthread_mutex_unlock(&l->mutex);
        (void)pthread_mutex_destroy(&l->mutex);
        (void)pthread_cond_destroy(&l->changed);
        return false;
    }
    s->lock = &l->mutex;
    return true;
}

void source_schedule_flush(struct weft_source *s)
{
    s->linger.is_due = true;
    if (s->lock != NULL) {
        (void)pthread_cond_signal(&s->linger.changed);
    } else if (!source_start_thread(s)) {
        s->linger.is_due = false;
        (void)flush_lingering(s);
    }
}

/* The caller must not hold the lock. */
static void stop_thread(struct linger *l)
{
    (void)pthread_mutex_lock(&l->mutex);
    l->is_closing = true;
    (void)pthread_cond_signal(&l->changed);
    (void)pthread_mutex_unlock(&l->mutex);
    (void)pthread_join(l->thread, NULL);
    (void)pthread_mutex_destroy(&l->mutex);
    (void)pthread_cond_destroy(&l->changed);
}

/* A thread may keep sending through an abandoned source, and the exit does not wait for it. */
static bool awaits_records(const struct weft_source *s)
{
    return s->state.acked < (s->is_abandoned ? s->abandoned_records : s->packer.records);
}

/* True if records are unconfirmed, and the program has no reason to doubt them. */
static bool is_unconfirmed(const struct weft_source *s)
{
    if (!s->is_listed || (s->options & WEFT_SOURCE_CONFIRMS) != 0 ||
            s->state.input != SOURCE_INPUT_OPEN || !awaits_records(s)) {
        return false;
    }
    return s->is_abandoned ||
           (stream_result(&s->stream) == WEFT_OK && s->latest_result != WEFT_AGAIN);
}

/* Awaits the commit within the source's timeout, without awaiting the commit interval. */
static int hurry_commit(struct weft_source *s)
{
    int rc;

    s->is_hurried = true;
    (void)source_advance(s);
    rc = source_wait_for_commit(s);
    return awaits_records(s) ? rc : WEFT_OK;
}

int weft_source_abandon(struct weft_source *s, uint64_t records)
{
    int rc;

    if (s == NULL || stream_check_process(&s->stream) != WEFT_OK) {
        return WEFT_ERROR;
    }
    source_lock(s);
    s->is_abandoned = true;
    s->abandoned_records = MIN(records, s->packer.records);
    rc = is_unconfirmed(s) ? hurry_commit(s) : WEFT_OK;
    source_unlock(s);
    return rc;
}

/* The input is not ended, because it may be incomplete. The event function is not called, because
 * its context may be gone. */
static void await_unconfirmed(struct weft_source *s)
{
    s->stream.on_event = NULL;
    s->stream.timeout_ms = s->is_abandoned ? 0 : UNFINISHED_WAIT_MS;
    if (hurry_commit(s) != WEFT_OK) {
        note_loss(s->status.stage, s->stream.error.text);
    }
}

/* Notes a loss if the program leaves its source unfinished, after it has overlooked a rejection. A
 * program whose last call has failed, or has timed out, may be stopping because of that result. */
static void check_rejections(const struct weft_source *s)
{
    uint64_t noticed = s->latest_result == WEFT_ERROR ? 1 : 0;
    struct error err;

    if (s->is_listed && stream_result(&s->stream) == WEFT_OK &&
            s->state.input == SOURCE_INPUT_OPEN && s->latest_result != WEFT_AGAIN &&
            rejections_count_unreported(&s->rejections) > noticed &&
            rejections_check(&s->rejections, &err) != 0) {
        note_loss(s->status.stage, err.text);
    }
}

/* Takes the lock at exit, unless a call may be in progress. A source without a thread has no lock,
 * so only the thread that has opened it can tell. */
static bool lock_at_exit(struct weft_source *s)
{
    if (s->lock == NULL) {
        return s->calls == 0 && pthread_equal(s->opener, pthread_self());
    }
    if (!thread_lock_briefly(s->lock)) {
        return false;
    }
    if (s->calls > 0) {
        source_unlock(s);
        return false;
    }
    return true;
}

static void await_at_exit(struct weft_source *s)
{
    if (s->stream.process != getpid()) {
        return;
    }
    check_rejections(s);
    if (!is_unconfirmed(s)) {
        return;
    }
    if (!lock_at_exit(s)) {
        note_loss(s->status.stage, "the program has exited while it used the source");
        return;
    }
    await_unconfirmed(s);
    source_unlock(s);
}

int weft_sources_await(void)
{
    if (thread_lock_briefly(&list_mutex)) {
        for (struct weft_source *s = list; s != NULL; s = s->next) {
            await_at_exit(s);
        }
        (void)pthread_mutex_unlock(&list_mutex);
    }
    if (!has_loss) {
        return WEFT_OK;
    }
    if (!atomic_exchange(&has_printed_loss, true)) {
        (void)fprintf(
                stderr, "weft: %s; call weft_source_finish, or close() in Python\n", loss.text);
    }
    return WEFT_ERROR;
}

/* Only the lowest byte of the status reaches the parent process. */
static void replace_success(int status, void *context)
{
    (void)context;
    if ((status & UINT8_MAX) == 0) {
        (void)fflush(NULL);
        _exit(1);
    }
}

/* A destructor runs after the program's own exit functions, which may still finish a source. It is
 * not told the exit status, but glibc passes that to a function that is registered during the exit.
 * musl has no way to learn the status. */
__attribute__((destructor)) static void await_all_at_exit(void)
{
    if (weft_sources_await() == WEFT_OK) {
        return;
    }
#ifdef __GLIBC__
    if (on_exit(replace_success, NULL) == 0) {
        return;
    }
#endif
    replace_success(0, NULL);
}

static struct weft_source *open_source(const char *path, int fd, const char *stage, uint32_t sinks,
        enum weft_format format, const char *name)
{
    struct weft_source *s = calloc(1, sizeof(*s));

    if (s != NULL) {
        s->format = format;
        source_state_init(&s->state, name);
        source_status_init(&s->status, stage, name);
        if (fd < 0) {
            source_status_enable(&s->status, path);
            s->opener = pthread_self();
            add_to_list(s);
        }
        stream_open(&s->stream, path, fd, stage,
                &(struct shuffle_wire_attach){.role = SHUFFLE_ROLE_SOURCE,
                        .format = (uint8_t)format,
                        .want = sinks,
                        .name = bytes_text(name == NULL ? "" : name)});
    } else if (fd >= 0) {
        client_close(&(struct client){.fd = fd});
    }
    return s;
}

struct weft_source *weft_source_open(const char *path, const char *stage, uint32_t sinks)
{
    return open_source(path, -1, stage, sinks, WEFT_KEYED, NULL);
}

struct weft_source *weft_source_open_named(
        const char *path, const char *stage, uint32_t sinks, const char *name)
{
    return open_source(path, -1, stage, sinks, WEFT_KEYED, name);
}

struct weft_source *weft_source_open_hashed(
        const char *path, const char *stage, uint32_t sinks, const char *name)
{
    return open_source(path, -1, stage, sinks, WEFT_HASHED, name);
}

struct weft_source *weft_source_open_with(const char *path, const char *stage, uint32_t sinks,
        enum weft_format format, const char *name, unsigned options)
{
    struct weft_source *s = open_source(path, -1, stage, sinks, format, name);

    if (s != NULL) {
        s->options = options;
    }
    return s;
}

struct weft_source *weft_source_open_as(
        const char *path, const char *stage, uint32_t sinks, enum weft_format format)
{
    return open_source(path, -1, stage, sinks, format, NULL);
}

struct weft_source *weft_source_attach(
        int fd, const char *stage, uint32_t sinks, enum weft_format format)
{
    return open_source(NULL, fd, stage, sinks, format, NULL);
}

struct weft_source *weft_source_attach_named(
        int fd, const char *stage, uint32_t sinks, enum weft_format format, const char *name)
{
    return open_source(NULL, fd, stage, sinks, format, name);
}

void weft_source_report_to(struct weft_source *s, const char *path)
{
    if (s != NULL) {
        source_status_enable(&s->status, path);
    }
}

void weft_source_report(struct weft_source *s, enum weft_source_status status, const char *text)
{
    if (s == NULL || stream_check_process(&s->stream) != WEFT_OK) {
        return;
    }
    text = text == NULL ? "" : text;
    source_lock(s);
    if (status == WEFT_STATUS_STOPPED || status == WEFT_STATUS_FAILED) {
        source_status_end(&s->status, status == WEFT_STATUS_FAILED ? text : NULL);
    } else {
        source_status_trouble(&s->status, status == WEFT_STATUS_LOSING, text);
    }
    source_unlock(s);
}

/* A program that closes a working source has stopped it on purpose. A source that the node has
 * refused never took part in its stage, so its error is not a fault of the stage. */
static void report_end(struct weft_source *s)
{
    if (s->stream.state != STREAM_FAILED) {
        source_status_end(&s->status, NULL);
    } else if (s->state.has_grant || s->packer.records > 0) {
        source_status_end(&s->status, s->stream.error.text);
    }
}

void weft_source_stop(struct weft_source *s, const char *error)
{
    if (s == NULL || stream_check_process(&s->stream) != WEFT_OK) {
        return;
    }
    source_lock(s);
    s->is_abandoned = false;
    if (error != NULL) {
        source_status_end(&s->status, error);
    }
    report_end(s);
    if (error != NULL && s->stream.state != STREAM_FAILED) {
        (void)stream_fail(&s->stream, "the source is closed after an error: %s", error);
    } else if (stream_result(&s->stream) == WEFT_OK) {
        (void)stream_fail(&s->stream, "the source is closed");
    }
    stream_shut_down(&s->stream.client, s->stream.process);
    source_unlock(s);
}

/* An abandoned source reports no end, so that `weft stages` shows it as crashed. */
static void end_in_own_process(struct weft_source *s)
{
    bool awaits = s->stream.timeout_ms != 0 && source_state_is_exactly_once(&s->state);

    if (s->is_listed) {
        (void)pthread_mutex_lock(&list_mutex);
        LIST_UNLINK(weft_source, &list, s, next);
        (void)pthread_mutex_unlock(&list_mutex);
    }
    source_lock(s);
    check_rejections(s);
    if ((awaits || s->is_abandoned) && is_unconfirmed(s)) {
        await_unconfirmed(s);
    }
    source_unlock(s);
    if (s->lock != NULL) {
        stop_thread(&s->linger);
        s->lock = NULL;
    }
    if (!s->is_abandoned) {
        report_end(s);
    }
}

void weft_source_close(struct weft_source *s)
{
    if (s != NULL) {
        bool is_inherited = stream_check_process(&s->stream) != WEFT_OK;

        if (!is_inherited) {
            end_in_own_process(s);
        }
        sharing_close(&s->sharing, is_inherited);
        stream_disconnect(&s->stream.client, s->stream.process);
        free(s);
    }
}
