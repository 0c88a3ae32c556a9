/* A turn: the work that the streams do once for each iteration of the node's event loop.
 *
 * The calls that the node makes during an iteration mostly record what has happened. The turn then
 * acts on all of it at once, so that frames are filled and acknowledgements are combined. Code that
 * leaves work for later chooses one of four means:
 *
 *   shuffle_program_make_due      One source or sink has work to do in the next turn.
 *   shuffle_streams_request_turn  Any program may have work, and the next turn must run at once.
 *   st->must_recheck              The members, sinks or placements have changed, so the next turn
 *                                 must check whether each source and sink can still continue.
 *   shuffle_streams_arm           Something becomes due at a later time. */
#include <assert.h>

#include "shuffle/barriers/barriers.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/programs.h"
#include "shuffle/data_path/route.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/exactly_once/job.h"
#include "shuffle/sources_sinks/laminar.h"
#include "shuffle/sources_sinks/sink.h"
#include "shuffle/streams.h"

/* ---- at rest ---- */

/* True if memory may have to become free before the source can continue. Other stages change the
 * memory that is available without waking this source, so the answer must not depend on it. */
static bool may_need_memory(const struct shuffle_streams *st, const struct shuffle_source *source)
{
    for (const struct shuffle_outstream *out = source->unsent; out != NULL;
            out = out->next_unsent) {
        if (shuffle_outstream_has_credit(st, out)) {
            return true;
        }
    }
    return source->spill.replay.head != NULL ||
           (shuffle_route_is_spilled(source) && !shuffle_route_is_stuck(source) &&
                   !source->input.is_paused);
}

/* True if the source needs an epoch, and must therefore stay due. */
static bool needs_epoch(const struct shuffle_source *source)
{
    if (!source->mode->is_exactly_once || shuffle_source_is_lingering(source)) {
        return false;
    }
    for (size_t i = 0; i < source->streams_count; i++) {
        const struct shuffle_outstream *out = source->streams[i];

        if (out->state == SHUFFLE_OUT_LOST || out->routed_records > out->committed_records) {
            return true;
        }
    }
    return source->spill.is_held || shuffle_source_has_read_all(source) ||
           !shuffle_source_is_established(source);
}

/* True if the stream has a frame to send, as opposed to waiting for one. */
static bool owes_frame(const struct shuffle_instream *in)
{
    return shuffle_instream_is_grant_due(in) || in->needed_limit != 0 ||
           (in->state == SHUFFLE_IN_LOST && in->waiting.blocks.head == NULL) ||
           shuffle_instream_is_delivered(in);
}

static bool is_sink_at_rest(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    if (st->drain_at_ms != 0 || sink->cut.state != SHUFFLE_SINK_CUT_NONE ||
            sink->state == SHUFFLE_SINK_ENDING) {
        return false;
    }
    for (const struct shuffle_instream *in = sink->due; in != NULL; in = in->lists.next_due) {
        if (owes_frame(in)) {
            return false;
        }
    }
    return !sink->mode->is_exactly_once ||
           (sink->due == NULL && sink->pace.state == SHUFFLE_SINK_PROMPT &&
                   !shuffle_job_awaits_commit(sink));
}

/* True if the program has nothing to do until another frame or event arrives. */
static bool is_at_rest(const struct shuffle_streams *st, const struct shuffle_program *program)
{
    return program->source != NULL
                   ? !may_need_memory(st, program->source) && !needs_epoch(program->source)
                   : is_sink_at_rest(st, program->sink);
}

/* Removes the programs that can only wait for a frame from the list of due programs. */
static void unschedule_idle_programs(struct shuffle_streams *st)
{
    struct shuffle_program *next;

    for (struct shuffle_program *p = st->programs.due; p != NULL; p = next) {
        next = p->next_due;
        if (is_at_rest(st, p)) {
            shuffle_program_make_idle(st, p);
        }
    }
}

static void check_program(const struct shuffle_streams *st, const struct shuffle_program *program)
{
    assert(program->client == 0 || shuffle_program_find(st, program->client) == program);
    assert(program->due_at != NULL || st->programs.are_all_due || st->must_recheck ||
            is_at_rest(st, program));
}

void shuffle_turn_check(const struct shuffle_streams *st)
{
    for (const struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        check_program(st, &s->program);
    }
    for (const struct shuffle_sink *s = st->sinks; s != NULL; s = s->next) {
        check_program(st, &s->program);
    }
}

/* ---- the turn ---- */

static void flush_sources(struct shuffle_streams *st)
{
    for (struct shuffle_program *p = shuffle_programs_due(st); p != NULL; p = p->next_due) {
        if (p->source != NULL) {
            shuffle_route_resume(st, p->source);
            shuffle_outstream_flush_all(st, p->source);
        }
    }
}

static void flush_sinks(struct shuffle_streams *st)
{
    struct shuffle_program *next;

    for (struct shuffle_program *p = shuffle_programs_due(st); p != NULL; p = next) {
        next = p->next_due;
        if (p->sink != NULL) {
            shuffle_sink_flush(st, p->sink);
        }
    }
}

void shuffle_streams_flush(struct shuffle_streams *st, uint64_t now_ms)
{
    st->now_ms = now_ms;
    st->is_unsettled = false;
    st->turn_ms = UINT64_MAX;

    /* A failed cut goes first, because removing it releases records and OPENs that the other steps
     * then handle. */
    shuffle_barriers_clear_failed(st);
    if (st->must_recheck) {
        shuffle_streams_recheck(st);
    }

    /* The checkpoint is aligned between the sources and the sinks, so that the sinks of a node that
     * has just become aligned are sent their MARK in the same turn. */
    flush_sources(st);
    shuffle_barriers_align(st);
    flush_sinks(st);
    shuffle_laminar_flush(st);

    shuffle_barriers_finish(st);
    shuffle_commit_end_turn(st);
    unschedule_idle_programs(st);
}
