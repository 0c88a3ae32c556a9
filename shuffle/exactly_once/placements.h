/* The placements of exactly-once stages, as decided by the latest commits. A placement lists the
 * sinks among which a stage's keys are divided. */
#pragma once

#include "shuffle/data_path/context.h"

struct shuffle_stored_placement {
    char stage[SHUFFLE_STAGE_MAX + 1];
    struct shuffle_wire_sinks sinks; /* A copy that belongs to this struct. */
};

/* Stores a copy of the placement, which replaces the stage's previous one. */
void shuffle_placements_set(struct shuffle_streams *st, const struct shuffle_cut_placement *p);

/* Returns the stage's placement, or NULL if it has none. It is valid until a placement is stored
 * or removed. */
struct shuffle_stored_placement *shuffle_placements_find(
        const struct shuffle_streams *st, struct bytes stage);

/* Returns the sinks of the stage's placement if at least one of them still exists. Otherwise
 * returns NULL, and the stage may be used with at-most-once sinks.
 *
 * If the stage has fixed partitions, returns NULL unless every partition is still held by its
 * assigned sink. */
const struct shuffle_wire_sinks *shuffle_placements_in_force(
        const struct shuffle_streams *st, struct bytes stage);
