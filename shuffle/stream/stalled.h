/* Detection of stalled stages, for the log, `weft info` and the programs that are waiting.
 *
 * A stage is stalled if the records of a local source or sink have not moved for a second, or if
 * a source finds no sinks. For exactly-once stages, the node supplies the reasons
 * (`without_epochs`). The program of an established source is sent SHUFFLE_STATE_WAITING after ten
 * seconds of waiting, and SHUFFLE_STATE_ATTACHED when its records move again. */
#pragma once

#include "shuffle/state/stage_reasons.h"

struct shuffle_source;
struct shuffle_stage;
struct shuffle_streams;

/* Rebuilds the list of stalled stages, and notifies the programs. The node calls it once a
 * second. */
void shuffle_stalled_update(struct shuffle_streams *st, uint64_t now_ms);

/* Replaces the list of stages that have a sink which cannot write to its disk. A waiting source of
 * such a stage is told that cause together with its own reason for waiting. */
void shuffle_streams_set_sink_faults(
        struct shuffle_streams *st, const struct stage_reasons *faults);
