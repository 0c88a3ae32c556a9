/* The sentences for the reasons why a running stage is stalled or cannot be cut. */
#pragma once

#include "shuffle/flow/context.h"
#include "shuffle/wire/reason.h"

/* Fills in the reason with the sentence for `code`, which must be one of the codes in
 * wait_reason.c. `node` is the node that is waited for, or 0. Returns true, like
 * shuffle_reason_set. */
bool shuffle_wait_reason_set(const struct shuffle_streams *st, const struct shuffle_stage *stage,
        enum shuffle_reason_code code, uint64_t node, struct shuffle_reason *why);
