/* Catching up: a node that has missed epochs requests the state of another node, and adopts it.
 * state/history.h has the rules by which it may change to another history.
 *
 * Full tables take hundreds of kilobytes, and in an election every member sends its state to the
 * leader. A large state is therefore abridged, unless it answers the request of a lagging node, or
 * the refusal of a lagging voter. An abridged state cannot be adopted. A node that learns from one
 * that it lags requests the whole state, from one sender at a time.
 *
 * A request lists the buckets of the archive that its sender has (tables/archive.h), and the answer
 * includes the others. If they do not fit, the answer is abridged and includes some of them, and
 * the lagging node asks again at once. */
#pragma once

#include "commit/state/state.h"

/* Does what the table in state/history.h prescribes for another node's state. In particular, it
 * adopts the epochs that this node lacks, or requests them if the state is abridged. */
void commit_catch_up_adopt(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *state);

/* Requests the state of a node that has shown a decided epoch which this node cannot apply, unless
 * an earlier request may still be answered. */
void commit_catch_up_on_gap(struct commit *c, uint64_t now_ms, uint64_t from, uint64_t epoch);

/* Returns whether this node is waiting for the epochs that an abridged state has shown. */
bool commit_catch_up_awaits_state(const struct commit *c, uint64_t now_ms);

/* Sends the scheduled request for the state of another history, if it is due. */
void commit_catch_up_tick(struct commit *c, uint64_t now_ms);

/* Schedules a request for the state if the member has another history. */
void commit_catch_up_on_member_changed(
        struct commit *c, uint64_t now_ms, const struct shuffle_member_entry *entry);

/* If gossip shows that this node has missed a change of the partition table, requests the state
 * of a member that has it and returns true. */
bool commit_catch_up_request_newer_table(struct commit *c);
