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

#include "base/bytes.h"

enum {
    SHUFFLE_SHARED_MIN_BYTES = 8 << 10,
    SHUFFLE_AREA_MAX_BYTES = 16 << 20,
    SHUFFLE_FREE_BYTES = 256 << 10, /* The node sends FREE when it has copied this many bytes. */
    SHUFFLE_FREE_MAX = SHUFFLE_FREE_BYTES / SHUFFLE_SHARED_MIN_BYTES,
};

enum shuffle_area_code {
    SHUFFLE_AREA_WANT,
    SHUFFLE_AREA_OFFER,
    SHUFFLE_AREA_MAPPED,
    SHUFFLE_AREA_DECLINED,
    SHUFFLE_AREA_RECALL,
};

struct shuffle_wire_area {
    uint8_t code;
    uint32_t bytes; /* The size of an area that is offered. Otherwise 0. */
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
