/* Quorums: whose answers end an election or decide an epoch.
 *
 * Epoch n + 1 is decided by a majority of the voters in the state after epoch n. There are two
 * epochs for which no such majority exists, and each of them starts a new history: the first epoch
 * of a cluster, and the epoch of a forced recovery. They need every participant that responds.
 *
 * The first epoch also needs more than half of `expect` nodes. Of nodes that cannot reach each
 * other, only one side can therefore found a history. The seeds cannot replace that number: one
 * name may stand for many nodes, and an only seed that was recreated with an empty disk looks
 * exactly like a new cluster. Without `expect`, a leader thus founds a history only if it is
 * confined to one machine, and more than half of its seeds are live. A seed that takes part in
 * commits must also answer. */
#pragma once

#include "commit/state/state.h"

/* Returns whether the current answers form a quorum even without a forced recovery. */
bool commit_quorum_holds_without_force(const struct commit *c);

/* Returns whether the current phase needs an answer from every participant that is not silent, in
 * addition to a quorum. */
bool commit_quorum_needs_all(const struct commit *c);

/* Returns whether that participant is asked to accept a value. */
bool commit_quorum_must_ask(const struct commit *c, uint64_t id);

/* Returns whether the answers so far are enough to end the election or to decide the epoch. */
bool commit_quorum_is_reached(const struct commit *c);

/* Returns whether gossip shows that voter as live, with the listed disk id. */
bool commit_voter_is_present(const struct commit *c, const struct control_node *voter);

/* Counts the voters that gossip shows as present. */
size_t commit_quorum_count_present(const struct commit *c);

/* Returns whether the nodes that gossip shows as present could form a quorum. */
bool commit_quorum_is_possible(const struct commit *c);

/* Returns whether the next epoch is the first one, and cannot be decided without `expect`. */
bool commit_quorum_lacks_expect(const struct commit *c);

/* Returns whether the next epoch is the first one, and needs most of the seeds. */
bool commit_quorum_needs_seeds(const struct commit *c);

/* Returns whether the first epoch has to wait for seeds, whatever the participants answer. */
bool commit_quorum_awaits_seeds(const struct commit *c);
