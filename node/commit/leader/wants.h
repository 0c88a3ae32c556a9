/* The requests that members send to the leader. They only add to its agenda; policy/proposal.h
 * decides what becomes of them. */
#pragma once

#include "node/commit/state/state.h"

/* Handles a member's request for an epoch, a source name, a partition or the removal of voters. */
void commit_wants_receive(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *want);
