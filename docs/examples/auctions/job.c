#define _GNU_SOURCE
#include "job.h"

#include <err.h>
#include <inttypes.h>
#include <sys/param.h>
#include <unistd.h>

#include "util.h"

#define ROUND_ROWS 20000 /* The most rows that a copy reads in one round. */
#define READ_AHEAD_MS 60000 /* How far beyond the watermark a copy may begin a round. */
#define SNAPSHOT_INTERVAL_MS 250
#define WORK_PER_SNAPSHOT 3 /* The job works at least so many times as long as a snapshot takes. */
#define DISCOVERY_MS 2000 /* How long gossip may need to tell a new node about running copies. */
#define RETRY_MS 200
#define IDLE_REPORT_MS 5000

/* What a member wants after a round. The group follows the lowest wish. */
enum wish {
    WISH_SNAPSHOT,
    WISH_ROUND,
    WISH_SLEEP
};

/* How a member wants to read the input. The group chooses the lowest mode. */
enum mode {
    MODE_FOLLOW,
    MODE_FIXED,
    MODE_ANY
};

/* Limits the rate with a token bucket, which holds the rows of one second. */
static void refill_tokens(struct job *job)
{
    if (job->rate == 0) {
        job->tokens = ROUND_ROWS;
        return;
    }
    if (job->tokens < 1) {
        usleep(TICK_MS * 1000);
    }
    uint64_t now = now_ms();
    double rate = (double)job->rate;

    job->tokens = MIN(rate, job->tokens + rate * (double)(now - job->refilled_at_ms) / 1000);
    job->refilled_at_ms = now;
}

/* Returns whether the next row has to wait for the watermark, because it may be wrongly dated in
 * the future. Once a snapshot contains the row, nobody can correct it. `previous_time` is the time
 * of the row that this round has sent last, or else the watermark. */
static bool is_doubtful(struct input *input, uint64_t previous_time, uint64_t watermark)
{
    uint64_t time = input_time(input);

    if (!input->is_followed || time <= watermark) {
        return false;
    }
    return time >= previous_time + READ_AHEAD_MS || input_is_last_row(input);
}

/* Returns whether this copy has input to work on. */
static bool send_input(struct job *job, uint64_t watermark)
{
    struct input *input = &job->state.input;
    uint64_t previous_time = watermark;

    /* A copy that is far ahead waits for the others, because its rows would fill the state. */
    if (input_time(input) >= watermark + READ_AHEAD_MS || input_peek(input) == NULL) {
        return false;
    }
    if (is_doubtful(input, previous_time, watermark)) {
        return false;
    }
    refill_tokens(job);
    for (int i = 0; i < ROUND_ROWS && job->tokens >= 1; i++) {
        const struct row *row = input_peek(input);

        if (row == NULL || is_doubtful(input, previous_time, watermark)) {
            break;
        }
        previous_time = input_time(input);
        group_send(&job->group, row);
        input_advance(input);
        job->tokens--;
        job->has_unsaved_rows = true;
    }
    return true;
}

/* Passes all rows of a shuffle to the query, and replaces `value` by its minimum in the group. */
static bool finish_shuffle(struct job *job, uint64_t *value)
{
    struct buffer *inbox = &job->group.inbox;

    if (!group_align(&job->group, value)) {
        return false;
    }
    for (size_t offset = 0; offset < inbox->size; offset += query_info.row_size) {
        query_add(job->state.tables, (const struct row *)(inbox->data + offset));
    }
    inbox->size = 0;
    return true;
}

/* Returns whether the condition holds in all members. Returns false if the attempt is abandoned,
 * and so does every further call until the next greeting. */
static bool all_agree(struct job *job, bool condition)
{
    uint64_t value = condition;

    return group_align(&job->group, &value) && value != 0;
}

/* Names the file that holds back the watermark, once for each wait. */
static void report_idle_file(struct job *job, uint64_t old_watermark, uint64_t watermark)
{
    const struct input *input = &job->state.input;
    const char *path = input_time(input) == watermark ? input_awaited_path(input) : NULL;

    if (path == NULL || path != job->awaited_path || watermark != old_watermark) {
        job->awaited_path = path;
        job->report_at_ms = now_ms() + IDLE_REPORT_MS;
    } else if (now_ms() >= job->report_at_ms) {
        warnx("results wait until %s has a row after the time %" PRIu64, path, watermark);
        job->report_at_ms = UINT64_MAX;
    }
}

/* Runs rounds until any copy has reached its deadline or wants a change of the members. No row is
 * in transit afterwards. */
static bool run_rounds(struct job *job, uint64_t deadline_ms)
{
    uint64_t wish = WISH_ROUND;

    while (wish != WISH_SNAPSHOT && job->next.watermark != TIME_END) {
        if (wish == WISH_SLEEP) {
            usleep(TICK_MS * 1000);
        }
        wish = send_input(job, job->next.watermark) ? WISH_ROUND : WISH_SLEEP;
        uint64_t watermark = input_time(&job->state.input);

        if (!finish_shuffle(job, &watermark)) {
            return false;
        }
        query_advance(job->state.tables, watermark, &job->group);
        if (watermark != job->next.watermark) {
            wish = WISH_ROUND; /* A copy that was far ahead may now be able to continue. */
        }
        if (now_ms() >= deadline_ms || group_wants_change(&job->group)) {
            wish = WISH_SNAPSHOT;
        }
        if (!finish_shuffle(job, &wish)) {
            return false;
        }
        report_idle_file(job, job->next.watermark, watermark);
        job->next.watermark = watermark;
    }
    return true;
}

/* Saves this copy's part of a snapshot, and waits until all parts are durable. */
static bool save(struct job *job)
{
    uint64_t began_ms = now_ms();

    if (!state_save(&job->state, &job->store, job->next, group_rank(&job->group))) {
        group_abandon(&job->group, "other copies have committed a newer snapshot");
    }
    bool is_saved = all_agree(job, true);

    job->save_ms = now_ms() - began_ms;
    return is_saved;
}

/* The lowest member commits and publishes a snapshot. The others assume that it succeeds, because
 * a failure abandons the attempt before they can continue. */
static void commit(struct job *job)
{
    if (group_rank(&job->group) == 0) {
        const char *failure = store_commit(&job->store, job->head, job->next);

        if (failure != NULL) {
            group_abandon(&job->group, "%s", failure);
            return;
        }
        store_publish(&job->store, job->next);
    }
    job->head = job->next;
    job->state.input.committed_watermark = job->head.watermark;
    job->has_unsaved_rows = false;
}

/* Works for a while, and commits that work. Returns whether the attempt continues. */
static bool work(struct job *job, uint64_t attempt)
{
    job->next = (struct snapshot){
            .format = STORE_FORMAT,
            .seal = job->state.input.seal,
            .number = job->head.number + 1,
            .attempt = attempt,
            .parts = job->group.members.count,
            .watermark = job->head.watermark,
    };
    if (!run_rounds(job, now_ms() + MAX(SNAPSHOT_INTERVAL_MS, WORK_PER_SNAPSHOT * job->save_ms))) {
        return false;
    }
    input_require_unchanged(&job->state.input);
    input_check_ahead(&job->state.input);
    uint64_t is_idle = !job->has_unsaved_rows && job->next.watermark == job->head.watermark;

    if (!group_align(&job->group, &is_idle)) {
        return false;
    }
    if (is_idle) {
        job->next = job->head;
    } else if (save(job)) {
        commit(job);
    }
    return all_agree(job, job->head.watermark != TIME_END && !group_wants_change(&job->group));
}

/* Decides whether to start a job that no member is running. Copies that this node does not know yet
 * may be running it, and a commit from here would discard their work. */
static bool may_start(struct job *job, struct snapshot head)
{
    size_t present = job->group.members.count;
    bool is_new_job = head.number == 0 && head.seal == job->state.input.seal;

    if (!is_new_job && now_ms() < job->started_at_ms + DISCOVERY_MS) {
        return false;
    }
    if (present < job->copies && present != job->reported_copies) {
        warnx("waiting for more copies: %zu of %" PRIu64 " are present", present, job->copies);
        job->reported_copies = present;
    }
    return present >= job->copies;
}

/* Exits if this copy disagrees about --follow with those that are running the job. If none is, a
 * copy that follows wins, because completing the job cannot be undone. */
static void require_same_mode(struct job *job, bool all_are_new)
{
    uint64_t own = job->follows ? MODE_FOLLOW : MODE_FIXED;
    uint64_t chosen = all_are_new || job->has_worked ? own : MODE_ANY;

    if (group_align(&job->group, &chosen) && chosen != own) {
        group_close(&job->group);
        errx(1, "other copies run this job %s --follow; stop them first, or do the same",
                job->follows ? "without" : "with");
    }
}

/* Returns whether the members have agreed to continue from `head` now. */
static bool agree_to_work(struct job *job, struct snapshot head, uint64_t *attempt)
{
    if (!group_greet(&job->group, hash_bytes(0, &head, sizeof(head)), attempt)) {
        return false;
    }
    bool all_are_new = all_agree(job, !job->has_worked);

    require_same_mode(job, all_are_new);
    if (all_agree(job, !all_are_new || may_start(job, head))) {
        return true;
    }
    if (all_are_new) {
        usleep(RETRY_MS * 1000);
    }
    return false;
}

static void run_attempt(struct job *job, struct snapshot head, uint64_t attempt)
{
    struct group *group = &job->group;

    /* If other copies have swept since this copy's last attempt, they get their turn. Otherwise,
     * the sides of a network split could keep deleting each other's parts. A sweep renames the
     * head, but only the member that commits needs that name. */
    if (group_rank(group) == 0 && head.sweep_id == job->head.sweep_id) {
        store_sweep(&job->store, &head);
    }
    job->has_worked = true;
    job->save_ms = 0;
    job->head = head;
    job->next = head;
    job->has_unsaved_rows = false;
    if (!state_restore(&job->state, &job->store, head, group)) {
        group_abandon(group, "other copies have committed a newer snapshot");
        return;
    }
    warnx("continuing from snapshot %" PRIu64 " as copy %zu of %zu", head.number,
            group_rank(group) + 1, group->members.count);
    while (work(job, attempt)) {
        /* The attempt ends with the input, a change of the members, or a failure. */
    }
}

/* Reads the head, and publishes its results, because the copy that committed it may have died. */
static struct snapshot recover(struct job *job)
{
    struct snapshot head = store_read_head(&job->store);

    store_publish(&job->store, head);
    store_require_seal(&job->store, head.seal, &job->state.input);
    return head;
}

bool job_run(struct job *job)
{
    struct group *group = &job->group;

    job->started_at_ms = now_ms();
    job->refilled_at_ms = now_ms();
    job->head = recover(job);
    struct snapshot head = job->head;

    while (head.watermark != TIME_END && !group_is_leaving(group)) {
        uint64_t attempt;
        bool has_begun = agree_to_work(job, head, &attempt);

        if (has_begun) {
            run_attempt(job, head, attempt);
        }
        head = recover(job);
        bool is_committed = head.number == job->next.number && head.attempt == job->next.attempt;

        if (has_begun && !is_committed && group->failure[0] != '\0') {
            warnx("rolling back: %s", group->failure);
        }
    }
    return head.watermark == TIME_END;
}
