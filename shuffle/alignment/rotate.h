/* Rebalancing of at-most-once stages: a checkpoint moves a stage to another placement.
 *
 * The sink of a job joins without keys (shuffle/sources_sinks/spare.h), so only services share the
 * keys out again when a sink is added.
 *
 * A placement stays in force while sources run under it, even if sinks are added or leave. The
 * leader asks which placements are stale, and the next checkpoint replaces them. Records before
 * the cut follow the old placement, and records after it follow the new one. Sources therefore
 * hold back what they read after their marks until the commit brings the new placement. They
 * continue when all new sinks have accepted their streams. Streams to dropped sinks end with MARK
 * DRAIN. If the outcome is `aborted` or `unknown`, the old placement stays in force.
 *
 * A source that was not held, because its node took no part or stopped waiting for the outcome,
 * may have sent records to the wrong sink. Such a source fails (FAIL 3), because keys may only move
 * exactly at a cut.
 *
 * The local sink adopts the new placement. If it is no longer included, it ends its run with its
 * last stream. If it is included for the first time, it stops waiting. */
#pragma once

#include "shuffle/sources_sinks/open_send.h"
#include "shuffle/tables/cut.h"

/* Finds up to `max` stages whose placement differs from their present sinks, and returns their
 * number. The names are borrowed until the next call into the streams. `due` is set to a hash of
 * the stages that have sinks without a share of the keys, or to 0 if there are none. A stage with a
 * sink on a dead node is left out of that hash, because its sources may reach the node again, and a
 * checkpoint without the node would fail them. */
size_t shuffle_rotate_find_stale_stages(const struct shuffle_streams *st,
        const struct shuffle_excluded *excluded, struct bytes stages[], size_t max, uint64_t *due);

/* Applies the placements of a commit, and is called for every outcome. `is_in_time` is true if the
 * local sources are being held for this same cut. If a commit becomes known late and without its
 * placements, the sources that it had held fail, because their stages may have moved. */
void shuffle_rotate_on_outcome(
        struct shuffle_streams *st, const struct shuffle_cut_outcome *outcome, bool is_in_time);
