/* A queue of bytes of any size, which is filled and then emptied as a whole. What exceeds
 * SPILL_MEMORY_BYTES is kept in an unlinked file in $TMPDIR or /tmp. A zeroed struct is empty. */
#pragma once

#include <stdio.h>

#include "base/bytes.h"

enum {
    SPILL_MEMORY_BYTES = 1 << 20,
};

struct spill {
    uint8_t *memory;
    uint64_t size;
    FILE *file; /* The bytes after those in `memory`, or NULL. */
};

/* Both functions return false and set errno if the file cannot be used. */
bool spill_add(struct spill *s, struct bytes data);

/* Passes the content to `take` in pieces, and empties the queue. */
bool spill_drain(struct spill *s, void (*take)(void *context, struct bytes piece), void *context);
