/* The Paxos values that this node keeps: the one that it has accepted, and the one that it
 * proposes as the leader. */
#pragma once

#include "node/commit/state/state.h"

void commit_value_clear(struct commit_value *value);

/* Replaces `value` with a copy of `proposal`. Returns false, and keeps the old value, if `proposal` is too
 * long or is not a message that other nodes would accept. */
bool commit_value_set(
        struct commit *c, struct commit_value *value, const struct epoch_value *proposal);

/* Decodes a value. The result is valid until the next message is read with `c->memory`. */
struct epoch_value commit_value_read(struct commit *c, const struct commit_value *value);
