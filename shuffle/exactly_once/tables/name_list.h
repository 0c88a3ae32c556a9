/* A list of source names, each with what has been committed under it. */
#pragma once

#include "shuffle/wire/wire.h"

struct shuffle_name {
    struct bytes stage;
    struct bytes name;

    /* The source that holds the name, or held it last. `node` is 0 once it is released. */
    uint64_t node;
    uint64_t generation;
    uint64_t number;

    /* The number of committed records. */
    uint64_t records;
    /* The epoch in which the source reached the end of its input; 0 if it has not. */
    uint64_t ended;
    /* The last committed position (shuffle/exactly_once/tables/positions.h), which may be empty. */
    struct bytes position;
    /* The number of records before the position. It never exceeds `records`. */
    uint64_t position_at;
    /* A hash of the name's first records, which only the client libraries interpret
     * (clients/c/sources_sinks/source_beginning.h), or 0. */
    uint64_t beginning;
    /* Used only in a table of unfinished sources (shuffle/exactly_once/tables/unfinished.h). */
    uint64_t began;
    /* In a request or an epoch: the name is to be removed from the table. */
    bool is_removed;
    /* The name had finished after its present records, but a source has been started again. */
    bool is_reopened;
    /* The cluster knows only that the name has finished (commit/tables/archive.h). */
    bool is_condensed;
};

/* A list in which each pair of stage and name appears at most once. A zeroed struct is empty. */
struct shuffle_names {
    struct shuffle_name *items; /* the list owns the bytes that its items point to */
    size_t count;
};

/* True if both names are held by the same source, or if neither has a source. */
bool shuffle_name_has_same_source(const struct shuffle_name *a, const struct shuffle_name *b);

bool shuffle_name_is_held_by(
        const struct shuffle_name *name, const struct shuffle_source_id *source);

/* True if the name's source, which is a pipe, has ended without all its input. */
bool shuffle_name_is_incomplete(const struct shuffle_name *name);

/* True for names of 32 hexadecimal digits, which pipes and `send --from` generate. */
bool shuffle_name_is_generated(const struct shuffle_name *name);

/* True for a generated name that ends in SHUFFLE_DISPOSABLE_SUFFIX. It serves a single run, so the
 * cluster need not remember it. The suffix tells it from a user's checksum or UUID. */
bool shuffle_name_is_disposable(const struct shuffle_name *name);

/* Returns the entry for this stage and name, or NULL. */
const struct shuffle_name *shuffle_names_find(
        const struct shuffle_names *names, struct bytes stage, struct bytes name);

/* Stores a copy of `name`, which replaces any entry with the same stage and name. */
void shuffle_names_set(struct shuffle_names *names, const struct shuffle_name *name);
void shuffle_names_remove(struct shuffle_names *names, size_t index);
void shuffle_names_clear(struct shuffle_names *names);
