/* A set of stage names, which remembers the order in which they were added. */
#pragma once

#include "base/bytes.h"

/* A zeroed struct is an empty set. */
struct stage_set {
    struct bytes *names; /* The set owns the bytes of the names. */
    size_t count;
    /* A hash table. Each slot holds an index into `names` plus 1, or 0 if it is free. */
    uint32_t *slots;
    size_t slots_count; /* 0, or a power of two that is at least twice `count` */
};

/* Appends a copy of the name and returns true, unless the set already contains it. */
bool stage_set_add(struct stage_set *set, struct bytes stage);

/* Replaces the contents of the set with copies of the names. */
void stage_set_assign(struct stage_set *set, const struct bytes *stages, size_t count);

/* Empties the set and frees its memory. */
void stage_set_clear(struct stage_set *set);

/* Returns the index of the stage in `names`, or `count` if the set does not contain it. */
size_t stage_set_index(const struct stage_set *set, struct bytes stage);

static inline bool stage_set_has(const struct stage_set *set, struct bytes stage)
{
    return stage_set_index(set, stage) < set->count;
}
