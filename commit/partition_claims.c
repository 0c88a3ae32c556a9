#include "commit/partition_claims.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/deadline.h"
#include "base/error.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "commit/acceptor/messenger.h"
#include "commit/diagnosis/waiting.h"
#include "commit/policy/keeper.h"
#include "commit/policy/partition_plan.h"
#include "commit/state/action_queue.h"
#include "commit/state/history.h"
#include "commit/state/leadership.h"

enum {
    REPEAT_MS = 250,
    /* A claim that is only waiting for the leader gets no explanation for this long. */
    QUIET_MS = 1000,
    /* The time that gossip needs to show that a sink without a partition has exited. */
    GOSSIP_MS = 3000,
};

void commit_partition_claims_send(
        struct commit *c, uint64_t now_ms, const struct shuffle_partition *requests, size_t count)
{
    commit_messenger_ask_leader(c, now_ms,
            &(struct epoch_message){EPOCH_WANT_PARTITIONS,
                    .want_partitions = {.history = c->decided.roster.history,
                            .release_epoch = c->decided.partitions.release_epoch,
                            .partitions = requests,
                            .partitions_count = count}});
}

/* --- the claims of local workers --- */

/* Returns the local claim with the same partition and sink as `like`, or NULL. */
static const struct commit_claim *find_claim(
        const struct commit *c, const struct shuffle_partition *like)
{
    for (size_t i = 0; i < c->claims.count; i++) {
        const struct shuffle_partition *claim = &c->claims.items[i].partition;

        if (claim->index == like->index && claim->count == like->count &&
                shuffle_wire_is_same_sink(&claim->holder, &like->holder) &&
                strcmp(claim->stage, like->stage) == 0) {
            return &c->claims.items[i];
        }
    }
    return NULL;
}

void commit_partition_claims_set(
        struct commit *c, uint64_t now_ms, const struct shuffle_partitions *claims)
{
    struct commit_claim *items = xcalloc(claims->count + 1, sizeof(*items));

    assert(claims->count <= CONTROL_PARTITIONS_MAX);
    for (size_t i = 0; i < claims->count; i++) {
        const struct commit_claim *known = find_claim(c, &claims->items[i]);

        items[i].partition = claims->items[i];
        items[i].since_ms = known != NULL ? known->since_ms : now_ms;
    }
    free(c->claims.items);
    c->claims.items = items;
    c->claims.count = claims->count;
    c->claims.review_ms = now_ms;
}

/* Returns whether this node's table is current as far as it knows, and its sinks have seen it. */
static bool may_request(const struct commit *c)
{
    return c->startup.has_joined && !c->startup.may_be_stale && c->claims.tables_in_transit == 0;
}

/* --- why a claim is not granted --- */

static void tell_worker(
        struct commit *c, struct shuffle_partition claim, const struct shuffle_reason *why)
{
    commit_action_queue_push(
            c, (struct commit_action){
                       .type = COMMIT_EXPLAIN_CLAIM, .partitions = {&claim, 1}, .reason = why});
}

/* Explains a claim that nothing is known to prevent, once it has waited for a while. */
static void explain_delay(struct commit *c, uint64_t now_ms, const struct commit_claim *claim)
{
    uint64_t leader = commit_leadership_find_leader(c);
    struct shuffle_reason why;

    if (now_ms < claim->since_ms + QUIET_MS) {
        return;
    }
    if (!commit_self(c)->active && !commit_history_is_listening(c)) {
        (void)shuffle_reason_set(&why, SHUFFLE_WAIT_NODE_NOT_READY, 0,
                "waiting for this node, which is still joining the cluster or is leaving it");
    } else if (!commit_waiting_explain(c, now_ms, &why)) {
        (void)shuffle_reason_set(&why, SHUFFLE_WAIT_CLUSTER, leader,
                "waiting for node %" PRIu64 ", the leader, to grant partition %" PRIu32 "/%" PRIu32,
                leader, claim->partition.index, claim->partition.count);
    }
    tell_worker(c, claim->partition, &why);
}

/* Partitions need a history. Any epoch starts one, unless the keeper rule still applies. */
static void wait_for_history(struct commit *c, uint64_t now_ms, const struct commit_claim *claim,
        struct shuffle_reason *why)
{
    struct error cause;

    if (commit_keeper_rule_is_required(c, &cause)) {
        why->node = commit_keeper_find_unknown_disk(c, false);
        format_append(why->text, sizeof(why->text), ": %s", cause.text);
        tell_worker(c, claim->partition, why);
        return;
    }
    explain_delay(c, now_ms, claim);
    commit_messenger_ask_leader(c, now_ms, &(struct epoch_message){.kind = EPOCH_WANT_CUT});
}

/* Tells the worker why its claim is not granted, and returns whether to ask the leader for it. */
static bool review_claim(struct commit *c, uint64_t now_ms, const struct commit_claim *claim)
{
    struct shuffle_reason why;

    if (!may_request(c) || !commit_self(c)->active) {
        explain_delay(c, now_ms, claim);
        return false;
    }
    if (!commit_partition_plan_find_obstacle(c, &c->decided.partitions, &claim->partition, &why)) {
        explain_delay(c, now_ms, claim);
        return true;
    }
    if (why.code == SHUFFLE_WAIT_CLUSTER) {
        wait_for_history(c, now_ms, claim, &why);
    } else if (why.code == SHUFFLE_WAIT_PARTITION_HELD && why.node == c->options.id) {
        /* This node holds the partition for an earlier sink, so it is about to be released. */
        explain_delay(c, now_ms, claim);
    } else if (why.code != SHUFFLE_REFUSED_UNPARTITIONED_SINK ||
               now_ms >= claim->since_ms + GOSSIP_MS) {
        tell_worker(c, claim->partition, &why);
    }
    return false;
}

/* --- repeating the requests --- */

/* Reports each sink of this node as lost that holds a partition for which it has no worker. Returns
 * whether there is such a sink. */
static bool release_abandoned(struct commit *c, uint64_t now_ms)
{
    const struct shuffle_partition *reported = NULL;

    for (size_t i = 0; i < c->decided.partitions.entries.count; i++) {
        const struct shuffle_partition *entry = &c->decided.partitions.entries.items[i];
        bool is_reported = reported != NULL && strcmp(reported->stage, entry->stage) == 0;

        if (!is_reported && commit_partition_is_held(entry) &&
                entry->holder.node == c->options.id && find_claim(c, entry) == NULL) {
            reported = entry;
            if (may_request(c)) {
                commit_messenger_send_lost_sink(c, commit_messenger_await_leader(c, now_ms),
                        bytes_text(entry->stage), &entry->holder);
            }
        }
    }
    return reported != NULL;
}

void commit_partition_claims_tick(struct commit *c, uint64_t now_ms)
{
    struct shuffle_partitions wanted = {.items = NULL};
    bool is_pending;

    if (now_ms < c->claims.review_ms) {
        return;
    }
    is_pending = release_abandoned(c, now_ms);
    for (size_t i = 0; i < c->claims.count; i++) {
        const struct commit_claim *claim = &c->claims.items[i];

        if (commit_is_granted(c, &claim->partition)) {
            continue;
        }
        is_pending = true;
        if (review_claim(c, now_ms, claim)) {
            shuffle_partitions_append(&wanted, &claim->partition);
        }
    }
    if (wanted.count > 0) {
        c->claims.were_sent = true;
        commit_partition_claims_send(c, now_ms, wanted.items, wanted.count);
    }
    shuffle_partitions_clear(&wanted);
    c->claims.review_ms = is_pending ? now_ms + REPEAT_MS : DEADLINE_NEVER;
}
