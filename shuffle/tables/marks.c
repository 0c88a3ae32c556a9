#include "shuffle/tables/marks.h"

#include <assert.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/macros.h"

static void remove_outcome(struct shuffle_pending_outcomes *pending, size_t at)
{
    array_remove(pending->cut_ids, &pending->count, at, 1, sizeof(*pending->cut_ids));
}

void shuffle_pending_outcomes_add(struct shuffle_pending_outcomes *pending, uint64_t cut_id)
{
    if (pending->count == SHUFFLE_PENDING_MAX) {
        remove_outcome(pending, 0);
    }
    pending->cut_ids[pending->count++] = cut_id;
}

bool shuffle_pending_outcomes_take(
        struct shuffle_pending_outcomes *pending, uint64_t cut_id, bool is_final)
{
    uint64_t *found = array_find_id(pending->cut_ids, pending->count, sizeof(*found), cut_id);

    if (found != NULL && is_final) {
        remove_outcome(pending, (size_t)(found - pending->cut_ids));
    }
    return found != NULL;
}

bool shuffle_pending_echoes_is_full(const struct shuffle_pending_echoes *pending)
{
    return pending->count == SHUFFLE_PENDING_MAX;
}

void shuffle_pending_echoes_add(
        struct shuffle_pending_echoes *pending, const struct shuffle_wire_mark *mark)
{
    assert(!shuffle_pending_echoes_is_full(pending));
    pending->marks[pending->count++] = *mark;
}

static bool is_same(const struct shuffle_wire_mark *a, const struct shuffle_wire_mark *b)
{
    return a->stream == b->stream && a->records_before == b->records_before &&
           a->cut_id == b->cut_id && a->epoch == b->epoch && a->flags == b->flags;
}

bool shuffle_pending_echoes_take(
        struct shuffle_pending_echoes *pending, const struct shuffle_wire_mark *mark)
{
    if (pending->count == 0 || !is_same(&pending->marks[0], mark)) {
        return false;
    }
    array_remove(pending->marks, &pending->count, 0, 1, sizeof(*pending->marks));
    return true;
}

uint64_t shuffle_mark_hash(
        const struct shuffle_source_id *source, const struct shuffle_sink_id *sink, uint64_t next)
{
    const uint64_t parts[] = {source->node, source->generation, source->number, sink->node,
            sink->generation, sink->number, next};

    return next == 0 ? 0 : hash_words(parts, COUNT_OF(parts));
}
