#include "node/monitor/pipeline/peers_json.h"

#include <inttypes.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/pipeline/peer_states.h"
#include "node/monitor/programs/incidents_json.h"
#include "shuffle/data_path/network.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/peers/progress.h"

static const char *const state_names[] = {"unresponsive", "blocking", "crashed", "slow", "unknown",
        "waiting", "running", "leaving", "gone"};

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
    uint64_t waiting_ms = 0;

    if (shuffle_network_path_of(&n->streams, out) == SHUFFLE_PATH_CLEAR) {
        waiting_ms = stopwatch_elapsed_ms(&out->no_credit, n->now_ms);
    }
    json_add_number(add_receiver(row, out->sink.node), "wait_percent",
            shuffle_pair_wait_percent(pair, n->now_ms, waiting_ms));
}

static void write_progress(
        struct json_object *row, const struct node *n, const struct shuffle_sink *sink)
{
    const struct shuffle_sink_progress *p = &sink->progress;

    json_add_number(row, "unread", sink->output.delivered_records - p->latest.taken);
    if (n->now_ms < p->taken_ms + PIPELINE_LONG_WAIT_MS) {
        json_add_number(row, "taken_per_minute", p->taken_per_minute);
    }
    json_add_digits(row, "awaited", p->latest.awaited);
    json_add_number(row, "wait_ms", n->now_ms - p->wait_began_ms);
    json_add_number(row, "alignments", p->latest.alignments);
    json_add_number(row, "alignment_ms", p->alignment_ms);
}

static void write_peer(
        struct json_object *peer, const struct node *n, const struct shuffle_sink *sink)
{
    json_add_flag(peer, "is_leaving", sink->departure != SHUFFLE_DEPARTURE_NONE);
    json_add_number(peer, "wait", shuffle_progress_wait(sink, n->now_ms));
    json_add_number(peer, "silent_ms", shuffle_progress_silent_ms(sink, n->now_ms));
    if (sink->progress.is_reported) {
        write_progress(peer, n, sink);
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

        if (pair->lost_messages > 0 && n->now_ms < pair->lost_ms + NODE_INCIDENT_MS) {
            struct json_object *receiver = add_receiver(row, pair->node);

            json_add_number(receiver, "lost_messages", pair->lost_messages);
            json_add_number(receiver, "lost_ms", n->now_ms - pair->lost_ms);
        }
    }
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
                (peer = pipeline_peer_of(view, stage, id)) == NULL) {
            continue;
        }
        percent = read_receiver(peer, receiver);
        if (id != node->id) {
            waiting_percent = MAX(waiting_percent, percent);
        }
    }
    if (own == NULL || (peer = pipeline_peer_of(view, stage, node->id)) == NULL) {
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
    peer->progress = (struct pipeline_progress){.unread = json_number(own, "unread"),
            .taken_per_minute = json_number(own, "taken_per_minute"),
            .wait_ms = json_number(own, "wait_ms"),
            .alignments = json_number(own, "alignments"),
            .alignment_ms = json_number(own, "alignment_ms")};
    peer->progress.is_known = bytes_to_u64(json_text(own, "awaited"), &peer->progress.awaited);
}

/* --- the answer --- */

/* Gossip may have forgotten the node of an incident. */
static struct bytes name_of(const struct node *n, uint64_t node)
{
    struct bytes name = pipeline_cut_text(node_value_of(n, node, NODE_NAME_KEY));

    for (size_t i = 0; i < n->incidents.count; i++) {
        if (name.size == 0 && n->incidents.items[i].node == node) {
            name = bytes_text(n->incidents.items[i].name);
        }
    }
    return bytes_is_utf8(name) ? name : bytes_text("");
}

/* True for the earlier ids of a container that keeps crashing, whose latest row has the note. */
static bool is_superseded(const struct node *n, const struct pipeline_peer *peer)
{
    for (size_t i = 0; i < n->incidents.count; i++) {
        if (n->incidents.items[i].is_crash && n->incidents.items[i].node == peer->node) {
            return peer->state == PEER_GONE;
        }
    }
    return false;
}

/* Completes the sentence "the peer on node 2", unless there is nothing to report. */
static void describe(const struct pipeline_peer *peer, struct error *note)
{
    char count[FORMAT_TEXT_BYTES];
    char time[FORMAT_TEXT_BYTES];

    if (peer->wait == SHUFFLE_PEER_WAIT_OTHER_HANDLE) {
        (void)error_set(note, 0, SHUFFLE_OTHER_HANDLE_TEXT);
    } else if (peer->state == PEER_UNRESPONSIVE) {
        (void)error_set(
                note, 0, "has not read its messages for %s", format_ms(peer->silent_ms, time));
    } else if (peer->state == PEER_BLOCKING && peer->wait == SHUFFLE_PEER_WAIT_RESUME) {
        (void)error_set(note, 0, "has not resumed its paused senders for %s",
                format_ms(peer->late_ms, time));
    } else if (peer->late_ms > 0) {
        (void)error_set(note, 0, "has kept an alignment waiting for its barrier for %s",
                format_ms(peer->late_ms, time));
    } else if (peer->crashes == 1) {
        (void)error_set(note, 0, "crashed %s ago", format_ms(peer->crashed_ms, time));
    } else if (peer->crashes > 1) {
        (void)error_set(note, 0, "has crashed %s times, most recently %s ago",
                format_count(peer->crashes, count), format_ms(peer->crashed_ms, time));
    } else if (peer->state == PEER_WAITING && peer->wait == SHUFFLE_PEER_WAIT_PEERS) {
        (void)error_set(note, 0, "has been waiting for %s until the stage has %s peers",
                format_ms(peer->progress.wait_ms, time),
                format_count(peer->progress.awaited, count));
    } else if (peer->state == PEER_SLOW) {
        (void)error_set(note, 0, "is slow, and a sender waits for it %" PRIu64 "%% of the time",
                peer->awaited_percent);
    } else if (peer->crashed_sender != 0) {
        (void)error_set(note, 0, "has missed messages from the crashed peer on node %" PRIu64,
                peer->crashed_sender);
    } else if (peer->lost_messages > 0) {
        (void)error_set(note, 0, "has lost %s of its messages, most recently %s ago",
                format_count(peer->lost_messages, count), format_ms(peer->lost_ms, time));
    }
}

static void add_note(
        struct json_object *row, const struct node *n, const struct pipeline_peer *peer)
{
    struct bytes name = name_of(n, peer->node);
    struct error note = {.text = ""};

    describe(peer, &note);
    if (note.text[0] == '\0' || is_superseded(n, peer)) {
        json_add(row, "note", NULL);
        return;
    }
    if (name.size > 0 && name.size < NODE_INCIDENT_NAME_BYTES) {
        (void)error_prefix(&note, 0, "(%.*s) ", (int)name.size, (const char *)name.data);
    }
    (void)error_prefix(&note, 0, "the peer on node %" PRIu64 " ", peer->node);
    json_add_text(row, "note", note.text);
}

static void add_peer(
        struct json_object *row, const struct node *n, const struct pipeline_peer *peer)
{
    struct bytes name = name_of(n, peer->node);
    const struct pipeline_progress *p = &peer->progress;

    json_add_digits(row, "node", peer->node);
    json_add_bytes_or_null(row, "name", name);
    json_add_digits_or_null(row, "generation", peer->generation);
    json_add_text(row, "state", state_names[peer->state]);
    json_add_number_or_null(row, "records_in", peer->is_attached, peer->sent);
    json_add_number_or_null(row, "records_out", peer->is_attached, peer->received);
    json_add_number(row, "wait_percent", peer->awaited_percent);
    json_add_number(row, "lost_messages", peer->lost_messages);
    json_add_number_or_null(row, "lost_ms", peer->lost_messages > 0, peer->lost_ms);
    json_add_number_or_null(row, "taken_per_minute", p->is_known, p->taken_per_minute);
    json_add_number_or_null(row, "alignment_ms", p->alignments > 0, p->alignment_ms);
    json_add_number(row, "crashes", peer->crashes);
    json_add_number_or_null(row, "crashed_ms", peer->crashes > 0, peer->crashed_ms);
    add_note(row, n, peer);
}

size_t pipeline_peers_answer(struct json_object *rows, const struct node *n,
        const struct pipeline_stage *stage, size_t limit)
{
    for (size_t state = 0; state < COUNT_OF(state_names); state++) {
        for (size_t i = 0; i < stage->peers_count; i++) {
            if (stage->peers[i].state == state && json_count(rows) < limit) {
                add_peer(json_append_object(rows), n, &stage->peers[i]);
            }
        }
    }
    return stage->peers_count - json_count(rows);
}
