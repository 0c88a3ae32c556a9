#include "shuffle/cut/cuts.h"

#include <assert.h>

#include "base/array.h"
#include "base/macros.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/route.h"
#include "shuffle/data_path/send.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/sources_sinks/laminar.h"
#include "shuffle/sources_sinks/workers.h"
#include "shuffle/tables/cut.h"
#include "shuffle/tables/marks.h"
#include "shuffle/tables/stage_set.h"
#include "shuffle/wire/record.h"

enum {
    /* A shared mark could overtake the FAIL of a source, and would then be applied to its stream.
     * Marks are therefore not shared for this long after a failure. */
    FAILED_MS = 250,
};

/* ---- state ---- */

void shuffle_cut_close(struct shuffle_cut *cut)
{
    stage_set_clear(&cut->moved_stages);
    stage_set_clear(&cut->skipped_stages);
    stage_set_clear(&cut->only_stages);
}

bool shuffle_cut_is_current(const struct shuffle_cut *cut, uint64_t cut_id)
{
    return cut->phase != SHUFFLE_PHASE_NONE && cut->cut_id == cut_id;
}

bool shuffle_cut_is_running(const struct shuffle_cut *cut)
{
    return cut->phase == SHUFFLE_PHASE_ALIGNING || cut->phase == SHUFFLE_PHASE_WRITING;
}

bool shuffle_cut_is_undecided(const struct shuffle_cut *cut)
{
    return shuffle_cut_is_running(cut) || cut->phase == SHUFFLE_PHASE_WRITTEN;
}

bool shuffle_cut_skips(const struct shuffle_cut *cut, struct bytes stage)
{
    return stage_set_has(&cut->skipped_stages, stage) ||
           (cut->only_stages.count > 0 && !stage_set_has(&cut->only_stages, stage));
}

bool shuffle_cut_includes(const struct shuffle_cut *cut, const struct shuffle_stage *stage)
{
    return cut->phase != SHUFFLE_PHASE_NONE && !shuffle_cut_skips(cut, bytes_text(stage->name));
}

bool shuffle_cut_moves_stage(const struct shuffle_cut *cut, const struct shuffle_stage *stage)
{
    return cut->phase != SHUFFLE_PHASE_NONE &&
           stage_set_has(&cut->moved_stages, bytes_text(stage->name));
}

struct shuffle_wire_mark shuffle_cut_make_mark(const struct shuffle_cut *cut, uint64_t next)
{
    return (struct shuffle_wire_mark){
            .records_before = next, .cut_id = cut->cut_id, .epoch = cut->epoch};
}

const struct shuffle_cut_finished *shuffle_cut_find_finished(
        const struct shuffle_cut *cut, uint64_t cut_id)
{
    size_t count = MIN(cut->finished_count, SHUFFLE_CUT_FINISHED_MAX);

    return array_find_id(cut->finished, count, sizeof(*cut->finished), cut_id);
}

void shuffle_cut_add_finished(struct shuffle_cut *cut, const struct shuffle_cut_finished *finished)
{
    const struct shuffle_cut_finished *before = shuffle_cut_find_finished(cut, finished->cut_id);
    size_t at = before != NULL ? (size_t)(before - cut->finished)
                               : cut->finished_count++ % SHUFFLE_CUT_FINISHED_MAX;

    cut->finished[at] = *finished;
}

void shuffle_cut_end(struct shuffle_streams *st, struct shuffle_cut *cut, bool is_committed)
{
    const struct shuffle_cut_finished finished = {.cut_id = cut->cut_id,
            .announced = cut->announced,
            .epoch = cut->epoch,
            .is_committed = is_committed};

    assert(cut->phase != SHUFFLE_PHASE_NONE);
    shuffle_cut_unmark(st, cut, cut->cut_id);
    for (struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink); sink = sink->next) {
        if (sink->mode == cut->mode) {
            sink->cut.state = SHUFFLE_SINK_CUT_NONE;
        }
    }
    for (struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = s->next) {
        if (s->mode != cut->mode) {
            continue;
        }
        for (size_t i = 0; i < shuffle_source_marked_streams(s); i++) {
            s->streams[i]->cut_mark = SHUFFLE_CUT_MARK_NONE;
        }
        s->cut.marks = SHUFFLE_MARKS_OWN;
    }
    shuffle_cut_add_finished(cut, &finished);
    cut->phase = SHUFFLE_PHASE_NONE;
    cut->cut_id = 0;
}

/* ---- at the sources ---- */

static bool needs_mark(const struct shuffle_outstream *out)
{
    return out->was_open && out->state != SHUFFLE_OUT_DONE && out->source->mode->needs_mark(out);
}

static void mark_stream(struct shuffle_streams *st, struct shuffle_outstream *out)
{
    const struct shuffle_mode *mode = out->source->mode;

    if (!shuffle_source_is_uncut(out->source) &&
            (mode->marks_node == NULL || mode->marks_node(st, out->sink.node))) {
        out->cut_mark = SHUFFLE_CUT_MARK_DUE;
        shuffle_outstream_mark_cut(st, out);
    }
}

/* If the cut moves the source's stage, holds back the records after `offset` in its spill until the
 * outcome is known. */
static void hold_source(struct shuffle_streams *st, struct shuffle_source *source, size_t offset)
{
    const struct shuffle_cut *cut = source->mode->cut(st);

    if (source->state == SHUFFLE_SOURCE_RUNNING && !shuffle_source_is_direct(source) &&
            shuffle_cut_moves_stage(cut, source->stage)) {
        shuffle_route_hold(source, offset);
        shuffle_program_make_due(st, &source->program);
        if (!source->mode->is_exactly_once) {
            shuffle_pending_outcomes_add(&source->cut.held_by, cut->cut_id);
        }
        shuffle_route_resume(st, source);
    }
}

/* Fixes the part of the source's input that precedes the cut. */
static void cut_input(struct shuffle_source *source)
{
    struct shuffle_source_cut *cut = &source->cut;
    uint64_t records = shuffle_route_cut(source);

    cut->is_final = shuffle_source_has_read_all(source) && records == source->input.records;
    cut->has_changes |= cut->is_final || records != cut->records ||
                        cut->positions != source->reported_positions;
    cut->records = records;
    cut->positions = source->reported_positions;
}

/* A quiet source must not cost its node memory or a write for every commit of its stage. */
static bool must_tell_client(const struct shuffle_streams *st, const struct shuffle_source *source)
{
    return !source->mode->is_exactly_once || source->cut.has_changes ||
           !(source->cut.wants_own_marks ||
                   shuffle_streams_has_backlog(st, source->program.client));
}

void shuffle_cut_on_source_grant(
        struct shuffle_source *source, const struct shuffle_wire_grant *grant)
{
    source->cut.wants_own_marks = (grant->flags & SHUFFLE_GRANT_OWN_MARKS) != 0;
    source->cut.is_hurried = (grant->flags & SHUFFLE_GRANT_HURRY) != 0;
}

/* Marks the source's streams. A source that is not established has sent nothing, but some of
 * its streams may already be open. */
static void mark_source(struct shuffle_streams *st, struct shuffle_source *source)
{
    const struct shuffle_source_id id = {st->options.id, st->options.generation, source->number};

    cut_input(source);
    source->cut.checksum = 0;
    for (size_t i = 0; i < source->streams_count; i++) {
        struct shuffle_outstream *out = source->streams[i];

        if (needs_mark(out)) {
            mark_stream(st, out);
            source->cut.checksum += shuffle_mark_hash(&id, &out->sink, out->records_before_cut);
        }
    }
    if (shuffle_source_is_established(source)) {
        if (source->mode->is_exactly_once && source->cut.first_epoch == 0) {
            source->cut.first_epoch = source->mode->cut(st)->epoch;
        }
        source->cut.placement_epoch = source->placement.sinks.epoch;
        hold_source(st, source,
                source->mode->is_exactly_once ? source->spill.routed_bytes
                                              : shuffle_route_end(source));
    }
}

/* True if the source's marks would repeat those of its last commit. Only a cut that lists its own
 * stages can share marks, because all its members understand them, and it moves no stage. */
static bool is_quiet(const struct shuffle_streams *st, const struct shuffle_cut *cut,
        const struct shuffle_source *s)
{
    return cut->only_stages.count > 0 && s->cut.first_epoch != 0 &&
           !shuffle_source_is_unlisted(s) && !shuffle_source_has_changes(s) &&
           !shuffle_source_has_read_all(s) && s->cut.placement_epoch == s->placement.sinks.epoch &&
           st->now_ms >= s->stage->source_failed_ms + FAILED_MS;
}

uint64_t shuffle_cut_mark_sources(struct shuffle_streams *st, const struct shuffle_cut *cut)
{
    uint64_t checksum = 0;

    assert(shuffle_cut_is_running(cut));
    for (struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = s->next) {
        if (s->mode != cut->mode || shuffle_source_is_lingering(s) ||
                !shuffle_cut_includes(cut, s->stage)) {
            continue;
        }
        if (is_quiet(st, cut, s)) {
            s->cut.marks = SHUFFLE_MARKS_OMITTED;
        } else {
            mark_source(st, s);
        }
        checksum += s->cut.checksum;
        if (shuffle_source_can_advance(s) && must_tell_client(st, s)) {
            shuffle_notify_mark(st, s->program.client, shuffle_cut_make_mark(cut, s->cut.records),
                    &s->cut.outcomes);
        }
    }
    for (struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = s->next) {
        if (s->mode == cut->mode && s->cut.marks == SHUFFLE_MARKS_OMITTED &&
                s->stage->shared_cut_id != cut->cut_id) {
            s->stage->shared_cut_id = cut->cut_id;
            s->cut.marks = SHUFFLE_MARKS_SHARED;
            mark_source(st, s);
        }
    }
    return checksum;
}

void shuffle_cut_release_sources(struct shuffle_streams *st, const struct shuffle_cut *cut)
{
    for (struct shuffle_source *s = st->sources; shuffle_source_is_ordinary(s); s = s->next) {
        if (s->mode == cut->mode && s->spill.is_held) {
            shuffle_route_release(s);
            shuffle_program_make_due(st, &s->program);
        }
    }
    st->is_unsettled = true;
}

void shuffle_cut_on_stream_opened(struct shuffle_streams *st, struct shuffle_outstream *out)
{
    const struct shuffle_cut *cut = out->source->mode->cut(st);

    if (shuffle_cut_is_undecided(cut) && shuffle_cut_includes(cut, out->source->stage)) {
        out->source->cut.marks = SHUFFLE_MARKS_OWN;
        assert(out->routed_records == 0 && out->records_before_cut == 0);
        mark_stream(st, out);
    }
}

void shuffle_cut_on_source_established(struct shuffle_streams *st, struct shuffle_source *source)
{
    const struct shuffle_cut *cut = source->mode->cut(st);

    if (shuffle_cut_is_undecided(cut) && !source->mode->is_exactly_once && !source->is_handle) {
        shuffle_notify_mark(
                st, source->program.client, shuffle_cut_make_mark(cut, 0), &source->cut.outcomes);
    }
    hold_source(st, source, 0);
}

/* ---- at the sinks ---- */

struct shuffle_instream *shuffle_cut_next_stream(const struct shuffle_streams *st,
        const struct shuffle_cut *cut, const struct shuffle_instream *after)
{
    struct shuffle_instream *in = shuffle_instream_next(st, after);

    while (in != NULL && shuffle_sink_is_ordinary(in->sink)) {
        if (in->sink->mode == cut->mode && !shuffle_instream_is_uncut(in)) {
            return in;
        }
        in = shuffle_instream_next(st, in);
    }
    return NULL;
}

void shuffle_cut_park_after_mark(struct shuffle_instream *in, const struct shuffle_wire_mark *mark)
{
    in->mark = (struct shuffle_mark){.cut_id = mark->cut_id,
            .epoch = mark->epoch,
            .records_before = mark->records_before,
            .is_final = (mark->flags & SHUFFLE_FLAG_DRAIN) != 0};
    in->park_at = mark->records_before;
}

void shuffle_cut_remove_mark(struct shuffle_instream *in)
{
    in->mark = (struct shuffle_mark){0};
    in->park_at = UINT64_MAX;
}

void shuffle_cut_unmark(struct shuffle_streams *st, const struct shuffle_cut *cut, uint64_t cut_id)
{
    struct shuffle_instream *in = NULL;

    while ((in = shuffle_cut_next_stream(st, cut, in)) != NULL) {
        if (in->mark.cut_id == cut_id) {
            shuffle_cut_remove_mark(in);
            shuffle_program_make_due(st, &in->sink->program);
        }
    }
    st->is_unsettled = true;
}

bool shuffle_cut_is_aligned(const struct shuffle_cut *cut, const struct shuffle_instream *in)
{
    return in->state != SHUFFLE_IN_OPEN || in->has_end || in->mark.cut_id == cut->cut_id;
}

/* Releases the records that the cut has parked, because the client has its MARK or will get
 * none. */
static void set_marked_and_unpark(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    const struct shuffle_cut *cut = sink->mode->cut(st);

    sink->cut.state = SHUFFLE_SINK_CUT_MARKED;
    if (sink->format == SHUFFLE_FORMAT_LAMINAR) {
        shuffle_laminar_unpark(st->laminar);
    }
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->mark.cut_id == cut->cut_id) {
            in->park_at = UINT64_MAX;
        }
    }
}

/* A client that already has MARK DRAIN is sent no other mark. For an at-most-once sink, its DONE
 * counts as the echo. An exactly-once sink has nothing to echo, because all its records are
 * committed. Neither has a sink whose workers are all waiting for their partitions. */
void shuffle_cut_begin_writing(struct shuffle_streams *st, struct shuffle_cut *cut)
{
    assert(shuffle_cut_is_running(cut));
    cut->phase = SHUFFLE_PHASE_WRITING;
    for (struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink); sink = sink->next) {
        if (sink->mode != cut->mode) {
            continue;
        }
        if (sink->state != SHUFFLE_SINK_END_SENT && !shuffle_workers_await_partitions(sink) &&
                shuffle_cut_includes(cut, sink->stage)) {
            sink->cut.state = SHUFFLE_SINK_CUT_PENDING;
            shuffle_program_make_due(st, &sink->program);
        } else if (!sink->mode->is_exactly_once) {
            set_marked_and_unpark(st, sink);
        }
    }
}

/* True if all of the stream's records before the cut have been delivered. */
static bool is_delivered(const struct shuffle_cut *cut, const struct shuffle_instream *in)
{
    return in->mark.cut_id == cut->cut_id
                   ? in->delivered_records == in->mark.records_before
                   : in->state != SHUFFLE_IN_OPEN && in->waiting.blocks.head == NULL;
}

/* True if the sink has been sent all records before the cut, from all its streams. */
static bool are_delivered(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    const struct shuffle_cut *cut = sink->mode->cut(st);
    const struct shuffle_instream *in = sink->streams;

    if (sink->format == SHUFFLE_FORMAT_LAMINAR) {
        return st->laminar->waiting.head == NULL;
    }
    while (in != NULL && (shuffle_instream_is_uncut(in) || is_delivered(cut, in))) {
        in = in->next;
    }
    return in == NULL;
}

bool shuffle_cut_mark_sink(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    const struct shuffle_wire_mark mark =
            shuffle_cut_make_mark(sink->mode->cut(st), sink->output.delivered_records);

    if (sink->cut.state != SHUFFLE_SINK_CUT_PENDING || st->is_fenced || sink->own_mark != 0 ||
            shuffle_pending_echoes_is_full(&sink->cut.echoes) || !are_delivered(st, sink) ||
            (sink->mode->before_sink_mark != NULL && !sink->mode->before_sink_mark(st, sink))) {
        return false;
    }
    shuffle_cut_send_mark(st, sink, &mark);
    set_marked_and_unpark(st, sink);
    return true;
}

bool shuffle_cut_on_echo(
        struct shuffle_streams *st, struct shuffle_sink *sink, const struct shuffle_wire_mark *mark)
{
    if (!shuffle_pending_echoes_take(&sink->cut.echoes, mark)) {
        return false;
    }
    if (shuffle_cut_is_current(sink->mode->cut(st), mark->cut_id)) {
        sink->cut.state = SHUFFLE_SINK_CUT_NONE;
        st->is_unsettled = true;
    }
    return true;
}

bool shuffle_cut_is_written(const struct shuffle_streams *st, const struct shuffle_cut *cut)
{
    for (const struct shuffle_sink *sink = st->sinks; shuffle_sink_is_ordinary(sink);
            sink = sink->next) {
        if (sink->mode == cut->mode && sink->cut.state != SHUFFLE_SINK_CUT_NONE) {
            return false;
        }
    }
    return true;
}

void shuffle_cut_send_mark(
        struct shuffle_streams *st, struct shuffle_sink *sink, const struct shuffle_wire_mark *mark)
{
    shuffle_notify_mark(st, sink->program.client, *mark, &sink->cut.outcomes);
    if (sink->cut.echoes.count == 0) {
        sink->cut.awaited_ms = st->now_ms;
    }
    shuffle_pending_echoes_add(&sink->cut.echoes, mark);
}

/* ---- outcomes ---- */

bool shuffle_cut_notify_sink(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_outcome *outcome, bool is_for_all)
{
    return shuffle_notify_outcome(
            st, sink->program.client, &sink->cut.outcomes, outcome, is_for_all);
}

bool shuffle_cut_notify_source(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_outcome *outcome, bool is_for_all)
{
    source->cut.has_changes &= outcome->code != SHUFFLE_OUTCOME_COMMITTED;
    return shuffle_notify_outcome(
            st, source->program.client, &source->cut.outcomes, outcome, is_for_all);
}

bool shuffle_cut_take_hold(struct shuffle_source *source, uint64_t cut_id, bool is_final)
{
    return shuffle_pending_outcomes_take(&source->cut.held_by, cut_id, is_final);
}
