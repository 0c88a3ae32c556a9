#include "clients/c/exactly_once/lifecycle/settle.h"

#include <assert.h>
#include <inttypes.h>

#include "base/macros.h"
#include "base/text/json_walk.h"

enum outcome outcome_read(struct bytes json, uint64_t epoch)
{
    struct bytes outcome = json_walk_field(json, "outcome");
    uint64_t decided;

    if (bytes_equal_text(outcome, "\"committed\"")) {
        return OUTCOME_COMMITTED;
    }
    if (bytes_equal_text(outcome, "\"aborted\"")) {
        return OUTCOME_ABORTED;
    }
    return json_walk_digits(json, "decided", &decided) && epoch <= decided ? OUTCOME_FORGOTTEN
                                                                           : OUTCOME_PENDING;
}

bool outcome_read_node(struct bytes json, struct outcome_node *node)
{
    *node = (struct outcome_node){.id = 0};
    node->has_decided = json_walk_digits(json, "decided", &node->decided);
    (void)json_walk_digits(json, "history", &node->history);
    return json_walk_digits(json, "node", &node->id);
}

void settle_init(struct settle *s, const char *path, struct bytes stage,
        struct commit_files *own_files, bool is_single_reader)
{
    *s = (struct settle){.path = path,
            .stage = stage,
            .own_files = own_files,
            .is_single_reader = is_single_reader,
            .epoch_max = UINT64_MAX};
}

void settle_request_pass(struct settle *s)
{
    s->due_ms = 0;
}

void settle_request_final_pass(struct settle *s, uint64_t now_ms)
{
    assert(!s->is_single_reader);
    s->is_final = true;
    s->due_ms = now_ms;
}

bool settle_has_lost(const struct settle *s)
{
    return s->due_ms == UINT64_MAX && s->left != SETTLE_LEFT_NONE;
}

uint32_t settle_interval_ms(const struct settle *s, uint32_t wanted_ms)
{
    bool is_short = wanted_ms != 0 && wanted_ms < SHUFFLE_DEFAULT_INTERVAL_MS;

    return is_short && s->own_files->earliest != UINT64_MAX ? SHUFFLE_DEFAULT_INTERVAL_MS
                                                            : wanted_ms;
}

/* --- finding the next file --- */

static void begin_listing(struct settle *s)
{
    s->has_next = false;
    s->step = SETTLE_LIST;
}

void settle_start(struct settle *s, uint64_t now_ms)
{
    assert(s->step == SETTLE_IDLE);
    if (now_ms < s->due_ms) {
        return;
    }
    s->due_ms = UINT64_MAX;
    s->left = SETTLE_LEFT_NONE;
    s->earliest = UINT64_MAX;
    s->file = (struct commit_file){.epoch = 0};
    begin_listing(s);
}

void settle_stop(struct settle *s)
{
    assert(s->step != SETTLE_IDLE);
    commit_files_end_pass(s->own_files, s->earliest);
    s->step = SETTLE_IDLE;
}

static bool precedes(
        const struct settle *s, const struct commit_file *a, const struct commit_file *b)
{
    /* A single reader receives the files in the order of their epochs, regardless of their node. */
    if (s->is_single_reader && a->epoch != b->epoch) {
        return a->epoch < b->epoch;
    }
    return commit_files_precedes(a, b);
}

void settle_offer(struct settle *s, const char *name)
{
    struct commit_file file;

    assert(s->step == SETTLE_LIST);
    if (!commit_files_parse(&file, s->stage, name) || file.epoch > s->epoch_max) {
        return;
    }
    s->highest_epoch = MAX(s->highest_epoch, file.epoch);
    if (precedes(s, &s->file, &file) && (!s->has_next || precedes(s, &file, &s->next))) {
        s->next = file;
        s->has_next = true;
    }
}

void settle_listed(struct settle *s)
{
    assert(s->step == SETTLE_LIST);
    if (s->is_final) {
        s->epoch_max = s->highest_epoch;
    }
    if (!s->has_next) {
        settle_stop(s);
        return;
    }
    s->file = s->next;
    if (commit_files_owns(s->own_files, &s->file)) {
        begin_listing(s);
    } else {
        s->step = SETTLE_LOCK;
    }
}

/* --- settling one file --- */

/* Files get their final names in order, so the files after an unsettled file have to wait. If a
 * single program reads the directory, all later files wait. Otherwise only the later files of the
 * same sink do. */
static void skip_later_files(struct settle *s)
{
    if (s->is_single_reader) {
        settle_stop(s);
        return;
    }
    s->file.epoch = UINT64_MAX;
    s->file.cut_id = UINT64_MAX;
    begin_listing(s);
}

static void leave_unsettled(struct settle *s, enum settle_left reason)
{
    s->left = reason;
    s->step = SETTLE_LEAVE;
}

/* This is also true for the file of another process that had the same number before. */
static bool is_of_this_sink(const struct settle *s)
{
    return s->file.node == s->own_files->marked.node &&
           s->file.worker == s->own_files->marked.worker;
}

void settle_locked(struct settle *s, enum sink_lock lock)
{
    bool is_marked = s->file.epoch != 0;

    assert(s->step == SETTLE_LOCK);
    s->lock = lock;
    if (lock == SINK_LOCKED) {
        s->step = is_marked ? SETTLE_ASK : SETTLE_REMOVE;
    } else if (lock == SINK_GONE || !is_marked) {
        begin_listing(s);
    } else if (s->is_single_reader || is_of_this_sink(s)) {
        leave_unsettled(s, SETTLE_LEFT_BUSY);
    } else if (s->is_final) {
        s->step = SETTLE_ASK;
    } else {
        skip_later_files(s); /* The running sink that holds the lock settles them. */
    }
}

/* An epoch becomes readable only after all earlier files are settled. An unfinished file with a
 * readable epoch therefore has been read already, or it belongs to a mark without a cut
 * (docs/internals/local.md), which a restarted node numbers from 1. */
static int on_forgotten(struct settle *s, struct error *err)
{
    char name[COMMIT_NAME_BYTES];
    char final_name[COMMIT_NAME_BYTES];

    if (!s->is_single_reader) {
        leave_unsettled(s, SETTLE_LEFT_FORGOTTEN);
        return 0;
    }
    if (s->file.epoch <= s->readable) {
        s->step = SETTLE_REMOVE;
        return 0;
    }
    commit_files_unfinished_name(&s->file, name);
    commit_files_final_name(&s->file, final_name);
    return error_set(err, ERR_NOT_FOUND,
            "the cluster no longer knows whether %.200s/%s was committed; rename it to %s if "
            "its records are missing, or remove it",
            s->path, name, final_name);
}

/* Only the holder of the lock may settle a file. An aborted file is not worth waiting for, because
 * its records have been sent again. */
static void on_busy_file_answered(struct settle *s, enum outcome outcome)
{
    if (outcome == OUTCOME_ABORTED) {
        begin_listing(s);
    } else {
        leave_unsettled(s, SETTLE_LEFT_BUSY);
    }
}

int settle_answered(struct settle *s, enum outcome outcome, struct error *err)
{
    assert(s->step == SETTLE_ASK);
    if (s->lock == SINK_HELD) {
        on_busy_file_answered(s, outcome);
        return 0;
    }
    switch (outcome) {
    case OUTCOME_COMMITTED:
        s->step = s->is_single_reader && s->file.epoch <= s->readable ? SETTLE_REMOVE_READ
                                                                      : SETTLE_PUBLISH;
        break;
    case OUTCOME_ABORTED:
        s->step = SETTLE_REMOVE;
        break;
    case OUTCOME_PENDING:
        leave_unsettled(s, SETTLE_LEFT_PENDING);
        break;
    case OUTCOME_FORGOTTEN:
        return on_forgotten(s, err);
    }
    return 0;
}

void settle_performed(struct settle *s, uint64_t now_ms)
{
    assert(s->step == SETTLE_PUBLISH || s->step == SETTLE_REMOVE || s->step == SETTLE_REMOVE_READ ||
            s->step == SETTLE_LEAVE);
    if (s->step != SETTLE_LEAVE) {
        begin_listing(s);
        return;
    }
    if (s->left == SETTLE_LEFT_FORGOTTEN) {
        /* No file waits for this one, because no later pass could settle it either. */
        begin_listing(s);
        return;
    }
    if (s->is_final && s->left == SETTLE_LEFT_BUSY) {
        s->due_ms = now_ms + SETTLE_FINAL_RETRY_MS;
    } else {
        s->due_ms = now_ms + SETTLE_RETRY_MS;
    }
    if (s->file.epoch < s->earliest &&
            (s->is_single_reader || s->file.node == s->own_files->marked.node)) {
        s->earliest = s->file.epoch;
    }
    skip_later_files(s);
}

/* --- events of the attached sink --- */

void settle_set_worker(struct settle *s, uint64_t worker)
{
    commit_files_set_worker(s->own_files, worker);
    settle_request_pass(s);
}

/* Rule: a program that is the only reader must never be given an epoch that it may already have
 * read. */
int settle_own_outcome(struct settle *s, uint64_t epoch, uint64_t cut_id,
        enum shuffle_outcome_code code, struct error *err)
{
    struct commit_files *own_files = s->own_files;
    bool is_committed = code == SHUFFLE_OUTCOME_COMMITTED;

    if (is_committed && own_files->has_marked && cut_id == own_files->marked.cut_id &&
            s->is_single_reader && epoch <= s->readable) {
        return error_set(err, ERR_INVALID,
                "epoch %" PRIu64 " was just committed, but batches up to %" PRIu64
                " were already processed, so the cluster has lost its commit history; start again "
                "with a new directory, and if your program stores the last batch number, reset it",
                epoch, s->readable);
    }
    commit_files_on_outcome(own_files, cut_id, code);
    if (is_committed && own_files->earliest != UINT64_MAX) {
        settle_request_pass(s); /* All earlier epochs are now decided too. */
    }
    return 0;
}
