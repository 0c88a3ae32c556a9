/* Detours: moving the keys of a service away from a broken link, with flap damping.
 *
 * A link is *severed* when each of its two nodes publishes that the other does not answer its
 * probes. A paused, dead or isolated node publishes no such thing, and is handled as absent instead.
 * Both nodes give up the streams of services across a severed link
 * (shuffle/exactly_once/severed.h).
 *
 * They also *avoid* each other until the link has worked for a hold time, which doubles from 10 to
 * 320 seconds if the link keeps failing. The leader places a service on the sinks that the fewest
 * sources avoid. All of this is in gossip, so a new leader comes to the same result.
 *
 * A *service* is an exactly-once stage without partitions whose sinks never end. */
#pragma once

#include "commit/state/state.h"

/* Updates this node's facts, and returns whether they have changed. `local` contains its present
 * `sources` and `jobs`. */
bool commit_detours_publish(struct commit *c, uint64_t now_ms, const struct control_detours *local);

/* Returns whether that node publishes that this node does not answer its probes. */
bool commit_detours_is_missed_by(const struct commit *c, uint64_t id);

/* Returns whether the stage is a service, and this node's link to that node is severed. */
bool commit_detours_is_severed(const struct commit *c, struct bytes stage, uint64_t id);

/* If the stage is a service, returns a node whose sources avoid the node `id`. Otherwise, or if
 * there is none, returns 0. */
uint64_t commit_detours_find_avoider(const struct commit *c, struct bytes stage, uint64_t id);

/* Returns the node of the sink that the fewest sources avoid, preferring placed sinks, or 0 if the
 * stage needs no detour. */
uint64_t commit_detours_choose(const struct commit *c, struct bytes stage, struct bytes packed);

/* Returns whether the same sources avoid both nodes. Only the sinks of such nodes can share a
 * stage, because a source has to reach either all of its sinks or none. */
bool commit_detours_are_alike(const struct commit *c, struct bytes stage, uint64_t a, uint64_t b);
