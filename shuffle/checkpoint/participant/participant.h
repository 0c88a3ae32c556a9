/* This node's part in an attempt: how it begins, and how it ends. In between, vote.c decides
 * whether the node acks. */
#pragma once

#include "shuffle/checkpoint/state/state.h"

/* Begins the cut; if the attempt does not list this node, only waits for its outcome. */
void checkpoint_participant_begin(
        struct checkpoint *c, uint64_t now_us, const struct control_announcement *prepare);

/* Ends this node's part in the running attempt, and reports the outcome to the streams and to the
 * waiting programs. */
void checkpoint_participant_end(struct checkpoint *c, uint64_t now_us,
        enum shuffle_outcome_code code, const struct control_announcement *announcement);

/* Stops waiting for the outcome. `failed` is the member that caused it, or 0. If this node leads
 * the attempt, it must have acked; before that, the leader aborts instead. */
void checkpoint_participant_give_up(struct checkpoint *c, uint64_t now_us, uint64_t failed,
        const char *format, ...) __attribute__((format(printf, 4, 5)));

/* Publishes an ack or a refusal of the running attempt, and sends it to the leader, which must be
 * another node. */
void checkpoint_participant_send_ack(struct checkpoint *c, struct control_ack ack);

/* Sends the ack again, if that node leads the running attempt. */
void checkpoint_participant_resend(struct checkpoint *c, uint64_t leader);

void checkpoint_participant_member_changed(struct checkpoint *c, uint64_t now_us, uint64_t id);

/* Records an outcome. If it contradicts a known outcome, it is only counted and logged. The outcome
 * of a LaminarDB leader must have the number of its attempt. */
void checkpoint_participant_apply_outcome(struct checkpoint *c, uint64_t now_us, uint64_t from,
        const struct control_announcement *outcome);

/* Deletes our published ack. */
void checkpoint_participant_withdraw_ack(struct checkpoint *c);

/* Returns the entry of the running attempt. It always exists, because the history never drops a
 * running entry. */
struct checkpoint_entry *checkpoint_participant_entry(struct checkpoint *c);

/* --- inquiries --- */

/* The termination protocol of two-phase commit. A node that has missed an outcome requests it from
 * all other nodes, and any node that knows the outcome answers. */

/* Asks all other nodes for the outcomes that this node does not know. */
void checkpoint_inquiry_send(struct checkpoint *c, uint64_t now_us);
bool checkpoint_inquiry_is_needed(const struct checkpoint *c);

/* Sends the requested outcome to `from`. Sends nothing if this node does not know it. */
void checkpoint_inquiry_answer(
        struct checkpoint *c, uint64_t from, const struct control_request *request);
