#include "shuffle/endpoint/places.h"

#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"
#include "shuffle/flow/context.h"
#include "shuffle/flow/stage.h"
#include "shuffle/state/members.h"

void shuffle_places_close(struct shuffle_streams *st)
{
    while (st->places != NULL) {
        struct shuffle_place *place = st->places;

        st->places = place->next;
        free(place);
    }
}

void shuffle_places_set(struct shuffle_streams *st, const struct shuffle_cut_placement *p)
{
    struct shuffle_place **at = &st->places;
    size_t size = p->sinks.packed.size;
    struct shuffle_place *place = xcalloc(1, sizeof(*place) + size);

    while (*at != NULL && !bytes_equal_text(p->stage, (*at)->stage)) {
        at = &(*at)->next;
    }
    memcpy(place->stage, p->stage.data, p->stage.size);
    memcpy(place + 1, p->sinks.packed.data, size);
    place->sinks = (struct shuffle_wire_sinks){p->sinks.epoch, bytes_of(place + 1, size)};
    if (*at != NULL) {
        place->next = (*at)->next;
        free(*at);
    }
    *at = place;
}

bool shuffle_places_has_sink(
        const struct shuffle_streams *st, struct bytes name, const struct shuffle_sink_id *id)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(&st->members, id->node);
    const struct shuffle_stage *stage = shuffle_stage_find(st, name);

    if (id->node == st->options.id) {
        return stage != NULL && stage->sink != NULL && stage->sink->mode->is_exactly_once &&
               id->generation == st->options.generation && id->number == stage->sink->number;
    }
    for (size_t i = 0; entry != NULL && entry->facts.live &&
                       id->generation == entry->facts.generation && i < entry->facts.sinks_count;
            i++) {
        const struct shuffle_member_sink *sink = &entry->facts.sinks[i];

        if (sink->commits && sink->number == id->number && bytes_equal(sink->stage, name)) {
            return true;
        }
    }
    return false;
}

const struct shuffle_place *shuffle_places_find(
        const struct shuffle_streams *st, struct bytes stage)
{
    const struct shuffle_place *place = st->places;

    while (place != NULL && !bytes_equal_text(stage, place->stage)) {
        place = place->next;
    }
    return place;
}

const struct shuffle_wire_sinks *shuffle_places_in_force(
        const struct shuffle_streams *st, struct bytes stage)
{
    const struct shuffle_place *place = shuffle_places_find(st, stage);

    for (size_t i = 0; place != NULL && i < shuffle_wire_sinks_count(&place->sinks); i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(&place->sinks, i);

        if (shuffle_places_has_sink(st, stage, &id)) {
            return &place->sinks;
        }
    }
    return NULL;
}
