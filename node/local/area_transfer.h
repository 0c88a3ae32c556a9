/* The node's side of shared memory (shuffle/wire/area_frames.h), as a layer above local.h. The rest
 * of the node sees only DATA frames.
 *
 * The node never parses shared memory. It copies a source's frame into a block first, and never
 * reads what it has written for a sink. Garbage in a program's area is therefore no more
 * harmful than garbage on its socket.
 *
 * A few bytes of SHARED can stand for megabytes, so each frame is copied only when its stream has
 * credit for it. Until then, the node holds the later input, and does not read from that client. */
#pragma once

#include "node/local/local.h"

/* Works like local_next_frame, and also returns the result of local_take_frame_block. If the
 * client's area is waiting afterwards, call this again when its stream may have credit. */
enum local_input area_transfer_next_frame(struct local *l, uint64_t now_ms, uint32_t client,
        struct frame *frame, struct block **block);

/* Works like local_push_block. */
void area_transfer_push_block(
        struct local *l, uint64_t now_ms, uint32_t client, struct block *block);

/* Recalls the areas that have been idle for two seconds. */
void area_transfer_tick(struct local *l, uint64_t now_ms);
