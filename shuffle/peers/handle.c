/* Validates new handles, and sends each handle the list of peers in its stage. See handle.h. */
#include "shuffle/peers/handle.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "shuffle/data_path/send.h"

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

/* Writes the sinks of the stage, sorted by node id. The handle's own entry always has generation 0.
 * Otherwise the handle would seem to have restarted whenever its node rejoined the cluster. */
static void put_roster(
        struct writer *w, const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    const struct shuffle_sink_id self = {.node = st->options.id, .number = sink->number};
    bool lacks_self = !shuffle_sink_is_ending(sink);

    for (size_t i = 0; i < st->members.count; i++) {
        const struct shuffle_member_entry *entry = &st->members.items[i];
        const struct shuffle_sink_id other = {entry->facts.id, entry->facts.generation,
                shuffle_members_find_sink(entry, bytes_text(sink->stage->name))};

        if (lacks_self && other.node > self.node) {
            shuffle_wire_put_sink(w, &self);
            lacks_self = false;
        }
        if (other.number != 0) {
            shuffle_wire_put_sink(w, &other);
        }
    }
    if (lacks_self) {
        shuffle_wire_put_sink(w, &self);
    }
}

/* True if the client is reading its socket. An empty output queue proves this, but the queue of a
 * busy client may never be empty. It is therefore enough that the client has acknowledged records
 * since the last list of peers was sent. */
static bool is_reading(const struct shuffle_streams *st, const struct shuffle_sink *sink)
{
    return sink->output.acked_records > sink->peers.acked_records ||
           !shuffle_streams_has_backlog(st, sink->program.client);
}

static void send_list(struct shuffle_streams *st, uint32_t client, struct bytes roster)
{
    const struct shuffle_wire_sinks sinks = {.packed = roster};
    struct writer nodes = writer_of(xmalloc(roster.size + 1), roster.size);

    for (size_t i = 0; i < shuffle_wire_sinks_count(&sinks); i++) {
        writer_u64le(&nodes, shuffle_wire_sink_at(&sinks, i).node);
    }
    shuffle_notify(st, client, SHUFFLE_TAG_ROSTER, &(struct shuffle_wire_roster){roster});
    shuffle_notify(st, client, SHUFFLE_TAG_PEERS,
            &(struct shuffle_wire_peers){st->options.id, writer_bytes(&nodes)});
    free(nodes.data);
}

static void notify_peers(struct shuffle_streams *st, struct shuffle_sink *sink, struct bytes roster)
{
    uint64_t hash = hash_xxh3(roster);

    if (hash == sink->peers.hash) {
        return;
    }
    if (sink->peers.hash != 0 && !is_reading(st, sink)) {
        shuffle_stage_arm(st, sink->stage, st->now_ms + UNREAD_RETRY_MS);
        return;
    }
    sink->peers = (struct shuffle_sink_peers){
            hash, sink->output.acked_records, roster.size / SHUFFLE_SINK_BYTES};
    send_list(st, sink->program.client, roster);
}

void shuffle_handle_update_peers(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    size_t capacity = MIN(st->members.count + 1, SHUFFLE_SINKS_MAX) * SHUFFLE_SINK_BYTES;
    struct writer w = writer_of(xmalloc(capacity), capacity);

    put_roster(&w, st, sink);
    notify_peers(st, sink, bytes_of(w.data, w.size));
    free(w.data);
}

/* ---- the order of streams ---- */

/* Aborts the earlier streams from the same node that are still on an old connection. After
 * reconnecting, a node repeats OPEN for all its live streams before it sends any records. Records
 * have now arrived for `in`, so a stream that was not reopened has lost its source. */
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
