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

static void send_input(struct job *job, uint64_t watermark)
{
    struct input *input = &job->state.input;

    /* A copy that is far ahead waits for the others, because its rows would fill the state. */
    if (input_time(input) >= watermark + READ_AHEAD_MS) {
        return;
    }
    refill_tokens(job);
    for (int i = 0; i < ROUND_ROWS && job->tokens >= 1 && input_time(input) != TIME_END; i++) {
        group_send(&job->group, input_peek(input));
        input_advance(input);
        job->tokens--;
    }
}

/* Passes all rows of a shuffle to the query, and replaces `value` by its minimum in the group. */
static bool finish_shuffle(struct job *job, uint64_t *value)
{
    struct table *inbox = &job->group.inbox;

    if (!group_align(&job->group, value)) {
        return false;
    }
    for (const struct row *row = table_first(inbox); row; row = table_next(inbox, row)) {
        query_add(job->state.tables, row);
    }
    table_truncate(inbox);
    return true;
}

/* Runs rounds until any copy has reached its deadline. No row is in transit afterwards. */
static bool run_rounds(struct job *job, uint64_t *watermark, uint64_t deadline_ms)
{
    uint64_t all_have_time = true;

    while (all_have_time && *watermark != TIME_END) {
        send_input(job, *watermark);
        *watermark = input_time(&job->state.input);
        if (!finish_shuffle(job, watermark)) {
            return false;
        }
        query_advance(job->state.tables, *watermark, &job->group);
        all_have_time = now_ms() < deadline_ms;
        if (!finish_shuffle(job, &all_have_time)) {
            return false;
        }
    }
    return true;
}

/* Saves this copy's part of a snapshot, and waits until all parts are durable. */
static bool save(struct job *job, struct snapshot next)
{
    uint64_t unused = 0;

    if (!state_save(&job->state, &job->store, next, group_rank(&job->group))) {
        group_abandon(&job->group, "other copies have committed a newer snapshot");
    }
    return group_align(&job->group, &unused);
}

/* The lowest member commits and publishes a snapshot, while the others wait for it. */
static bool commit(struct job *job, struct snapshot head, struct snapshot next)
{
    uint64_t unused = 0;

    if (group_rank(&job->group) == 0) {
        const char *failure = store_commit(&job->store, head, next);

        if (failure != NULL) {
            group_abandon(&job->group, "%s", failure);
            return false;
        }
        store_publish(&job->store, next);
    }
    return group_align(&job->group, &unused);
}

/* Continues from `head`, until the job is complete or the attempt is abandoned. */
static void run_attempt(struct job *job, struct snapshot head, uint64_t attempt)
{
    uint64_t work_ms = SNAPSHOT_INTERVAL_MS;

    if (!state_restore(&job->state, &job->store, head, &job->group)) {
        group_abandon(&job->group, "other copies have committed a newer snapshot");
        return;
    }
    warnx("continuing from snapshot %" PRIu64 " as copy %zu of %zu", head.number,
            group_rank(&job->group) + 1, job->group.size);
    while (head.watermark != TIME_END) {
        struct snapshot next = {head.number + 1, attempt, job->group.size, head.watermark};

        if (!run_rounds(job, &next.watermark, now_ms() + work_ms)) {
            return;
        }
        uint64_t began_ms = now_ms();

        if (!save(job, next)) {
            return;
        }
        uint64_t save_ms = now_ms() - began_ms;

        if (!commit(job, head, next)) {
            return;
        }
        head = next;
        work_ms = MAX(SNAPSHOT_INTERVAL_MS, WORK_PER_SNAPSHOT * save_ms);
    }
}

void job_run(struct job *job)
{
    bool has_begun = false;

    job->refilled_at_ms = now_ms();
    while (!*job->group.is_stopping) {
        struct snapshot head = store_read_head(&job->store);
        uint64_t attempt;

        store_publish(&job->store, head); /* The copy that committed it may have crashed. */
        if (head.watermark == TIME_END) {
            warnx("the job is complete");
            return;
        }
        if (has_begun) {
            warnx("rolling back: %s", job->group.failure);
        }
        has_begun = group_greet(&job->group, hash_bytes(0, &head, sizeof(head)), &attempt);
        if (has_begun) {
            run_attempt(job, head, attempt);
        }
    }
}
