/* The positions that a named source has reported and that a cut may still commit.
 *
 * A position is a place in the source's input, together with the number of records before it.
 * A cut can fall between any two records, so it commits the newest position at or before it.
 * A program that resumes reads its input from that position, and skips the records between
 * the position and the cut.
 *
 * More than one position is needed only while records wait to be routed. A new position
 * replaces the newest one if no record lies between them, or if the list is full. That is safe,
 * because a program can resume from any earlier position. */
#pragma once

#include "shuffle/wire/wire.h"

enum {
    SHUFFLE_POSITIONS_MAX = 8,
};

struct shuffle_position {
    uint64_t records;
    size_t size;
    uint8_t data[SHUFFLE_POSITION_MAX];
};

/* A zero-initialised list is empty. Items are in ascending order of their record counts. */
struct shuffle_positions {
    struct shuffle_position items[SHUFFLE_POSITIONS_MAX];
    size_t count;
};

/* Adds a position, and drops those that no later cut needs because `routed` records have been
 * routed. Returns false if the position is empty or lies before the previous one. */
bool shuffle_positions_add(struct shuffle_positions *positions,
        const struct shuffle_wire_position *position, uint64_t routed);

/* Returns the newest position with at most `records` records before it, or NULL. */
const struct shuffle_position *shuffle_positions_find(
        const struct shuffle_positions *positions, uint64_t records);
