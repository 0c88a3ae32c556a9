#include "node/core/identity.h"

#include "base/hash.h"

uint64_t identity_id(const struct identity_inputs *inputs)
{
    uint64_t id;

    if (inputs->configured_id != 0) {
        return inputs->configured_id;
    }
    if (inputs->stored_id != 0) {
        return inputs->stored_id;
    }
    if (inputs->has_data_dir) {
        return inputs->random % UINT32_MAX + 1;
    }
    id = hash_xxh3(inputs->name) & UINT32_MAX;
    return id == 0 ? 1 : id;
}

uint64_t identity_generation(uint64_t wall_clock_ms, uint64_t stored)
{
    if (wall_clock_ms > stored) {
        return wall_clock_ms;
    }
    return stored < UINT64_MAX ? stored + 1 : stored;
}
