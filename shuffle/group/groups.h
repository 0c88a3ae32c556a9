/* Process groups, like MPI's communicators: a fixed number of programs, one on each node, that send
 * records to each other and meet at barriers. If one member is lost, all of them fail.
 *
 *   forming.h    how waiting members find each other
 *   channel.h    reliable delivery and flow control between two members
 *   exchange.c   the records and barriers of a running group
 *   group.h      the state of a group, and its failure
 *
 * The node forwards whole frames without looking at records. Groups use the same links as streams, but
 * need no leader and no disk, and take no part in checkpoints. They also survive a change of their
 * node's generation.
 *
 * Failure detection. A node knows at once when its own member exits, and tells the others. Nodes also
 * exchange a heartbeat twice a second. A node that has restarted answers it with a refusal. A node
 * is given up when the time for a reconnection has passed without a link to it, or without a
 * heartbeat from it while gossip considers it dead. A live node's heartbeat may be missing for
 * somewhat longer. A member itself may be silent for any time.
 *
 * This is a core, whose actions appear in the queue of the streams. A group reserves its memory in the
 * node's budget when its member attaches. */
#pragma once

#include "shuffle/group/forming.h"

/* `streams` must outlive the groups. */
void shuffle_groups_init(
        struct shuffle_groups *all, struct shuffle_streams *streams, uint64_t seed);
void shuffle_groups_close(struct shuffle_groups *all);

/* --- local programs --- */

/* Adds a member, or refuses it. After this call, after each tick and after each change of a node, call
 * shuffle_forming_review for every group that has not started. */
void shuffle_groups_attach(struct shuffle_groups *all, uint64_t now_ms, uint32_t client,
        const struct shuffle_wire_attach *attach);

/* Fails the member whose ticket the node could not publish, because no other member can find it. */
void shuffle_groups_on_publish_failed(struct shuffle_groups *all, struct bytes name);

/* Handles RECORDS or MEET. A frame that breaks the protocol fails the group. */
void shuffle_groups_on_client_frame(struct shuffle_groups *all, uint64_t now_ms, uint32_t client,
        uint8_t tag, struct bytes payload);

/* Reports that all output for the program has been written. */
void shuffle_groups_on_client_flushed(struct shuffle_groups *all, uint32_t client);

void shuffle_groups_on_client_closed(struct shuffle_groups *all, uint64_t now_ms, uint32_t client);

/* Fails the local member of the group with a reason in UTF-8, which is escaped and may be
 * truncated. Returns false if there is no such member, or if it has reached its final barrier. */
bool shuffle_groups_abort(
        struct shuffle_groups *all, uint64_t now_ms, struct bytes name, struct bytes reason);

/* --- other nodes --- */

static inline bool shuffle_groups_has_tag(uint8_t tag)
{
    return tag >= SHUFFLE_TAG_GROUP_DATA && tag <= SHUFFLE_TAG_GROUP_FAIL;
}

/* Handles a frame with such a tag. Returns false if it breaks the protocol. */
bool shuffle_groups_receive(struct shuffle_groups *all, uint64_t now_ms, uint64_t node, uint8_t tag,
        struct bytes payload);

/* Call this after the streams have learned that the outgoing link to the node has begun or ended. */
void shuffle_groups_on_link_changed(struct shuffle_groups *all, uint64_t now_ms, uint64_t node);

/* --- turns and time --- */

/* Call this at the end of each iteration of the event loop. */
void shuffle_groups_flush(struct shuffle_groups *all, uint64_t now_ms);

/* The next tick is due at `deadline_ms`. */
void shuffle_groups_tick(struct shuffle_groups *all, uint64_t now_ms);

/* Fails the members that have not started, and gives the others time to finish. The node may leave
 * once `first` is NULL. */
void shuffle_groups_drain(struct shuffle_groups *all, uint64_t now_ms, uint64_t until_ms);

/* Gives a group until `until_ms` if its last records advance over a slow link
 * (shuffle/data_path/network.h), and returns the node at the other end. Returns 0 if there is no
 * such group. A draining node calls this once a second. */
uint64_t shuffle_groups_review_drain(struct shuffle_groups *all, uint64_t until_ms);

/* Fails all groups, because the node has gone back in time. It would otherwise reuse the numbers of
 * frames for other records. */
void shuffle_groups_on_restored(struct shuffle_groups *all, uint64_t now_ms);

void shuffle_groups_check(const struct shuffle_groups *all);
