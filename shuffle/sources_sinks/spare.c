#include "shuffle/sources_sinks/spare.h"

#include "shuffle/data_path/context.h"
#include "shuffle/sources_sinks/latest_placement.h"
#include "shuffle/sources_sinks/open_send.h"
#include "shuffle/sources_sinks/sink.h"
#include "shuffle/tables/key_owners.h"

static bool is_spare(const struct shuffle_sink *sink)
{
    return (sink->number & SHUFFLE_SINK_SPARE) != 0;
}

uint64_t shuffle_spare_begin(struct shuffle_sink *sink, const struct shuffle_wire_attach *attach)
{
    uint64_t bits = attach->options.has_sources ? 0 : SHUFFLE_SINK_COUNTS_SOURCES;

    sink->stage->had_records &= shuffle_spare_is_resumed_by(attach);

    sink->keys.are_kept = attach->want > 0 && !shuffle_sink_is_handle(sink) &&
                          sink->format != SHUFFLE_FORMAT_LAMINAR;
    if (!sink->keys.are_kept || !sink->mode->is_exactly_once) {
        return 0;
    }
    if (attach->role == SHUFFLE_ROLE_PARTITION) {
        return bits;
    }
    if (!shuffle_spare_is_resumed_by(attach)) {
        return bits | SHUFFLE_SINK_NEW;
    }
    return sink->stage->was_spare ? bits | SHUFFLE_SINK_SPARE : bits;
}

void shuffle_spare_end(const struct shuffle_sink *sink)
{
    sink->stage->had_records = shuffle_sink_uses_keys(sink);
    sink->stage->was_spare = is_spare(sink) && !sink->stage->had_records;
}

void shuffle_spare_publish(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    uint64_t id = shuffle_sink_uses_keys(sink) ? sink->placement.id : 0;

    if (id != sink->keys.published_id) {
        sink->keys.published_id = id;
        shuffle_open_send_publish(st, sink->stage);
    }
}

/* Becoming spare or ordinary changes the sink's number, so that must wait while a stream refers to
 * the number. If a job ends without having placed a spare sink, the sink becomes an ordinary sink
 * of the next job, as soon as no cut can still add it as a spare. */
bool shuffle_spare_is_required(const struct shuffle_streams *st, struct shuffle_sink *sink)
{
    bool is_in_cut = sink->cut.state != SHUFFLE_SINK_CUT_NONE || sink->cut.outcomes.count > 0;

    if (!sink->keys.are_kept || sink->state != SHUFFLE_SINK_RUNNING || sink->streams != NULL ||
            sink->output.delivered_records > 0 || (is_spare(sink) && is_in_cut)) {
        return is_spare(sink);
    }
    if (sink->mode->is_exactly_once && (sink->number & SHUFFLE_SINK_NEW) != 0 &&
            !shuffle_sink_is_placed(st, sink)) {
        return shuffle_latest_placement_is_published(st, sink->stage);
    }
    if (!sink->mode->is_exactly_once && !(is_spare(sink) && shuffle_sink_is_placed(st, sink))) {
        return shuffle_sink_is_late(st, sink);
    }
    return is_spare(sink);
}

bool shuffle_spare_may_offer(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    return !sink->keys.are_kept || is_spare(sink) || shuffle_sink_is_placed(st, sink);
}

bool shuffle_spare_adds_new_sink(
        const struct shuffle_sink *sink, const struct shuffle_wire_sinks *next)
{
    for (size_t i = 0; i < shuffle_wire_sinks_count(next); i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(next, i);

        if ((id.number & (SHUFFLE_SINK_NEW | SHUFFLE_SINK_SPARE)) == SHUFFLE_SINK_NEW &&
                !shuffle_wire_has_sink(&sink->placement.sinks, &id)) {
            return true;
        }
    }
    return false;
}

bool shuffle_spare_lacks_keys(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    return is_spare(sink) && shuffle_sink_is_placed(st, sink) &&
           !shuffle_placement_has_only_spares(&sink->placement.sinks);
}

bool shuffle_spare_why_waiting(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_reason *why)
{
    return sink->state == SHUFFLE_SINK_RUNNING && shuffle_spare_lacks_keys(st, sink) &&
           shuffle_spare_explain(sink, why);
}

bool shuffle_spare_explain(const struct shuffle_sink *sink, struct shuffle_reason *why)
{
    return shuffle_reason_set(why, SHUFFLE_WAIT_EARLIER_SOURCES, 0,
            "waiting for the job of stage %s to end: it began without this sink, which therefore "
            "gets no keys; start the sinks first, or use weft send --sinks N",
            sink->stage->name);
}
