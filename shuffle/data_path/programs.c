#include "shuffle/data_path/programs.h"

#include "base/list.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"

/* ---- lookup by client number ---- */

static struct shuffle_program **program_bucket(struct shuffle_streams *st, uint32_t client)
{
    return &st->programs.buckets[client % SHUFFLE_PROGRAM_BUCKETS];
}

void shuffle_program_add(
        struct shuffle_streams *st, struct shuffle_program *program, uint32_t client)
{
    struct shuffle_program **first = program_bucket(st, client);

    program->client = client;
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

struct shuffle_source *shuffle_source_find(const struct shuffle_streams *st, uint32_t client)
{
    const struct shuffle_program *program = shuffle_program_find(st, client);

    return program == NULL ? NULL : program->source;
}

struct shuffle_sink *shuffle_sink_find(const struct shuffle_streams *st, uint32_t client)
{
    const struct shuffle_program *program = shuffle_program_find(st, client);

    return program == NULL ? NULL : program->sink;
}

/* ---- programs with pending work ---- */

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

void shuffle_program_make_idle(struct shuffle_streams *st, struct shuffle_program *program)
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
    shuffle_program_make_idle(st, program);
    LIST_UNLINK(shuffle_program, program_bucket(st, program->client), program, next_in_bucket);
}

void shuffle_programs_make_all_due(struct shuffle_streams *st)
{
    st->programs.are_all_due = true;
}

static void make_stage_due(struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    for (struct shuffle_source *s = stage->sources; s != NULL; s = s->next_of_stage) {
        shuffle_program_make_due(st, &s->program);
    }
    if (stage->sink != NULL) {
        shuffle_program_make_due(st, &stage->sink->program);
    }
}

struct shuffle_program *shuffle_programs_due(struct shuffle_streams *st)
{
    while (st->agenda.counts[SHUFFLE_AGENDA_WOKEN] > 0) {
        make_stage_due(st, shuffle_agenda_pop(st, SHUFFLE_AGENDA_WOKEN));
    }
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

void shuffle_source_enter(struct shuffle_source *source, enum shuffle_source_state state)
{
    assert(!shuffle_source_is_established(source) || state == SHUFFLE_SOURCE_DRAINING);
    source->state = state;
}
