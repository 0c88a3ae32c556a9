#include "shuffle/alignment/rotate.h"

#include "base/array.h"
#include "base/hash.h"
#include "shuffle/cut/cuts.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/route.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/sources_sinks/open_send.h"
#include "shuffle/sources_sinks/sink.h"
#include "shuffle/sources_sinks/source.h"
#include "shuffle/tables/member_table.h"

/* ---- sources ---- */

static bool follows_rotations(const struct shuffle_source *source)
{
    return !source->mode->is_exactly_once && !shuffle_source_is_direct(source);
}

/* True if the source has routed all records before the cut, and none after it. */
static bool is_at_cut(const struct shuffle_source *source)
{
    return source->spill.is_held && source->spill.routed_bytes == shuffle_route_end(source);
}

/* Fails a source that was not held at the cut which moved its stage. */
static void fail_missed(struct shuffle_streams *st, struct shuffle_source *source)
{
    shuffle_source_fail(st, source,
            "a checkpoint moved the stage to other sinks, but this node had already sent later "
            "records to the old ones");
}

/* Switches the source to the new placement. A source that is still opening starts again, and a
 * running source fails unless it was held exactly at the cut. */
static void move_source(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_sinks *sinks, bool is_in_time)
{
    if (!is_in_time && source->placement.sinks.epoch >= sinks->epoch) {
        return; /* This placement has already been applied. */
    }
    switch (source->state) {
    case SHUFFLE_SOURCE_WAITING:
    case SHUFFLE_SOURCE_DRAINING: /* all its records are routed */
        break;
    case SHUFFLE_SOURCE_OPENING:
        shuffle_open_send_withdraw(st, source, 0, "a checkpoint moved the stage to other sinks");
        break;
    case SHUFFLE_SOURCE_RUNNING:
        if (is_in_time && is_at_cut(source)) {
            shuffle_open_send_replace(st, source, sinks);
        } else {
            fail_missed(st, source);
        }
        break;
    }
}

/* ---- stages ---- */

static void move_stage(
        struct shuffle_streams *st, const struct shuffle_cut_placement *placement, bool is_in_time)
{
    struct shuffle_stage *stage = shuffle_stage_find(st, placement->stage);
    struct shuffle_source *next;

    if (stage == NULL || shuffle_wire_sinks_count(&placement->sinks) == 0) {
        return;
    }
    if (stage->sink != NULL && !stage->sink->mode->is_exactly_once) {
        shuffle_sink_adopt(st, stage->sink, &placement->sinks, is_in_time);
    }
    for (struct shuffle_source *s = stage->sources; s != NULL; s = next) {
        next = s->next_of_stage;
        if (follows_rotations(s)) {
            move_source(st, s, &placement->sinks, is_in_time);
        }
    }
    if (stage->established_count > 0) {
        shuffle_open_send_publish(st, stage);
    }
}

void shuffle_rotate_on_outcome(
        struct shuffle_streams *st, const struct shuffle_cut_outcome *outcome, bool is_in_time)
{
    bool is_final = outcome->code != SHUFFLE_OUTCOME_UNKNOWN;
    bool is_committed = outcome->code == SHUFFLE_OUTCOME_COMMITTED;
    bool is_missed = is_committed && !is_in_time && outcome->placements_count == 0;
    struct shuffle_source *next;

    for (size_t i = 0; is_committed && i < outcome->placements_count; i++) {
        move_stage(st, &outcome->placements[i], is_in_time);
    }
    for (struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = next) {
        bool was_held = shuffle_cut_take_hold(s, outcome->cut_id, is_final);

        next = s->next;
        if (was_held && is_missed && s->state == SHUFFLE_SOURCE_RUNNING &&
                s->placement.sinks.epoch < outcome->epoch) {
            fail_missed(st, s);
        }
    }
}

/* ---- stale placements ---- */

enum {
    CURRENT_MAX = 64,
};

/* The state of one search for stale placements. */
struct search {
    const struct shuffle_streams *st;
    const struct shuffle_excluded *excluded;
    struct bytes *stages;
    size_t count;
    size_t max;
    uint64_t due; /* see shuffle_rotate_find_stale_stages */
    /* A cache of placements that were found to be current. Nodes with sources of one stage usually
     * publish the same placement, and checking one requires a pass over all members. */
    struct shuffle_member_placement current[CURRENT_MAX];
    size_t current_count;
};

/* True if the stage is already listed as stale, or this placement is known to be current. */
static bool is_checked(
        const struct search *s, struct bytes stage, const struct shuffle_wire_sinks *sinks)
{
    if (array_has_bytes(s->stages, s->count, stage)) {
        return true;
    }
    for (size_t i = 0; i < s->current_count; i++) {
        if (bytes_equal(s->current[i].stage, stage) &&
                bytes_equal(s->current[i].sinks.packed, sinks->packed)) {
            return true;
        }
    }
    return false;
}

/* True if some present sink is missing from the placement, and no sink of the placement is on a
 * dead node. */
static bool has_unplaced_sink(const struct shuffle_streams *st,
        const struct shuffle_wire_sinks *placed, const struct shuffle_wire_sinks *present)
{

    for (size_t i = 0; i < shuffle_wire_sinks_count(placed); i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(placed, i);

        if (id.node != st->options.id &&
                shuffle_members_is_dead(&st->members, id.node, id.generation)) {
            return false;
        }
    }
    return !shuffle_wire_has_all_sinks(placed, present);
}

/* Lists the stage as stale if the placement differs from its present sinks. */
static void check_placement(
        struct search *s, struct bytes stage, const struct shuffle_wire_sinks *sinks)
{
    struct shuffle_wire_sinks present;

    /* Exactly-once sinks with finite input also publish their placement. */
    if (s->count == s->max || is_checked(s, stage, sinks) ||
            shuffle_sinks_have_committing(s->st, stage, sinks)) {
        return;
    }
    present = shuffle_open_send_list_sinks(s->st, stage, s->excluded);
    if (!bytes_equal(present.packed, sinks->packed)) {
        s->stages[s->count++] = stage;
        if (has_unplaced_sink(s->st, sinks, &present)) {
            s->due += hash_xxh3(stage) ^ hash_xxh3(present.packed);
        }
    } else if (s->current_count < CURRENT_MAX) {
        s->current[s->current_count++] = (struct shuffle_member_placement){stage, *sinks};
    }
}

size_t shuffle_rotate_find_stale_stages(const struct shuffle_streams *st,
        const struct shuffle_excluded *excluded, struct bytes stages[], size_t max, uint64_t *due)
{
    struct search s = {.st = st, .excluded = excluded, .stages = stages, .max = max};

    /* A draining source sends no more records, so its placement does not
     * matter. */
    for (const struct shuffle_source *source = st->sources; shuffle_source_is_ordinary(source);
            source = source->next) {
        if (source->state == SHUFFLE_SOURCE_RUNNING && follows_rotations(source)) {
            check_placement(&s, bytes_text(source->stage->name), &source->placement.sinks);
        }
    }
    for (const struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink);
            sink = sink->next) {
        if (shuffle_sink_uses_keys(sink)) {
            check_placement(&s, bytes_text(sink->stage->name), &sink->placement.sinks);
        }
    }
    for (size_t i = 0; i < st->members.count; i++) {
        const struct shuffle_member_entry *entry = &st->members.items[i];

        if (!entry->is_member || !entry->facts.live) {
            continue;
        }
        for (size_t k = 0; k < entry->facts.placements_count; k++) {
            check_placement(
                    &s, entry->facts.placements[k].stage, &entry->facts.placements[k].sinks);
        }
    }
    *due = s.due;
    return s.count;
}
