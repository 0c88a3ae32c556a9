/* Names under which sources continue, each with the number of its committed records. */
#pragma once

#include "base/bytes.h"

struct shuffle_name {
    struct bytes stage;
    struct bytes name;
    uint64_t node; /* that has the name's source; 0 = there is none */
    uint64_t generation;
    uint64_t number; /* of the source */
    uint64_t records; /* committed */
    uint64_t ended; /* epoch with the last record; 0 = others may follow */
};

/* Each stage and name at most once. Zero-initialised, the list is empty. */
struct shuffle_names {
    struct shuffle_name *items; /* their bytes are owned */
    size_t count;
};

/* True if both have the same source, or none. */
bool shuffle_name_has_same_source(
        const struct shuffle_name *a, const struct shuffle_name *b);

/* NULL if the list does not have the stage's name. */
const struct shuffle_name *shuffle_names_find(const struct shuffle_names *names,
        struct bytes stage, struct bytes name);

/* Adds a copy, or replaces the entry of the same stage and name. */
void shuffle_names_set(
        struct shuffle_names *names, const struct shuffle_name *name);
void shuffle_names_remove(struct shuffle_names *names, size_t index);
void shuffle_names_clear(struct shuffle_names *names);
