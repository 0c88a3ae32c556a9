/* The sinks that a source or the leader has declared lost, and that must not be placed again.
 * The list is not stored, because its reports are repeated. */
#pragma once

#include "commit/state/state.h"

/* Returns whether the sink has been declared lost. */
bool commit_lost_sinks_contain(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink);

/* Returns whether the lost sink's node still publishes it. A sink that was declared lost during an
 * outage may not have noticed, and may still be attached. */
bool commit_lost_sinks_is_attached(const struct commit *c, const struct commit_lost *lost);

/* Notes that a sink is lost, because a source has reported it or its node is silent. The call is
 * ignored unless the sink is placed, holds a partition or belongs to this node. */
void commit_lost_sinks_add(
        struct commit *c, uint64_t now_ms, struct bytes stage, const struct shuffle_sink_id *sink);

/* Forgets the lost sinks that neither their node, a placement nor a partition names any more. */
void commit_lost_sinks_prune(struct commit *c);

/* Call this when a cut is decided. It forgets the lost sinks that have been replaced for some time
 * and whose nodes have accepted the cut. */
void commit_lost_sinks_expire(struct commit *c, uint64_t now_ms);

/* Returns whether the entry's sink is lost, or its node is dead, has left or has restarted. */
bool commit_lost_sinks_is_holder_gone(
        const struct commit *c, const struct shuffle_partition *entry);
