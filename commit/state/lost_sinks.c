#include "commit/state/lost_sinks.h"

#include <string.h>

#include "commit/state/participants.h"

enum {
    /* The time that gossip needs to show all nodes that a member has detached its lost sink. */
    LOST_MS = 5000,
};

bool commit_lost_sinks_contain(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink)
{
    for (size_t i = 0; i < c->lost_count; i++) {
        if (bytes_equal_text(stage, c->lost[i].stage) &&
                shuffle_wire_is_same_sink(&c->lost[i].sink, sink)) {
            return true;
        }
    }
    return false;
}

/* Returns whether the sink is placed or holds a partition. */
static bool is_in_use(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink)
{
    return commit_is_placed(c, stage, sink) ||
           commit_partition_table_has_holder(&c->decided.partitions, stage, sink);
}

/* Returns whether a live node publishes the sink. */
static bool is_published(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink)
{
    const struct shuffle_member_entry *entry = commit_participants_find_node(c, sink->node);

    return entry != NULL && commit_participants_can_commit(c, entry) &&
           entry->facts.generation == sink->generation &&
           shuffle_member_committing_sink(&entry->facts, stage).number == sink->number;
}

bool commit_lost_sinks_is_attached(const struct commit *c, const struct commit_lost *lost)
{
    return commit_participants_include_id(c, lost->sink.node) &&
           is_published(c, bytes_text(lost->stage), &lost->sink);
}

/* Returns whether planning would use the sink if it were not lost. */
static bool is_candidate(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink)
{
    return commit_partition_table_has_holder(&c->decided.partitions, stage, sink) ||
           is_published(c, stage, sink);
}

/* Frees an entry whose sink planning would not use anyway. */
static bool drop_redundant_lost(struct commit *c)
{
    for (size_t i = 0; i < c->lost_count; i++) {
        if (!is_candidate(c, bytes_text(c->lost[i].stage), &c->lost[i].sink)) {
            c->lost[i] = c->lost[--c->lost_count];
            return true;
        }
    }
    return false;
}

/* A node may have missed the placement of its own sink, so it accepts any report about one. If the
 * table stays full, the report is ignored. It is repeated every second. */
void commit_lost_sinks_add(
        struct commit *c, uint64_t now_ms, struct bytes stage, const struct shuffle_sink_id *sink)
{
    struct commit_lost *entry;

    if ((sink->node != c->options.id && !is_in_use(c, stage, sink)) ||
            commit_lost_sinks_contain(c, stage, sink)) {
        return;
    }
    if (c->lost_count == COMMIT_LOST_MAX &&
            !(is_candidate(c, stage, sink) && drop_redundant_lost(c))) {
        return;
    }
    entry = &c->lost[c->lost_count++];
    *entry = (struct commit_lost){.sink = *sink, .since_ms = now_ms};
    memcpy(entry->stage, stage.data, stage.size);
    commit_agenda_add(c, COMMIT_DUE_PLAN);
}

void commit_lost_sinks_prune(struct commit *c)
{
    size_t kept = 0;

    for (size_t i = 0; i < c->lost_count; i++) {
        const struct commit_lost *lost = &c->lost[i];

        if (is_in_use(c, bytes_text(lost->stage), &lost->sink) ||
                (commit_lost_sinks_is_attached(c, lost) &&
                        !commit_participants_is_silent(c, lost->sink.node))) {
            c->lost[kept++] = *lost;
        }
    }
    c->lost_count = kept;
}

/* A member that has accepted a cut has applied the placement without its lost sink, and has ended
 * that sink if it held any records. A sink that it still publishes some time later is safe to
 * place. */
void commit_lost_sinks_expire(struct commit *c, uint64_t now_ms)
{
    for (size_t i = 0; i < c->lost_count;) {
        const struct commit_lost *lost = &c->lost[i];
        const struct commit_participant *participant =
                commit_participants_find(&c->lead, lost->sink.node);

        if (participant != NULL && participant->has_answered &&
                now_ms >= lost->since_ms + LOST_MS &&
                !is_in_use(c, bytes_text(lost->stage), &lost->sink)) {
            c->lost[i] = c->lost[--c->lost_count];
            commit_agenda_add(c, COMMIT_DUE_PLAN);
        } else {
            i++;
        }
    }
}

bool commit_lost_sinks_is_holder_gone(const struct commit *c, const struct shuffle_partition *entry)
{
    return !commit_participants_include_run(c, entry->holder.node, entry->holder.generation) ||
           commit_lost_sinks_contain(c, bytes_text(entry->stage), &entry->holder);
}
