#include "node/local/area.h"

#include <assert.h>
#include <stdlib.h>

static bool has_room_for_annex(const struct areas *all, size_t bytes)
{
    size_t share_bytes = all->budget->max_bytes / 8;

    return all->annex_bytes + bytes <= share_bytes &&
           headroom_admits(all->headroom, bytes + share_bytes, 0);
}

bool area_map(struct areas *all, struct area *a, uint32_t client, size_t bytes, size_t annex_bytes)
{
    assert(a->state == AREA_WANTED);
    if (all->provider.map == NULL || area_mapped_bytes(all) + bytes > all->budget->max_bytes / 3 ||
            !headroom_admits(all->headroom, bytes, SIZE_MAX) || !budget_take(all->budget, bytes)) {
        return false;
    }
    if (!has_room_for_annex(all, annex_bytes) || !budget_take(all->budget, annex_bytes)) {
        annex_bytes = 0;
    }
    a->memory = all->provider.map(all->provider.owner, client, bytes + annex_bytes);
    if (a->memory == NULL) {
        budget_release(all->budget, bytes + annex_bytes);
        return false;
    }
    headroom_lend(all->headroom, &a->loan_bytes, bytes);
    all->annex_bytes += annex_bytes;
    a->bytes = bytes + annex_bytes;
    all->headroom->area_bytes += a->bytes;
    a->annex_bytes = annex_bytes;
    a->state = AREA_OFFERED;
    return true;
}

void area_unmap(struct areas *all, struct area *a)
{
    if (a->memory != NULL) {
        for (size_t i = 0; i < AREA_ALIASES_MAX; i++) {
            block_materialize(a->aliases[i].block);
        }
        all->provider.unmap(a->memory, a->bytes);
        all->annex_bytes -= a->annex_bytes;
        all->headroom->area_bytes -= a->bytes;
        budget_release(all->budget, headroom_repay(all->headroom, &a->loan_bytes, a->bytes));
    }
    *a = (struct area){.state = AREA_WANTED, .held_input = a->held_input};
}

bool area_begin_alias(struct area *a, struct block *block, struct extent frame)
{
    for (size_t i = 0; i < AREA_ALIASES_MAX; i++) {
        struct block_alias *alias = &a->aliases[i];

        if (alias->size == 0) {
            *alias = (struct block_alias){.frame = a->memory + frame.offset, .size = frame.size};
            a->alias_bytes += frame.size;
            block_begin_alias(block, alias);
            return true;
        }
    }
    return false;
}

uint32_t area_forget_alias(struct area *a, struct block_alias *alias)
{
    assert(alias >= a->aliases && alias < a->aliases + AREA_ALIASES_MAX && alias->block == NULL);
    a->alias_bytes -= alias->size;
    alias->size = 0;
    return (uint32_t)(alias->frame - a->memory);
}

void area_free(struct areas *all, struct area *a)
{
    if (a != NULL) {
        area_unmap(all, a);
        block_free(a->held_input);
        free(a);
    }
}
