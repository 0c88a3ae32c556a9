/* When a node asks the leader for an epoch.
 *
 * Epochs run only on demand. While any record is uncommitted, the node asks once every
 * SHUFFLE_COMMIT_MS. It asks at once if a program is waiting for the commit: when a source or a run
 * has ended, when a stage is short of memory, or after the records of a lost sink were resent. An
 * urgent request that gets no outcome is repeated with exponential backoff.
 *
 * Lost sinks are reported to the leader too, so that it replaces them. */
#pragma once

#include "shuffle/flow/context.h"

/* Sends the requests that are due. Called at the end of each turn in which no cut is running. */
void shuffle_demand_send_due_requests(struct shuffle_streams *st);
