#include "clients/c/settle_posix.h"

#include <inttypes.h>
#include <sys/random.h>

#include "clients/protocol/fields.h"
#include "clients/c/stream_posix.h"

/* --- finding files --- */

struct file_search {
    const struct settle *settle;
    struct commit_file after;
    struct commit_file next; /* valid if `is_found` */
    bool is_found;
};

static int consider_file(void *context, const char *name, bool is_legacy)
{
    struct file_search *search = context;
    const struct settle *s = search->settle;
    bool (*precedes)(const struct commit_file *, const struct commit_file *) =
            s->is_sole ? commit_files_is_earlier : commit_files_precedes;
    struct commit_file file;

    (void)is_legacy;
    if (commit_files_parse(&file, s->directory.dir->stage, name) &&
            precedes(&search->after, &file) &&
            (!search->is_found || precedes(&file, &search->next))) {
        search->next = file;
        search->is_found = true;
    }
    return 0;
}

/* Replaces `file` by the unfinished file of the stage that a pass visits next. Returns 1, or 0
 * if there is none. */
static int next_file(const struct settle *s, struct commit_file *file, struct error *err)
{
    struct file_search search = {.settle = s, .after = *file};
    int rc = sink_dir_follow(s->directory.dir, err);

    if (rc == 0) {
        rc = sink_dir_list(s->directory.dir, consider_file, &search, err);
    }
    if (rc != 0 || !search.is_found) {
        return rc;
    }
    *file = search.next;
    return 1;
}

/* --- settling them --- */

void settle_init(
        struct settle *s, struct sink_dir *dir, const char *socket, struct commit_files *run)
{
    *s = (struct settle){.socket = socket, .run = run};
    commit_files_bind(&s->directory, dir);
}

int settle_request(struct client *client, const struct commit_file *file, uint64_t deadline_ms,
        struct client_answer *answer, struct error *err)
{
    client_call(client, &(struct request){.command = REQUEST_OUTCOME,
                                .epoch = file->epoch,
                                .checkpoint = file->checkpoint});
    return client_answer(client, deadline_ms, answer, err);
}

bool settle_can_share(const struct client_answer *answer)
{
    return bytes_equal_text(fields_find(answer->json, "sinks"), "\"shared\"");
}

bool settle_begin(struct settle *s, const struct client_answer *answer)
{
    uint64_t node;
    uint64_t run;

    if (answer->exit != 0 || !fields_digits(answer->json, "node", &node) ||
            getrandom(&run, sizeof(run), 0) != sizeof(run)) {
        return false;
    }
    commit_files_init(s->run, s->directory.dir->stage, node, run);
    s->due_ms = 0;
    return true;
}

/* The outcome of the file's epoch. It stays unknown if the node has decided the epoch, and
 * its log has dropped it. */
static enum shuffle_outcome_code read_outcome(
        struct bytes json, const struct commit_file *file, bool *is_dropped)
{
    struct bytes outcome = fields_find(json, "outcome");
    uint64_t latest;

    if (bytes_equal_text(outcome, "\"committed\"")) {
        return SHUFFLE_OUTCOME_COMMITTED;
    }
    if (bytes_equal_text(outcome, "\"aborted\"")) {
        return SHUFFLE_OUTCOME_ABORTED;
    }
    *is_dropped = fields_digits(json, "decided", &latest) && file->epoch <= latest;
    return SHUFFLE_OUTCOME_UNKNOWN;
}

bool settle_ask(const char *socket, const struct commit_file *file, uint64_t timeout_ms,
        struct settle_answer *result)
{
    struct client_answer answer;
    struct client client;
    bool is_answered;

    *result = (struct settle_answer){.outcome = SHUFFLE_OUTCOME_UNKNOWN};
    if (stream_connect(&client, socket, NULL) != 0) {
        return false;
    }
    is_answered = settle_request(&client, file, client_now_ms() + timeout_ms, &answer, NULL) == 0;
    if (is_answered) {
        result->outcome = read_outcome(answer.json, file, &result->is_dropped);
    }
    client_close(&client);
    return is_answered;
}

/* If the node does not answer, the outcome is unknown, and the next pass asks again. */
static enum shuffle_outcome_code find_outcome(
        const struct settle *s, const struct commit_file *file, bool *is_dropped)
{
    struct settle_answer answer;

    if (file->epoch == 0) {
        return SHUFFLE_OUTCOME_ABORTED; /* it was never marked */
    }
    (void)settle_ask(s->socket, file, SETTLE_ANSWER_MS, &answer);
    *is_dropped = answer.is_dropped;
    return answer.outcome;
}

/* Records why the file that was locked last, or could not be locked, remains unsettled. The
 * message is printed unless a later pass settles the file. */
static void leave(struct settle *s, const char *why)
{
    const struct commit_directory *d = &s->directory;

    (void)error_set(&s->left, 0, "%.300s/%s%s is still unfinished: %s", d->dir->path,
            sink_dir_prefix(d->dir, &d->marked), d->marked.name, why);
}

static int fail_counted(uint64_t epoch, uint64_t counted, struct error *err)
{
    return error_set(err, ERR_INVALID,
            "epoch %" PRIu64 " was just committed, but batches up to %" PRIu64
            " were already processed, so the cluster has lost its commit history; start again with "
            "a new directory, and if your program stores the last batch number, reset it",
            epoch, counted);
}

/* The program would skip these records, or count them twice. */
static int check_sole(const struct settle *s, const struct commit_file *file,
        enum shuffle_outcome_code outcome, struct error *err)
{
    char name[COMMIT_NAME_BYTES];
    char final_name[COMMIT_NAME_BYTES];

    commit_files_name(file, name);
    commit_files_final_name(file, final_name);
    if (outcome == SHUFFLE_OUTCOME_UNKNOWN) {
        return error_set(err, ERR_NOT_FOUND,
                "the cluster no longer knows whether %.200s/%s was committed; rename it to %s if "
                "its records are missing, or remove it",
                s->directory.dir->path, name, final_name);
    }
    return file->epoch > s->counted ? 0 : fail_counted(file->epoch, s->counted, err);
}

enum {
    FILE_SETTLED,
    FILE_LEFT, /* later files have to wait for it */
    FILE_OF_OTHER, /* a running sink settles it */
};

/* The file is locked.
 *
 * A sole program has counted no epoch before all earlier files were settled. So one with such
 * an epoch belongs to a mark without a cut (docs/local.md), which a node that has restarted
 * numbers from 1. */
static int settle_locked(struct settle *s, const struct commit_file *file, struct error *err)
{
    bool is_dropped = false;
    enum shuffle_outcome_code outcome = find_outcome(s, file, &is_dropped);

    if (s->is_sole && is_dropped && file->epoch <= s->counted) {
        outcome = SHUFFLE_OUTCOME_ABORTED;
        is_dropped = false;
    }
    if (s->is_sole && (is_dropped || outcome == SHUFFLE_OUTCOME_COMMITTED)) {
        int rc = check_sole(s, file, outcome, err);

        if (rc != 0) {
            return rc;
        }
    }
    if (outcome != SHUFFLE_OUTCOME_UNKNOWN) {
        commit_files_settle(&s->directory.files, file, outcome);
        return commit_files_perform(&s->directory, err);
    }
    /* A legacy file that stays for good must not remain among the committed files. One whose
     * outcome is pending is not moved, because an older recv may be waiting for it. */
    if (is_dropped && sink_dir_keep(s->directory.dir, &s->directory.marked, err) != 0) {
        return ERR_IO;
    }
    leave(s, "the node does not know whether its epoch was committed");
    if (!is_dropped) {
        s->due_ms = client_now_ms() + SETTLE_RETRY_MS;
    }
    return is_dropped ? FILE_SETTLED : FILE_LEFT;
}

/* Another process may have had the same number before. */
static bool is_of_this_sink(const struct settle *s, const struct commit_file *file)
{
    return file->node == s->run->marked.node && file->worker == s->run->marked.worker;
}

/* The same for a file that another process may have open. */
static int settle_file(struct settle *s, const struct commit_file *file, struct error *err)
{
    char name[COMMIT_NAME_BYTES];
    int rc;

    commit_files_name(file, name);
    rc = sink_dir_lock(s->directory.dir, &s->directory.marked, name, err);
    if (rc == SINK_LOCKED) {
        rc = settle_locked(s, file, err);
        commit_files_release(&s->directory);
        return rc;
    }
    if (rc != SINK_HELD || file->epoch == 0) {
        return rc < 0 ? rc : FILE_SETTLED;
    }
    if (!s->is_sole && !is_of_this_sink(s, file)) {
        return FILE_OF_OTHER;
    }
    leave(s, "another program has it open");
    s->due_ms = client_now_ms() + SETTLE_RETRY_MS;
    return FILE_LEFT;
}

int settle_files(struct settle *s, struct error *err)
{
    struct commit_file file = {.epoch = 0};
    uint64_t earliest = UINT64_MAX;
    int rc;

    if (client_now_ms() < s->due_ms) {
        return 0;
    }
    s->due_ms = UINT64_MAX;
    s->left.text[0] = '\0';
    while ((rc = next_file(s, &file, err)) == 1) {
        rc = commit_files_owns(s->run, &file) ? FILE_SETTLED : settle_file(s, &file, err);
        if (rc < 0) {
            break;
        }
        if (rc != FILE_SETTLED) {
            if (rc == FILE_LEFT && file.epoch < earliest &&
                    (s->is_sole || file.node == s->run->marked.node)) {
                earliest = file.epoch;
            }
            if (s->is_sole) {
                rc = 0;
                break;
            }
            file.epoch = UINT64_MAX; /* go on with the next sink */
            file.checkpoint = UINT64_MAX;
        }
    }
    commit_files_passed(s->run, earliest);
    return rc;
}

bool settle_has_lost(const struct settle *s)
{
    return s->due_ms == UINT64_MAX && s->left.text[0] != '\0';
}

/* --- events --- */

static int on_mark(struct commit_directory *d, const struct weft_event *event, struct error *err)
{
    int rc = commit_files_mark(&d->files, event->checkpoint, event->epoch, err);

    return rc == 0 ? commit_files_perform(d, err) : rc;
}

static int on_outcome(struct settle *s, struct commit_directory *d, const struct weft_event *event,
        enum shuffle_outcome_code outcome, struct error *err)
{
    const struct commit_files *f = &d->files;

    if (s->is_sole && outcome == SHUFFLE_OUTCOME_COMMITTED && f->has_marked &&
            event->checkpoint == f->marked.checkpoint && event->epoch <= s->counted) {
        return fail_counted(event->epoch, s->counted, err);
    }
    commit_files_outcome(&d->files, event->checkpoint, outcome);
    if (outcome == SHUFFLE_OUTCOME_COMMITTED && f->earliest != UINT64_MAX) {
        s->due_ms = 0; /* earlier epochs are decided too */
    }
    return commit_files_perform(d, err);
}

int settle_event(struct settle *s, struct commit_directory *d, const struct weft_event *event,
        struct error *err)
{
    switch (event->type) {
    case WEFT_MARK:
        return on_mark(d, event, err);
    case WEFT_COMMITTED:
        return on_outcome(s, d, event, SHUFFLE_OUTCOME_COMMITTED, err);
    case WEFT_ABORTED:
        return on_outcome(s, d, event, SHUFFLE_OUTCOME_ABORTED, err);
    default:
        return 0;
    }
}
