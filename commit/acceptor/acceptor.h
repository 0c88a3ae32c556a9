/* The Paxos acceptor. A promise or an acceptance must be on disk before the leader learns of it,
 * so those answers wait in disk.c until the write has succeeded.
 *
 * The leader repeats its request every second. A repetition joins the write that the first request
 * has caused. If it caused another write, a disk that needs more than a second would never catch
 * up. */
#pragma once

#include "commit/state/state.h"

/* Returns whether the value is for the epoch after this node's latest one, in the same history. If
 * it is not, the caller answers with this node's state, so that the node that lags can catch up. */
bool commit_acceptor_is_next(const struct commit *c, const struct epoch_value *value);

/* Promises the term of an ELECT, or refuses it. */
void commit_acceptor_on_elect(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_elect *elect);

/* Begins this node's part in the cut of a PREPARE_CUT, or refuses it. */
void commit_acceptor_on_prepare(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_prepare_cut *prepare);

/* Accepts the value of an ACCEPT, or refuses it. */
void commit_acceptor_on_accept(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_value *value);

/* Aborts the running cut, if it is the one that the CANCEL names. */
void commit_acceptor_on_cancel(struct commit *c, const struct epoch_value *cancel);

/* Sends STORING to the leader at intervals while a PROMISE or an ACCEPTED waits for a disk that is
 * not failing, so that the leader does not consider this node silent. */
void commit_acceptor_keep_alive(struct commit *c, uint64_t now_ms);

/* Sends an answer that has waited for the disk, unless it has become obsolete. */
void commit_acceptor_send_answer(struct commit *c, uint64_t to, enum epoch_kind kind);
