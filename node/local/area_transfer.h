/* The node's side of shared memory (shuffle/wire/area_frames.h), as a layer above local.h. The rest
 * of the node sees only DATA frames.
 *
 * The node never parses shared memory. It copies every length of a source's frame into a block
 * first. Only the body of a large record stays in the area, as the block's alias
 * (base/frames/block.h), and is written or encrypted from there. On the receiving node, such a body
 * is read or decrypted straight into the sink's area. Garbage in a program's area is therefore no
 * more harmful than garbage on its socket.
 *
 * A few bytes of SHARED can stand for megabytes, so each frame is copied only when its stream has
 * credit for it. Until then, the node holds the later input, and does not read from that client. */
#pragma once

#include "node/local/local.h"

/* Works like local_next_frame. If the frame has a block of its own, the caller becomes the owner of
 * `*block`. If the client's area is waiting afterwards, call this again when its stream may have
 * credit. */
enum local_input area_transfer_next_frame(struct local *l, uint64_t now_ms, uint32_t client,
        struct frame *frame, struct block **block);

/* Works like local_push_block. */
void area_transfer_push_block(
        struct local *l, uint64_t now_ms, uint32_t client, struct block *block);

/* Returns a block that receives a DATA frame directly into the sink's area, or NULL if the frame
 * must be copied. `head` is the frame's first BLOCK_OWN_BYTES. */
struct block *area_transfer_place(
        struct local *l, uint32_t client, struct bytes head, size_t frame_bytes);

/* Recalls the areas that have been idle for two seconds. */
void area_transfer_tick(struct local *l, uint64_t now_ms);
