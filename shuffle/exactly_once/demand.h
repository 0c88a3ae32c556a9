/* When a node asks the leader for an epoch.
 *
 * Epochs run only on demand. Each sink states a commit interval in its GRANT frames, and a stage
 * has the longest interval of its sinks. While a source has uncommitted records, its node asks:
 *
 *   up to the default   that long after the start of the stage's previous cut, or later if that
 *                       commit was large, or so quick that the workers need a pause;
 *   a longer interval   that long after the first uncommitted record.
 *
 * Until then it announces a stage with the default interval, so that the leader can cut all such
 * stages together, and a stage with a longer interval, so that the leader leaves it out.
 *
 * The node asks at once if a program is waiting for the commit: when a source or a run has ended,
 * when a stage is short of memory, or after the records of a lost sink were resent. A request that
 * gets no outcome is repeated with exponential backoff.
 *
 * A sink's node asks too if the sink has acknowledged none of its records for a second, or for
 * longer if it is known to be slow. The cut then shows whether the sink is frozen.
 *
 * Lost sinks are reported to the leader too, so that it replaces them. */
#pragma once

#include "shuffle/data_path/context.h"

/* Sends the requests that are due. Called at the end of each turn. */
void shuffle_demand_send_due_requests(struct shuffle_streams *st);

/* Restarts the intervals of the stages in the current cut. Call this when the cut is committed,
 * before it ends. */
void shuffle_demand_on_commit(struct shuffle_streams *st);

/* Asks the node to tell the leader that the stage has lost that sink. */
void shuffle_demand_report_lost_sink(struct shuffle_streams *st, const struct shuffle_stage *stage,
        const struct shuffle_sink_id *lost);

/* Returns the longest commit interval of the source's sinks. The default applies while the source
 * is still opening streams, and while this node is shutting down. */
uint32_t shuffle_demand_interval_ms(
        const struct shuffle_streams *st, const struct shuffle_source *source);
