/* The leader's policy for the roster: which nodes vote, and when a node may leave.
 *
 * Agreement does not depend on this policy; only availability does. The leader chooses five voters
 * among five or more candidates and three among three or four, and prefers the current voters.
 * Every node holds the whole state, so a dead or emptied voter is replaced at once. With fewer than
 * three candidates the list stays as it is, unless a graceful departure would cost the majority or
 * an operator has removed a voter. Then the leader becomes the only voter.
 *
 * The voters are spread over the zones as evenly as the candidates allow, even if that replaces a
 * healthy voter. Zones never affect the number of voters.
 *
 * The roster is chosen at the end of an election, among the nodes that have promised. A node that
 * is live in gossip but cannot be reached, or cannot write to its disk, is thus never made a
 * voter. Gossip only tells the leader that an election is worth holding. */
#pragma once

#include "commit/state/state.h"

/* Chooses the next roster, except for the fields that depend on the epoch that carries it. */
enum commit_change commit_voters_choose(const struct commit *c, struct commit_roster *next);

/* Returns whether an election would change the roster, as far as gossip can tell. */
bool commit_voters_are_outdated(const struct commit *c);

/* Returns whether this node, which is shutting down, has to wait for the leader to release it. */
bool commit_voters_need_node(const struct commit *c);

/* Returns whether a forced recovery is requested and necessary. */
bool commit_voters_need_force(const struct commit *c);

/* Returns whether a zone (control_zone_id) is critical: the present voters are a majority, but would
 * be none without that zone. No zone is critical unless a present voter has a zone. */
bool commit_voters_need_zone(const struct commit *c, uint64_t zone);
bool commit_voters_need_any_zone(const struct commit *c);
