#include "node/monitor/pipeline/peers_json.h"

#include <inttypes.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/sort.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "node/core/cluster/named_text.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"

enum {
    SLOW_PERCENT = 50,
    LOSS_SHOWN_MS = 15 * 60 * 1000,
};

/* The rows of an answer are in this order. */
enum peer_state {
    PEER_UNRESPONSIVE,
    PEER_SLOW,
    PEER_UNKNOWN,
    PEER_WAITING,
    PEER_RUNNING,
    PEER_LEAVING,
    PEER_GONE,
};

static const char *const state_names[] = {
        "unresponsive", "slow", "unknown", "waiting", "running", "leaving", "gone"};

/* --- the summary --- */

static struct json_object *add_receiver(struct json_object *row, uint64_t node)
{
    struct json_object *receivers = json_field(row, "receivers");
    struct json_object *receiver;

    if (receivers == NULL) {
        receivers = json_add_array(row, "receivers");
    }
    receiver = json_append_object(receivers);
    json_add_digits(receiver, "node", node);
    return receiver;
}

static void write_stream(
        struct json_object *row, const struct node *n, const struct shuffle_outstream *out)
{
    const struct shuffle_pair *known =
            shuffle_pairs_find(&out->source->stage->pairs, out->sink.node);
    struct shuffle_pair pair = known == NULL ? (struct shuffle_pair){.node = 0} : *known;
    uint64_t waiting_ms = out->no_credit_ms == 0 ? 0 : n->now_ms + 1 - out->no_credit_ms;

    json_add_number(add_receiver(row, out->sink.node), "wait_percent",
            shuffle_pair_wait_percent(pair, n->now_ms, waiting_ms));
}

static void write_peer(
        struct json_object *peer, const struct node *n, const struct shuffle_sink *sink)
{
    json_add_flag(peer, "is_leaving", sink->departure != SHUFFLE_DEPARTURE_NONE);
    json_add_number(peer, "wait", sink->progress.latest.wait);
    if (sink->output.acked_records < sink->output.delivered_records) {
        json_add_number(peer, "silent_ms", n->now_ms - sink->output.progress_ms);
    }
}

void pipeline_peers_write(
        struct json_object *row, const struct node *n, const struct shuffle_stage *stage)
{
    if (stage->sink != NULL && shuffle_sink_is_handle(stage->sink)) {
        write_peer(json_add_object(row, "peer"), n, stage->sink);
    }
    for (const struct shuffle_source *s = stage->sources; s != NULL; s = s->next_of_stage) {
        if (s->is_handle && shuffle_source_is_established(s) && s->streams_count > 0) {
            write_stream(row, n, s->streams[0]);
        }
    }
    for (size_t i = 0; i < stage->pairs.count; i++) {
        const struct shuffle_pair *pair = &stage->pairs.items[i];

        if (pair->lost_messages > 0 && n->now_ms < pair->lost_ms + LOSS_SHOWN_MS) {
            struct json_object *receiver = add_receiver(row, pair->node);

            json_add_number(receiver, "lost_messages", pair->lost_messages);
            json_add_number(receiver, "lost_ms", n->now_ms - pair->lost_ms);
        }
    }
}

/* Finds or adds a peer, which is valid until the next call. Returns NULL if the view is full. */
static struct pipeline_peer *peer_of(
        struct pipeline_view *view, struct pipeline_stage *stage, uint64_t node)
{
    size_t at = sort_position(
            &node, stage->peers, stage->peers_count, sizeof(*stage->peers), sort_compare_id);

    if (at < stage->peers_count && stage->peers[at].node == node) {
        return &stage->peers[at];
    }
    if (view->peer_rows == PIPELINE_PEER_ROWS_MAX) {
        view->is_truncated = true;
        return NULL;
    }
    view->peer_rows++;
    stage->peers = array_grow(stage->peers, stage->peers_count, sizeof(*stage->peers));
    memmove(stage->peers + at + 1, stage->peers + at,
            (stage->peers_count++ - at) * sizeof(*stage->peers));
    stage->peers[at] = (struct pipeline_peer){.node = node, .lost_ms = UINT64_MAX};
    return &stage->peers[at];
}

/* Returns the share of its time that the sender waits for the peer. */
static uint64_t read_receiver(struct pipeline_peer *peer, struct json_object *row)
{
    uint64_t percent = MIN(json_number(row, "wait_percent"), 100);
    uint64_t lost = MIN(json_number(row, "lost_messages"), INT64_MAX - peer->lost_messages);

    if (lost > 0) {
        peer->lost_messages += lost;
        peer->lost_ms = MIN(peer->lost_ms, json_number(row, "lost_ms"));
    } else {
        peer->has_sender = true;
        peer->awaited_percent = MAX(peer->awaited_percent, percent);
    }
    return percent;
}

void pipeline_peers_read(struct pipeline_view *view, struct pipeline_stage *stage,
        const struct pipeline_node *node, struct json_object *row)
{
    struct json_object *receivers = json_field(row, "receivers");
    struct json_object *own = json_field(row, "peer");
    struct pipeline_peer *peer;
    uint64_t waiting_percent = 0;

    for (size_t i = 0; i < json_count(receivers); i++) {
        struct json_object *receiver = json_item(receivers, i);
        uint64_t percent;
        uint64_t id;

        if (!bytes_to_u64(json_text(receiver, "node"), &id) ||
                (peer = peer_of(view, stage, id)) == NULL) {
            continue;
        }
        percent = read_receiver(peer, receiver);
        if (id != node->id) {
            waiting_percent = MAX(waiting_percent, percent);
        }
    }
    if (own == NULL || (peer = peer_of(view, stage, node->id)) == NULL) {
        return;
    }
    peer->is_attached = true;
    peer->wait = json_number(own, "wait");
    peer->is_leaving = json_flag(own, "is_leaving");
    peer->generation = node->generation;
    peer->sent = node->counters.records_in;
    peer->received = node->counters.records_out;
    peer->silent_ms = json_number(own, "silent_ms");
    peer->waiting_percent = waiting_percent;
}

/* --- the answer --- */

static enum peer_state state_of(const struct pipeline_peer *peer)
{
    if (peer->silent_ms >= PIPELINE_LONG_WAIT_MS || peer->wait == SHUFFLE_PEER_WAIT_OTHER_HANDLE) {
        return PEER_UNRESPONSIVE;
    }
    if (peer->waiting_percent >= SLOW_PERCENT) {
        return PEER_WAITING;
    }
    if (peer->awaited_percent >= SLOW_PERCENT) {
        return PEER_SLOW;
    }
    if (!peer->is_attached) {
        return peer->has_sender ? PEER_UNKNOWN : PEER_GONE;
    }
    return peer->is_leaving ? PEER_LEAVING : PEER_RUNNING;
}

static void add_note(
        struct json_object *row, const struct node *n, const struct pipeline_peer *peer)
{
    struct error note = {.text = ""};
    char named[sizeof(note)];
    char count[FORMAT_TEXT_BYTES];
    char time[FORMAT_TEXT_BYTES];

    if (peer->wait == SHUFFLE_PEER_WAIT_OTHER_HANDLE) {
        (void)error_set(
                &note, 0, "the peer on node %" PRIu64 " " SHUFFLE_OTHER_HANDLE_TEXT, peer->node);
    } else if (state_of(peer) == PEER_UNRESPONSIVE) {
        (void)error_set(&note, 0, "the peer on node %" PRIu64 " has not read its messages for %s",
                peer->node, format_ms(peer->silent_ms, time));
    } else if (state_of(peer) == PEER_SLOW) {
        (void)error_set(&note, 0,
                "the peer on node %" PRIu64 " is slow, and a sender waits for it %" PRIu64
                "%% of the time",
                peer->node, peer->awaited_percent);
    } else if (peer->lost_messages > 0) {
        (void)error_set(&note, 0,
                "the peer on node %" PRIu64 " has lost %s of its messages, most recently %s ago",
                peer->node, format_count(peer->lost_messages, count),
                format_ms(peer->lost_ms, time));
    } else {
        json_add(row, "note", NULL);
        return;
    }
    json_add_bytes(row, "note",
            node_named_text(n, peer->node, bytes_text(note.text), writer_of(named, sizeof(named))));
}

static void add_peer(
        struct json_object *row, const struct node *n, const struct pipeline_peer *peer)
{
    struct bytes name = pipeline_cut_text(node_value_of(n, peer->node, NODE_NAME_KEY));

    json_add_digits(row, "node", peer->node);
    json_add_bytes_or_null(row, "name", bytes_is_utf8(name) ? name : bytes_text(""));
    json_add_digits_or_null(row, "generation", peer->generation);
    json_add_text(row, "state", state_names[state_of(peer)]);
    json_add_number_or_null(row, "records_in", peer->is_attached, peer->sent);
    json_add_number_or_null(row, "records_out", peer->is_attached, peer->received);
    json_add_number(row, "wait_percent", peer->awaited_percent);
    json_add_number(row, "lost_messages", peer->lost_messages);
    json_add_number_or_null(row, "lost_ms", peer->lost_messages > 0, peer->lost_ms);
    add_note(row, n, peer);
}

size_t pipeline_peers_answer(struct json_object *rows, const struct node *n,
        const struct pipeline_stage *stage, size_t limit)
{
    for (size_t state = 0; state < COUNT_OF(state_names); state++) {
        for (size_t i = 0; i < stage->peers_count; i++) {
            if (state_of(&stage->peers[i]) == state && json_count(rows) < limit) {
                add_peer(json_append_object(rows), n, &stage->peers[i]);
            }
        }
    }
    return stage->peers_count - json_count(rows);
}
