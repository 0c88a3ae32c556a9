/* Failure detector: declares members live or dead according to phi (gossip/members/phi.h).
 *
 * Every round checks all members. Between rounds, each live member is also checked at its own
 * deadline, which is the moment when its phi exceeds the threshold. A death is therefore detected
 * without waiting for the next round. Whenever a check finds a member dead, the member's heartbeat
 * intervals are cleared.
 *
 * A member is *beating* if its heartbeat has risen recently. It starts beating with the first rise,
 * and stops when it is declared dead or stays silent beyond the threshold. This state identifies
 * the running generation of a node even before enough heartbeats have arrived to compute phi.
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

/* Declares every member except this node live or dead, according to its phi. If `only_live` is set,
 * checks only the live members, and does nothing before the time returned by
 * gossip_failure_detector_deadline_ms. */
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
