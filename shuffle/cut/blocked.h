/* Committing stages that cannot be cut on this node now, and why.
 *
 * A cut needs all streams of a stage: their marks, and room in the sinks for what is before
 * them. A stage is blocked
 *
 *   at its source  while a lost sink is not replaced, or its records are sent again;
 *   at its sink    while the client has not written its part of an earlier cut;
 *   at both        while a stream has no connection, or its other node takes no part.
 *
 * The node reports the list when a cut fails because of it, when it changes, and once a
 * second while it is not empty. */
#pragma once

#include "shuffle/flow/context.h"

/* Until the next search. Ignored if the stage is blocked already. */
void shuffle_blocked_add(struct shuffle_streams *st, const struct shuffle_stage *stage,
        const char *format, ...) __attribute__((format(printf, 3, 4)));

/* Finds all blocked stages again. */
void shuffle_blocked_find(struct shuffle_streams *st);

/* Adds the stages of sinks that have not written their part of the running cut in time. */
void shuffle_blocked_add_late(struct shuffle_streams *st);

/* True if the running cut includes a blocked stage. */
bool shuffle_blocked_fails_cut(const struct shuffle_streams *st);

/* End of a turn: leaves out sinks that are behind for too long, and reports the list. */
void shuffle_blocked_flush(struct shuffle_streams *st);
