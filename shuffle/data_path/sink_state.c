#include "shuffle/data_path/sink_state.h"

#include "shuffle/data_path/context.h"

bool shuffle_sink_has_open_stream(const struct shuffle_sink *sink)
{
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->state == SHUFFLE_IN_OPEN) {
            return true;
        }
    }
    return false;
}

struct shuffle_sink_id shuffle_committing_sink_on(
        const struct shuffle_streams *st, uint64_t node, struct bytes name)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(&st->members, node);
    const struct shuffle_stage *stage = shuffle_stage_find(st, name);

    if (node == st->options.id && stage != NULL && stage->sink != NULL &&
            stage->sink->mode->is_exactly_once) {
        return (struct shuffle_sink_id){node, st->options.generation, stage->sink->number};
    }
    for (size_t i = 0; entry != NULL && entry->facts.live && i < entry->facts.sinks_count; i++) {
        const struct shuffle_member_sink *sink = &entry->facts.sinks[i];

        if (sink->commits && bytes_equal(sink->stage, name)) {
            return (struct shuffle_sink_id){node, entry->facts.generation, sink->number};
        }
    }
    return (struct shuffle_sink_id){.number = 0};
}

bool shuffle_sink_is_committing(
        const struct shuffle_streams *st, struct bytes name, const struct shuffle_sink_id *id)
{
    const struct shuffle_sink_id found = shuffle_committing_sink_on(st, id->node, name);

    return found.number != 0 && shuffle_wire_is_same_sink(&found, id);
}

bool shuffle_sinks_have_committing(const struct shuffle_streams *st, struct bytes stage,
        const struct shuffle_wire_sinks *sinks)
{
    for (size_t i = 0; i < shuffle_wire_sinks_count(sinks); i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(sinks, i);

        if (shuffle_sink_is_committing(st, stage, &id)) {
            return true;
        }
    }
    return false;
}
