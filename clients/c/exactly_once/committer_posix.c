#include "clients/c/exactly_once/committer_posix.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/random.h>

#include "base/macros.h"
#include "clients/c/stream_posix.h"

enum {
    HISTORY_ANSWER_MS = 2000,
    /* This timeout is short, because an attached sink reads no records during a pass. */
    SETTLE_ANSWER_MS = 200,
};

void committer_init(struct committer *c, struct lifecycle_options options, const char *socket,
        struct commit_directory *own_files, const char *names, struct status_reporter *reporter)
{
    *c = (struct committer){.socket = socket,
            .connection = {.fd = -1},
            .request = {.fd = -1},
            .own_files = own_files,
            .reporter = reporter};
    if (own_files == NULL) {
        lifecycle_init(&c->lifecycle, options, "the database", bytes_text(""), NULL);
        return;
    }
    lifecycle_init(
            &c->lifecycle, options, own_files->dir->path, own_files->dir->stage, &own_files->files);
    commit_files_bind(&c->earlier_files, own_files->dir);
    own_files->dir->partition = options.partition;
    c->list = (struct job_list){.names = names, .dir = own_files->dir};
    run_file_init(&c->run, own_files->dir);
}

/* --- requests --- */

bool committer_await(
        struct committer *c, struct client *client, int timeout_ms, struct client_answer *answer)
{
    uint64_t deadline_ms = stream_deadline_ms(timeout_ms);
    int rc;

    while ((rc = client_wait_answer(client, 0, answer, NULL)) == CLIENT_TIMED_OUT &&
            client_remaining_ms(deadline_ms) != 0) {
        struct weft_poll what = stream_poll(client);

        if (c->storage->wait(c->storage_context, what, client_remaining_ms(deadline_ms)) != 0) {
            break;
        }
    }
    return rc == 0;
}

static void count_marked_records(struct committer *c)
{
    (void)status_add_records(c->reporter, c->marked_records);
    c->marked_records = 0;
}

bool committer_ask(struct committer *c, const struct commit_file *file, int timeout_ms,
        enum outcome *outcome, struct outcome_node *node)
{
    const struct request request = {
            .command = REQUEST_OUTCOME, .epoch = file->epoch, .checkpoint = file->cut_id};
    struct client_answer answer;
    bool is_answered;

    *outcome = OUTCOME_PENDING;
    if (stream_connect(&c->request, c->socket, NULL) != 0) {
        return false;
    }
    client_call(&c->request, &request);
    is_answered = committer_await(c, &c->request, timeout_ms, &answer) &&
                  outcome_read_node(answer.json, node);
    if (is_answered) {
        *outcome = outcome_read(answer.json, file->epoch);
    }
    client_close(&c->request);
    if (*outcome == OUTCOME_COMMITTED && file->cut_id == c->marked_cut_id) {
        count_marked_records(c);
    }
    return is_answered;
}

static enum outcome ask_outcome(struct committer *c, const struct commit_file *file, int timeout_ms)
{
    struct outcome_node node;
    enum outcome outcome;

    (void)committer_ask(c, file, timeout_ms, &outcome, &node);
    return outcome;
}

/* --- before the sink attaches --- */

bool committer_accept_node(struct committer *c, const struct client_answer *answer)
{
    struct outcome_node node;
    uint64_t random;

    if (answer->exit != 0 || !outcome_read_node(answer->json, &node) ||
            getrandom(&random, sizeof(random), 0) != sizeof(random)) {
        return false;
    }
    c->committed_records = 0;
    lifecycle_node_answered(&c->lifecycle, &node, random);
    return true;
}

static int read_directory(struct committer *c, struct error *err)
{
    struct weft_latest latest = {.epoch = 0};
    struct commit_file marker;
    int rc;

    if (c->storage->read_latest != NULL) {
        rc = c->storage->read_latest(c->storage_context, &latest);
        marker = (struct commit_file){.epoch = latest.epoch, .cut_id = latest.checkpoint};
    } else {
        rc = sink_dir_read_latest(c->own_files->dir, &marker, err);
        latest.highest_epoch = c->own_files->dir->highest_epoch;
    }
    if (rc == 0) {
        lifecycle_directory_read(&c->lifecycle, client_now_ms(), &marker, latest.highest_epoch);
    }
    return rc;
}

int committer_begin_run(struct committer *c, struct error *err)
{
    struct lifecycle *l = &c->lifecycle;
    bool is_exclusive = l->options.is_single_reader || l->options.partition.count != 0;
    int rc = run_file_begin(&c->run, is_exclusive, &c->connection, &l->node, err);

    /* A complete marker may belong to an earlier job. Only the node can end a listed job. */
    if (rc == 0 && c->list.names != NULL && c->run.end != RUN_OPEN) {
        c->run.end = RUN_OPEN;
        rc = run_file_complete(&c->run, RUN_OPEN, err);
    }
    if (rc < 0) {
        return rc;
    }
    lifecycle_run_begun(l, client_now_ms(),
            rc == 1                  ? LIFECYCLE_RUN_NOT_YET
            : c->run.end == RUN_OPEN ? LIFECYCLE_RUN_OPEN
                                     : LIFECYCLE_RUN_COMPLETE);
    return 0;
}

/* --- the files of earlier runs --- */

static int list_files(struct committer *c, struct error *err)
{
    struct sink_dir *dir = c->earlier_files.dir;
    struct listing list;

    commit_files_release(&c->earlier_files);
    if (sink_dir_follow(dir, err) != 0) {
        return ERR_IO;
    }
    list = sink_dir_list(dir);
    while (listing_next(&list)) {
        settle_offer(&c->lifecycle.settle, list.name);
    }
    if (sink_dir_end_list(dir, &list, 0, err) != 0) {
        return ERR_IO;
    }
    settle_listed(&c->lifecycle.settle);
    return 0;
}

static int lock_file(struct committer *c, struct error *err)
{
    char name[COMMIT_NAME_BYTES];
    int rc;

    commit_files_unfinished_name(&c->lifecycle.settle.file, name);
    rc = sink_dir_lock(c->earlier_files.dir, &c->earlier_files.marked, name, err);
    if (rc < 0 && errno == EACCES && c->lifecycle.settle.is_final) {
        rc = SINK_HELD; /* The sink of another user may be about to publish this file. */
    }
    if (rc < 0) {
        return rc;
    }
    settle_locked(&c->lifecycle.settle, (enum sink_lock)rc);
    return 0;
}

static int finish_file(struct committer *c, enum shuffle_outcome_code code, struct error *err)
{
    int rc;

    commit_files_settle(&c->earlier_files.files, &c->lifecycle.settle.file, code);
    rc = commit_files_perform(&c->earlier_files, err);
    if (rc == 0) {
        settle_performed(&c->lifecycle.settle, client_now_ms());
    }
    return rc;
}

static void leave_file(struct committer *c)
{
    struct settle *s = &c->lifecycle.settle;
    const struct sink_dir *dir = c->earlier_files.dir;

    (void)error_set(&c->left, 0, "%.300s/%s%s is still unfinished: %s", dir->path,
            sink_dir_prefix(dir), c->earlier_files.marked.name,
            s->left == SETTLE_LEFT_BUSY ? "another program has it open, or another user owns it"
                                        : "the node does not know whether its epoch was committed");
    settle_performed(s, client_now_ms());
}

static int perform_settle_step(struct committer *c, struct error *err)
{
    struct settle *s = &c->lifecycle.settle;

    switch (s->step) {
    case SETTLE_LIST:
        return list_files(c, err);
    case SETTLE_LOCK:
        return lock_file(c, err);
    case SETTLE_ASK:
        return settle_answered(s, ask_outcome(c, &s->file, SETTLE_ANSWER_MS), err);
    case SETTLE_PUBLISH:
        return finish_file(c, SHUFFLE_OUTCOME_COMMITTED, err);
    case SETTLE_REMOVE_READ:
        sink_dir_note_latest(c->own_files->dir, &s->file);
        return finish_file(c, SHUFFLE_OUTCOME_ABORTED, err);
    case SETTLE_REMOVE:
        return finish_file(c, SHUFFLE_OUTCOME_ABORTED, err);
    case SETTLE_LEAVE:
        leave_file(c);
        break;
    case SETTLE_IDLE:
        break;
    }
    return 0;
}

int committer_settle(struct committer *c, struct error *err)
{
    struct settle *s = &c->lifecycle.settle;
    int rc = 0;

    settle_start(s, client_now_ms());
    while (s->step != SETTLE_IDLE) {
        rc = perform_settle_step(c, err);
        if (rc != 0) {
            settle_stop(s);
        }
    }
    commit_files_release(&c->earlier_files);
    return rc;
}

/* --- the loop --- */

static int sleep_until_woken(const struct committer *c)
{
    return c->storage->wait(c->storage_context, (struct weft_poll){.fd = -1},
            client_remaining_ms(c->lifecycle.wake_ms));
}

static int settle_detached(struct committer *c, struct error *err)
{
    int timeout_ms = -1;
    int rc = c->storage->settle == NULL ? committer_settle(c, err)
                                        : c->storage->settle(c->storage_context, &timeout_ms);

    if (rc == 0) {
        lifecycle_settled(&c->lifecycle, client_now_ms());
    }
    return rc;
}

static int perform_step(struct committer *c, const struct committer_driver *driver, void *context,
        struct error *err)
{
    struct lifecycle *l = &c->lifecycle;
    enum outcome outcome;
    int rc;

    switch (l->step) {
    case LIFECYCLE_ASK_NODE:
        return driver->ask_node(context);
    case LIFECYCLE_READ_DIRECTORY:
        return read_directory(c, err);
    case LIFECYCLE_PROBE:
    case LIFECYCLE_CHECK_CUT:
        outcome = ask_outcome(c, &l->question, HISTORY_ANSWER_MS);
        lifecycle_outcome_answered(l, client_now_ms(), outcome);
        return 0;
    case LIFECYCLE_BEGIN_RUN:
        return driver->begin_run(context);
    case LIFECYCLE_SETTLE:
        return settle_detached(c, err);
    case LIFECYCLE_ATTACH:
        return driver->attach(context);
    case LIFECYCLE_WAIT:
        rc = sleep_until_woken(c);
        lifecycle_woken(l);
        return rc;
    case LIFECYCLE_SETTLE_LAST:
        rc = sleep_until_woken(c);
        return rc == 0 ? settle_detached(c, err) : rc;
    case LIFECYCLE_UNSETTLED:
        return error_set(err, ERR_IO, "%s", c->left.text);
    case LIFECYCLE_TIMED_OUT:
        return error_set(err, ERR_IO, "timed out %s", l->message.text);
    case LIFECYCLE_FAILED:
        if (l->has_lost_history && c->own_files != NULL) {
            sink_dir_mention_attribute(c->own_files->dir, &l->message);
        }
        return error_set(err, ERR_DENIED, "%s", l->message.text);
    case LIFECYCLE_CHECK_PARTITION: /* The attached sink performs this step. */
    case LIFECYCLE_ENDED:
        break;
    }
    abort();
}

/* A run begins on the connection on which the node has answered, so that both concern the same
 * node. The connection therefore stays open during the history check. */
static bool keeps_connection(enum lifecycle_step step)
{
    return step == LIFECYCLE_READ_DIRECTORY || step == LIFECYCLE_PROBE ||
           step == LIFECYCLE_CHECK_CUT || step == LIFECYCLE_BEGIN_RUN;
}

int committer_run(struct committer *c, const struct committer_driver *driver, void *context,
        struct error *err)
{
    int rc = 0;

    while (rc == 0 && c->lifecycle.step != LIFECYCLE_ENDED) {
        rc = perform_step(c, driver, context, err);
        if (rc != 0 || !keeps_connection(c->lifecycle.step)) {
            client_close(&c->connection);
        }
    }
    return rc;
}

/* --- events of the attached sink --- */

int committer_check_partition(struct committer *c, uint64_t epoch, struct error *err)
{
    struct sink_dir *dir = c->own_files->dir;
    struct commit_file marker;
    int rc;

    lifecycle_granted(&c->lifecycle, epoch);
    rc = committer_settle(c, err);
    if (rc == 0) {
        rc = sink_dir_read_latest(dir, &marker, err);
    }
    if (rc == 0) {
        lifecycle_partition_checked(
                &c->lifecycle, client_now_ms(), MAX(dir->latest.epoch, dir->highest_epoch));
    }
    if (c->lifecycle.has_held_partition) {
        status_reporter_start(c->reporter);
    }
    return rc;
}

void committer_count_records(struct committer *c, const struct weft_event *event)
{
    if (event->type == WEFT_MARK) {
        c->marked_cut_id = event->checkpoint;
        c->marked_records = event->records - c->committed_records;
    } else if (event->type == WEFT_COMMITTED && event->checkpoint == c->marked_cut_id &&
               c->marked_records > 0) {
        c->committed_records += c->marked_records;
        count_marked_records(c);
        status_end_failures(c->reporter, STATUS_SINK, 0);
    }
}

int committer_on_event(struct committer *c, const struct weft_event *event, struct error *err)
{
    int rc;

    if (event->type == WEFT_MARK) {
        rc = commit_files_on_mark(&c->own_files->files, event->checkpoint, event->epoch, err);
    } else if (event->type == WEFT_COMMITTED || event->type == WEFT_ABORTED) {
        rc = settle_own_outcome(&c->lifecycle.settle, event->epoch, event->checkpoint,
                event->type == WEFT_COMMITTED ? SHUFFLE_OUTCOME_COMMITTED : SHUFFLE_OUTCOME_ABORTED,
                err);
    } else {
        return 0;
    }
    return rc == 0 ? commit_files_perform(c->own_files, err) : rc;
}

void committer_report_full_disk(struct committer *c)
{
    status_add_failure(c->reporter, STATUS_SINK, NULL, "");
    status_reporter_start(c->reporter);
}

/* --- stopping --- */

int committer_end_run(struct committer *c, struct error *err)
{
    int rc = run_file_end(&c->run, err);

    if (rc == 0) {
        job_list_forget(c->own_files->dir);
    }
    return rc;
}

void committer_give_up_directory(struct committer *c)
{
    struct sink_dir *dir = c->own_files->dir;

    status_reporter_pause(c->reporter);
    committer_release_directory(c);
    sink_dir_give_up(dir);
    c->run = (struct run_file){.dir = dir, .marker = {.fd = -1}};
}

void committer_abandon_directory(struct committer *c)
{
    if (!sink_dir_is_unused(c->own_files->dir)) {
        return;
    }
    if (!c->run.is_resumed) {
        (void)committer_end_run(c, NULL);
    }
    sink_dir_remove_lock(c->own_files->dir);
}

void committer_release_directory(struct committer *c)
{
    if (!c->lifecycle.has_held_partition && sink_dir_release_unused(c->own_files->dir)) {
        committer_abandon_directory(c);
    }
}
