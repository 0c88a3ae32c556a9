/* A turn: the work that the streams do once for each iteration of the node's event loop.
 *
 * The calls that the node makes during an iteration mostly record what has happened. The turn then
 * acts on all of it at once, so that frames are filled and acknowledgements are combined. Code that
 * leaves work for later chooses one of four means:
 *
 *   shuffle_programs_wake_*    One source or sink has work to do in the next turn.
 *   shuffle_streams_request_turn   Any program may have work, and the next turn must run at once.
 *   st->must_recheck           The members, sinks or placements have changed, so the next turn must
 *                              check whether each source and sink can still continue.
 *   shuffle_streams_arm        Something becomes due at a later time. */
#pragma once

#include "shuffle/data_path/context.h"

/* Asserts that no wake-up was missed: every program that has work to do is scheduled for a turn. */
void shuffle_turn_check(const struct shuffle_streams *st);
