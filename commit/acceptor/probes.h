/* Stateless probes, which find the broken links that state/links.h describes.
 *
 * A node answers a PROBE at once with a REPLY. Neither message changes the state of Paxos or waits
 * for a disk. A node probes as few others as it can, because each needs a connection:
 *
 *   a node that is in use         the leader; and the voters and the candidates with the lowest
 *                                 ids after a missed probe, or while any node is reported
 *   a node with a stalled stream  the node at its other end
 *   a node that has reports       one node that replies
 *   a leader that waits           the voters and its silent members
 *   every node                    the voters, while any node is reported or isolated
 *
 * All candidates are therefore judged at the same time, and not one leader after another. An
 * unreachable node is probed until it replies. An idle cluster sends no probes.
 *
 * On a full link, contact (commit_on_contact) takes the place of a reply that is delayed. */
#pragma once

#include "commit/state/state.h"

/* Sends the probes that are due, and updates this node's reports. */
void commit_probes_tick(struct commit *c, uint64_t now_ms);
uint64_t commit_probes_deadline_ms(const struct commit *c);

void commit_probes_on_reply(struct commit *c, uint64_t from);
