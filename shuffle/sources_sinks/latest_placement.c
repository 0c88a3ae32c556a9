#include "shuffle/sources_sinks/latest_placement.h"

#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"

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
        if (!s->mode->is_exactly_once && shuffle_source_is_established(s) &&
                !shuffle_source_is_direct(s)) {
            shuffle_latest_placement_update(present, &s->placement.sinks, sinks);
        }
    }
    if (stage->sink != NULL && shuffle_sink_uses_keys(stage->sink)) {
        shuffle_latest_placement_update(present, &stage->sink->placement.sinks, sinks);
    }
}

void shuffle_latest_placement_find(const struct shuffle_streams *st,
        const struct shuffle_stage *stage, const struct shuffle_wire_sinks *present,
        struct shuffle_wire_sinks *sinks)
{
    struct bytes name = bytes_text(stage->name);

    shuffle_latest_placement_find_local(stage, present, sinks);
    for (size_t i = 0; i < st->members.count; i++) {
        const struct shuffle_wire_sinks *found =
                shuffle_members_find_placement(&st->members.items[i], name);

        if (found != NULL) {
            shuffle_latest_placement_update(present, found, sinks);
        }
    }
}

bool shuffle_latest_placement_is_published(
        const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    for (size_t i = 0; i < st->members.count; i++) {
        if (shuffle_members_find_placement(&st->members.items[i], bytes_text(stage->name)) !=
                NULL) {
            return true;
        }
    }
    return false;
}
