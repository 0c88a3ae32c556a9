/* The table of attached programs, indexed by client number.
 *
 * Each iteration of the event loop visits only the sources and sinks that are *due*, meaning that
 * they have pending work. When a frame arrives, only the program that it concerns becomes due. Any
 * other event makes the programs of its stage due (agenda.h). An event that concerns the whole
 * node makes all programs due. After a visit, a program stays due only if it is waiting for
 * something other than a frame, such as memory or an epoch. */
#pragma once

#include "base/bytes.h"

enum {
    SHUFFLE_PROGRAM_BUCKETS = 2048,
};

struct shuffle_sink;
struct shuffle_source;
struct shuffle_streams;
struct shuffle_worker;

/* Embedded in each source, sink and worker. A worker is never due; its sink is due instead. */
struct shuffle_program {
    /* Written by source.c. */
    struct shuffle_source *source;
    /* Written by sink.c. */
    struct shuffle_sink *sink;
    /* Written by workers.c. */
    struct shuffle_worker *worker;
    /* Written by programs.c. */
    uint32_t client;
    struct shuffle_program *next_in_bucket;
    struct shuffle_program *next_due;
    struct shuffle_program **due_at;
};

struct shuffle_programs {
    struct shuffle_program *buckets[SHUFFLE_PROGRAM_BUCKETS];
    struct shuffle_program *due; /* in the order in which they became due */
    struct shuffle_program **due_end; /* where the next due program is appended */
    bool are_all_due;
};

/* Registers a program. Exactly one of its `source`, `sink` and `worker` must be set. */
void shuffle_program_add(
        struct shuffle_streams *st, struct shuffle_program *program, uint32_t client);
void shuffle_program_remove(struct shuffle_streams *st, struct shuffle_program *program);

/* Returns the program with that client number, or NULL. */
struct shuffle_program *shuffle_program_find(const struct shuffle_streams *st, uint32_t client);

/* These return NULL unless the client is a source, or a sink. */
struct shuffle_source *shuffle_source_find(const struct shuffle_streams *st, uint32_t client);
struct shuffle_sink *shuffle_sink_find(const struct shuffle_streams *st, uint32_t client);

void shuffle_program_make_due(struct shuffle_streams *st, struct shuffle_program *program);

void shuffle_program_make_idle(struct shuffle_streams *st, struct shuffle_program *program);

/* Makes all programs due. This takes effect in the next call of `shuffle_programs_due`. */
void shuffle_programs_make_all_due(struct shuffle_streams *st);

/* Returns the first due program. The others are linked by `next_due`. */
struct shuffle_program *shuffle_programs_due(struct shuffle_streams *st);
