#include "shuffle/exactly_once/tables/positions.h"

#include <assert.h>
#include <string.h>

#include "base/array.h"

const struct shuffle_position *shuffle_positions_find(
        const struct shuffle_positions *positions, uint64_t records)
{
    for (size_t i = positions->count; i > 0; i--) {
        if (positions->items[i - 1].records <= records) {
            return &positions->items[i - 1];
        }
    }
    return NULL;
}

bool shuffle_positions_add(struct shuffle_positions *positions,
        const struct shuffle_wire_position *position, uint64_t routed)
{
    const struct shuffle_position *needed = shuffle_positions_find(positions, routed);
    struct shuffle_position *added;

    assert(position->position.size <= SHUFFLE_POSITION_MAX);
    if (position->position.size == 0 ||
            (positions->count > 0 &&
                    position->records < positions->items[positions->count - 1].records)) {
        return false;
    }
    /* No later cut can select a position before the newest one that `routed` has reached. */
    if (needed != NULL) {
        array_remove(positions->items, &positions->count, 0, (size_t)(needed - positions->items),
                sizeof(*positions->items));
    }
    if (positions->count == 0 ||
            (positions->count < SHUFFLE_POSITIONS_MAX &&
                    positions->items[positions->count - 1].records < position->records)) {
        positions->count++;
    }
    added = &positions->items[positions->count - 1];
    added->records = position->records;
    added->size = position->position.size;
    memcpy(added->data, position->position.data, added->size);
    return true;
}
