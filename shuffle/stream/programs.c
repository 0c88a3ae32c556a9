#include "shuffle/stream/programs.h"

#include <assert.h>

#include "shuffle/stream/commit.h"
#include "shuffle/stream/instream.h"
#include "shuffle/stream/outstream.h"
#include "shuffle/stream/route.h"
#include "shuffle/stream/sink_state.h"
#include "shuffle/stream/source_state.h"
#include "shuffle/stream/streams.h"

/* ---- by number ---- */

static struct shuffle_program **program_bucket(struct shuffle_streams *st, uint32_t client)
{
    return &st->programs.buckets[client % SHUFFLE_PROGRAM_BUCKETS];
}

void shuffle_program_add(struct shuffle_streams *st, struct shuffle_program *program)
{
    struct shuffle_program **first = program_bucket(st, program->client);

    program->next_in_bucket = *first;
    *first = program;
    if (program->worker == NULL) {
        shuffle_program_make_due(st, program);
    }
}

struct shuffle_program *shuffle_program_find(const struct shuffle_streams *st, uint32_t client)
{
    struct shuffle_program *program = st->programs.buckets[client % SHUFFLE_PROGRAM_BUCKETS];

    while (program != NULL && program->client != client) {
        program = program->next_in_bucket;
    }
    return program;
}

/* ---- due ones ---- */

void shuffle_program_make_due(struct shuffle_streams *st, struct shuffle_program *program)
{
    struct shuffle_programs *all = &st->programs;

    if (program->due_at != NULL) {
        return;
    }
    program->due_at = all->due == NULL ? &all->due : all->due_end;
    program->next_due = NULL;
    *program->due_at = program;
    all->due_end = &program->next_due;
}

static void remove_due(struct shuffle_streams *st, struct shuffle_program *program)
{
    if (program->due_at == NULL) {
        return;
    }
    *program->due_at = program->next_due;
    if (program->next_due != NULL) {
        program->next_due->due_at = program->due_at;
    } else {
        st->programs.due_end = program->due_at;
    }
    program->due_at = NULL;
}

void shuffle_program_remove(struct shuffle_streams *st, struct shuffle_program *program)
{
    struct shuffle_program **at = program_bucket(st, program->client);

    remove_due(st, program);
    while (*at != program) {
        at = &(*at)->next_in_bucket;
    }
    *at = program->next_in_bucket;
}

void shuffle_programs_make_due(struct shuffle_streams *st)
{
    st->programs.are_all_due = true;
}

struct shuffle_program *shuffle_programs_due(struct shuffle_streams *st)
{
    if (st->programs.are_all_due) {
        st->programs.are_all_due = false;
        for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
            shuffle_program_make_due(st, &s->program);
        }
        for (struct shuffle_sink *s = st->sinks; s != NULL; s = s->next) {
            shuffle_program_make_due(st, &s->program);
        }
    }
    return st->programs.due;
}

/* ---- at rest ---- */

/* True if memory has to become free before the source can go on. */
static bool lacks_memory(const struct shuffle_streams *st, const struct shuffle_source *source)
{
    for (const struct shuffle_outstream *out = source->unsent; out != NULL;
            out = out->next_unsent) {
        if (shuffle_outstream_lacks_memory(st, out)) {
            return true;
        }
    }
    return source->spill.replay.head != NULL ||
           (shuffle_route_is_spilled(source) && !shuffle_route_is_stuck(source) &&
                   !source->input.is_paused);
}

/* True if the source has to be looked at until the next epoch has its records. */
static bool needs_epoch(const struct shuffle_source *source)
{
    if (!source->mode->ends_with_commit || shuffle_source_is_lingering(source)) {
        return false;
    }
    for (size_t i = 0; i < source->streams_count; i++) {
        const struct shuffle_outstream *out = source->streams[i];

        if (out->state == SHUFFLE_OUT_LOST || out->routed_records > out->committed_records) {
            return true;
        }
    }
    return shuffle_source_has_read_all(source) || !shuffle_source_is_established(source);
}

/* True if the next turn sends a frame of the stream. Otherwise it waits for one. */
static bool owes_frame(const struct shuffle_instream *in)
{
    return in->is_grant_due || in->needed_limit != 0 ||
           (in->state == SHUFFLE_IN_LOST && in->waiting.head == NULL) ||
           (in->state == SHUFFLE_IN_DRAINED && in->acked_records == in->end_next);
}

static bool has_busy_stream(const struct shuffle_sink *sink)
{
    const struct shuffle_instream *in = sink->due;

    while (in != NULL && !owes_frame(in)) {
        in = in->next_due;
    }
    return in != NULL;
}

static bool is_sink_at_rest(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    bool is_ending = sink->state == SHUFFLE_SINK_ENDING;

    if (st->drain_at_ms != 0 || sink->cut.state != SHUFFLE_SINK_CUT_NONE || is_ending ||
            has_busy_stream(sink)) {
        return false;
    }
    return !sink->mode->retains_records ||
           (sink->due == NULL && sink->pace.state == SHUFFLE_SINK_PROMPT &&
                   shuffle_sink_is_clean(sink));
}

static bool is_at_rest(const struct shuffle_streams *st, const struct shuffle_program *program)
{
    return program->source != NULL
                   ? !lacks_memory(st, program->source) && !needs_epoch(program->source)
                   : is_sink_at_rest(st, program->sink);
}

void shuffle_programs_settle(struct shuffle_streams *st)
{
    struct shuffle_program *next;

    for (struct shuffle_program *p = st->programs.due; p != NULL; p = next) {
        next = p->next_due;
        if (is_at_rest(st, p)) {
            remove_due(st, p);
        }
    }
}

static void check_program(const struct shuffle_streams *st, const struct shuffle_program *program)
{
    assert(program->client == 0 || shuffle_program_find(st, program->client) == program);
    assert(program->due_at != NULL || st->programs.are_all_due || st->has_facts ||
            is_at_rest(st, program));
}

void shuffle_programs_check(const struct shuffle_streams *st)
{
    for (const struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        check_program(st, &s->program);
    }
    for (const struct shuffle_sink *s = st->sinks; s != NULL; s = s->next) {
        check_program(st, &s->program);
    }
}

void shuffle_programs_add_source(
        struct shuffle_streams *st, struct shuffle_source *source, uint32_t client)
{
    source->program = (struct shuffle_program){.client = client, .source = source};
    shuffle_program_add(st, &source->program);
}

void shuffle_programs_add_sink(
        struct shuffle_streams *st, struct shuffle_sink *sink, uint32_t client)
{
    sink->program = (struct shuffle_program){.client = client, .sink = sink};
    shuffle_program_add(st, &sink->program);
}

void shuffle_programs_remove_source(struct shuffle_streams *st, struct shuffle_source *source)
{
    shuffle_program_remove(st, &source->program);
}

void shuffle_programs_wake_source(struct shuffle_streams *st, struct shuffle_source *source)
{
    shuffle_program_make_due(st, &source->program);
}

void shuffle_programs_remove_sink(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    shuffle_program_remove(st, &sink->program);
}

void shuffle_programs_wake_sink(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    shuffle_program_make_due(st, &sink->program);
}
