/* A member's side of stepping aside: an idle node asks to be omitted from cuts, and asks to return
 * before it opens an exactly-once stream. leader/idlers.h is the leader's side, and
 * docs/internals/commits.md, "Idle members", explains why this is safe. */
#pragma once

#include "commit/state/state.h"

/* Notes whether a local program needs commits. This is the only call in which the node steps aside,
 * because only here is it certain that no program has started since the previous call. A voter
 * cannot step aside, but it publishes that it is idle (policy/blocked.h). */
void commit_presence_review(struct commit *c, uint64_t now_ms, bool has_programs);

/* Handles an ELECT or a PREPARE_CUT, which shows that the leader does not regard this node as idle.
 * A node that has stepped aside answers like any other, and repeats its request. */
void commit_presence_on_asked(struct commit *c, uint64_t now_ms);

void commit_presence_on_welcome(
        struct commit *c, uint64_t from, const struct epoch_presence *welcome);

/* Begins to return if this node is needed, and sends the request that is due. */
void commit_presence_tick(struct commit *c, uint64_t now_ms);

/* Returns the nodes that the streams regard as the members of the cut. They include the nodes that
 * have stepped aside, because a missing node would count as failed. The caller frees the list. */
uint64_t *commit_presence_list_members(
        const struct commit *c, const struct epoch_prepare_cut *prepare, size_t *count);
