#include "shuffle/exactly_once/claims.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "base/xmalloc.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/exactly_once/job.h"
#include "shuffle/sources_sinks/shares.h"
#include "shuffle/sources_sinks/sink.h"

static_assert((int)SHUFFLE_PARTITIONS_MAX <= (int)SHUFFLE_WORKERS_MAX &&
                      SHUFFLE_PARTITIONS_MAX <= UINT8_MAX + 1,
        "one sink can hold all partitions, and a route is one byte");

enum {
    NOTIFY_MS = 1000, /* the delay before a worker is told why its claim has not been granted */
};

/* ---- the list of claims ---- */

static struct shuffle_partition claim_of(
        const struct shuffle_streams *st, const struct shuffle_sink *sink, uint32_t index)
{
    struct shuffle_partition claim = {.index = index,
            .count = sink->workers->partitions,
            .holder = shuffle_sink_id(st, sink)};

    memcpy(claim.stage, sink->stage->name, sizeof(claim.stage));
    return claim;
}

/* Returns the worker that has waited longest for the partition, or NULL. */
static struct shuffle_worker *find_waiting(const struct shuffle_sink *sink, uint32_t index)
{
    struct shuffle_worker *w = sink->workers->first;

    while (w != NULL && (w->is_active || w->partition != index)) {
        w = w->next;
    }
    return w;
}

/* A sink whose run is ending claims nothing more. Its waiting workers attach again afterwards. */
static bool is_claimed(const struct shuffle_sink *sink, uint32_t index)
{
    return shuffle_claims_of(sink)->is_held[index] ||
           (!shuffle_sink_is_ending(sink) && find_waiting(sink, index) != NULL);
}

/* If `out` is NULL, the claims are only counted. */
size_t shuffle_streams_list_claims(
        const struct shuffle_streams *st, struct shuffle_partition *out, size_t max)
{
    size_t count = 0;

    for (const struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink);
            sink = sink->next) {
        const struct shuffle_claims *claims = shuffle_claims_of(sink);

        for (uint32_t i = 0; claims != NULL && i < sink->workers->partitions && count < max; i++) {
            if (!is_claimed(sink, i)) {
                continue;
            }
            if (out != NULL) {
                out[count] = claim_of(st, sink, i);
            }
            count++;
        }
    }
    return count;
}

/* ---- attaching and waiting ---- */

/* Finds the reason why a worker with `wanted` partitions, or none, cannot join the local sink of a
 * stage that is not in the table. A node that has just started has no table yet, so the local sink
 * may be the one that is wrong. The refusal is therefore permanent only if that sink is placed. */
static bool find_local_conflict(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        uint32_t wanted, struct shuffle_reason *why)
{
    const struct shuffle_claims *claims = shuffle_claims_of(sink);
    unsigned long long node = st->options.id;

    if (wanted == (claims == NULL ? 0 : sink->workers->partitions)) {
        return false;
    }
    if (claims != NULL) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_OTHER_SINK, node,
                "node %llu already has a worker of %s that is waiting for partition %u/%u", node,
                sink->stage->name, sink->workers->first->partition, sink->workers->partitions);
    }
    if (!shuffle_sink_was_placed(sink)) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_OTHER_SINK, node,
                "node %llu already has a sink of %s that has no partition", node,
                sink->stage->name);
    }
    return shuffle_reason_set(why, SHUFFLE_REFUSED_UNPARTITIONED_SINK, node,
            "stage %s has a sink on node %llu that runs without --partition"
            "; stop that sink first",
            sink->stage->name, node);
}

bool shuffle_claims_why_refused(const struct shuffle_streams *st,
        const struct shuffle_wire_attach *attach, struct shuffle_reason *why)
{
    const struct shuffle_partition *all =
            shuffle_partitions_of(&st->commit->partitions, attach->stage);
    const struct shuffle_stage *stage = shuffle_stage_find(st, attach->stage);
    uint32_t wanted = attach->options.partitions;

    if (all != NULL && wanted != all->count) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_PARTITION_COUNT, 0,
                "stage %s has %u partition%s; use --partition I/%u, or stop its workers and "
                "run: weft forget stage %s",
                all->stage, all->count, all->count == 1 ? "" : "s", all->count, all->stage);
    }
    if (wanted != 0 &&
            shuffle_streams_list_claims(st, NULL, SHUFFLE_CLAIMS_MAX) == SHUFFLE_CLAIMS_MAX) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_LIMIT, 0,
                "this node is at its limit of %d partitions; use another node", SHUFFLE_CLAIMS_MAX);
    }
    return stage != NULL && stage->sink != NULL &&
           find_local_conflict(st, stage->sink, wanted, why);
}

bool shuffle_claims_why_stage_waits(const struct shuffle_streams *st,
        const struct shuffle_stage *stage, struct shuffle_reason *why)
{
    const struct shuffle_partition *all =
            shuffle_partitions_of(&st->commit->partitions, bytes_text(stage->name));
    char holder[sizeof(", last held by node 18446744073709551615")] = "";

    for (uint32_t i = 0; all != NULL && i < all->count; i++) {
        if (all[i].holder.number != 0) {
            continue;
        }
        if (all[i].holder.node != 0) {
            (void)snprintf(holder, sizeof(holder), ", last held by node %llu",
                    (unsigned long long)all[i].holder.node);
        }
        return shuffle_reason_set(why, SHUFFLE_WAIT_PARTITION_MISSING, all[i].holder.node,
                "waiting for partition %u/%u of stage %s%s", i, all->count, stage->name, holder);
    }
    return shuffle_stage_why_no_epochs(st, stage, why);
}

/* Sends STATE 1 if the reason has changed or is due to be repeated. */
static void notify_waiting(
        struct shuffle_streams *st, struct shuffle_worker *worker, const struct shuffle_reason *why)
{
    uint64_t hash = hash_xxh3(bytes_text(why->text));

    if (hash != worker->claim->reason_hash || st->now_ms >= worker->claim->next_status_ms) {
        worker->claim->reason_hash = hash;
        worker->claim->next_status_ms = st->now_ms + SHUFFLE_STATUS_MS;
        shuffle_notify_waiting(st, worker->program.client, why);
    }
}

/* Tells the waiting workers of a partition that another worker of their own sink holds it. */
static void notify_standbys(
        struct shuffle_streams *st, const struct shuffle_sink *sink, uint32_t index)
{
    struct shuffle_reason why;

    (void)shuffle_reason_set(&why, SHUFFLE_WAIT_PARTITION_HELD, st->options.id,
            "waiting for partition %u/%u of stage %s, which another worker on node %llu holds",
            index, sink->workers->partitions, sink->stage->name,
            (unsigned long long)st->options.id);
    for (struct shuffle_worker *w = sink->workers->first; w != NULL; w = w->next) {
        if (!w->is_active && w->partition == index) {
            notify_waiting(st, w, &why);
        }
    }
}

void shuffle_claims_add(struct shuffle_streams *st, struct shuffle_worker *worker,
        const struct shuffle_wire_attach *attach)
{
    const struct shuffle_sink_options *options = &attach->options;
    struct shuffle_workers *all = worker->sink->workers;

    if (all->claims == NULL) {
        all->claims = xcalloc(1, sizeof(*all->claims));
        all->claims->first = options->partition;
    }
    worker->claim = xcalloc(1, sizeof(*worker->claim));
    worker->claim->attached_ms = st->now_ms;
    worker->claim->has_since = options->has_since;
    worker->claim->since = options->since;
    worker->claim->ended = options->ended;
    if (options->partition != all->claims->first) {
        shuffle_workers_keep_keys(worker->sink);
    }
    if (all->claims->is_held[options->partition]) {
        notify_standbys(st, worker->sink, options->partition);
    }
    shuffle_sink_publish(st, worker->sink);
}

/* Removing a waiting worker frees the sink only if no other worker is left, so `next` stays
 * valid. */
void shuffle_streams_explain_claim(struct shuffle_streams *st, uint64_t now_ms,
        const struct shuffle_partition *claim, const struct shuffle_reason *why)
{
    const struct shuffle_stage *stage = shuffle_stage_find(st, bytes_text(claim->stage));
    struct shuffle_worker *next;

    st->now_ms = now_ms;
    if (claim->holder.node != st->options.id ||
            !shuffle_sink_is_committing(st, bytes_text(claim->stage), &claim->holder) ||
            !shuffle_sink_has_partitions(stage->sink)) {
        return; /* The sink that has made the claim has ended. */
    }
    for (struct shuffle_worker *w = stage->sink->workers->first; w != NULL; w = next) {
        next = w->next;
        if (w->is_active || w->partition != claim->index) {
            continue;
        }
        if (shuffle_reason_is_refusal(why->code)) {
            shuffle_notify_refused(st, w->program.client, why);
            shuffle_claims_remove(st, w, false);
        } else if (now_ms >= w->claim->attached_ms + NOTIFY_MS) {
            notify_waiting(st, w, why);
        }
    }
}

/* ---- runs that outlive a sink ---- */

/* True if the run that the worker brought along is known to be over. The node counts named sources
 * only since the earliest epoch of all workers, so that count says nothing about the others. */
static bool has_finished_run(const struct shuffle_worker *worker)
{
    const struct shuffle_job *job = &worker->sink->stage->commit->job;
    bool has_named_count = worker->claim->has_since && job->counts_names &&
                           worker->claim->since == job->names_since;
    uint64_t named = has_named_count ? job->named_count : 0;

    return named >= job->want || worker->claim->ended >= job->want - named;
}

/* If only the combination of several runs is over, all workers finish. Otherwise they would attach
 * again and reach the same state. */
void shuffle_claims_defer_unfinished(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    bool has_any_finished = false;

    if (shuffle_claims_of(sink) == NULL || sink->status.had_source) {
        return;
    }
    for (size_t i = 0; i < sink->workers->active_count; i++) {
        has_any_finished |= has_finished_run(sink->workers->active[i]);
    }
    for (struct shuffle_worker *w = sink->workers->first; w != NULL; w = w->next) {
        if (has_any_finished && w->is_active && !has_finished_run(w)) {
            shuffle_job_suspend_run(st, w);
            shuffle_shares_remove_partition(w);
        }
    }
}

/* ---- the table ---- */

/* The worker may become active at any time, because it is sent no outcome before its first mark,
 * and no echo is expected from it for earlier marks. */
static void activate(struct shuffle_streams *st, struct shuffle_worker *worker, uint64_t epoch)
{
    struct shuffle_sink *sink = worker->sink;

    shuffle_job_resume_run(st, worker);
    shuffle_claims_of(sink)->is_held[worker->partition] = true;
    shuffle_notify(st, worker->program.client, SHUFFLE_TAG_WORKER,
            &(struct shuffle_wire_worker){.number = worker->number, .epoch = epoch});
    shuffle_workers_repeat_status(st, worker);
    shuffle_shares_add_partition(st, worker);
    shuffle_sink_repeat_reason(st, sink);
    notify_standbys(st, sink, worker->partition);
}

/* True if the table names the sink as the holder of the partition. `all` may be NULL. */
static bool is_granted(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        const struct shuffle_partition *all, uint32_t index)
{
    struct shuffle_sink_id id = shuffle_sink_id(st, sink);

    return all != NULL && shuffle_wire_is_same_sink(&all[index].holder, &id);
}

/* Returns the reason why the sink cannot continue under the table, or NULL if it can. */
static const char *find_conflict(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        const struct shuffle_partition *all)
{
    const struct shuffle_claims *claims = shuffle_claims_of(sink);

    if (all != NULL && (claims == NULL || sink->workers->partitions != all->count)) {
        return "was detached, because it does not match the partitions of its stage";
    }
    for (uint32_t i = 0; claims != NULL && i < sink->workers->partitions; i++) {
        if (claims->is_held[i] && !is_granted(st, sink, all, i)) {
            return "was detached, because the cluster has released its partitions";
        }
        if (!claims->is_held[i] && is_granted(st, sink, all, i) && find_waiting(sink, i) == NULL) {
            return "was detached, because one of its workers exited";
        }
    }
    return NULL;
}

static void apply_table(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    const struct shuffle_partition *all =
            shuffle_partitions_of(&st->commit->partitions, bytes_text(sink->stage->name));
    const struct shuffle_claims *claims = shuffle_claims_of(sink);
    const char *conflict = find_conflict(st, sink, all);

    if (conflict != NULL) {
        shuffle_sink_evict(st, sink, conflict);
        return;
    }
    if (claims == NULL || all == NULL || shuffle_sink_is_ending(sink)) {
        return;
    }
    for (uint32_t i = 0; i < sink->workers->partitions; i++) {
        if (!claims->is_held[i] && is_granted(st, sink, all, i)) {
            activate(st, find_waiting(sink, i), all[i].epoch);
        }
    }
}

void shuffle_streams_set_partitions(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_partitions *table)
{
    struct shuffle_sink *next;

    shuffle_streams_enter(st, now_ms);
    shuffle_partitions_copy(&st->commit->partitions, table);
    for (struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink); sink = next) {
        next = sink->next;
        apply_table(st, sink);
    }
    st->must_recheck = true;
    shuffle_streams_request_turn(st);
}

bool shuffle_claims_match(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        const struct shuffle_wire_sinks *sinks)
{
    const struct shuffle_claims *claims = shuffle_claims_of(sink);

    if (sinks->owners.size != (claims == NULL ? 0 : sink->workers->partitions)) {
        return false;
    }
    for (size_t i = 0; claims != NULL && i < sink->workers->partitions; i++) {
        if (!claims->is_held[i] &&
                shuffle_wire_sink_at(sinks, sinks->owners.data[i]).node == st->options.id) {
            return false;
        }
    }
    return true;
}

/* ---- leaving ---- */

/* Ends a sink that has no active worker left. Its waiting workers start a new sink. */
static void end_sink(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    char text[SHUFFLE_MESSAGE_BYTES];

    (void)snprintf(text, sizeof(text), "the other workers of %s on node %llu have finished",
            sink->stage->name, (unsigned long long)st->options.id);
    shuffle_notify_fail(st, sink->program.client, 0, SHUFFLE_FAIL_NODE_LOST, text);
    shuffle_notify_close(st, sink->program.client);
    while (sink->workers->first != NULL) {
        shuffle_worker_free(st, sink->workers->first);
    }
    shuffle_workers_end_sink(st, sink);
}

/* After MARK DRAIN all records are committed, so each worker may leave in its own time. */
void shuffle_claims_remove(struct shuffle_streams *st, struct shuffle_worker *worker, bool is_done)
{
    struct shuffle_sink *sink = worker->sink;
    bool was_active = worker->is_active;

    if (was_active && !is_done) {
        shuffle_job_suspend_run(st, worker);
    }
    if (was_active) {
        shuffle_shares_remove_partition(worker);
    }
    shuffle_worker_free(st, worker);
    shuffle_sink_publish(st, sink);
    if (was_active && sink->state != SHUFFLE_SINK_END_SENT) {
        shuffle_sink_evict(st, sink, "was detached, because one of its workers exited");
    } else if (sink->workers->first == NULL ||
               (was_active && shuffle_workers_await_partitions(sink))) {
        end_sink(st, sink);
    }
}

/* ---- cuts ---- */

void shuffle_claims_on_mark(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_partitions *written)
{
    for (size_t i = 0; shuffle_claims_of(sink) != NULL && i < sink->workers->active_count; i++) {
        struct shuffle_worker *w = sink->workers->active[i];

        w->claim->cut_records = w->output.delivered_records;
        if (w->claim->cut_records > w->claim->committed_records) {
            struct shuffle_partition partition = claim_of(st, sink, w->partition);

            shuffle_partitions_append(written, &partition);
        }
    }
}

void shuffle_claims_on_commit(const struct shuffle_sink *sink)
{
    for (size_t i = 0; shuffle_claims_of(sink) != NULL && i < sink->workers->active_count; i++) {
        struct shuffle_worker *w = sink->workers->active[i];

        w->claim->committed_records = w->claim->cut_records;
    }
}
