/* Shared memory between a peer's program and its node: the frames AREA, SHARED and FREE.
 *
 * A busy connection gets a region of shared memory, its *area*. The sender of a DATA frame may put
 * the whole frame into the area, and send SHARED in its place. The receiver returns the space with
 * FREE. The area has no locks or cursors, because the socket orders everything. The socket also
 * carries every frame that is small or finds no room.
 *
 *   program              node
 *      │───── WANT ──────►│
 *      │◄──── OFFER ──────│   with a descriptor, once the connection is busy
 *      │──── MAPPED ─────►│   or DECLINED, after which the node offers no more
 *      │◄──── RECALL ─────│   when the area is idle or too small
 *      │───── WANT ──────►│   once the program no longer uses it
 */
#pragma once

#include <stdatomic.h>

#include "base/bytes.h"

enum {
    SHUFFLE_SHARED_MIN_BYTES = 8 << 10,
    SHUFFLE_AREA_MAX_BYTES = 16 << 20,
    SHUFFLE_FREE_BYTES = 256 << 10, /* The node sends FREE when it has read this many bytes. */
    SHUFFLE_FREE_MAX = SHUFFLE_FREE_BYTES / SHUFFLE_SHARED_MIN_BYTES,
};

enum shuffle_area_code {
    SHUFFLE_AREA_WANT,
    SHUFFLE_AREA_OFFER,
    SHUFFLE_AREA_MAPPED,
    SHUFFLE_AREA_DECLINED,
    SHUFFLE_AREA_RECALL,
    /* To a source that has sent SHUFFLE_AREA_MAY_KEEP: of the frames that the node has not freed,
     * it has already read `bytes`. They do not count as queued, and are freed in any order. */
    SHUFFLE_AREA_KEPT,
    /* To a sink that has sent SHUFFLE_GRANT_ACK_PAGE, with a descriptor. It needs no answer. */
    SHUFFLE_AREA_ACK_PAGE,
};

enum {
    SHUFFLE_AREA_MAY_KEEP = 1, /* In the field `bytes` of WANT: the program understands KEPT. */
};

struct shuffle_wire_area {
    uint8_t code;
    uint32_t bytes; /* The size of the memory that is offered, unless the code says otherwise. */
};

struct shuffle_wire_shared {
    uint32_t offset;
    uint32_t bytes; /* The size of the frame, including its header. */
};

struct shuffle_wire_free {
    struct bytes offsets; /* The offset of each frame as a u32. */
};

static inline bool shuffle_shared_is_valid(struct shuffle_wire_shared shared, size_t area_bytes)
{
    return shared.bytes >= SHUFFLE_SHARED_MIN_BYTES &&
           (uint64_t)shared.offset + shared.bytes <= area_bytes;
}

/* Shared memory in which a handle acknowledges small messages, because each GRANT costs a write and
 * wakes the node. The node can read the page even if the program has crashed or is frozen.
 *
 * Each side stores its own number before it loads the other's, with sequential consistency. Thus
 * either the node sees `taken`, or the handle sees `awaited` and sends GRANT. */
struct shuffle_ack_page {
    _Atomic uint64_t taken; /* Written by the handle. It means the same as in GRANT. */
    _Atomic uint64_t awaited; /* Written by the node. The records before this one need a GRANT. */
};

/* An acknowledgement may be left unsent only while it covers less than this. The sender retains a
 * block for each small frame, so the number of records matters too. */
enum {
    SHUFFLE_SMALL_ACK_BYTES = 4 << 10,
    SHUFFLE_SMALL_ACK_RECORDS = 64,
};
