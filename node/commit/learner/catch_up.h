/* Catching up: a node that has missed epochs requests the state of another node, and adopts it.
 * state/history.h has the rules by which it may change to another history. */
#pragma once

#include "node/commit/state/state.h"

/* Does what the table in state/history.h prescribes for another node's state. In particular, it
 * adopts the epochs that this node lacks. */
void commit_catch_up_adopt(struct commit *c, uint64_t now_ms, const struct epoch_state *state);

/* Sends the scheduled request for the state of another history, if it is due. */
void commit_catch_up_tick(struct commit *c, uint64_t now_ms);

/* Schedules a request for the state if the member has another history. */
void commit_catch_up_on_member_changed(
        struct commit *c, uint64_t now_ms, const struct shuffle_member_entry *entry);

/* If gossip shows that this node has missed a change of the partition table, requests the state
 * of a member that has it and returns true. */
bool commit_catch_up_request_newer_table(struct commit *c);
