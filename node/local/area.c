#include "node/local/area.h"

#include <assert.h>
#include <stdlib.h>

bool area_map(struct areas *all, struct area *a, uint32_t client, size_t bytes)
{
    assert(a->state == AREA_WANTED);
    if (all->provider.map == NULL || all->mapped_bytes + bytes > all->budget->max_bytes / 4 ||
            !budget_can_spare(all->budget, bytes + all->spare_bytes) ||
            !budget_take(all->budget, bytes)) {
        return false;
    }
    a->memory = all->provider.map(all->provider.owner, client, bytes);
    if (a->memory == NULL) {
        budget_release(all->budget, bytes);
        return false;
    }
    all->mapped_bytes += bytes;
    a->bytes = bytes;
    a->state = AREA_OFFERED;
    return true;
}

void area_unmap(struct areas *all, struct area *a)
{
    if (a->memory != NULL) {
        all->provider.unmap(a->memory, a->bytes);
        all->mapped_bytes -= a->bytes;
        budget_release(all->budget, a->bytes);
    }
    *a = (struct area){.state = AREA_WANTED, .held_input = a->held_input};
}

void area_free(struct areas *all, struct area *a)
{
    if (a != NULL) {
        area_unmap(all, a);
        block_free(a->held_input);
        free(a);
    }
}
