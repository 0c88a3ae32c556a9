/* Node identity: id and generation, chosen before the first datagram.
 *
 * The id is the configured one; otherwise the one stored in data_dir; otherwise,
 * with a data_dir, a random one from 1 to 2^32-1 (short enough to type); otherwise
 * the low 32 bits of XXH3-64 of the name, so that a node without storage keeps its
 * id. The generation rises at every start, also if the clock was set back. */
#pragma once

#include "base/bytes.h"

struct identity_inputs {
    uint64_t configured_id; /* 0 = none */
    uint64_t stored_id; /* 0 = none */
    bool has_data_dir; /* there is a data_dir */
    struct bytes name;
    uint64_t random;
};

uint64_t identity_id(const struct identity_inputs *inputs);

/* max(wall clock, kept + 1), or `stored` if that is the largest number. */
uint64_t identity_generation(uint64_t wall_clock_ms, uint64_t stored);
