/* Exactly-once stages that cannot be cut on this node at present, each with the reason.
 *
 * A cut needs the marks of all streams of a stage, and needs its sinks to accept the records
 * before those marks. A stage is therefore blocked:
 *
 *   at a source    until a lost sink has been replaced and its records have been resent;
 *   at a sink      while the client has not written its part of an earlier cut;
 *   at either end  while a stream has no connection, or its other node takes no part in commits.
 *
 * The node reports the list when it makes a cut fail, when it changes, and once a second while
 * it is not empty. */
#pragma once

#include "shuffle/data_path/context.h"

/* Adds a stage to the list until the list is next rebuilt. A stage that is already listed keeps its
 * reason. */
void shuffle_blocked_add(struct shuffle_streams *st, const struct shuffle_stage *stage,
        enum shuffle_reason_code code, uint64_t node);

/* Rebuilds the list of blocked stages, and returns whether it has changed. */
bool shuffle_blocked_rebuild(struct shuffle_streams *st);

/* Asks the node to report the list to the leader. */
void shuffle_blocked_report(struct shuffle_streams *st);

/* Adds the stages of sinks that have not written their part of the running cut in time. */
void shuffle_blocked_add_late(struct shuffle_streams *st);

/* True if the running cut includes a blocked stage. */
bool shuffle_blocked_has_stage_in_cut(const struct shuffle_streams *st);

/* Rebuilds and reports the list when that is due. Called at the end of each turn. */
void shuffle_blocked_report_if_due(struct shuffle_streams *st);

/* Returns how long the sink has waited for a full connection in the latest cut. That time is not
 * held against the sink. */
uint64_t shuffle_blocked_network_ms(
        const struct shuffle_streams *st, const struct shuffle_sink *sink);
