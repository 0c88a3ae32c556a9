/* An *area* is memory that one connection shares with the node (shuffle/wire/area_frames.h). A
 * source builds its frames directly in its area, and a sink's messages point into its area. */
#pragma once

#include "base/frames/block.h"
#include "base/frames/extents.h"
#include "clients/c/peers/peer_socket.h"

/* Initialize this with zeros, except for the socket. */
struct peer_area {
    struct peer_socket *socket;
    uint8_t *memory; /* NULL while there is no area. */
    size_t bytes;
    bool is_requested;
    bool is_recalled;

    struct extents sent; /* The frames that were sent and that the node has not freed yet. */
    bool is_kept; /* The node sends large records straight from the area, and reports KEPT. */
    size_t kept_bytes; /* The part of `sent` that the node has already read. */
    uint8_t *open_frame; /* The frame being built, if it is in the area. Otherwise NULL. */

    size_t held_frames; /* The frames that a sink has received and not released. */
    uint8_t freed[SHUFFLE_FREE_MAX * sizeof(uint32_t)]; /* The payload of the sink's next FREE. */
    size_t freed_count;
};

/* Unmaps the area, and prepares the struct for another connection. Sends nothing. */
void peer_area_close(struct peer_area *a);

/* Requests an area from the node if a DATA frame of `frame_bytes` is large enough to benefit. Only
 * one request is sent. */
void peer_area_request(struct peer_area *a, size_t frame_bytes);

/* Handles AREA and FREE, and ignores other frames. A source must not call this between
 * peer_area_reserve() and peer_area_commit(). */
void peer_area_on_frame(struct peer_area *a, const struct frame *frame);

/* Like peer_socket_reserve() and peer_socket_commit(), but these build the DATA frame in shared
 * memory if there is room. */
uint8_t *peer_area_reserve(struct peer_area *a, size_t size);
void peer_area_commit(struct peer_area *a, size_t size);

/* True if a record of this size should get a frame of its own, which the nodes need not copy. */
static inline bool peer_area_wants_alone(const struct peer_area *a, size_t record_bytes)
{
    return record_bytes >= BLOCK_ALIAS_MIN_BYTES && a->is_kept;
}

/* Resolves `reference`, the payload of a SHARED frame, to a DATA payload in the area, and sets
 * `*size`. Returns NULL for an invalid range. The memory is valid until peer_area_release(). */
uint8_t *peer_area_hold(struct peer_area *a, struct bytes reference, size_t *size);
void peer_area_release(struct peer_area *a, const uint8_t *payload);

/* Keeps a payload from peer_area_hold() readable in a forked child, until the payload is released.
 * Call this before returning any of its messages to the program. */
void peer_area_pin(const struct peer_area *a, const uint8_t *payload, size_t size);

/* Queues FREE for the frames that have been released. */
void peer_area_queue_free(struct peer_area *a);
