#include "shuffle/exactly_once/throttle.h"

#include "base/hash.h"
#include "base/macros.h"
#include "shuffle/cut/cuts.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/programs.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/exactly_once/blocked.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/exactly_once/stage_state.h"
#include "shuffle/sources_sinks/sink.h"
#include "shuffle/sources_sinks/workers.h"

enum {
    /* How long it takes for the sources to pause and their last records to arrive. */
    PAUSE_MS = 100,
    QUICK_MS = 250, /* other stages can afford to wait this long for a sink */
    /* A sink becomes slow when it needs SLOW_MS for a mark. It becomes fast again when it commits
     * records in less than FAST_MS. */
    SLOW_MS = 2000,
    FAST_MS = 1000,
    /* The time that a slow sink gets. A directory needs up to five syncs between two echoes. */
    PATIENCE_MS = 60000,
};

/* GRANT tells each source the sink's commit interval, and whether to pause. */
static void schedule_grants(struct shuffle_sink *sink)
{
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->state == SHUFFLE_IN_OPEN) {
            in->grant_time = SHUFFLE_GRANT_TIME_AFTER_TURN;
            shuffle_sink_wake_stream(in);
        }
    }
}

/* Changes the sink's state. If that pauses or resumes its sources, schedules a GRANT to tell
 * them. */
static void enter(struct shuffle_streams *st, struct shuffle_sink *sink,
        enum shuffle_sink_throttle_state state)
{
    bool was_pausing = shuffle_sink_pauses_sources(sink);

    sink->throttle.state = state;
    sink->throttle.since_ms = st->now_ms;
    st->is_unsettled = true;
    if (shuffle_sink_pauses_sources(sink) == was_pausing) {
        return;
    }
    sink->throttle.paused_ms = st->now_ms;
    schedule_grants(sink);
}

/* Returns the longest interval that a worker wants, or 0 for the default. A slow sink and a worker
 * without keys both wait for the next commit, so they must not be kept waiting for longer than the
 * default. The standby of a fixed partition does not wait for a commit, and is ignored. */
static uint32_t find_interval_ms(const struct shuffle_sink *sink)
{
    uint32_t longest_ms = 0;
    uint32_t max_ms = SHUFFLE_COMMIT_MAX_MS;

    if (sink->workers == NULL || sink->throttle.state != SHUFFLE_SINK_PROMPT) {
        return 0;
    }
    for (const struct shuffle_worker *w = sink->workers->first; w != NULL; w = w->next) {
        uint32_t wanted_ms = w->interval_ms != 0 ? w->interval_ms : SHUFFLE_DEFAULT_INTERVAL_MS;

        if (!w->is_active && sink->workers->partitions != 0) {
            continue;
        }
        longest_ms = MAX(wanted_ms, longest_ms);
        max_ms = w->is_active ? max_ms : SHUFFLE_DEFAULT_INTERVAL_MS;
    }
    longest_ms = MIN(longest_ms, max_ms);
    return longest_ms == SHUFFLE_DEFAULT_INTERVAL_MS ? 0 : longest_ms;
}

static void update_interval(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    uint32_t interval_ms = find_interval_ms(sink);

    if (interval_ms != sink->throttle.interval_ms) {
        sink->throttle.interval_ms = interval_ms;
        st->is_unsettled = true;
        schedule_grants(sink);
    }
}

/* True if the client has received and written all records that have arrived. */
static bool is_empty(const struct shuffle_sink *sink)
{
    return shuffle_sink_has_delivered_all(sink) && shuffle_output_is_acked(&sink->output) &&
           sink->cut.echoes.count == 0;
}

uint64_t shuffle_throttle_patience_ms(
        const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    uint64_t normal_ms = shuffle_commit_wait_max_ms(st);
    bool is_slow = sink->stage->commit->slow_marks > 0 || st->commit->has_slow_disk;

    return is_slow && normal_ms < PATIENCE_MS ? PATIENCE_MS : normal_ms;
}

void shuffle_throttle_on_sink_late(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    if (sink->throttle.state != SHUFFLE_SINK_EMPTYING) {
        enter(st, sink, SHUFFLE_SINK_EMPTYING);
        sink->throttle.since_ms = st->commit->begun_ms + shuffle_blocked_network_ms(st, sink);
        sink->throttle.emptying_ms = sink->throttle.since_ms;
    }
}

bool shuffle_throttle_is_blocking(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    switch (sink->throttle.state) {
    case SHUFFLE_SINK_PROMPT:
    case SHUFFLE_SINK_READY:
        return false;
    case SHUFFLE_SINK_FILLING:
        return sink->throttle.pause_cut != st->commit->cut.cut_id &&
               (!shuffle_sink_is_fully_committed(sink) || !is_empty(sink));
    case SHUFFLE_SINK_EMPTYING:
    case SHUFFLE_SINK_SYNCING:
        break;
    }
    return true;
}

void shuffle_throttle_on_mark_sent(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    if (sink->throttle.state == SHUFFLE_SINK_READY) {
        sink->throttle.pause_cut = st->commit->cut.cut_id;
        enter(st, sink, SHUFFLE_SINK_FILLING);
    }
}

/* The mark's number is a hash, so that it matches no real cut. If the client crashes and later asks
 * for its outcome, the answer is "aborted" once the epoch is decided. */
bool shuffle_throttle_send_own_mark(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    const uint64_t parts[] = {st->options.id, st->options.generation, sink->number,
            sink->output.delivered_records, st->now_ms};
    const struct shuffle_wire_mark mark = {.records_before = sink->output.delivered_records,
            .cut_id = hash_words(parts, 5),
            .epoch = st->commit->cut.epoch + 1};

    if (st->is_fenced || sink->own_mark != 0 || sink->cut.echoes.count > 0 ||
            sink->cut.outcomes.count > 0 || sink->cut.state != SHUFFLE_SINK_CUT_NONE) {
        return false;
    }
    sink->own_mark = mark.cut_id;
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        in->exactly_once.is_end_marked = in->state == SHUFFLE_IN_DRAINED;
    }
    shuffle_cut_send_mark(st, sink, &mark);
    return true;
}

static void on_cut_echo(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    uint64_t network_ms = shuffle_blocked_network_ms(st, sink);
    uint64_t took_ms = st->now_ms - st->commit->begun_ms - network_ms;
    const struct shuffle_streams_action action = {.type = SHUFFLE_STREAMS_SINK_WRITTEN,
            .barrier = {.cut_id = st->commit->cut.cut_id},
            .stage = bytes_text(sink->stage->name),
            .interval_ms = (uint32_t)(st->now_ms - sink->cut.awaited_ms + network_ms)};

    shuffle_streams_emit(st, &action);
    if (sink->throttle.state == SHUFFLE_SINK_FILLING &&
            sink->throttle.pause_cut == st->commit->cut.cut_id) {
        sink->throttle.since_ms = st->now_ms; /* The time spent on the mark is not filling time. */
    }
    if (took_ms >= SLOW_MS) {
        sink->stage->commit->slow_marks++;
    } else if (took_ms < FAST_MS && sink->commit.cut_records > sink->commit.committed_records &&
               sink->throttle.state == SHUFFLE_SINK_PROMPT) {
        sink->stage->commit->slow_marks = 0;
    }
}

static void on_own_mark_echo(
        struct shuffle_streams *st, struct shuffle_sink *sink, const struct shuffle_wire_mark *mark)
{
    const struct shuffle_wire_outcome aborted = {.cut_id = mark->cut_id,
            .epoch = mark->epoch,
            .code = SHUFFLE_OUTCOME_ABORTED,
            .text = bytes_text("this checkpoint only flushed the sink's records to disk")};
    uint64_t wrote_ms = st->now_ms - sink->throttle.emptying_ms;

    sink->own_mark = 0;
    (void)shuffle_cut_notify_sink(st, sink, &aborted, false);
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->exactly_once.is_end_marked) {
            in->exactly_once.is_published = true;
            shuffle_sink_wake_stream(in);
        }
    }
    if (sink->throttle.state != SHUFFLE_SINK_SYNCING) {
        return;
    }
    sink->stage->commit->slow_marks += wrote_ms >= SLOW_MS ? 1 : 0;
    if (wrote_ms < QUICK_MS || shuffle_sink_is_fully_committed(sink)) {
        enter(st, sink, SHUFFLE_SINK_PROMPT);
    } else {
        enter(st, sink, SHUFFLE_SINK_READY);
    }
}

bool shuffle_throttle_on_echo(
        struct shuffle_streams *st, struct shuffle_sink *sink, const struct shuffle_wire_mark *mark)
{
    struct shuffle_stage_commit *stage = sink->stage->commit;

    if (!shuffle_cut_on_echo(st, sink, mark)) {
        return false;
    }
    if (shuffle_cut_is_current(&st->commit->cut, mark->cut_id)) {
        on_cut_echo(st, sink);
    }
    if (sink->own_mark != 0 && mark->cut_id == sink->own_mark) {
        on_own_mark_echo(st, sink, mark);
    }
    /* The first node whose sink is late aborts the cut, so the other nodes have only this echo to
     * learn that their sinks are slow too. One delay can hold up the echoes of several aborted
     * cuts, and must count only once. */
    if (stage->slow_marks == 0 && st->now_ms >= sink->cut.awaited_ms + SLOW_MS) {
        stage->slow_marks = 1;
    }
    return true;
}

/* --- time --- */

/* Leaves FILLING after the default commit interval. The stage cannot commit in the meantime, so
 * this time must not grow with the previous delay, whose cause may be gone. */
static void end_filling(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    uint64_t end_ms = sink->throttle.since_ms + SHUFFLE_DEFAULT_INTERVAL_MS;

    if (sink->cut.state != SHUFFLE_SINK_CUT_NONE ||
            !shuffle_stage_has_expired(st, sink->stage, end_ms)) {
        return;
    }
    if (!shuffle_throttle_is_blocking(st, sink)) {
        enter(st, sink, SHUFFLE_SINK_PROMPT);
    } else {
        enter(st, sink, SHUFFLE_SINK_EMPTYING);
        sink->throttle.emptying_ms = st->now_ms;
    }
}

/* Enters SYNCING once the sources have had time to pause and the sink has written its backlog. */
static void end_emptying(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    if (shuffle_stage_has_expired(st, sink->stage, sink->throttle.paused_ms + PAUSE_MS) &&
            is_empty(sink) && shuffle_throttle_send_own_mark(st, sink)) {
        enter(st, sink, SHUFFLE_SINK_SYNCING);
    }
}

/* Evicts a sink that makes no progress, so that it cannot stall its stage. */
static void evict_if_stuck(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    if (shuffle_stage_has_expired(st, sink->stage,
                sink->throttle.since_ms + shuffle_throttle_patience_ms(st, sink))) {
        sink->stage->commit->slow_marks++;
        shuffle_sink_evict(st, sink,
                "was detached, because it did not write its records to disk in time for a commit");
    }
}

void shuffle_throttle_end_turn(struct shuffle_streams *st)
{
    struct shuffle_program *next;

    st->commit->has_slow_sink = false;
    for (struct shuffle_program *p = shuffle_programs_due(st); p != NULL; p = next) {
        struct shuffle_sink *sink = p->sink;

        next = p->next_due;
        if (sink == NULL || !sink->mode->is_exactly_once) {
            continue;
        }
        update_interval(st, sink);
        st->commit->has_slow_sink |= sink->throttle.state != SHUFFLE_SINK_PROMPT;
        if (sink->throttle.state == SHUFFLE_SINK_FILLING) {
            end_filling(st, sink);
        }
        if (sink->throttle.state == SHUFFLE_SINK_EMPTYING) {
            end_emptying(st, sink);
        }
        if (sink->throttle.state == SHUFFLE_SINK_EMPTYING ||
                sink->throttle.state == SHUFFLE_SINK_SYNCING) {
            evict_if_stuck(st, sink);
        }
    }
}
