/* Failure detector: declares members live or dead by their phi
 * (gossip/members/phi.h).
 *
 * Every round checks all members. Between rounds, each live member is also checked at its own
 * deadline, which is the moment when its phi exceeds the threshold. A death is therefore detected
 * without waiting for the next round. Each check that finds a member dead clears its heartbeat
 * intervals, and the first such check sets `dead_since_ms`.
 *
 * A member is *beating* if its heartbeat has risen recently. The state begins with the first rise,
 * and ends when the member is declared dead or stays silent beyond the threshold. It identifies the
 * running generation of a node even before enough heartbeats have arrived to compute phi.
 *
 * After this node has been paused, the length of the pause is subtracted from every member's
 * silence, and checks are suspended until the node has had time to receive heartbeats. */
#pragma once

#include "gossip/members/members.h"

/* Returns the earliest time at which a check could find a member dead, or DEADLINE_NEVER if no
 * member is live. */
uint64_t gossip_failure_detector_deadline_ms(const struct gossip_members *t);

/* Records that the member's heartbeat has risen. */
void gossip_failure_detector_heartbeat(struct gossip_members *t, struct gossip_member *m);

/* Declares each other member live or dead according to its phi. With `only_live`, checks only the
 * live members, and does nothing before gossip_failure_detector_deadline_ms. */
void gossip_failure_detector_check(struct gossip_members *t, bool only_live);

/* Declares the member live if its phi is within the threshold and checks are not suspended. Never
 * declares the member dead. */
void gossip_failure_detector_check_alive(struct gossip_members *t, struct gossip_member *m);

/* Declares a member dead regardless of its phi. Two new heartbeats revive it. */
void gossip_failure_detector_declare_dead(struct gossip_members *t, struct gossip_member *m);

/* Subtracts a pause of this node from every member's silence, and suspends the checks for
 * `listen_ms`, so that new heartbeats can arrive first. */
void gossip_failure_detector_discount_pause(
        struct gossip_members *t, uint64_t pause_ms, uint64_t listen_ms);
