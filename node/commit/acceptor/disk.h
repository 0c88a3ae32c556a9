/* Stores the state, and holds back the answers that depend on it.
 *
 * The whole state is written as one message, with at most one write running. Changes that are
 * made meanwhile go into the next write, and a failed write is retried after a second. Other
 * nodes may assume the following:
 *
 *   message             what is on the sender's disk
 *   PROMISE             the promised term
 *   ACCEPTED            the accepted value
 *   WRITTEN             the log up to the previous epoch, if the sender has a sink in the cut
 *   keeper in gossip    that keeper, unless the sender's disk is failing (keeper.c)
 *
 * No other message promises anything. In particular, a node applies a decided epoch before it
 * has stored it, which is safe because a quorum has stored the accepted value. */
#pragma once

#include "node/commit/state/state.h"

/* Begins to write the state to disk, if it has changed and no write is running. */
void commit_disk_begin_write(struct commit *c, uint64_t now_ms);

/* Notes that the state has changed, and stores it as soon as possible. */
void commit_disk_mark_dirty(struct commit *c, uint64_t now_ms);

/* Sends PROMISE, WRITTEN or ACCEPTED once the current state, which must not be durable yet, is on
 * disk. The answer causes no write of its own, and replaces any answer that is still waiting, which
 * belongs to a lower term or an earlier phase. */
void commit_disk_answer_when_stored(struct commit *c, uint64_t to, enum epoch_kind answer);

/* Returns the answer that waits for the disk. Its `to` is 0 if there is none. */
struct commit_answer commit_disk_waiting_answer(const struct commit *c);

/* Completes the running write. Returns the answer that may now be sent, whose `to` is 0 if there is
 * none. */
struct commit_answer commit_disk_end_write(struct commit *c, uint64_t now_ms, const char *error);

/* Retries a failed write, and notices a write that is overdue. */
void commit_disk_tick(struct commit *c, uint64_t now_ms);

uint64_t commit_disk_deadline_ms(const struct commit *c);
