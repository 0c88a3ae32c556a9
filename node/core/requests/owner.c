/* The request of `weft owner`, which finds the partition and the node that hold a key. It answers
 * from what this node knows, without asking the leader. */
#include "node/core/requests/request.h"

#include <string.h>

#include "node/core/cluster/member_view.h"
#include "node/monitor/answers/report_json.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/exactly_once/placements.h"
#include "shuffle/sources_sinks/latest_placement.h"
#include "shuffle/sources_sinks/open_send.h"
#include "shuffle/tables/key_owners.h"

struct owner {
    const struct shuffle_partition *partition; /* NULL if the stage has no partitions */
    uint64_t node; /* 0 while nobody holds the key */
};

static struct shuffle_sink_id sink_of_hash(
        const struct node *n, const struct shuffle_wire_sinks *sinks, uint64_t hash)
{
    struct shuffle_placement placement;
    struct shuffle_sink_id sink;

    shuffle_placement_init(&placement, n->streams.owner_tables, sinks);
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
    shuffle_latest_placement_find(&n->streams, stage != NULL ? stage : &unused, &all, &in_use);
    return in_use.packed.size > 0 ? in_use : all;
}

/* Chooses among the kinds of sinks in the same order as a source does. Returns false if the stage is
 * unknown. */
static bool find_owner(const struct node *n, struct bytes stage, uint64_t hash, struct owner *owner)
{
    const struct shuffle_partition *partitions = commit_find_partitions(&n->commit, stage);
    const struct shuffle_wire_sinks *placed = commit_find_unpartitioned_sinks(&n->commit, stage);
    const struct shuffle_stage *local = shuffle_stage_find(&n->streams, stage);
    struct shuffle_wire_sinks sinks;

    *owner = (struct owner){.node = 0};
    if (partitions != NULL) {
        owner->partition = &partitions[hash % partitions->count];
        owner->node = owner->partition->holder.number != 0 ? owner->partition->holder.node : 0;
        return true;
    }
    if (placed != NULL && shuffle_placements_in_force(&n->streams, stage) != NULL) {
        struct shuffle_sink_id sink = sink_of_hash(n, placed, hash);

        owner->node = shuffle_sink_is_committing(&n->streams, stage, &sink) ? sink.node : 0;
        return true;
    }
    sinks = at_most_once_sinks(n, stage);
    if (sinks.packed.size > 0) {
        owner->node = sink_of_hash(n, &sinks, hash).node;
    }
    return placed != NULL || (local != NULL && local->sink != NULL) ||
           node_has_remote_sink(n, stage);
}

void node_request_owner(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct owner owner;

    if (!node_check_requested_stage(n, client, call, r)) {
        return;
    }
    if (find_owner(n, r->stage, r->hash, &owner)) {
        node_answer_report(
                n, client, call, 0, report_owner(n, r->stage, owner.partition, owner.node));
        return;
    }
    node_refuse_request(n, client, call, 1,
            "stage %.*s has no partitions and no sinks; check its name, or start its sinks first",
            (int)r->stage.size, (const char *)r->stage.data);
}
