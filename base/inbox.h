/* Splits the bytes read from a connection into frames.
 *
 * Frames that lie completely in a read are handed out in place. Only a frame that
 * is cut off at the end of a read is copied, into a block that is freed after use:
 * an idle connection holds no memory, and a busy one copies about one frame per
 * read.
 *
 * Memory. A frame of up to INBOX_SHORT_BYTES is kept without a reservation, in a
 * block that grows with the input. The block comes from the pool `shorts`, or from
 * `shared` when that is exhausted.
 *
 * A longer frame is reported as INBOX_LONG as soon as its size and tag are known.
 * The owner checks it and reserves its memory with `inbox_reserve`. If that fails,
 * the owner stops reading the connection until it succeeds.
 *
 *   inbox_feed(in, bytes);
 *   while ((status = inbox_next(in, &frame)) == INBOX_FRAME) { ... }
 *
 * After INBOX_MORE and after inbox_hold the read buffer is free again. */
#pragma once

#include "base/block.h"
#include "base/frame.h"

enum {
    INBOX_SHORT_BYTES = 64 * 1024 + 64, /* a full DATA frame is short */
};

enum inbox_status {
    INBOX_FRAME, /* `frame` is set, valid until the next call */
    INBOX_MORE, /* no complete frame left: feed more */
    INBOX_LONG, /* a long frame begins: check it, then call inbox_reserve */
    INBOX_EMPTY, /* a frame of length 0; final */
    INBOX_TOO_LONG, /* larger than max_payload; final */
    INBOX_NO_MEMORY, /* no memory even for a short frame; final */
};

struct inbox {
    struct block_pool *shorts; /* also for the first part of long frames */
    struct block_pool *shared; /* if `shorts` is exhausted; may be NULL */
    size_t max_payload;
    size_t spare_bytes; /* behind a long frame, for an owner that takes its block */
    struct bytes rest; /* of the bytes fed, not used yet */
    struct block *partial; /* the frame that the last read cut off */
    size_t long_bytes; /* whole size of the announced frame; 0 = none */
    uint8_t long_tag; /* valid with long_bytes */
    bool reserved; /* the long frame has its memory */
    bool lent; /* `partial` was handed out by the last call */
    bool starved; /* INBOX_NO_MEMORY was reported */
};

/* Both pools outlive the inbox; `shared` may be NULL. `max_payload` is checked
 * before the tag. */
void inbox_init(
        struct inbox *in, struct block_pool *shorts, struct block_pool *shared, size_t max_payload);
void inbox_close(struct inbox *in);

/* The bytes are borrowed until `inbox_next` returns something other than
 * INBOX_FRAME. The bytes fed before have been used up: asserted. */
void inbox_feed(struct inbox *in, struct bytes bytes);

/* Memory of the current long frame where the next bytes can be read without a copy,
 * or NULL if there is none: then any buffer will do. The bytes are passed to
 * inbox_feed either way. */
uint8_t *inbox_room(struct inbox *in, size_t *size);

enum inbox_status inbox_next(struct inbox *in, struct frame *frame);

/* Returns the next frame without removing it, if it lies completely in the bytes
 * fed, as most frames do; inbox_pass removes it. If it returns false, use
 * inbox_next. */
static inline bool inbox_peek(const struct inbox *in, struct frame *frame)
{
    size_t frame_bytes;

    return in->partial == NULL && frame_peek(in->rest, frame, &frame_bytes) == FRAME_WHOLE &&
           frame->payload.size <= in->max_payload;
}

/* Removes the frame that inbox_peek returned. */
static inline void inbox_pass(struct inbox *in, const struct frame *frame)
{
    in->rest = bytes_skip(in->rest, FRAME_HEADER_BYTES + frame->payload.size);
}

/* Reserves memory from `pool` for the long frame that was announced. If true, call
 * `inbox_next` again. */
bool inbox_reserve(struct inbox *in, struct block_pool *pool);

/* Copies the bytes read so far of a long frame that waits for memory, so that the
 * read buffer is free. Feed nothing until `inbox_reserve` succeeds. False if there
 * is no memory even for these bytes; the inbox then is unusable. */
bool inbox_hold(struct inbox *in);

/* Takes over the block of the long frame that was handed out last, with the frame's
 * header. NULL if the frame does not lie in a block. */
struct block *inbox_take(struct inbox *in);

/* Bytes of an incomplete frame. More than 0 at the end of the stream: the frame was
 * cut off. */
size_t inbox_held_bytes(const struct inbox *in);
