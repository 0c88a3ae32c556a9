/* Reads the blocks that the streams send, for tests and benchmarks that play the other side. */
#pragma once

#include "base/frames/block.h"
#include "base/frames/frame.h"
#include "shuffle/wire/wire.h"

/* Returns the payload of the block's DATA frame, which a SENDER frame may precede. */
static inline struct bytes data_payload(const struct block *block)
{
    struct bytes rest = block_bytes(block);
    struct frame frame;
    size_t size;

    if (frame_peek(rest, &frame, &size) == FRAME_WHOLE && frame.tag == SHUFFLE_TAG_SENDER) {
        rest = bytes_skip(rest, size);
    }
    return bytes_skip(rest, FRAME_HEADER_BYTES);
}
