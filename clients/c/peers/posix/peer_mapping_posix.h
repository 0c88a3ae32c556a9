/* Maps the shared memory of a handle.
 *
 * A forked child does not inherit an area, so it cannot damage its parent's messages. It may still
 * read the messages that its parent had received before the fork, as a worker process does. fork()
 * therefore gives the child a private copy of the *pinned* frames, which are those from which the
 * program holds messages. The child sees zeros in the rest of the area, which takes no memory. */
#pragma once

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "shuffle/wire/area_frames.h"

/* The pinned ranges of one area. Any thread may fork while they change. They have no lock, because
 * a receiving thread that waited for a fork could deadlock with the program's own fork handlers.
 * Initialize this with zeros. */
struct peer_pins {
    /* At most one frame begins in each block of SHUFFLE_SHARED_MIN_BYTES. This is the offset of
     * its end if it is pinned, and otherwise 0. */
    atomic_uint ends[SHUFFLE_AREA_MAX_BYTES / SHUFFLE_SHARED_MIN_BYTES];
};

/* Pins the payload of a frame. A size of 0 removes the pin at this offset. */
void peer_mapping_pin(struct peer_pins *pins, size_t offset, size_t size);

/* Maps the shared memory of `fd`, or returns NULL. The caller keeps the descriptor. `pins` must
 * outlive the mapping, and is NULL for the area of a source. */
uint8_t *peer_mapping_open(int fd, size_t bytes, const struct peer_pins *pins);

/* Unmaps the memory. Only the process that mapped it may call this. */
void peer_mapping_close(uint8_t *memory, size_t bytes);
