/* Stages that wait, and why: for the log, `weft info` and the waiting programs.
 *
 * A stage waits if records of one of its sources, or of its sink here, have not moved for
 * a second although they could, or if a source finds no sinks. Committing stages are
 * those of `commit.waiting`. The program of an established source gets STATE 1 when it has
 * waited for ten seconds, and STATE 0 when it goes on. */
#pragma once

#include "shuffle/state/waits.h"

struct shuffle_source;
struct shuffle_stage;
struct shuffle_streams;

/* Finds all waits again, and notifies the programs. The node calls it once a second. */
void shuffle_stalled_update(struct shuffle_streams *st, uint64_t now_ms);
