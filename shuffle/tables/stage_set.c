#include "shuffle/tables/stage_set.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/xmalloc.h"

enum {
    FIRST_SLOTS = 16,
};

/* Returns the stage's slot in the hash table, or the free slot in which it would be stored. */
static uint32_t *slot_of(const struct stage_set *set, struct bytes stage)
{
    size_t at = (size_t)hash_xxh3(stage) % set->slots_count;

    assert(set->names != NULL && set->slots != NULL);
    while (set->slots[at] != 0 && !bytes_equal(set->names[set->slots[at] - 1], stage)) {
        at = (at + 1) % set->slots_count;
    }
    return &set->slots[at];
}

size_t stage_set_index(const struct stage_set *set, struct bytes stage)
{
    uint32_t position = set->count == 0 ? 0 : *slot_of(set, stage);

    return position == 0 ? set->count : position - 1;
}

/* Makes room for one more name, and keeps the hash table at most half full. */
static void grow(struct stage_set *set)
{
    if (2 * (set->count + 1) <= set->slots_count) {
        return;
    }
    free(set->slots);
    set->slots_count = set->slots_count == 0 ? FIRST_SLOTS : 2 * set->slots_count;
    set->slots = xcalloc(set->slots_count, sizeof(*set->slots));
    set->names = xrealloc(set->names, set->slots_count / 2 * sizeof(*set->names));
    for (size_t i = 0; i < set->count; i++) {
        *slot_of(set, set->names[i]) = (uint32_t)i + 1;
    }
}

bool stage_set_add(struct stage_set *set, struct bytes stage)
{
    uint32_t *slot;

    grow(set);
    slot = slot_of(set, stage);
    if (*slot != 0) {
        return false;
    }
    set->names[set->count++] =
            bytes_of(memcpy(xmalloc(stage.size + 1), stage.data, stage.size), stage.size);
    *slot = (uint32_t)set->count;
    return true;
}

void stage_set_assign(struct stage_set *set, const struct bytes *stages, size_t count)
{
    stage_set_clear(set);
    for (size_t i = 0; i < count; i++) {
        (void)stage_set_add(set, stages[i]);
    }
}

void stage_set_clear(struct stage_set *set)
{
    for (size_t i = 0; i < set->count; i++) {
        free((void *)(uintptr_t)set->names[i].data);
    }
    free(set->names);
    free(set->slots);
    memset(set, 0, sizeof(*set));
}
