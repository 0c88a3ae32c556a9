#include "shuffle/sources_sinks/latest_placement.h"

#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"

/* Returns the member's published placement of that stage, or NULL. */
static const struct shuffle_member_placement *placement_of(
        const struct shuffle_member_entry *entry, struct bytes stage)
{
    for (size_t i = 0; i < entry->facts.placements_count; i++) {
        if (bytes_equal(entry->facts.placements[i].stage, stage)) {
            return &entry->facts.placements[i];
        }
    }
    return NULL;
}

void shuffle_latest_placement_update(const struct shuffle_wire_sinks *present,
        const struct shuffle_wire_sinks *found, struct shuffle_wire_sinks *sinks)
{
    bool is_newer = sinks->packed.size == 0 || found->epoch > sinks->epoch;

    if (is_newer && found->packed.size > 0 &&
            (present == NULL || shuffle_wire_has_all_sinks(present, found))) {
        *sinks = *found;
    }
}

void shuffle_latest_placement_find_local(const struct shuffle_stage *stage,
        const struct shuffle_wire_sinks *present, struct shuffle_wire_sinks *sinks)
{
    for (const struct shuffle_source *s = stage->sources; s != NULL; s = s->next_of_stage) {
        if (!s->mode->is_placed_by_epochs && shuffle_source_is_established(s) &&
                !shuffle_source_is_direct(s)) {
            struct shuffle_wire_sinks own = shuffle_placement_sinks(&s->placement);

            shuffle_latest_placement_update(present, &own, sinks);
        }
    }
}

void shuffle_latest_placement_find(const struct shuffle_streams *st,
        const struct shuffle_stage *stage, const struct shuffle_wire_sinks *present,
        struct shuffle_wire_sinks *sinks)
{
    struct bytes name = bytes_text(stage->name);

    shuffle_latest_placement_find_local(stage, present, sinks);
    for (size_t i = 0; i < st->members.count; i++) {
        const struct shuffle_member_entry *entry = &st->members.items[i];
        const struct shuffle_member_placement *place = placement_of(entry, name);

        if (place != NULL && shuffle_members_is_usable(entry)) {
            shuffle_latest_placement_update(present, &place->sinks, sinks);
        }
    }
}
