/* The send queue of a connection.
 *
 * The node writes once per connection and loop turn: frames wait here, and the end
 * of the turn gathers up to 1 MiB of them into one write. Small frames are copied
 * together into chunks of 64 KiB (4 KiB for control frames, which are few); large
 * frames and blocks are queued as they are.
 *
 * There are two lanes, each first in, first out. Urgent frames overtake those in
 * order, but not what `outbox_gather` has returned already, so a frame is never
 * split.
 *
 *   push ─► urgent   ─┐
 *   push ─► in order ─┴─ gather ─► flight ─ advance ─► (gone)
 *
 * Bounds. A frame that would exceed `max_bytes` of copied data is refused with
 * ERR_FULL and nothing is queued, but an empty queue accepts any frame. Control
 * frames may exceed the bound by 3.5 MiB, since many streams may open or end behind
 * a full queue and an OPEN can name 4,096 sinks; they use a memory pool of their
 * own. Blocks of whole frames do not count: their memory was bounded where they
 * were made. Queued frames are never dropped. */
#pragma once

#include "base/block.h"
#include "base/frame.h"

enum {
    OUTBOX_CHUNK_BYTES = 64 * 1024,
    OUTBOX_CONTROL_CHUNK_BYTES = 4 * 1024,
    OUTBOX_COPY_MAX_BYTES = 2048, /* longer frames are not copied together */
    OUTBOX_CONTROL_EXTRA_BYTES = 3584 * 1024,
};

enum outbox_kind {
    OUTBOX_BULK, /* in order; its memory may run out */
    OUTBOX_CONTROL, /* in order; its memory is reserved */
    OUTBOX_URGENT, /* overtakes; its memory is reserved */
};

enum outbox_lane {
    OUTBOX_IN_ORDER,
    OUTBOX_OVERTAKING,
    OUTBOX_LANES,
};

struct outbox {
    struct block_pool *bulk;
    struct block_pool *control;
    size_t max_bytes;
    size_t copied_bytes; /* of copies in blocks that are not fully written */
    size_t queued_bytes; /* in lanes and in flight, blocks included */
    uint64_t queued_frames; /* not yet written completely */
    struct block_list lanes[OUTBOX_LANES];
    struct block *open[OUTBOX_LANES]; /* the last chunk while it has room */
    struct block_list flight;
};

/* The memory pools for bulk and control frames; both outlive the outbox. */
void outbox_init(
        struct outbox *q, struct block_pool *bulk, struct block_pool *control, size_t max_bytes);

/* Frees all queued frames; the outbox is empty afterwards. */
void outbox_close(struct outbox *q);

bool outbox_is_empty(const struct outbox *q);

/* One frame to send; head and body form one payload. */
struct outbox_frame {
    enum outbox_kind kind;
    uint8_t tag;
    struct bytes head;
    struct bytes body;
    struct block *own; /* the block that the body fills, or NULL */
};

/* Copies the frame into a chunk that has room. Used by outbox_push and
 * outbox_append. */
static inline void outbox_copy(
        struct outbox *q, struct block *chunk, uint8_t tag, struct bytes head, struct bytes body)
{
    size_t bytes = FRAME_HEADER_BYTES + head.size + body.size;
    uint8_t *at = block_end(chunk);

    block_grow(chunk, bytes);
    chunk->frames++;
    chunk->copied_bytes += bytes;
    q->copied_bytes += bytes;
    q->queued_bytes += bytes;
    q->queued_frames++;
    frame_put_header(at, tag, bytes - FRAME_HEADER_BYTES);
    if (head.size > 0) {
        memcpy(at + FRAME_HEADER_BYTES, head.data, head.size);
    }
    if (body.size > 0) {
        memcpy(at + FRAME_HEADER_BYTES + head.size, body.data, body.size);
    }
}

/* Appends a small bulk frame to the current chunk, the usual case. If it returns
 * false, nothing was done; call outbox_push. Inline and with plain arguments, a
 * frame of 64 bytes costs half as much as through struct outbox_frame. */
static inline bool outbox_append(
        struct outbox *q, uint8_t tag, struct bytes head, struct bytes body)
{
    struct block *chunk = q->open[OUTBOX_IN_ORDER];
    size_t bytes = FRAME_HEADER_BYTES + head.size + body.size;

    if (chunk == NULL || bytes > OUTBOX_COPY_MAX_BYTES || bytes > block_room(chunk) ||
            q->copied_bytes + bytes > q->max_bytes) {
        return false;
    }
    outbox_copy(q, chunk, tag, head, body);
    return true;
}

/* Queues a copy of the frame, or the block `own` itself, which then belongs to the
 * outbox. ERR_FULL if the bound is reached or the pool has no memory; `own` then is
 * unchanged and still belongs to the caller. */
int outbox_push(struct outbox *q, const struct outbox_frame *frame);

/* Queues a block of whole frames, in order, and takes ownership. */
void outbox_push_block(struct outbox *q, struct block *b);

/* Appends all frames that wait in `from`, regardless of the bound, since they were
 * counted there. `from` has nothing in flight. */
void outbox_take(struct outbox *q, struct outbox *from);

/* Fills `pieces` with the next bytes to write, at most `pieces_max` pieces and
 * `bytes_max` bytes, and returns their number. They stay valid until
 * `outbox_advance`, even if more is pushed; a second call returns the unwritten
 * ones again, and more. */
size_t outbox_gather(struct outbox *q, struct bytes pieces[], size_t pieces_max, size_t bytes_max);

/* Removes the first `bytes` of what was gathered, after they were written. */
void outbox_advance(struct outbox *q, size_t bytes);
