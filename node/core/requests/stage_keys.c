#include "node/core/requests/stage_keys.h"

#include <string.h>

#include "node/admission/destinations.h"
#include "node/core/requests/answer.h"
#include "node/monitor/answers/report_json.h"
#include "node/monitor/pipeline/backlog_gossip_json.h"
#include "shuffle/endpoint/open_send.h"
#include "shuffle/endpoint/places.h"
#include "shuffle/flow/stage.h"
#include "shuffle/state/key_owners.h"

/* Answers with an error, and returns false, unless the request names a valid stage. */
static bool check_stage(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    if (shuffle_wire_is_stage(r->stage)) {
        return true;
    }
    node_answer_report(n, client, call, 2,
            report_error("the name of a stage must be 1 to 64 letters, digits, dots, dashes or "
                         "underscores"));
    return false;
}

/* --- the owner of a key --- */

struct owner {
    const struct shuffle_partition *partition; /* NULL if the stage has no partitions */
    uint64_t node; /* 0 while nobody holds the key */
};

static struct shuffle_sink_id sink_of_hash(
        const struct node *n, const struct shuffle_wire_sinks *sinks, uint64_t hash)
{
    struct shuffle_placement placement;
    struct shuffle_sink_id sink;

    shuffle_placement_init(&placement, n->streams.options.vnodes, sinks);
    sink = shuffle_placement_sink(&placement, shuffle_placement_owner(&placement, hash));
    shuffle_placement_close(&placement);
    return sink;
}

/* Returns the at-most-once sinks that a new source would use: the sinks that running sources
 * use, or all of the stage's sinks if no source is running. */
static struct shuffle_wire_sinks at_most_once_sinks(const struct node *n, struct bytes name)
{
    const struct shuffle_stage *stage = shuffle_stage_find(&n->streams, name);
    struct shuffle_wire_sinks all =
            shuffle_open_send_list_sinks(&n->streams, name, &(struct shuffle_excluded){0});
    struct shuffle_wire_sinks in_use = {0};
    struct shuffle_stage unused = {0};

    memcpy(unused.name, name.data, name.size);
    shuffle_open_send_find_latest_placement(
            &n->streams, stage != NULL ? stage : &unused, &all, &in_use);
    return in_use.packed.size > 0 ? in_use : all;
}

/* This is also true for a sink that has not been placed yet. */
static bool has_any_sink(const struct node *n, struct bytes name)
{
    const struct shuffle_stage *stage = shuffle_stage_find(&n->streams, name);

    for (size_t i = 0; i < n->streams.members.count; i++) {
        const struct shuffle_member *m = &n->streams.members.items[i].facts;

        for (size_t k = 0; m->live && k < m->sinks_count; k++) {
            if (bytes_equal(m->sinks[k].stage, name)) {
                return true;
            }
        }
    }
    return stage != NULL && stage->sink != NULL;
}

/* Chooses among the kinds of sinks in the same order as a source does. Returns false if the stage is
 * unknown. */
static bool find_owner(const struct node *n, struct bytes stage, uint64_t hash, struct owner *owner)
{
    const struct shuffle_partition *partitions = commit_find_partitions(&n->commit, stage);
    const struct shuffle_wire_sinks *placed = commit_find_unpartitioned_sinks(&n->commit, stage);
    struct shuffle_wire_sinks sinks;

    *owner = (struct owner){.node = 0};
    if (partitions != NULL) {
        owner->partition = &partitions[hash % partitions->count];
        owner->node = owner->partition->holder.number != 0 ? owner->partition->holder.node : 0;
        return true;
    }
    if (placed != NULL && shuffle_placements_in_force(&n->streams, stage) != NULL) {
        struct shuffle_sink_id sink = sink_of_hash(n, placed, hash);

        owner->node = shuffle_placements_has_sink(&n->streams, stage, &sink) ? sink.node : 0;
        return true;
    }
    sinks = at_most_once_sinks(n, stage);
    if (sinks.packed.size > 0) {
        owner->node = sink_of_hash(n, &sinks, hash).node;
    }
    return placed != NULL || has_any_sink(n, stage);
}

void node_request_owner(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct owner owner;
    struct error err;

    if (!check_stage(n, client, call, r)) {
        return;
    }
    if (find_owner(n, r->stage, r->hash, &owner)) {
        node_answer_report(
                n, client, call, 0, report_owner(n, r->stage, owner.partition, owner.node));
        return;
    }
    (void)error_set(&err, ERR_NOT_FOUND,
            "stage %.*s has no partitions and no sinks; check its name, or start its sinks first",
            (int)r->stage.size, (const char *)r->stage.data);
    node_answer_error(n, client, call, 1, &err);
}

/* --- forgetting --- */

void node_forget_partitions(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct commit_partition_forget forget = {
            .is_whole_stage = r->command == REQUEST_FORGET_STAGE, .index = r->partition};

    if (check_stage(n, client, call, r) &&
            node_begin_waiting(n, client, LOCAL_WAIT_FORGET_PARTITIONS, call)) {
        memcpy(forget.stage, r->stage.data, r->stage.size);
        n->local.clients[client].forget_partitions = forget;
        node_schedule_forgetting(n);
    }
}

bool node_continue_forgetting_partitions(struct node *n, uint32_t client)
{
    struct commit_partition_forget *forget = &n->local.clients[client].forget_partitions;
    struct bytes stage = bytes_text(forget->stage);
    const struct node_destination *destination = node_find_destination(n, stage);
    bool has_workers = destination != NULL && destination->lease.state >= NODE_LEASE_RUNNING;
    bool is_done = false;
    struct error err;
    int code = commit_forget_partitions(&n->commit, n->now_ms, forget, &is_done, &err);

    if (code == ERR_NOT_FOUND && forget->is_whole_stage) {
        /* The stage has no partitions, so only its reports and its destination are forgotten. */
        if (has_workers && n->now_ms < forget->refuse_ms) {
            return true; /* The workers may have exited just now. */
        }
        if (has_workers) {
            (void)error_set(&err, code,
                    "PostgreSQL workers of stage %s are running; stop them first", forget->stage);
        }
        is_done = node_knows_stale_report(n, stage) || (destination != NULL && !has_workers);
    }
    if (code != 0 && !is_done) {
        node_end_waiting(n, client, 1, report_error(err.text));
        return false;
    }
    if (is_done) {
        node_forget_reports(n, stage, forget->is_whole_stage ? REQUEST_UNKNOWN : forget->index);
        node_end_waiting(n, client, 0, report_forgotten_partitions(forget));
    }
    return !is_done;
}
