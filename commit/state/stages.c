#include "commit/state/stages.h"

#include "base/array.h"
#include "commit/state/participants.h"

/* Iterates over the committing sinks of all live nodes, and then over the partitioned stages, each
 * of which counts as one sink. A cursor that is initialised to zero is at the first sink. */
struct sink_cursor {
    size_t node;
    size_t sink;
    size_t partition;
};

/* A partitioned stage needs a placement once all its partitions are held, and keeps it for as long
 * as any of them is. */
static bool next_partitioned(const struct commit *c, struct sink_cursor *at, struct bytes *stage)
{
    while (at->partition < c->decided.partitions.entries.count) {
        const struct shuffle_partition *first = &c->decided.partitions.entries.items[at->partition];
        uint32_t held = commit_partition_count_held(first);

        at->partition += first->count;
        *stage = bytes_text(first->stage);
        if (held == first->count || (held > 0 && commit_find_placement(c, *stage) != NULL)) {
            return true;
        }
    }
    return false;
}

static bool next_sink(const struct commit *c, struct sink_cursor *at, struct bytes *stage)
{
    for (; at->node <= c->members->count; at->node++, at->sink = 0) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(c, at->node);

        /* The exactly-once sinks come first. */
        if (commit_participants_can_commit(c, entry) && at->sink < entry->facts.sinks_count &&
                entry->facts.sinks[at->sink].commits) {
            *stage = entry->facts.sinks[at->sink++].stage;
            return true;
        }
    }
    return next_partitioned(c, at, stage);
}

static size_t count_sinks(const struct commit *c, struct bytes stage)
{
    size_t count = 0;

    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(c, i);

        if (commit_participants_can_commit(c, entry) &&
                shuffle_member_committing_sink(&entry->facts, stage).number != 0) {
            count++;
        }
    }
    return count;
}

/* Appends stages without a placement for as long as there is room, and returns the new count.
 * `sinks` is the number of sinks of the stages that are listed already. */
static size_t admit_new(const struct commit *c, struct bytes names[static COMMIT_STAGES_MAX],
        size_t count, size_t sinks)
{
    struct sink_cursor at = {0};
    struct bytes stage;

    while (count < COMMIT_STAGES_MAX && next_sink(c, &at, &stage)) {
        if (!array_has_bytes(names, count, stage)) {
            sinks += count_sinks(c, stage);
            if (sinks > COMMIT_ADMITTED_SINKS_MAX) {
                break;
            }
            names[count++] = stage;
        }
    }
    return count;
}

size_t commit_stages_list(const struct commit *c, struct bytes names[static COMMIT_STAGES_MAX])
{
    bool is_listed[COMMIT_STAGES_MAX] = {false};
    struct sink_cursor at = {0};
    struct bytes stage;
    size_t count = 0;
    size_t sinks = 0;
    bool has_new = false;

    while (next_sink(c, &at, &stage)) {
        const struct commit_placement *placement = commit_find_placement(c, stage);

        if (placement == NULL) {
            has_new = true;
            continue;
        }
        sinks++;
        if (!is_listed[placement - c->decided.placements]) {
            is_listed[placement - c->decided.placements] = true;
            names[count++] = stage;
        }
    }
    return has_new ? admit_new(c, names, count, sinks) : count;
}

bool commit_stages_has_several(const struct commit *c, const struct stage_reasons *ignored)
{
    struct sink_cursor at = {0};
    struct bytes first = bytes_of(NULL, 0);
    struct bytes stage;

    while (next_sink(c, &at, &stage)) {
        if (stage_reasons_find(ignored, stage) != NULL) {
            continue;
        }
        if (first.size > 0 && !bytes_equal(stage, first)) {
            return true;
        }
        first = stage;
    }
    return false;
}

void commit_stages_add_refused(const struct commit *c, const struct bytes *admitted,
        size_t admitted_count, struct stage_reasons *waits)
{
    bool has_all_stages = admitted_count == COMMIT_STAGES_MAX;
    struct sink_cursor at = {0};
    struct bytes stage;

    while (next_sink(c, &at, &stage)) {
        if (!array_has_bytes(admitted, admitted_count, stage)) {
            struct shuffle_reason why;

            (void)shuffle_reason_set(&why, SHUFFLE_WAIT_CLUSTER, 0,
                    "waiting because the cluster is at its limit of %d exactly-once %s; stop the "
                    "sinks of another stage",
                    has_all_stages ? COMMIT_STAGES_MAX : COMMIT_ADMITTED_SINKS_MAX,
                    has_all_stages ? "stages" : "sinks");
            stage_reasons_add(waits, stage, &why);
        }
    }
}

static void add_while_room(const struct commit *c, const struct stage_reasons *waits, bool placed,
        struct stage_reasons *kept)
{
    for (size_t i = 0; i < waits->count && kept->count < COMMIT_STAGES_MAX; i++) {
        const struct stage_reason *wait = &waits->items[i];

        if ((commit_find_placement(c, wait->stage) != NULL) == placed) {
            stage_reasons_copy(kept, wait);
        }
    }
}

void commit_stages_trim(const struct commit *c, struct stage_reasons *waits)
{
    struct stage_reasons kept = {.items = NULL};

    if (waits->count > COMMIT_STAGES_MAX) {
        add_while_room(c, waits, true, &kept);
        add_while_room(c, waits, false, &kept);
        stage_reasons_clear(waits);
        *waits = kept;
    }
}

static bool has_unplaced_sink(const struct commit *c, struct bytes stage)
{
    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(c, i);
        const struct shuffle_member *facts = &entry->facts;
        const struct shuffle_sink_id sink = shuffle_member_committing_sink(facts, stage);

        if (sink.number != 0 && facts->active && commit_participants_can_commit(c, entry) &&
                !commit_is_placed(c, stage, &sink)) {
            return true;
        }
    }
    return false;
}

bool commit_stages_lack_placement(const struct commit *c)
{
    struct bytes names[COMMIT_STAGES_MAX];
    size_t count = commit_stages_list(c, names);

    for (size_t i = 0; i < count; i++) {
        if (commit_find_placement(c, names[i]) == NULL ||
                (commit_find_partitions(c, names[i]) == NULL && has_unplaced_sink(c, names[i]))) {
            return true;
        }
    }
    return false;
}
