/* Chooses a node's identity, which consists of its id and its generation, before the node sends its
 * first datagram.
 *
 * A configured id takes precedence, followed by the id that is stored in the data directory. If
 * there is neither, a node with a data directory picks a random id from 1 to 2^32-1, which is short
 * enough to type. A node without one uses the low 32 bits of the XXH3-64 hash of its name, so that
 * it gets the same id at each start.
 *
 * The generation increases at every start, even if the clock was set back. */
#pragma once

#include "base/bytes.h"

struct identity_inputs {
    uint64_t configured_id; /* 0 if no id is configured. */
    uint64_t stored_id; /* 0 if no id is stored. */
    bool has_data_dir; /* The node can store its id. */
    struct bytes name;
    uint64_t random;
};

uint64_t identity_id(const struct identity_inputs *inputs);

/* Returns the wall clock time or `stored` + 1, whichever is greater. The result does not wrap
 * around if `stored` is UINT64_MAX. */
uint64_t identity_generation(uint64_t wall_clock_ms, uint64_t stored);
