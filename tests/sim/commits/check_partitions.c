/* The invariants of a stage with fixed partitions (P17):
 *
 *   1  A worker receives only the records whose keys belong to its partition.
 *   2  In each epoch, a partition has at most one holder that commits records.
 *   3  A grant reports an epoch that has committed records to the partition, or 0.
 *   4  A stale directory never commits: each file directly follows the partition's previous file.
 *   5  A worker with a current directory and the right number of partitions is never refused,
 *      except by a node that lacks the table of partitions and already has a conflicting worker.
 *
 * These checks use the files in the simulated directories, and not the cluster's table of
 * partitions. check.c verifies that each record is committed once and in the order of its source. */
#include "tests/sim/commits/recv.h"

static bool is_same_partition(const struct world_recv *a, const struct world_recv *b)
{
    return a->partition == b->partition && a->partitions == b->partitions &&
           strcmp(a->stage, b->stage) == 0;
}

/* Returns the directory's latest committed epoch that is at most `limit`, or 0. */
static uint64_t latest_in_directory(
        const struct world *w, const struct world_recv *r, uint64_t limit)
{
    uint64_t latest = 0;

    for (size_t i = 0; i < r->directory.now.count; i++) {
        uint64_t epoch = world_file_epoch(w, r, r->directory.now.items[i].name);

        latest = epoch > latest && epoch <= limit ? epoch : latest;
    }
    return latest;
}

/* Like latest_in_directory, but for all directories of the worker's partition. */
static uint64_t latest_in_partition(
        const struct world *w, const struct world_recv *r, uint64_t limit)
{
    const struct recvs *all = recvs_of(w);
    uint64_t latest = 0;

    for (size_t i = 0; i < all->count; i++) {
        if (is_same_partition(all->items[i], r) && !all->items[i]->is_forgotten) {
            uint64_t epoch = latest_in_directory(w, all->items[i], limit);

            latest = epoch > latest ? epoch : latest;
        }
    }
    return latest;
}

bool world_recv_is_current(const struct world *w, const struct world_recv *r)
{
    return latest_in_directory(w, r, UINT64_MAX) >= latest_in_partition(w, r, UINT64_MAX);
}

/* A paused or disconnected worker may read its grant after a successor has committed. The grant is
 * therefore compared only with the files up to its own epoch. If it is too low, a stale directory
 * is accepted, and world_check_holder reports that. */
void world_check_grant(struct world *w, const struct world_recv *r, uint64_t epoch)
{
    if (latest_in_partition(w, r, epoch) != epoch) {
        world_fail(w, r->node,
                "grants partition %u/%u with epoch %" PRIu64
                ", which has committed no records to it",
                r->partition, r->partitions, epoch);
    }
}

static bool is_of_partitioned_stage(const struct world *w, const struct world_recv *r)
{
    const char *stage = recvs_of(w)->partitioned_stage;

    return stage != NULL && strcmp(stage, r->stage) == 0;
}

void world_check_delivery(
        struct world *w, const struct world_recv *r, const struct world_record *record)
{
    uint64_t partition;

    if (is_of_partitioned_stage(w, r) && r->partitions != recvs_of(w)->partitions) {
        world_fail(w, r->node, "delivers a record of %u partitions to a worker that has %u",
                recvs_of(w)->partitions, r->partitions);
    }
    if (r->partitions == 0) {
        return;
    }
    if (!world_recv_holds_partition(r)) {
        world_fail(w, r->node, "delivers a record of partition %u/%u before granting it",
                r->partition, r->partitions);
    }
    partition = world_key_hash(world_program(w, record->source), record->number) % r->partitions;
    if (partition != r->partition) {
        world_fail(w, r->node, "delivers a record of partition %" PRIu64 " to the worker of %u/%u",
                partition, r->partition, r->partitions);
    }
}

static bool has_original(const struct world *w, const struct world_recv *r, uint64_t epoch)
{
    for (size_t i = 0; i < r->directory.now.count; i++) {
        const struct world_entry *entry = &r->directory.now.items[i];

        if (!entry->file->is_copy && world_file_epoch(w, r, entry->name) == epoch) {
            return true;
        }
    }
    return false;
}

void world_check_holder(struct world *w, const struct world_recv *r, const struct commit_file *file)
{
    const struct recvs *all = recvs_of(w);
    uint64_t previous;
    size_t holders = 0;

    if (r->partitions == 0) {
        return;
    }
    for (size_t i = 0; i < all->count; i++) {
        holders +=
                is_same_partition(all->items[i], r) && has_original(w, all->items[i], file->epoch);
    }
    if (holders != 1) {
        world_fail(w, r->node, "partition %u/%u has %zu holders in epoch %" PRIu64, r->partition,
                r->partitions, holders, file->epoch);
    }
    previous = latest_in_partition(w, r, file->epoch - 1);
    if (latest_in_directory(w, r, file->epoch - 1) < previous) {
        world_fail(w, r->node,
                "a directory of partition %u/%u commits epoch %" PRIu64 " but lacks epoch %" PRIu64,
                r->partition, r->partitions, file->epoch, previous);
    }
}

/* A node that has not caught up cannot tell which of two conflicting workers is right. It refuses
 * the second one for the time being, and that worker gives up after LIFECYCLE_REFUSED_MS. */
static bool is_undecidable(struct world *w, const struct world_recv *r, const char *reason)
{
    const struct node *n = world_node(w, r->node);

    return strstr(reason, "already has a") != NULL &&
           (n == NULL || shuffle_partitions_of(
                                 &n->streams.commit->partitions, bytes_text(r->stage)) == NULL);
}

void world_check_refusal(struct world *w, const struct world_recv *r, const char *reason)
{
    if (is_of_partitioned_stage(w, r) && r->partitions == recvs_of(w)->partitions &&
            world_recv_is_current(w, r) && !is_undecidable(w, r, reason)) {
        world_fail(w, r->node, "the current directory of partition %u/%u is refused: %s",
                r->partition, r->partitions, reason);
    }
}
