/* The at-most-once delivery mode. A record is confirmed when its sink acknowledges it. A source
 * fails with its sink, and any failure also fails the running checkpoint (alignment.h). */
#include <inttypes.h>
#include <stdio.h>

#include "shuffle/alignment/alignment.h"
#include "shuffle/cut/cuts.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/mode.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/peers/handle.h"
#include "shuffle/sources_sinks/laminar.h"
#include "shuffle/sources_sinks/sink.h"
#include "shuffle/sources_sinks/source.h"
#include "shuffle/sources_sinks/spare.h"
#include "shuffle/sources_sinks/workers.h"

/* ---- the cut ---- */

static const struct shuffle_cut *cut(const struct shuffle_streams *st)
{
    return &st->alignment->cut;
}

/* A stream that is ending needs no mark if all its records are acknowledged. Any other stream gets
 * one: the sink's node may have dropped the stream, and the mark then reveals the loss. */
static bool needs_mark(const struct shuffle_outstream *out)
{
    bool has_end = out->is_leaving || out->source->state == SHUFFLE_SOURCE_DRAINING;

    return !has_end || out->acked_records != out->records_before_cut;
}

static struct shuffle_wire_mark stream_mark(
        const struct shuffle_streams *st, const struct shuffle_outstream *out)
{
    return shuffle_cut_make_mark(cut(st), out->records_before_cut);
}

/* ---- sources ---- */

static struct shuffle_wire_grant source_grant(const struct shuffle_source *source)
{
    (void)source;
    return (struct shuffle_wire_grant){.limit = SHUFFLE_GRANT_AT_MOST_ONCE};
}

/* DONE is valid only after the end of the stream was sent, and must cover all its records. */
static bool done_received(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_done *done)
{
    if (out->state != SHUFFLE_OUT_OPEN || !out->is_end_sent || done->taken != out->routed_records ||
            out->sent_records != out->routed_records) {
        return false;
    }
    out->acked_records = done->taken;
    (void)shuffle_source_finish_stream(st, out);
    return true;
}

static void source_failed(struct shuffle_streams *st, const struct shuffle_source *source,
        const struct shuffle_outstream *culprit, const char *why)
{
    if (!shuffle_source_is_established(source) || shuffle_source_is_uncut(source)) {
        return;
    }
    st->alignment->has_failed_source = cut(st)->phase == SHUFFLE_PHASE_WRITTEN;
    shuffle_alignment_fail(st, culprit == NULL ? 0 : culprit->sink.node,
            "source %" PRIu32 " of %s has failed: %s", source->number, source->stage->name, why);
}

/* ---- sinks ---- */

/* An OPEN waits if the undecided checkpoint will install the placement that it names, or if the
 * node takes no part in that checkpoint. The OPEN of an uncut stream never waits. */
static bool defers_open(const struct shuffle_streams *st, uint64_t node,
        const struct shuffle_wire_open *open, bool is_new)
{
    bool is_installed = open->sinks.epoch != 0 && open->sinks.epoch == cut(st)->epoch;

    if (open->placement_id == SHUFFLE_PLACEMENT_HANDLE ||
            shuffle_is_handle_number(shuffle_wire_sink_at(&open->sinks, 0).number)) {
        return false;
    }
    /* Once our part is written, the source's node may already know that the stage has moved. */
    if (is_new && !shuffle_placement_is_direct(open->placement_id) &&
            cut(st)->phase == SHUFFLE_PHASE_WRITTEN &&
            stage_set_has(&cut(st)->moved_stages, open->stage) &&
            shuffle_stage_find(st, open->stage) != NULL) {
        return true;
    }
    return shuffle_cut_is_undecided(cut(st)) &&
           (is_installed || !shuffle_alignment_includes(st, node));
}

static void stream_added(struct shuffle_streams *st, struct shuffle_instream *in)
{
    const struct shuffle_wire_mark mark = shuffle_cut_make_mark(cut(st), 0);

    /* The node has aligned without this stream, so all its records are after the cut. */
    if (in->sink->cut.state == SHUFFLE_SINK_CUT_PENDING && !shuffle_instream_is_uncut(in)) {
        shuffle_cut_park_after_mark(in, &mark);
    }
}

/* A Barrier follows all marks of its node, so a stream that begins after the Barrier is entirely
 * after the cut. It has no mark if that node acknowledged the checkpoint and then stopped waiting
 * for the outcome. */
static void first_records(struct shuffle_streams *st, struct shuffle_instream *in)
{
    const struct shuffle_alignment_remote *remote =
            shuffle_alignment_find_remote(st, in->source.node);
    const struct shuffle_wire_mark mark = shuffle_cut_make_mark(cut(st), 0);

    if (shuffle_instream_is_uncut(in)) {
        shuffle_handle_drop_predecessors(st, in);
    } else if (cut(st)->phase == SHUFFLE_PHASE_ALIGNING && in->mark.cut_id == 0 && remote != NULL &&
               remote->has_barrier) {
        shuffle_cut_park_after_mark(in, &mark);
    }
}

static void source_finished(const struct shuffle_instream *in)
{
    in->sink->ended_sources++;
}

static void stream_drained(struct shuffle_streams *st, struct shuffle_instream *in)
{
    shuffle_instream_end(st, in, SHUFFLE_IN_DONE, SHUFFLE_FAIL_NOT_STARTED);
}

/* Fails the running cut, and any early cut that has marked the lost stream. */
static void fail_cuts(struct shuffle_streams *st, const struct shuffle_instream *in)
{
    char text[SHUFFLE_CUT_TEXT_BYTES];

    if (shuffle_instream_is_uncut(in)) {
        return;
    }
    (void)snprintf(text, sizeof(text),
            "source %" PRIu32 " of node %" PRIu64 " was lost on stage %s", in->source.number,
            in->source.node, in->stage);
    shuffle_alignment_fail(st, in->source.node, "%s", text);
    if (in->mark.cut_id != 0) {
        shuffle_alignment_fail_cut(st, in->mark.cut_id, in->source.node, text);
    }
}

static void source_lost(struct shuffle_streams *st, struct shuffle_instream *in)
{
    if (in->state == SHUFFLE_IN_OPEN) {
        in->sink->ended_sources++;
    }
    if (in->state != SHUFFLE_IN_LOST) {
        fail_cuts(st, in);
    }
}

static bool why_sink_waits(
        struct shuffle_streams *st, struct shuffle_sink *sink, struct shuffle_reason *why)
{
    if (shuffle_spare_why_waiting(st, sink, why)) {
        return true;
    }
    if (!shuffle_sink_has_waited_long(
                st, sink, sink->state == SHUFFLE_SINK_RUNNING && shuffle_sink_is_late(st, sink))) {
        return false;
    }
    return shuffle_reason_set(why, SHUFFLE_WAIT_EARLIER_SOURCES, 0,
            "waiting for the next checkpoint (weft barrier), or for the running sources of stage "
            "%s to finish: they started before this sink",
            sink->stage->name);
}

/* The input ends with the last stream, once enough sources have ended or the sink has no keys. */
static bool is_input_over(const struct shuffle_sink *sink)
{
    bool has_enough = sink->want > 0 && sink->ended_sources >= sink->want;

    return (has_enough || sink->placement.is_removed) && !shuffle_sink_has_open_stream(sink);
}

/* Fails the running cut, because the sink leaves before the end of its run. */
static void sink_left(struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    if (shuffle_sink_is_handle(sink)) {
        return;
    }
    shuffle_alignment_fail(st, 0, "the sink of %s on this node has exited", sink->stage->name);
    if (sink->format == SHUFFLE_FORMAT_LAMINAR) {
        shuffle_laminar_unpark(st->laminar);
    }
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        fail_cuts(st, in);
    }
}

/* The other workers continue, but a checkpoint that the worker has not confirmed fails. */
static bool worker_lost(struct shuffle_streams *st, const struct shuffle_worker *worker)
{
    if (worker->echoes.count > 0) {
        shuffle_alignment_fail(
                st, 0, "a sink of %s on this node has exited", worker->sink->stage->name);
    }
    return true;
}

const struct shuffle_mode shuffle_at_most_once = {
        .name = "at-most-once",
        .ends_with_drain = true,
        .cuts_after_spill = true,
        .announces_senders = true,
        .lost_source_code = SHUFFLE_FAIL_NODE_LOST,

        .cut = cut,
        .marks_node = shuffle_alignment_includes,
        .needs_mark = needs_mark,
        .stream_mark = stream_mark,
        .mark_sink = shuffle_cut_mark_sink,
        .sink_echoed = shuffle_cut_on_echo,
        .stream_opened = shuffle_cut_on_stream_opened,
        .source_grant = source_grant,
        .source_established = shuffle_cut_on_source_established,
        .done_received = done_received,
        .source_failed = source_failed,
        .fail_checkpoint = shuffle_alignment_fail,
        .defers_open = defers_open,
        .admit = shuffle_sink_admit,
        .stream_added = stream_added,
        .first_records = first_records,
        .source_finished = source_finished,
        .stream_drained = stream_drained,
        .source_lost = source_lost,
        .why_sink_waits = why_sink_waits,
        .is_input_over = is_input_over,
        .sink_left = sink_left,
        .worker_lost = worker_lost,
};
