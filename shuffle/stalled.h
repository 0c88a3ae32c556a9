/* Detection of stalled stages, for the log, `weft info` and the programs that are waiting.
 *
 * A stage is stalled if the records of a local source or sink have not moved for a second, or if
 * a source finds no sinks. For exactly-once stages, the node supplies the reasons
 * (`without_epochs`). The program of an established source is sent SHUFFLE_STATE_WAITING after ten
 * seconds of waiting, and SHUFFLE_STATE_ATTACHED when its records move again.
 *
 * A stage that waits for a full connection (data_path/network.h) is not stalled, but *congested*.
 * Such stages have a list of their own, so that congestion cannot hide a stall. */
#pragma once

#include "shuffle/tables/stage_reasons.h"

struct shuffle_streams;

/* Rebuilds the list of stalled stages, and notifies the programs. The node calls it once a
 * second. */
void shuffle_stalled_update(struct shuffle_streams *st, uint64_t now_ms);

/* Replaces the list of stages that have a sink which cannot write to its disk. A waiting source of
 * such a stage is told that cause together with its own reason for waiting. */
void shuffle_streams_set_sink_faults(
        struct shuffle_streams *st, const struct stage_reasons *faults);

/* Adds to `stalled` each exactly-once stage whose stream to another node is not open, or has made
 * no progress for two seconds. Returns whether any source needs epochs. `lacks_placement` says that
 * some exactly-once stage has no placement yet. */
bool shuffle_stalled_check_sources(const struct shuffle_streams *st, uint64_t now_ms,
        bool lacks_placement, struct stage_reasons *stalled);

/* Adds to `stalled` each exactly-once stage with a stalled incoming stream, and returns whether any
 * sink needs epochs. A sink cannot tell a quiet source from a stalled one, so `is_reported_by` must
 * return whether the source's node reports this node as unreachable. */
bool shuffle_stalled_check_sinks(const struct shuffle_streams *st, uint64_t now_ms,
        bool (*is_reported_by)(const void *context, uint64_t node), const void *context,
        struct stage_reasons *stalled);
