/* Maps the shared memory of a handle.
 *
 * A forked child does not inherit the mapping, so it cannot damage its parent's messages. However,
 * a child such as a worker process may need the messages that the program received before the fork.
 * The frames that contain those messages are *pinned*, and a fork handler gives the child a private
 * copy of them. The rest of the child's copy is zero pages, which use no memory. */
#pragma once

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "shuffle/wire/area_frames.h"

/* The pinned ranges of one mapping. They are atomic because any thread may fork while they change.
 * With a lock, a receiving thread could block during a fork, and deadlock with the program's own
 * fork handlers. Initialize this with zeros. */
struct peer_pins {
    /* One entry for each block of SHUFFLE_SHARED_MIN_BYTES. At most one frame begins in each block.
     * If that frame is pinned, the entry is its end offset. Otherwise the entry is 0. */
    atomic_uint ends[SHUFFLE_AREA_MAX_BYTES / SHUFFLE_SHARED_MIN_BYTES];
};

/* Pins the payload of a frame. A size of 0 removes the pin at this offset. */
void peer_mapping_pin(struct peer_pins *pins, size_t offset, size_t size);

/* Maps the shared memory of `fd`, or returns NULL. The caller keeps the descriptor. `pins` must
 * outlive the mapping, and is NULL for the area of a source. */
uint8_t *peer_mapping_open(int fd, size_t bytes, const struct peer_pins *pins);

/* Unmaps the memory. Only the process that mapped it may call this. */
void peer_mapping_close(uint8_t *memory, size_t bytes);
