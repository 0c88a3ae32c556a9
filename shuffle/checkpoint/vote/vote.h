/* This node's vote on the running attempt. It acks when its cut is written, and refuses if the cut
 * fails or is late. If this node leads, its vote goes directly to leader.c. */
#pragma once

#include "shuffle/checkpoint/state/state.h"

/* In the state READY, acks once the node is not fenced and the epoch is reserved. Refuses if the
 * reservation has failed. */
void checkpoint_vote_cast(struct checkpoint *c, uint64_t now_us);

void checkpoint_vote_tick(struct checkpoint *c, uint64_t now_us);

uint64_t checkpoint_vote_due(const struct checkpoint *c);

/* These implement checkpoint_report_cut and checkpoint_report_blockers. */
void checkpoint_vote_on_cut(struct checkpoint *c, uint64_t now_us, uint64_t cut_id,
        enum shuffle_cut_event event, uint64_t peer, const char *text, uint64_t parked_bytes);
void checkpoint_vote_on_blockers(
        struct checkpoint *c, uint64_t now_us, const struct shuffle_cut_blockers *blockers);
