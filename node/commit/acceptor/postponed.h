/* Piggybacking of decisions for members that had no part in a commit.
 *
 * A stage with a short interval commits up to a hundred times a second, and each commit would wake
 * every member twice. The leader therefore delays DECIDED for the members that do not need it.
 * It sends the decision directly before its next message to one of them, usually PREPARE_CUT, so
 * that both share a packet. If there is no such message, it sends the decision after
 * COMMIT_POSTPONE_MS.
 *
 * The messages to a member keep their order, so to the member this is only a slow network. */
#pragma once

#include "node/commit/state/state.h"

enum {
    COMMIT_POSTPONE_MS = 50,
};

/* Postpones the encoded decision in `c->text` for this peer. Call commit_postponed_flush before the
 * first call for another decision. */
void commit_postponed_add(struct commit *c, uint64_t now_ms, uint64_t peer);

/* Sends the postponed decision, if there is one, to all of its peers. `c->text` is unchanged. */
void commit_postponed_flush(struct commit *c);

bool commit_postponed_includes(const struct commit *c, uint64_t peer);

/* Returns when commit_postponed_flush must be called. */
uint64_t commit_postponed_deadline_ms(const struct commit *c);

void commit_postponed_close(struct commit *c);
