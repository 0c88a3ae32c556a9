/* The exactly-once delivery mode. A record is confirmed when its epoch is committed (commit_cut.h).
 * A source survives the loss of a sink, and a sink rolls back after the loss of a source.
 *
 * A source becomes exactly-once if the latest commits have placed its stage (placements.h). A named
 * source, and a source of a stage with fixed partitions, never use at-most-once sinks.
 *
 * The sink of a job refuses a name that it does not list. A source that is already established is
 * then *unlisted* until its next placement: it routes no record, and its stage is cut without the
 * refused streams. It keeps repeating their OPENs, which tells it when such a sink has exited. */
#include <stdlib.h>

#include "base/text/format.h"
#include "base/xmalloc.h"
#include "shuffle/cut/cuts.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/mode.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/send.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/exactly_once/claims.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/exactly_once/job.h"
#include "shuffle/exactly_once/named_source.h"
#include "shuffle/exactly_once/throttle.h"
#include "shuffle/exactly_once/placements.h"
#include "shuffle/exactly_once/severed.h"
#include "shuffle/sources_sinks/open_send.h"
#include "shuffle/sources_sinks/shares.h"
#include "shuffle/sources_sinks/source.h"
#include "shuffle/sources_sinks/spare.h"
#include "shuffle/sources_sinks/workers.h"

enum {
    UNLISTED_RETRY_MS = 500, /* The pause after a job has refused the source's name. */
};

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

/* ---- the first placement ---- */

/* Describes the wait of a source whose stage has too few exactly-once sinks. `placed` lists them,
 * and is NULL if the stage has no placement. */
static void explain_missing_sinks(const struct shuffle_streams *st,
        const struct shuffle_source *source, const struct shuffle_wire_sinks *placed,
        struct shuffle_reason *why)
{
    const struct shuffle_wire_sinks ignored = shuffle_open_send_list_sinks(
            st, bytes_text(source->stage->name), &(struct shuffle_excluded){.count = 0});
    char nodes[SHUFFLE_MESSAGE_BYTES];

    /* A stage with exactly-once sinks ignores its at-most-once sinks. The client is told about any
     * such sinks, because the user probably expects them to be used. */
    if (placed != NULL && shuffle_wire_sinks_count(&ignored) > 0) {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_MORE_SINKS,
                shuffle_open_send_only_node(&ignored),
                "waiting for %u exactly-once sinks of stage %s: at-most-once sinks on %s do not "
                "count; restart them with --commit-to",
                source->want, source->stage->name, shuffle_nodes_text(&ignored, nodes));
        return;
    }
    if (placed != NULL) {
        shuffle_open_send_explain_missing(st, source, placed, why);
    } else if (shuffle_wire_sinks_count(&ignored) < source->want) {
        shuffle_open_send_explain_missing(st, source, &ignored, why);
    } else {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_MORE_SINKS, 0,
                "waiting for an exactly-once sink, which a named source needs; the stage's "
                "sinks are at-most-once (no --commit-to)");
    }
    if (source->name != NULL && source->name->base_ended != 0 &&
            (why->code == SHUFFLE_WAIT_NO_SINK || why->code == SHUFFLE_WAIT_MORE_SINKS)) {
        format_append(why->text, sizeof(why->text),
                "; the name \"%s\" had already finished, so the sinks of its job may have exited",
                source->name->text);
    }
}

/* The leader usually takes an idle node back within a round trip, so the client is told of the wait
 * only if something holds up the cluster. */
static void wait_for_return(struct shuffle_streams *st, struct shuffle_source *source)
{
    struct shuffle_reason why;

    shuffle_streams_emit(
            st, &(struct shuffle_streams_action){.type = SHUFFLE_STREAMS_RETURN_WANTED});
    if (shuffle_stage_why_no_epochs(st, source->stage, &why)) {
        shuffle_open_send_notify(st, source, &why);
    }
}

/* A source of a stage with fixed partitions waits for all of them, however many sinks it wants, and
 * never falls back to at-most-once sinks. */
static bool open_source(struct shuffle_streams *st, struct shuffle_source *source)
{
    struct bytes stage = bytes_text(source->stage->name);
    const struct shuffle_wire_sinks *placed = shuffle_placements_in_force(st, stage);
    bool has_enough = placed != NULL && shuffle_wire_sinks_count(placed) >= source->want;
    bool has_partitions = shuffle_partitions_of(&st->commit->partitions, stage) != NULL;
    struct shuffle_reason why;

    if (!shuffle_named_may_open(st, source)) {
        return true;
    }
    /* A node without a disk never learns the placement of an exactly-once stage, and must not fall
     * back to that stage's at-most-once sinks. */
    if (!st->options.can_commit && shuffle_stage_why_no_epochs(st, source->stage, &why)) {
        shuffle_open_send_notify(st, source, &why);
        return true;
    }
    if (!has_enough) {
        shuffle_open_send_set_unlisted(source, 0, 0);
    }
    shuffle_open_send_set_mode(source, placed != NULL ? st->exactly_once : st->at_most_once);
    if (placed != NULL && st->is_aside) {
        wait_for_return(st, source);
    } else if (has_enough || (placed != NULL && has_partitions)) {
        shuffle_open_send_begin(st, source, placed);
    } else if (has_partitions) {
        if (!shuffle_claims_why_stage_waits(st, source->stage, &why)) {
            (void)shuffle_reason_set(&why, SHUFFLE_WAIT_OPENING, 0,
                    "waiting for the cluster to place the partitions of stage %s",
                    source->stage->name);
        }
        shuffle_open_send_notify(st, source, &why);
    } else if (placed != NULL || source->name != NULL) {
        explain_missing_sinks(st, source, placed, &why);
        shuffle_open_send_notify(st, source, &why);
    } else {
        return false;
    }
    return true;
}

/* ---- jobs that do not list the source ---- */

/* Rule: a cut contains a prefix of each source's input. If the source has records to resend, its
 * other uncommitted records are no such prefix, so it gives up the sinks that have them. */
static void set_unlisted(struct shuffle_streams *st, struct shuffle_outstream *refused)
{
    const struct shuffle_source *source = refused->source;

    refused->is_unlisted = true;
    refused->retry_ms = st->now_ms + UNLISTED_RETRY_MS;
    shuffle_open_send_arm_deadline(st, refused);
    for (size_t i = 0; i < source->streams_count; i++) {
        struct shuffle_outstream *out = source->streams[i];

        if (source->spill.replay.head != NULL && out->routed_records > out->committed_records) {
            (void)source->mode->sink_lost(st, out);
        }
    }
}

static void stream_unlisted(struct shuffle_streams *st, struct shuffle_outstream *out)
{
    struct shuffle_source *source = out->source;
    uint64_t retry_ms = st->now_ms + UNLISTED_RETRY_MS;
    uint64_t node = out->sink.node;

    if (shuffle_source_is_unlisted(source) &&
            shuffle_wire_find_node(&source->placement.sinks, source->opening.unlisted_at) <
                    source->placement.sinks_count) {
        node = source->opening.unlisted_at; /* The message must not change with each answer. */
    }
    if (shuffle_source_is_established(source)) {
        set_unlisted(st, out);
    } else {
        shuffle_open_send_withdraw(st, source, node, "another job was using the stage");
    }
    shuffle_open_send_set_unlisted(source, node, retry_ms);
    shuffle_stage_arm(st, source->stage, retry_ms);
}

static bool explain_unlisted(const struct shuffle_streams *st, const struct shuffle_source *source,
        struct shuffle_reason *why)
{
    struct bytes title = bytes_of(NULL, 0);

    if (st->commit->find_job_title != NULL) {
        title = st->commit->find_job_title(st->options.owner, source->stage->name);
    }
    if (title.size == 0) {
        title = bytes_text("other sources");
    }
    return shuffle_reason_set(why, SHUFFLE_WAIT_MORE_SINKS, source->opening.unlisted_at,
            "waiting for the job of %.*s on node %llu to end, because it does not list \"%s\"",
            (int)title.size, (const char *)title.data,
            (unsigned long long)source->opening.unlisted_at,
            source->name != NULL ? source->name->text : "");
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

    if (!shuffle_sink_was_placed(sink) || sink->placement.id != open->placement_id || is_moving) {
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
        (void)shuffle_throttle_send_own_mark(st, in->sink);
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
    shuffle_job_report_failure(st, sink, sink->program.client);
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
        .commits_records = true,
        .withholds_header_record = true,
        .prefers_short_queue = true,
        /* The sink keeps what is committed, so the source must not send it to another sink. */
        .lost_source_code = SHUFFLE_FAIL_SOURCE_LOST,

        .stage_added = stage_added,
        .stage_removed = stage_removed,
        .owns_stage = owns_stage,
        .open_source = open_source,
        .cut = cut,
        .needs_mark = shuffle_commit_needs_mark,
        .stream_mark = stream_mark,
        .mark_sink = shuffle_cut_mark_sink,
        .before_sink_mark = shuffle_commit_subtract_sink_marks,
        .sink_echoed = shuffle_throttle_on_echo,
        .withholds_open = shuffle_severed_withholds_open,
        .stream_opened = stream_opened,
        .stream_unlisted = stream_unlisted,
        .explain_unlisted = explain_unlisted,
        .source_grant = source_grant,
        .source_established = shuffle_cut_on_source_established,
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
        .sink_detached = shuffle_job_on_sink_left,
        .worker_lost = worker_lost,
        .greet_worker = shuffle_job_repeat_status,
        .add_partition_worker = shuffle_claims_add,
        .remove_partition_worker = shuffle_claims_remove,
};
