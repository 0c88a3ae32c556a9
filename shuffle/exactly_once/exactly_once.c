/* The exactly-once delivery mode. A record is confirmed when its epoch is committed (commit_cut.h).
 * A source survives the loss of a sink, and a sink rolls back after the loss of a source. */
#include <stdlib.h>

#include "base/xmalloc.h"
#include "shuffle/cut/cuts.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/mode.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/exactly_once/claims.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/exactly_once/job.h"
#include "shuffle/exactly_once/named_source.h"
#include "shuffle/exactly_once/opening.h"
#include "shuffle/exactly_once/pace.h"
#include "shuffle/exactly_once/placements.h"
#include "shuffle/exactly_once/severed.h"
#include "shuffle/sources_sinks/shares.h"
#include "shuffle/sources_sinks/source.h"
#include "shuffle/sources_sinks/spare.h"
#include "shuffle/sources_sinks/workers.h"

/* ---- stages ---- */

static void stage_added(struct shuffle_stage *stage)
{
    stage->commit = xcalloc(1, sizeof(*stage->commit));
}

static void stage_removed(struct shuffle_stage *stage)
{
    shuffle_job_close(&stage->commit->job);
    free(stage->commit);
}

static bool owns_stage(const struct shuffle_streams *st, struct bytes stage)
{
    return shuffle_placements_in_force(st, stage) != NULL ||
           shuffle_partitions_of(&st->commit->partitions, stage) != NULL;
}

/* ---- the cut ---- */

static const struct shuffle_cut *cut(const struct shuffle_streams *st)
{
    return &st->commit->cut;
}

/* The mark of the final cut also tells the sink that the input is complete. */
static struct shuffle_wire_mark stream_mark(
        const struct shuffle_streams *st, const struct shuffle_outstream *out)
{
    const struct shuffle_source *source = out->source;
    bool is_end = source->cut.is_final && source->input.state != SHUFFLE_INPUT_ABANDONED;
    struct shuffle_wire_mark mark = shuffle_cut_make_mark(cut(st), out->records_before_cut);

    mark.flags = SHUFFLE_FLAG_COMMIT | (is_end ? SHUFFLE_FLAG_DRAIN : 0) |
                 (source->cut.marks == SHUFFLE_MARKS_SHARED ? SHUFFLE_FLAG_SHARED : 0);
    return mark;
}

/* ---- sources ---- */

/* Tells the program how many records are already committed under the source's name. */
static struct shuffle_wire_grant source_grant(const struct shuffle_source *source)
{
    return (struct shuffle_wire_grant){
            .taken = source->name != NULL ? source->name->base_records : 0,
            .limit = SHUFFLE_GRANT_EXACTLY_ONCE,
            .flags = SHUFFLE_GRANT_OWN_MARKS | SHUFFLE_GRANT_HURRY};
}

/* The sink's node may learn of the final commit first. The stream then ends with our outcome. */
static bool done_received(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_done *done)
{
    (void)done;
    out->is_done = true;
    if (out->state == SHUFFLE_OUT_OPEN &&
            (shuffle_source_is_lingering(out->source) || !shuffle_commit_needs_mark(out))) {
        (void)shuffle_source_finish_stream(st, out);
    }
    return true;
}

/* The stage may no longer be blocked, so the list of blocked stages is rebuilt at once. */
static void review_blocked_stages(struct shuffle_streams *st)
{
    st->commit->checked_ms = 0;
}

static void stream_opened(struct shuffle_streams *st, struct shuffle_outstream *out)
{
    shuffle_cut_on_stream_opened(st, out);
    review_blocked_stages(st);
}

/* ---- sinks ---- */

/* Refuses the stream for now if one end has an outdated placement. The same holds while a cut
 * moves the stage: the new stream would have no mark, and its records would stay at a sink that
 * is losing their keys. Otherwise the sink's job decides. */
static enum shuffle_opened_code admit(const struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_open *open)
{
    bool is_moving =
            shuffle_cut_is_undecided(cut(st)) && shuffle_cut_moves_stage(cut(st), sink->stage);

    if (sink->placement.packed == NULL || sink->placement.id != open->placement_id || is_moving) {
        return SHUFFLE_OPENED_FULL;
    }
    return shuffle_job_admit(st, sink, &open->source);
}

static void stream_added(struct shuffle_streams *st, struct shuffle_instream *in)
{
    in->exactly_once.first_epoch = cut(st)->epoch + 1;
}

/* The stream ends only when the client has published its records. The client proves that by
 * ending its run, or by echoing a mark that the node sends for this purpose. */
static void stream_drained(struct shuffle_streams *st, struct shuffle_instream *in)
{
    if (in->exactly_once.is_published) {
        shuffle_instream_end(st, in, SHUFFLE_IN_DONE, SHUFFLE_FAIL_NOT_STARTED);
    } else if (!shuffle_job_is_over(in->sink)) {
        (void)shuffle_pace_send_own_mark(st, in->sink);
    }
}

/* An interrupted source comes first, because only the user can end that wait. Sources that have not
 * begun come later, because they may be waiting for the stage themselves. */
static bool why_sink_waits(
        struct shuffle_streams *st, struct shuffle_sink *sink, struct shuffle_reason *why)
{
    bool is_job_waiting =
            shuffle_sink_has_waited_long(st, sink, shuffle_job_why_waiting(st, sink, why));

    if (is_job_waiting && why->code == SHUFFLE_WAIT_UNFINISHED_SOURCE) {
        return true;
    }
    if ((!sink->status.had_source || shuffle_stage_is_long_stalled(st, sink->stage)) &&
            shuffle_claims_why_stage_waits(st, sink->stage, why)) {
        return true;
    }
    return is_job_waiting || shuffle_spare_why_waiting(st, sink, why);
}

static void before_sink_end(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    shuffle_claims_defer_unfinished(st, sink);
    shuffle_job_report_failure(st, sink);
}

static void sink_detached(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    shuffle_job_on_sink_left(st, sink);
    shuffle_claims_suspend(st, sink);
}

/* The other workers cannot continue if uncommitted records may have been lost with this worker. */
static bool worker_lost(struct shuffle_streams *st, const struct shuffle_worker *worker)
{
    (void)st;
    return !worker->is_active || worker->sink->workers->count == 1 ||
           shuffle_shares_are_at_rest(worker->sink);
}

const struct shuffle_mode shuffle_exactly_once = {
        .name = "exactly-once",
        .is_exactly_once = true,
        .retains_records = true,
        .is_placed_by_epochs = true,
        .ends_with_commit = true,
        .sends_header_separately = true,
        .moves_keys_between_epochs = true,
        /* The sink keeps what is committed, so the source must not send it to another sink. */
        .lost_source_code = SHUFFLE_FAIL_SOURCE_LOST,

        .stage_added = stage_added,
        .stage_removed = stage_removed,
        .owns_stage = owns_stage,
        .open_source = shuffle_opening_try,
        .cut = cut,
        .needs_mark = shuffle_commit_needs_mark,
        .stream_mark = stream_mark,
        .mark_sink = shuffle_cut_mark_sink,
        .before_sink_mark = shuffle_commit_subtract_sink_marks,
        .sink_echoed = shuffle_pace_on_echo,
        .withholds_open = shuffle_severed_withholds_open,
        .stream_opened = stream_opened,
        .stream_unlisted = shuffle_opening_on_unlisted,
        .explain_unlisted = shuffle_opening_explain_unlisted,
        .source_grant = source_grant,
        .source_established = shuffle_cut_hold_new_source,
        .done_received = done_received,
        .sink_lost = shuffle_commit_on_sink_lost,
        .replay_finished = review_blocked_stages,
        .admit = admit,
        .stream_added = stream_added,
        .source_finished = shuffle_job_on_source_finished,
        .stream_drained = stream_drained,
        .source_lost = shuffle_commit_on_source_lost,
        .is_loss_settled = shuffle_commit_is_source_settled,
        .reports_loss = shuffle_job_reports_loss,
        .review_sink = shuffle_job_review,
        .why_sink_waits = why_sink_waits,
        .is_input_over = shuffle_job_is_over,
        .before_sink_end = before_sink_end,
        .sink_evicted = shuffle_job_on_evicted,
        .sink_left = shuffle_commit_on_sink_left,
        .sink_detached = sink_detached,
        .worker_lost = worker_lost,
        .greet_worker = shuffle_job_repeat_status,
        .add_partition_worker = shuffle_claims_add,
        .remove_partition_worker = shuffle_claims_remove,
};
