#include "shuffle/exactly_once/blocked.h"

#include "base/macros.h"
#include "shuffle/cut/cuts.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/exactly_once/throttle.h"
#include "shuffle/exactly_once/severed.h"
#include "shuffle/tables/actions.h"
#include "shuffle/tables/stage_reasons.h"

enum {
    CHECK_MS = 100, /* the interval between two searches while a stage is blocked */
    REPORT_MS = 1000,
};

void shuffle_blocked_add(struct shuffle_streams *st, const struct shuffle_stage *stage,
        enum shuffle_reason_code code, uint64_t node)
{
    struct shuffle_reason why;

    (void)shuffle_stage_describe_wait(st, stage, code, node, &why);
    stage_reasons_add(&st->commit->blocked, bytes_text(stage->name), &why);
}

/* ---- connections ---- */

/* Blocks the stage if its stream to or from the node cannot carry a mark. */
static void check_remote(struct shuffle_streams *st, const struct shuffle_stage *stage,
        uint64_t node, bool is_connected)
{
    if (!shuffle_commit_has_member(st, node)) {
        shuffle_blocked_add(st, stage, SHUFFLE_WAIT_NOT_COMMITTING, node);
    } else if (!is_connected) {
        shuffle_blocked_add(st, stage, SHUFFLE_WAIT_DISCONNECTED, node);
    }
}

/* ---- sources ---- */

/* Blocks the source's stage if a sink is lost or has no open stream, or if records must be
 * resent. An unlisted source waits for the end of a job, and must let that job commit. */
static void check_source(struct shuffle_streams *st, const struct shuffle_source *source)
{
    for (size_t i = 0; i < source->streams_count; i++) {
        const struct shuffle_outstream *out = source->streams[i];

        if (out->state == SHUFFLE_OUT_LOST) {
            shuffle_blocked_add(st, source->stage, SHUFFLE_WAIT_SINK_LOST, out->sink.node);
        } else if (out->state != SHUFFLE_OUT_DONE && !out->is_unlisted &&
                   shuffle_commit_needs_mark(out)) {
            check_remote(st, source->stage, out->sink.node, out->state == SHUFFLE_OUT_OPEN);
        }
    }
    if (source->spill.replay.head != NULL && !shuffle_source_is_unlisted(source)) {
        shuffle_blocked_add(st, source->stage, SHUFFLE_WAIT_RESENDING, st->options.id);
    }
}

/* ---- sinks ---- */

/* Blocks the sink's stage if the sink is slow, or if one of its streams cannot carry a mark. */
static void check_sink(struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    if (shuffle_throttle_is_blocking(st, sink)) {
        shuffle_blocked_add(st, sink->stage, SHUFFLE_WAIT_SINK_SYNCING, st->options.id);
    }
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->state == SHUFFLE_IN_OPEN) {
            check_remote(st, sink->stage, in->source.node, in->link != 0);
        }
    }
}

/* Returns a stream that has no mark yet. NULL means that the sink waits only for its client. */
static const struct shuffle_instream *find_unmarked(
        const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    const struct shuffle_instream *in = sink->streams;

    while (in != NULL && shuffle_cut_is_aligned(&st->commit->cut, in)) {
        in = in->next;
    }
    return in;
}

/* Notes whether a stream's part of the cut is still crossing a connection that moves. If records
 * are queued in the stream's window, the sink is the bottleneck instead. */
static void note_arrival(const struct shuffle_streams *st, struct shuffle_sink *sink)
{
    if (!sink->mode->is_exactly_once || sink->cut.state != SHUFFLE_SINK_CUT_PENDING) {
        return;
    }
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        bool is_incomplete = !shuffle_cut_is_aligned(&st->commit->cut, in) ||
                             in->received_records < in->mark.records_before;

        if (is_incomplete && in->waiting.blocks.head == NULL &&
                shuffle_streams_condition(st, in->source.node).is_arriving) {
            sink->arrival = (struct shuffle_sink_arrival){in->source.node, st->now_ms};
            return;
        }
    }
}

uint64_t shuffle_blocked_network_ms(
        const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    return MAX(sink->arrival.at_ms, st->commit->begun_ms) - st->commit->begun_ms;
}

void shuffle_blocked_add_late(struct shuffle_streams *st)
{
    for (struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink); sink = sink->next) {
        const struct shuffle_instream *in = find_unmarked(st, sink);

        if (!sink->mode->is_exactly_once || sink->cut.state == SHUFFLE_SINK_CUT_NONE) {
            continue;
        }
        if (2 * shuffle_blocked_network_ms(st, sink) > st->now_ms - st->commit->begun_ms) {
            shuffle_blocked_add(st, sink->stage, SHUFFLE_WAIT_NETWORK_FULL, sink->arrival.node);
        } else if (in != NULL) {
            shuffle_blocked_add(st, sink->stage, SHUFFLE_WAIT_SOURCE_UNMARKED, in->source.node);
        } else {
            shuffle_throttle_on_sink_late(st, sink);
            shuffle_blocked_add(st, sink->stage, SHUFFLE_WAIT_SINK_SYNCING, st->options.id);
        }
    }
}

/* ---- reports ---- */

bool shuffle_blocked_rebuild(struct shuffle_streams *st)
{
    struct stage_reasons before = st->commit->blocked;
    bool has_changed;

    st->commit->blocked = (struct stage_reasons){.items = NULL};
    st->commit->checked_ms = st->now_ms;
    for (const struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = s->next) {
        if (s->mode->is_exactly_once && shuffle_source_is_established(s) &&
                !shuffle_severed_is_cut_off(st, s->stage)) {
            check_source(st, s);
        }
    }
    for (struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink); sink = sink->next) {
        if (sink->mode->is_exactly_once) {
            check_sink(st, sink);
        }
    }
    has_changed = !stage_reasons_equal(&before, &st->commit->blocked);
    stage_reasons_clear(&before);
    return has_changed;
}

bool shuffle_blocked_has_stage_in_cut(const struct shuffle_streams *st)
{
    const struct stage_reasons *blocked = &st->commit->blocked;

    for (size_t i = 0; i < blocked->count; i++) {
        if (!shuffle_cut_skips(&st->commit->cut, blocked->items[i].stage)) {
            return true;
        }
    }
    return false;
}

void shuffle_blocked_report(struct shuffle_streams *st)
{
    st->commit->reported_ms = st->now_ms;
    shuffle_streams_emit(
            st, &(struct shuffle_streams_action){.type = SHUFFLE_STREAMS_COMMIT_BLOCKED});
}

/* The list is also rebuilt while a cut is running, because a stream may lose its connection during
 * the cut. */
void shuffle_blocked_report_if_due(struct shuffle_streams *st)
{
    struct shuffle_commit *commit = st->commit;

    if (commit->blocked.count == 0 && !commit->has_slow_sink &&
            !shuffle_cut_is_running(&commit->cut)) {
        return;
    }
    if (st->now_ms >= commit->checked_ms + CHECK_MS) {
        for (struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink);
                sink = sink->next) {
            note_arrival(st, sink);
        }
        if (shuffle_blocked_rebuild(st) || st->now_ms >= commit->reported_ms + REPORT_MS) {
            shuffle_blocked_report(st);
        }
    }
    shuffle_streams_arm_turn(st, commit->checked_ms + CHECK_MS);
}
