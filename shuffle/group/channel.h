/* A channel: reliable, ordered delivery with a sliding window between this node's member of a group
 * and one other member, in both directions.
 *
 *   own member ─► open ─► unsent ─► sent ══ link ══► held ─► other member
 *                          └─ kept until taken ─┘ ◄── GROUP_GRANT ──┘
 *
 * Frames are numbered. The sender keeps each one until the receiver has passed it on, and sends all
 * of them again on a new link (go-back-N). The receiver drops the repetitions. A node sends only on
 * its own outgoing link. The channel from a member to itself works in the same way without a link.
 *
 * Memory. The cost of a frame is the size of its block: the size of its records, rounded up to a power
 * of two, and at least SHUFFLE_CHANNEL_COST_MIN. A frame is sent while those in flight cost less than
 * the smaller of the two nodes' windows. Records that must wait are joined into large frames, and the
 * node stops reading from its member meanwhile. */
#pragma once

#include "shuffle/data_path/context.h"

enum {
    SHUFFLE_CHANNEL_COST_MIN = BLOCK_CLASS_MIN_BYTES,
    SHUFFLE_CHANNEL_COST_MAX = 2 * SHUFFLE_GROUP_RECORD_MAX,
    SHUFFLE_CHANNEL_WINDOW_MIN = 128 << 10,
    SHUFFLE_CHANNEL_WINDOW_MAX = 1 << 20,
};

struct shuffle_channel_out {
    struct block *open; /* Records that are not yet a frame, or NULL. */
    /* The frames that the receiver has not taken, linked by `next_kept`. */
    struct block *first;
    struct block *unsent;
    struct block *last;
    uint64_t count; /* The number of the next frame. */
    uint64_t taken;
    size_t flight_cost;
};

struct shuffle_channel_in {
    struct block_list held; /* RECORDS and MEET frames for this node's member. */
    uint64_t count; /* The number of the next frame. */
    uint64_t taken;
    size_t held_cost;
    uint64_t total_cost; /* The cost of all frames that have arrived. */
    size_t unreported_cost; /* The cost of the frames that were taken since the latest grant. */
    bool has_final_mark; /* The other member needs nothing more, and sends nothing more. */
};

struct shuffle_channel {
    uint64_t run;
    uint64_t node; /* The node, the ticket and the rank of the other member. */
    uint64_t ticket;
    uint32_t rank;
    uint32_t link; /* The outgoing link, or 0. */
    uint32_t own_window;
    uint32_t window; /* The smaller of the two windows, or 0 until the other node has greeted. */
    struct shuffle_channel_out out;
    struct shuffle_channel_in in;
};

/* Frees the frames and releases the link. */
void shuffle_channel_close(struct shuffle_streams *st, struct shuffle_channel *ch);

/* Follows the outgoing link to the other member's node. */
void shuffle_channel_connect(struct shuffle_streams *st, struct shuffle_channel *ch);

/* Switches to another link, or to none. On a new link, it greets and sends the kept frames again. */
void shuffle_channel_set_link(
        struct shuffle_streams *st, struct shuffle_channel *ch, uint32_t link);

/* --- sending --- */

/* These two queue what the own member sends, which shuffle_channel_send then transmits. */
void shuffle_channel_add_records(
        struct shuffle_streams *st, struct shuffle_channel *ch, struct bytes records);
void shuffle_channel_add_mark(struct shuffle_streams *st, struct shuffle_channel *ch,
        const struct shuffle_wire_meet *meet);

/* Transmits as much as the window allows. */
void shuffle_channel_send(struct shuffle_streams *st, struct shuffle_channel *ch);

static inline bool shuffle_channel_has_backlog(const struct shuffle_channel *ch)
{
    return ch->out.open != NULL || ch->out.unsent != NULL;
}

/* Drops what the other member will never take. */
void shuffle_channel_discard_output(struct shuffle_channel *ch);

/* Handles GROUP_GRANT. Returns false if it acknowledges a frame that does not exist. */
bool shuffle_channel_on_grant(
        struct shuffle_channel *ch, const struct shuffle_wire_group_grant *grant);

/* --- receiving --- */

/* Handles GROUP_DATA or GROUP_MARK. Returns false if the frame is malformed, skips a number or
 * exceeds the window. */
bool shuffle_channel_receive(
        struct shuffle_streams *st, struct shuffle_channel *ch, uint8_t tag, struct bytes payload);

/* If the next frame for the own member is a mark, stores it in `meet` and returns true. */
bool shuffle_channel_peek_mark(const struct shuffle_channel *ch, struct shuffle_wire_meet *meet);

/* Removes and returns the next frame for the own member, which must exist, and sends a grant if one
 * is due. */
struct block *shuffle_channel_take(struct shuffle_streams *st, struct shuffle_channel *ch);

/* Sends GROUP_GRANT if there is a link. */
void shuffle_channel_grant(struct shuffle_streams *st, struct shuffle_channel *ch);

void shuffle_channel_check(const struct shuffle_channel *ch);
