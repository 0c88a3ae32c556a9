/* The leader's side of a checkpoint: Prepare, the replies, and the decision. */
#pragma once

#include "shuffle/checkpoint/state/state.h"

/* Begins an attempt, or refuses all requests for one. */
void checkpoint_leader_begin(struct checkpoint *c, uint64_t now_us);

/* Sends our latest outcomes and the running Prepare again. */
void checkpoint_leader_resend(struct checkpoint *c, const struct checkpoint_peer *peer);

/* Counts a member's reply to our attempt, which must be waiting and must list that member. Only the
 * first reply counts. The attempt commits when all members have acked. */
void checkpoint_leader_on_reply(
        struct checkpoint *c, uint64_t now_us, uint64_t id, const struct control_ack *ack);
void checkpoint_leader_member_changed(struct checkpoint *c, uint64_t now_us, uint64_t id);
void checkpoint_leader_tick(struct checkpoint *c, uint64_t now_us);
uint64_t checkpoint_leader_due(const struct checkpoint *c);

/* Aborts our attempt; `failed` are the members that caused it. */
void checkpoint_leader_abort(struct checkpoint *c, uint64_t now_us, const uint64_t *failed,
        size_t failed_count, const char *format, ...) __attribute__((format(printf, 5, 6)));

/* Implements checkpoint_decision_stored. */
void checkpoint_leader_on_stored(struct checkpoint *c, uint64_t now_us, const char *error);
