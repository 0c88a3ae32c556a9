/* The Paxos values that this node keeps: the one that it has accepted, and the one that it
 * proposes as the leader. */
#pragma once

#include "node/commit/state/state.h"

/* Replaces `value` with the value in the text of an ACCEPT. Returns false, and keeps the old value,
 * if the text is anything else. */
bool commit_kept_value_parse(struct commit_value *value, struct bytes text);

/* Replaces `value` with a copy of `proposal`, which may point into the old value. Returns false,
 * and keeps the old value, if `proposal` is too long or is not a value that other nodes would
 * accept. */
bool commit_kept_value_set(
        struct commit *c, struct commit_value *value, const struct epoch_value *proposal);

/* Frees the value, which invalidates the lists of any copy of `decoded`. */
void commit_kept_value_clear(struct commit_value *value);
