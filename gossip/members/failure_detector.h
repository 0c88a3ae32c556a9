/* Failure detector: declares members live or dead by their phi
 * (gossip/members/phi.h).
 *
 * Every round checks all members. Between rounds a live member is checked at
 * its own deadline, the moment its phi exceeds the threshold, so no death is
 * detected a round late. Each check of a dead member clears its intervals;
 * `dead_since_ms` is the time of the first one.
 *
 * A member is *beating* from the first rise of its heartbeat until it is
 * declared dead or silent for the threshold. This distinguishes a running
 * generation from one that is only listed in digests, before phi is defined.
 *
 * After a pause of this node, the pause is taken off every silence, and no
 * member is checked until the node has received for some time. */
#pragma once

#include "gossip/members/members.h"

/* The time of the next check that may find a dead member; UINT64_MAX if none is
 * live. */
uint64_t gossip_failure_detector_deadline_ms(const struct gossip_members *t);

/* The member's heartbeat has risen. */
void gossip_failure_detector_heartbeat(struct gossip_members *t, struct gossip_member *m);

/* Checks all members but this node; with `only_live` only live ones, and only if a
 * deadline has passed. */
void gossip_failure_detector_check(struct gossip_members *t, bool only_live);

/* There is other evidence that the member is dead. Two new heartbeats revive it. */
void gossip_failure_detector_declare_dead(struct gossip_members *t, struct gossip_member *m);

/* This node did not receive for the last `pause_ms`. Checks resume after
 * `listen_ms`. */
void gossip_failure_detector_discount_pause(
        struct gossip_members *t, uint64_t pause_ms, uint64_t listen_ms);
