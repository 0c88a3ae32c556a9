/* Rebalancing: a checkpoint moves a stage to another placement.
 *
 * A placement stays in force while sources run under it, though sinks are added
 * and others leave. The leader asks which placements are stale, and the next
 * checkpoint replaces them. Records before the cut follow the old placement,
 * records behind it the new one. Sources hold back what they read behind their
 * marks until the commit brings the new placement. Then
 *
 *   streams to sinks in both placements go on; streams to sinks in the old one
 *   alone end with MARK DRAIN; streams to new sinks are opened, and the sources
 *   go on when all have answered.
 *
 * A source that was not held, because its node took no part or went on without
 * an outcome, may have sent a key to the wrong side of the cut: it fails.
 *
 * The local sink adopts the new placement. A sink that is no longer in it ends
 * its run with its last stream; one that is in it for the first time stops
 * waiting. */
#pragma once

#include "shuffle/endpoint/open_send.h"
#include "shuffle/state/cut.h"

struct shuffle_source;
struct shuffle_streams;

/* Writes the names of up to `max` stages whose placement differs from their
 * present sinks, and returns how many. The names are borrowed until the next
 * verb.
 *
 * `due` identifies the sinks of those stages that have sinks without a share; 0: none has.
 * A stage with a sink on a dead node does not count: its sources may reach that node
 * again, and a checkpoint without it would fail them. */
size_t shuffle_rotate_stale_stages(const struct shuffle_streams *st,
        const struct shuffle_excluded *excluded, struct bytes stages[], size_t max, uint64_t *due);

/* Applies the stage's new placement. `is_in_time`: the local sources are held
 * for this very cut. */
void shuffle_rotate_stage(
        struct shuffle_streams *st, const struct shuffle_cut_placement *placement, bool is_in_time);

/* Called for every outcome, behind its placements. If a commit becomes known
 * late and without its placements, the sources that it had held fail: their
 * stages may have moved. */
void shuffle_rotate_decided(
        struct shuffle_streams *st, const struct shuffle_cut_outcome *outcome, bool is_in_time);
