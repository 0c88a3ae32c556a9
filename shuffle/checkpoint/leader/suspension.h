/* The suspension of members that make checkpoints fail. checkpoint.h states the rules. */
#pragma once

#include "shuffle/checkpoint/state/state.h"

/* Suspends or readmits the member unconditionally, and reports a change to the node. */
void checkpoint_suspension_set(struct checkpoint *c, struct checkpoint_peer *peer, bool on);

/* Notes that the member has caused a checkpoint to fail, and returns whether that suspends it. */
bool checkpoint_suspension_count_failure(
        struct checkpoint *c, uint64_t now_us, uint64_t id, uint64_t epoch, bool has_timed_out);

void checkpoint_suspension_reset_failures(struct checkpoint *c, uint64_t id);

/* Ends a suspension, unless the member is still excluded from further checkpoints. */
void checkpoint_suspension_readmit(struct checkpoint *c, struct checkpoint_peer *peer);

bool checkpoint_suspension_exists(const struct checkpoint *c);

void checkpoint_suspension_probe(struct checkpoint *c, uint64_t now_us);
