/* Tracks the placement that is in force at a sink. All streams of the sink must use the same
 * placement. The streams of direct sources are an exception, because they have no placement. */
#include <assert.h>

#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/sources_sinks/latest_placement.h"
#include "shuffle/sources_sinks/sink.h"
#include "shuffle/tables/key_owners.h"
#include "shuffle/tables/member_table.h"

bool shuffle_sink_has_placed_stream(const struct shuffle_sink *sink)
{
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (!shuffle_placement_is_direct(in->placement_id)) {
            return true;
        }
    }
    return false;
}

bool shuffle_sink_is_placed(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    return shuffle_sink_is_in(st, sink, &sink->placement.sinks);
}

void shuffle_sink_set_placement(
        struct shuffle_sink *sink, const struct shuffle_wire_sinks *sinks, uint64_t placement_id)
{
    shuffle_placement_copy_sinks(&sink->placement.sinks, sinks);
    sink->placement.id = placement_id;
}

/* True if `other` is the sink's placement, minus sinks on nodes that are dead. */
static bool is_without_dead_sinks(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        const struct shuffle_wire_sinks *other)
{
    const struct shuffle_wire_sinks *all = &sink->placement.sinks;
    size_t kept = 0;

    for (size_t i = 0; i < shuffle_wire_sinks_count(all); i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(all, i);

        if (shuffle_wire_has_sink(other, &id)) {
            kept++;
        } else if (id.node == st->options.id ||
                   !shuffle_members_is_dead(&st->members, id.node, id.generation)) {
            return false;
        }
    }
    return kept == shuffle_wire_sinks_count(other) && other->epoch == sink->placement.sinks.epoch;
}

/* True if a stream that is not lost uses the sink's placement. A job also keeps its placement
 * between sources, which ends if a sink is lost. */
static bool is_in_use(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    const struct shuffle_wire_sinks *all = &sink->placement.sinks;

    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->state != SHUFFLE_IN_LOST && !shuffle_placement_is_direct(in->placement_id)) {
            return true;
        }
    }
    for (size_t i = 0; shuffle_sink_uses_keys(sink) && i < shuffle_wire_sinks_count(all); i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(all, i);
        const struct shuffle_member_entry *entry = shuffle_members_find(&st->members, id.node);

        if (id.node != st->options.id &&
                (entry == NULL || entry->facts.generation != id.generation ||
                        shuffle_members_find_sink(entry, bytes_text(sink->stage->name)) !=
                                id.number)) {
            return false;
        }
    }
    return shuffle_sink_uses_keys(sink);
}

struct shuffle_wire_sinks shuffle_sink_in_force(
        const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    if (is_in_use(st, sink) ||
            (sink->placement.adopted_epoch != 0 && !shuffle_sink_uses_keys(sink))) {
        return sink->placement.sinks;
    }
    return (struct shuffle_wire_sinks){0};
}

enum shuffle_opened_code shuffle_sink_admit(const struct shuffle_streams *st,
        struct shuffle_sink *sink, const struct shuffle_wire_open *open)
{
    assert(!sink->mode->is_exactly_once);
    if (shuffle_placement_is_direct(open->placement_id)) {
        return SHUFFLE_OPENED_OK;
    }
    if (is_in_use(st, sink)) {
        if (sink->placement.id == open->placement_id) {
            return SHUFFLE_OPENED_OK;
        }
        if (!is_without_dead_sinks(st, sink, &open->sinks)) {
            return SHUFFLE_OPENED_OTHER_PLACEMENT;
        }
    }
    if (open->sinks.epoch < sink->placement.adopted_epoch && !shuffle_sink_uses_keys(sink)) {
        return SHUFFLE_OPENED_OTHER_PLACEMENT; /* OPENs with the adopted placement will follow */
    }
    shuffle_sink_set_placement(sink, &open->sinks, open->placement_id);
    return SHUFFLE_OPENED_OK;
}

/* True if the placement contains a former sink of this node, which means that it was decided before
 * the present sink attached. */
static bool contains_former_sink(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        const struct shuffle_wire_sinks *sinks)
{
    for (size_t i = 0; i < shuffle_wire_sinks_count(sinks); i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(sinks, i);

        if (id.node == st->options.id) {
            return id.generation < st->options.generation ||
                   shuffle_sink_serial(id.number) < shuffle_sink_serial(sink->number);
        }
    }
    return false;
}

void shuffle_sink_adopt(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_sinks *sinks, bool is_in_time)
{
    bool was_in = shuffle_sink_is_placed(st, sink);
    bool is_in = shuffle_sink_is_in(st, sink, sinks);

    assert(!sink->mode->is_exactly_once);
    if (!is_in_time && sinks->epoch <= sink->placement.sinks.epoch &&
            shuffle_sink_was_placed(sink)) {
        return; /* This placement has already been applied. */
    }
    if (shuffle_sink_is_handle(sink) || contains_former_sink(st, sink, sinks)) {
        return;
    }
    shuffle_sink_set_placement(sink, sinks, shuffle_placement_id(st->options.vnodes, sinks));
    sink->placement.is_removed = was_in && !is_in;
    sink->placement.adopted_epoch = is_in ? sinks->epoch : 0;
    shuffle_stage_request_recheck(st, sink->stage);
}

bool shuffle_sink_is_late(const struct shuffle_streams *st, struct shuffle_sink *sink)
{
    struct shuffle_wire_sinks latest = {0};

    if (shuffle_sink_is_handle(sink) || shuffle_sink_has_placed_stream(sink) ||
            sink->placement.is_removed) {
        return false;
    }
    shuffle_latest_placement_find(st, sink->stage, NULL, &latest);
    if (latest.packed.size == 0) {
        sink->placement.adopted_epoch = 0; /* no source uses that placement any more */
        return false;
    }
    return sink->streams == NULL && latest.epoch >= sink->placement.adopted_epoch &&
           !shuffle_sink_is_in(st, sink, &latest);
}

void shuffle_sink_clear_placement(struct shuffle_sink *sink)
{
    sink->placement.adopted_epoch = 0;
    sink->placement.sinks.packed.size = 0;
}

void shuffle_sink_retire(struct shuffle_sink *sink)
{
    sink->placement.is_removed = true;
}
