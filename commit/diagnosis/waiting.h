/* Explains why exactly-once stages get no epochs, for `weft info`, waiting programs and the log.
 * The leader knows the reasons for all stages, and reports them to the other nodes once a
 * second. */
#pragma once

#include "commit/state/state.h"

/* Writes why no stage can commit. Returns false if this node knows of no such reason. */
bool commit_waiting_explain(const struct commit *c, uint64_t now_ms, struct shuffle_reason *why);

/* Replaces the list of partitioned stages that have a local source. Such a stage is reported as
 * waiting even if none of its partitions is held. */
void commit_set_source_stages(struct commit *c, const struct stage_set *stages);

/* Notes that a program waits for an epoch, as a sink does before it attaches to its stage. */
void commit_waiting_note_wanted_epoch(struct commit *c, uint64_t now_ms);

/* Rebuilds `c->waiting`. commit_waiting_tick does so four times a second. */
void commit_waiting_update(struct commit *c, uint64_t now_ms);

void commit_waiting_tick(struct commit *c, uint64_t now_ms);

/* Notes the waiting stages that the leader has listed in a BLOCKED. */
void commit_waiting_on_report(struct commit *c, uint64_t now_ms, const struct epoch_blocked *msg);
