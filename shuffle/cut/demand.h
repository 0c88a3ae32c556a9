/* When a node asks the leader for an epoch.
 *
 * Epochs run only on demand. Each sink states a commit interval in its GRANT frames, and a stage
 * has the longest interval of its sinks. While a source has uncommitted records, its node asks:
 *
 *   default interval   once every SHUFFLE_DEFAULT_INTERVAL_MS, for all such stages together;
 *   shorter interval   that long after the stage's previous commit, or later if that was large;
 *   longer interval    that long after the first uncommitted record. Until then it reminds the
 *                      leader once a second to leave the stage out of other stages' cuts.
 *
 * The node asks at once if a program is waiting for the commit: when a source or a run has ended,
 * when a stage is short of memory, or after the records of a lost sink were resent. A request that
 * gets no outcome is repeated with exponential backoff.
 *
 * Lost sinks are reported to the leader too, so that it replaces them. */
#pragma once

#include "shuffle/flow/context.h"

/* Sends the requests that are due. Called at the end of each turn. */
void shuffle_demand_send_due_requests(struct shuffle_streams *st);

/* Restarts the intervals of the stages in the current cut. Call this when the cut is committed,
 * before it ends. */
void shuffle_demand_on_commit(struct shuffle_streams *st);

/* Asks the node to tell the leader that the stage has lost that sink. */
void shuffle_demand_report_lost_sink(struct shuffle_streams *st, const struct shuffle_stage *stage,
        const struct shuffle_sink_id *lost);
