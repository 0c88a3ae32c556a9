/* The exchange of a running group: all-to-all channels with aligned barriers, as in Chandy and
 * Lamport's snapshots.
 *
 * When the member arrives at a barrier, the node puts a mark into each of its channels. An incoming
 * channel whose next frame is a mark is held back, within its usual window. When every channel has a
 * mark next, the member has been sent all earlier records and no later one, and may pass.
 *
 * This cannot deadlock. The node stops reading from a member whose records cannot be sent, but all of
 * that member's earlier marks are then already in its channels. A member that waits keeps receiving. */
#pragma once

#include "shuffle/group/group.h"

/* Handles RECORDS or MEET from the member. Returns NULL, or what is wrong with the frame. */
const char *shuffle_exchange_on_member_frame(
        struct shuffle_groups *all, struct shuffle_group *g, uint8_t tag, struct bytes payload);

/* Lets the group linger without its member, which has reached the final barrier. */
void shuffle_exchange_linger(struct shuffle_groups *all, struct shuffle_group *g);

/* Sends and delivers as much as possible. This may free the group. */
void shuffle_exchange_flush(struct shuffle_groups *all, struct shuffle_group *g);

/* If the member waits for others, fills in `why` and returns true. */
bool shuffle_exchange_why_waiting(const struct shuffle_group *g, struct shuffle_reason *why);
