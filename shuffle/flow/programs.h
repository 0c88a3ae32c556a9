/* The attached programs, by number, and those that have something to do in this turn.
 *
 * A turn must not cost more because other programs are idle, so it visits only the sources
 * and sinks that are *due*. A frame of its program, or of another node, makes one due. Any
 * other verb may concern all of them, and makes all due. After its turn a program stays due
 * while it waits for something else than a frame, such as memory or an epoch. */
#pragma once

#include "base/bytes.h"

enum {
    SHUFFLE_PROGRAM_BUCKETS = 256,
};

struct shuffle_sink;
struct shuffle_source;
struct shuffle_streams;
struct shuffle_worker;

/* A part of its source, sink or worker. Workers are never due: their sink is. */
struct shuffle_program {
    uint32_t client;
    struct shuffle_source *source; /* two of these are NULL */
    struct shuffle_sink *sink;
    struct shuffle_worker *worker;
    struct shuffle_program *next_in_bucket;
    struct shuffle_program *next_due;
    /* what points to it; NULL: it is not due */
    struct shuffle_program **due_at;
};

struct shuffle_programs {
    struct shuffle_program *buckets[SHUFFLE_PROGRAM_BUCKETS];
    struct shuffle_program *due; /* in the order in which they became due */
    /* where the next one goes, behind others */
    struct shuffle_program **due_end;
    bool are_all_due;
};

/* `client`, and one of `source`, `sink` and `worker`, are set. */
void shuffle_program_add(struct shuffle_streams *st, struct shuffle_program *program);
void shuffle_program_remove(struct shuffle_streams *st, struct shuffle_program *program);

/* NULL when no program has this number. */
struct shuffle_program *shuffle_program_find(const struct shuffle_streams *st, uint32_t client);

void shuffle_program_make_due(struct shuffle_streams *st, struct shuffle_program *program);

/* Removes the program from the list of due programs, if it is in that list. */
void shuffle_program_rest(struct shuffle_streams *st, struct shuffle_program *program);

/* All programs are due from the next turn, or the next part of this one, on. */
void shuffle_programs_make_due(struct shuffle_streams *st);

/* The first program that is due. The others follow with `next_due`. */
struct shuffle_program *shuffle_programs_due(struct shuffle_streams *st);

/* Registers a source under its client number, and makes it due. */
void shuffle_programs_add_source(
        struct shuffle_streams *st, struct shuffle_source *source, uint32_t client);

/* Registers a sink under its client number, and makes it due. */
void shuffle_programs_add_sink(
        struct shuffle_streams *st, struct shuffle_sink *sink, uint32_t client);

/* Unregisters the source. */
void shuffle_programs_remove_source(struct shuffle_streams *st, struct shuffle_source *source);

/* Makes the source due. */
void shuffle_programs_wake_source(struct shuffle_streams *st, struct shuffle_source *source);

/* Unregisters the sink. */
void shuffle_programs_remove_sink(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Makes the sink due. */
void shuffle_programs_wake_sink(struct shuffle_streams *st, struct shuffle_sink *sink);
