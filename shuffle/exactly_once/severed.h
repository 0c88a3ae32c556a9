/* The streams of a service across a severed link (commit/state/detours.h).
 *
 * Both nodes give such a stream up: the source treats the sink as lost, and the sink rolls back. No
 * new stream is opened across the link. Usually the leader then places the stage on other sinks.
 *
 * If it cannot, the stage is *cut off* on the source's node, which leaves the stage out of its part
 * of each cut so that the other sources can commit. This is safe because none of the node's streams
 * has been open, so no placed sink has any of its uncommitted records. */
#pragma once

#include "shuffle/exactly_once/commit_cut.h"

/* Gives up the streams across severed links. The node calls this after each round of probes. */
void shuffle_severed_review(struct shuffle_streams *st, uint64_t now_ms);

/* Returns whether the stream must not be opened now, and if so schedules another attempt. */
bool shuffle_severed_withholds_open(struct shuffle_streams *st, struct shuffle_outstream *out);

bool shuffle_severed_is_cut_off(
        const struct shuffle_streams *st, const struct shuffle_stage *stage);

/* Leaves the stages that are cut off out of the cut that is beginning. */
void shuffle_severed_skip_stages(struct shuffle_streams *st);
