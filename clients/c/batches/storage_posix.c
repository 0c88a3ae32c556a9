/* The storage functions of weft.h: a sink of storage_sink_posix.h whose storage is the program's
 * database. */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "clients/c/batches/storage_sink_posix.h"
#include "clients/c/stream_posix.h"

static_assert(STATUS_SINK + WEFT_ACTIVITIES == STATUS_PARTS, "each activity has a series");
static_assert(WEFT_NO_BACKLOG == ROW_UNKNOWN, "an unknown backlog is left out of reports");

struct weft_storage {
    struct storage_sink sink;
    struct committer committer;
    struct status_reporter reporter;
    struct error error;
    pid_t process; /* the process that opened the storage */
    char names[]; /* The stage, followed by the path of the socket. */
};

/* --- life cycle --- */

struct weft_storage *weft_storage_open(const char *path, const char *stage, uint32_t interval_ms,
        const struct weft_storage_functions *functions, void *context)
{
    size_t stage_size = (stage == NULL ? 0 : strlen(stage)) + 1;
    size_t path_size = (path == NULL ? 0 : strlen(path)) + 1;
    struct weft_storage *s = calloc(1, sizeof(*s) + stage_size + path_size);

    if (s == NULL) {
        return NULL;
    }
    stage = stage == NULL ? s->names : memcpy(s->names, stage, stage_size);
    path = path == NULL ? NULL : memcpy(s->names + stage_size, path, path_size);
    s->process = getpid();
    status_reporter_init(&s->reporter,
            &(struct status_subject){.socket = path, .stage = stage, .kind = "postgres"});
    committer_init(&s->committer, lifecycle_database_options(), path, NULL, NULL, &s->reporter);
    s->sink = (struct storage_sink){.committer = &s->committer,
            .error = &s->error,
            .storage = *functions,
            .context = context,
            .options = {.stage = stage, .interval_ms = interval_ms}};
    storage_sink_init(&s->sink);
    return s;
}

void weft_storage_close(struct weft_storage *s)
{
    if (s != NULL && s->process != getpid()) {
        storage_sink_leave_to_parent(&s->sink);
    } else if (s != NULL) {
        status_reporter_stop(&s->reporter, false);
        status_reporter_close(&s->reporter);
        free(s);
    }
}

const char *weft_storage_error(const struct weft_storage *s)
{
    return s == NULL ? CLIENT_NO_MEMORY : s->error.text;
}

int weft_storage_run(struct weft_storage *s)
{
    if (s == NULL) {
        errno = ENOMEM;
        return WEFT_ERROR;
    }
    lifecycle_restart(&s->committer.lifecycle);
    (void)error_set(&s->error, 0, "a function of the storage has failed");
    if (storage_sink_run(&s->sink) == WEFT_END) {
        return WEFT_END;
    }
    s->error.system_error = s->committer.lifecycle.has_lost_history ? ESTALE : 0;
    return stream_error(&s->error);
}

int weft_storage_ask(struct weft_storage *s, uint64_t epoch, uint64_t checkpoint, int timeout_ms,
        struct weft_verdict *verdict)
{
    const struct commit_file cut = {.epoch = epoch, .cut_id = checkpoint};
    struct outcome_node node;
    enum outcome outcome;

    if (s == NULL || !committer_ask(&s->committer, &cut, timeout_ms, &outcome, &node)) {
        return WEFT_AGAIN;
    }
    *verdict = (struct weft_verdict){.outcome = WEFT_UNKNOWN,
            .is_forgotten = outcome == OUTCOME_FORGOTTEN,
            .can_commit = node.has_decided,
            .decided = node.decided,
            .history = node.history};
    if (outcome == OUTCOME_COMMITTED || outcome == OUTCOME_ABORTED) {
        verdict->outcome = outcome == OUTCOME_COMMITTED ? WEFT_COMMITTED : WEFT_ABORTED;
    }
    return WEFT_OK;
}

/* --- reports --- */

uint64_t weft_storage_report(struct weft_storage *s, const struct weft_report *report)
{
    if (s == NULL) {
        return 0;
    }
    status_set_database(&s->reporter, report);
    if (report->has_finished_batch) {
        status_finish_batch(&s->reporter);
    }
    return status_add_records(&s->reporter, 0);
}

void weft_storage_add_failure(
        struct weft_storage *s, unsigned activity, const char *message, const char *fault)
{
    if (s == NULL) {
        return;
    }
    if (message == NULL || activity >= WEFT_ACTIVITIES) {
        status_count_failure(&s->reporter);
    } else if (activity == WEFT_FATAL) {
        status_report_refusal(&s->reporter, message);
    } else {
        status_add_failure(
                &s->reporter, STATUS_SINK + activity, message, fault == NULL ? "" : fault);
        status_reporter_start(&s->reporter);
    }
}

void weft_storage_end_failures(struct weft_storage *s, unsigned activity, uint32_t delay_ms)
{
    if (s != NULL && activity != WEFT_FATAL && activity < WEFT_ACTIVITIES) {
        status_end_failures(&s->reporter, STATUS_SINK + activity, delay_ms);
    }
}

int weft_storage_flush_failures(struct weft_storage *s)
{
    return s == NULL || status_flush_failures(&s->reporter) ? WEFT_OK : WEFT_AGAIN;
}

void weft_storage_stop_reports(struct weft_storage *s, int is_final)
{
    if (s != NULL) {
        status_reporter_stop(&s->reporter, is_final != 0);
    }
}
