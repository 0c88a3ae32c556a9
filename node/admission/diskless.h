/* Admission of sources on a node without a data directory.
 *
 * Such a node takes no part in commits, so it learns no placement and cannot send to an
 * exactly-once sink. Its sources of an exactly-once stage wait, and are told which setting is
 * missing. The node recognizes those stages from gossip, by the sinks that live members publish. */
#pragma once

#include "node/core/state/state.h"

/* Publishes the stages in which this node claims partitions, because `weft:commits` omits them. */
void node_diskless_publish_partitioned(struct node *n, const struct shuffle_partitions *claims);

/* Returns whether the program may attach now, and otherwise fills in `why`. A source that is held
 * back cannot fall back to any at-most-once sinks that its stage has as well. */
bool node_diskless_admit(
        const struct node *n, const struct shuffle_wire_attach *attach, struct shuffle_reason *why);

/* Returns whether a source is held back although its stage has no exactly-once sink any more. */
bool node_diskless_can_release_source(const struct node *n);

/* Reports the missing setting to the sources that attached before their stage had a sink. The node
 * must have no data directory. */
void node_diskless_explain_waits(struct node *n);
