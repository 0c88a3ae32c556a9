#include "shuffle/exactly_once/placements.h"

#include <string.h>

#include "base/array.h"
#include "shuffle/data_path/context.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/tables/key_owners.h"

struct shuffle_stored_placement *shuffle_placements_find(
        const struct shuffle_streams *st, struct bytes stage)
{
    const struct shuffle_commit *c = st->commit;

    return array_find_text(c->placements, c->placements_count, sizeof(*c->placements), stage);
}

void shuffle_placements_set(struct shuffle_streams *st, const struct shuffle_cut_placement *p)
{
    struct shuffle_stored_placement *placement = shuffle_placements_find(st, p->stage);

    if (placement == NULL) {
        placement = ARRAY_PUSH(st->commit->placements, st->commit->placements_count);
        *placement = (struct shuffle_stored_placement){.stage = ""};
        memcpy(placement->stage, p->stage.data, p->stage.size);
    }
    shuffle_placement_copy_with_owners(&placement->sinks, &p->sinks);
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
