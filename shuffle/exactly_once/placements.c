#include "shuffle/exactly_once/placements.h"

#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"
#include "shuffle/data_path/context.h"
#include "shuffle/exactly_once/commit_cut.h"

void shuffle_placements_set(struct shuffle_streams *st, const struct shuffle_cut_placement *p)
{
    struct shuffle_stored_placement **at = &st->commit->placements;
    size_t size = p->sinks.packed.size;
    struct bytes owners = p->sinks.owners;
    struct shuffle_stored_placement *placement =
            xcalloc(1, sizeof(*placement) + size + owners.size);
    struct writer w = writer_of((uint8_t *)(placement + 1), size + owners.size);

    while (*at != NULL && !bytes_equal_text(p->stage, (*at)->stage)) {
        at = &(*at)->next;
    }
    memcpy(placement->stage, p->stage.data, p->stage.size);
    placement->sinks.epoch = p->sinks.epoch;
    placement->sinks.packed = writer_copy(&w, p->sinks.packed);
    placement->sinks.owners = writer_copy(&w, owners);
    if (*at != NULL) {
        placement->next = (*at)->next;
        free(*at);
    }
    *at = placement;
}

const struct shuffle_stored_placement *shuffle_placements_find(
        const struct shuffle_streams *st, struct bytes stage)
{
    const struct shuffle_stored_placement *placement = st->commit->placements;

    while (placement != NULL && !bytes_equal_text(stage, placement->stage)) {
        placement = placement->next;
    }
    return placement;
}

const struct shuffle_wire_sinks *shuffle_placements_in_force(
        const struct shuffle_streams *st, struct bytes stage)
{
    const struct shuffle_stored_placement *placement = shuffle_placements_find(st, stage);
    const struct shuffle_partition *all = shuffle_partitions_of(&st->commit->partitions, stage);

    if (placement == NULL) {
        return NULL;
    }
    if (all != NULL || placement->sinks.owners.size > 0) {
        return all != NULL && shuffle_partitions_are_placed(all, &placement->sinks)
                       ? &placement->sinks
                       : NULL;
    }
    return shuffle_sinks_have_committing(st, stage, &placement->sinks) ? &placement->sinks : NULL;
}
