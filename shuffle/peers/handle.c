/* Admits the handles of peers, and tells them who their peers are. See handle.h. */
#include "shuffle/peers/handle.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "shuffle/data_path/send.h"
#include "shuffle/data_path/sink_streams.h"

enum {
    UNREAD_RETRY_MS = 200,
};

bool shuffle_handle_why_refused(const struct shuffle_streams *st,
        const struct shuffle_wire_attach *attach, struct shuffle_reason *why)
{
    const struct shuffle_stage *stage = shuffle_stage_find(st, attach->stage);
    bool is_handle = attach->options.is_handle;

    if (is_handle && bytes_equal_text(attach->stage, "laminar")) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_FORMAT, 0,
                "the stage laminar is reserved for LaminarDB; give the peers another stage");
    }
    if (is_handle && attach->format != SHUFFLE_FORMAT_WHOLE) {
        return shuffle_reason_set(
                why, SHUFFLE_REFUSED_FORMAT, 0, "a peer must use record format 1");
    }
    if (attach->role == SHUFFLE_ROLE_SOURCE) {
        return false;
    }
    if (is_handle && attach->want != 0) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_INVALID, 0,
                "the input of a peer never ends, so it cannot wait for a number of sources");
    }
    if (stage == NULL || stage->sink == NULL) {
        return false;
    }
    if (is_handle || shuffle_sink_is_handle(stage->sink)) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_OTHER_SINK, st->options.id,
                "node %" PRIu64 " already has a %s of %s, and a peer must be the only reader of "
                "its stage on a node; stop that program, or use another stage or node",
                st->options.id, shuffle_sink_is_handle(stage->sink) ? "peer" : "sink", stage->name);
    }
    return false;
}

uint64_t shuffle_handle_find_node(
        const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    if (stage->sink != NULL && shuffle_sink_is_handle(stage->sink)) {
        return st->options.id;
    }
    for (size_t i = 0; i < st->members.count; i++) {
        const struct shuffle_member_entry *entry = &st->members.items[i];

        if (shuffle_is_handle_number(shuffle_members_find_sink(entry, bytes_text(stage->name)))) {
            return entry->facts.id;
        }
    }
    return 0;
}

/* ---- the list of peers ---- */

/* Writes the ids of this node and of the members that read the stage, in ascending order. */
static void put_peers(struct writer *w, const struct shuffle_streams *st, struct bytes stage)
{
    bool has_self = false;

    for (size_t i = 0; i < st->members.count; i++) {
        const struct shuffle_member_entry *entry = &st->members.items[i];

        if (!has_self && entry->facts.id > st->options.id) {
            writer_u64le(w, st->options.id);
            has_self = true;
        }
        if (shuffle_members_find_sink(entry, stage) != 0) {
            writer_u64le(w, entry->facts.id);
        }
    }
    if (!has_self) {
        writer_u64le(w, st->options.id);
    }
}

/* A busy client may always have unread output, but its acknowledgements show that it reads. */
static bool is_reading(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    return sink->output.acked_records > sink->peers.acked_records ||
           st->options.has_backlog == NULL ||
           !st->options.has_backlog(st->options.owner, sink->program.client);
}

static void notify_peers(struct shuffle_streams *st, struct shuffle_sink *sink, struct bytes nodes)
{
    uint64_t hash = hash_xxh3(nodes);

    if (hash == sink->peers.hash) {
        return;
    }
    if (sink->peers.hash != 0 && !is_reading(st, sink)) {
        shuffle_streams_arm(st, st->now_ms + UNREAD_RETRY_MS);
        return;
    }
    sink->peers = (struct shuffle_sink_peers){hash, sink->output.acked_records};
    shuffle_notify(st, sink->program.client, SHUFFLE_TAG_PEERS,
            &(struct shuffle_wire_peers){st->options.id, nodes});
}

void shuffle_handle_update_peers(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    size_t capacity = MIN(st->members.count + 1, SHUFFLE_SINKS_MAX) * sizeof(uint64_t);
    struct writer w = writer_of(xmalloc(capacity), capacity);

    put_peers(&w, st, bytes_text(sink->stage->name));
    notify_peers(st, sink, bytes_of(w.data, w.size));
    free(w.data);
}

/* ---- the order of streams ---- */

/* A node repeats the OPENs of all its streams as soon as it has a new link, and sends records only
 * after an answer. A stream that has not moved to that link by now has therefore lost its
 * source. */
void shuffle_handle_drop_predecessors(struct shuffle_streams *st, const struct shuffle_instream *in)
{
    if (in->predecessors == 0) {
        return;
    }
    for (struct shuffle_instream *other = in->sink->streams; other != NULL; other = other->next) {
        if (shuffle_sink_stream_precedes(other, in) && other->state == SHUFFLE_IN_OPEN &&
                other->link != in->link) {
            shuffle_instream_abort(st, other, "a later source has replaced it");
        }
    }
}
