/* The three phases in which a leader collects answers: election, cut and acceptance. */
#pragma once

#include "commit/state/state.h"

/* Sends the ELECT of this node's term to one member. */
void commit_phases_send_elect(struct commit *c, uint64_t to);

/* Begins a term above all that this node has seen, and asks for promises (phase 1 of Paxos). */
void commit_phases_begin_election(struct commit *c, uint64_t now_ms);

/* Counts a promise, and ends the election if a quorum has promised. Late answers are ignored. */
void commit_phases_on_promise(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *promise);

/* Cancels the running cut. The next attempt begins after `pause_ms`. */
void commit_phases_cancel_cut(struct commit *c, uint64_t now_ms, uint64_t pause_ms);

/* Asks the participants to write the cut of `lead.value`. The leader must be COMMIT_ESTABLISHED. */
void commit_phases_begin_cut(struct commit *c, uint64_t now_ms);

/* Counts a written part, and ends the cut if it was the last one. Late answers are ignored. */
void commit_phases_on_written(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_written *written);

/* Announces and applies `lead.value`. A quorum must have accepted it. */
void commit_phases_decide(struct commit *c, uint64_t now_ms);

/* Asks the voters to accept `lead.value` (phase 2 of Paxos). The leader must be elected. If it has
 * just run a cut, all participants must have written it, with a checksum of 0. */
void commit_phases_begin_accepting(struct commit *c, uint64_t now_ms);

/* Sends `lead.value` to one voter. */
void commit_phases_send_accept(struct commit *c, uint64_t to);

/* Counts an acceptance, and decides the value if a quorum has it. Late answers are ignored. */
void commit_phases_on_accepted(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_accepted *accepted);

/* Resends ELECT or ACCEPT to one member, if it still owes an answer. */
void commit_phases_repeat_request(struct commit *c, uint64_t to);

/* Resends ELECT or ACCEPT, or ends the phase if the missing answers are no longer needed. */
void commit_phases_retransmit(struct commit *c, uint64_t now_ms);

/* Resends PREPARE_CUT, or cancels the cut if a participant has become silent. */
void commit_phases_retransmit_cut(struct commit *c, uint64_t now_ms);
