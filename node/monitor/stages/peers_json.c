#include "node/monitor/stages/peers_json.h"

#include <inttypes.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "node/core/cluster/member_view.h"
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
    if (n->now_ms < p->taken_ms + MONITOR_LONG_WAIT_MS) {
        json_add_number(row, "taken_per_minute", p->taken_per_minute);
    }
    json_add_digits(row, "awaited", p->latest.awaited);
    json_add_number(row, "wait_ms", n->now_ms - p->wait_began_ms);
    json_add_number(row, "alignments", p->latest.alignments);
    json_add_number(row, "alignment_ms", p->alignment_ms);
    json_add_digits(row, "process", p->latest.process);
    if (sink->stage->last_read_ms != 0) {
        json_add_number(row, "last_read_ms", n->now_ms - sink->stage->last_read_ms);
    }
    if (sink->stage->last_alignment_ms != 0) {
        json_add_number(row, "last_alignment_ms", n->now_ms - sink->stage->last_alignment_ms);
    }
}

/* Waits for barriers concern peers to which this node may have no stream. */
static void write_late_peers(
        struct json_object *rows, const struct node *n, const struct shuffle_pairs *pairs)
{
    for (size_t i = 0; i < pairs->count; i++) {
        uint64_t percent = shuffle_pair_wait_percent(pairs->items[i], n->now_ms, 0);

        if (percent > 0) {
            struct json_object *row = json_append_object(rows);

            json_add_digits(row, "node", pairs->items[i].node);
            json_add_number(row, "wait_percent", percent);
        }
    }
}

static void write_peer(
        struct json_object *peer, const struct node *n, const struct shuffle_sink *sink)
{
    struct shuffle_process_progress process =
            shuffle_progress_of_process(&n->streams, sink, n->now_ms);

    json_add_flag(peer, "is_leaving", shuffle_sink_is_departing(sink));
    json_add_number(peer, "wait", shuffle_progress_wait(sink, n->now_ms));
    json_add_number(peer, "silent_ms", shuffle_progress_silent_ms(sink, n->now_ms));
    json_add_number(peer, "read_ms", n->now_ms - shuffle_progress_read_ms(sink));
    json_add_number(peer, "quiet_ms", n->now_ms - process.moved_ms);
    json_add_number(peer, "worked_ms", n->now_ms - process.worked_ms);
    if (process.waits_in != NULL) {
        json_add_text(peer, "waits_in", process.waits_in->name);
    }
    write_progress(peer, n, sink);
    write_late_peers(json_add_array(peer, "late"), n, &sink->stage->pairs);
}

void monitor_peers_write(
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

/* Finds or adds the peer whose node is in a field of the row. Returns NULL if there is none. */
static struct monitor_peer *peer_in(struct monitor_view *view, struct monitor_stage *stage,
        struct json_object *row, const char *field)
{
    uint64_t id;

    if (!bytes_to_u64(json_text(row, field), &id) || id == 0) {
        return NULL;
    }
    return monitor_peer_of(view, stage, id);
}

/* Reads a node's waits and losses towards other peers. Returns the largest share of its time that
 * it waits for one of them. */
static uint64_t read_pairs(struct monitor_view *view, struct monitor_stage *stage, uint64_t node,
        struct json_object *rows, bool are_receivers)
{
    uint64_t waiting_percent = 0;

    for (size_t i = 0; i < json_count(rows); i++) {
        struct json_object *row = json_item(rows, i);
        struct monitor_peer *peer = peer_in(view, stage, row, "node");
        uint64_t percent = MIN(json_number(row, "wait_percent"), 100);
        uint64_t lost = json_number(row, "lost_messages");

        if (peer == NULL) {
            continue;
        }
        if (lost > 0) {
            peer->lost_messages += MIN(lost, INT64_MAX - peer->lost_messages);
            peer->lost_ms = MIN(peer->lost_ms, json_number(row, "lost_ms"));
            continue;
        }
        peer->has_sender |= are_receivers;
        peer->awaited_percent = MAX(peer->awaited_percent, percent);
        if (peer->node != node) {
            waiting_percent = MAX(waiting_percent, percent);
        }
    }
    return waiting_percent;
}

/* Notes the node's wait for credit. Returns the node of the awaited receiver, or 0. */
static uint64_t read_credit_wait(
        struct monitor_view *view, struct monitor_stage *stage, struct json_object *row)
{
    struct monitor_peer *receiver;

    if (json_number(row, "obstacle_code") != SHUFFLE_WAIT_SINK_NOT_READING ||
            (receiver = peer_in(view, stage, row, "obstacle_node")) == NULL) {
        return 0;
    }
    receiver->held_ms = MAX(receiver->held_ms, json_number(row, "obstacle_ms"));
    return receiver->node;
}

static void read_progress(struct monitor_peer *peer, struct json_object *own)
{
    peer->taken_per_minute = json_number(own, "taken_per_minute");
    peer->wait_ms = json_number(own, "wait_ms");
    peer->alignments = json_number(own, "alignments");
    peer->alignment_ms = json_number(own, "alignment_ms");
    (void)bytes_to_u64(json_text(own, "awaited"), &peer->awaited);
    peer->wait = json_number(own, "wait");
    peer->silent_ms = json_number(own, "silent_ms");
    peer->read_ms = json_number(own, "read_ms");
    peer->quiet_ms = MAX(json_number(own, "quiet_ms"), json_number(own, "worked_ms"));
    (void)bytes_to_u64(json_text(own, "process"), &peer->process);
}

void monitor_peers_read(struct monitor_view *view, struct monitor_stage *stage,
        const struct monitor_node *node, struct json_object *row)
{
    struct json_object *own = json_field(row, "peer");
    uint64_t credit_percent = read_pairs(view, stage, node->id, json_field(row, "receivers"), true);
    uint64_t barrier_percent = read_pairs(view, stage, node->id, json_field(own, "late"), false);
    struct monitor_peer *peer;
    uint64_t receiver;

    if (own == NULL) {
        return;
    }
    stage->last_read_ms = MIN(stage->last_read_ms, rows_read_optional(own, "last_read_ms"));
    stage->last_alignment_ms =
            MIN(stage->last_alignment_ms, rows_read_optional(own, "last_alignment_ms"));
    receiver = read_credit_wait(view, stage, row);
    if (json_number(own, "wait") == SHUFFLE_PEER_WAIT_BARRIER) {
        (void)peer_in(view, stage, own, "awaited"); /* An absent peer has no other report. */
    }
    peer = monitor_peer_of(view, stage, node->id);
    if (peer == NULL) {
        return;
    }
    peer->is_attached = true;
    peer->is_leaving = json_flag(own, "is_leaving");
    peer->generation = node->generation;
    peer->sent = node->counters.records_in;
    peer->received = node->counters.records_out;
    peer->receiver = receiver;
    peer->waits_in = monitor_view_stage(view, json_text(own, "waits_in"));
    peer->waiting_percent = MAX(credit_percent, barrier_percent);
    read_progress(peer, own);
}

/* --- the answer --- */

/* Gossip may have forgotten the node of an incident. */
static struct bytes name_of(const struct node *n, uint64_t node)
{
    struct bytes name = monitor_cut_text(node_value_of(n, node, NODE_NAME_KEY));

    for (size_t i = 0; i < n->incidents.count; i++) {
        if (name.size == 0 && n->incidents.items[i].node == node) {
            name = bytes_text(n->incidents.items[i].name);
        }
    }
    return name;
}

/* True for the earlier ids of a container that keeps crashing, whose latest row has the note. */
static bool is_superseded(const struct node *n, const struct monitor_peer *peer)
{
    for (size_t i = 0; i < n->incidents.count; i++) {
        if (n->incidents.items[i].kind == NODE_INCIDENT_CRASH &&
                n->incidents.items[i].node == peer->node) {
            return peer->state == PEER_GONE && peer->crashes == 0 && peer->late_ms == 0;
        }
    }
    return false;
}

void monitor_describe_crashes(const struct monitor_peer *peer, struct error *note)
{
    struct error ending = {.text = ""};
    char count[FORMAT_TEXT_BYTES];
    char time[FORMAT_TEXT_BYTES];

    if (peer->signal != 0) {
        (void)error_set(&ending, 0, " with signal %" PRIu64, peer->signal);
    } else if (peer->exit_code != 0) {
        (void)error_set(&ending, 0, " with exit code %" PRIu64, peer->exit_code);
    }
    (void)format_ms(peer->crashed_ms, time);
    if (peer->crashes == 1) {
        (void)error_set(note, 0, "crashed %s ago%s%s", time, ending.text,
                peer->is_crash_loop ? ", as did the peers before it" : "");
    } else {
        (void)error_set(note, 0, "has crashed %s times, most recently %s ago%s",
                format_count(peer->crashes, count), time, ending.text);
    }
}

/* Completes the sentence "the peer on node 2", unless there is nothing to report. */
static void describe(const struct monitor_peer *peer, struct error *note)
{
    char count[FORMAT_TEXT_BYTES];
    char time[FORMAT_TEXT_BYTES];

    if (peer->is_crash_loop || peer->has_open_crash) {
        monitor_describe_crashes(peer, note);
        return;
    }
    if (peer->wait == SHUFFLE_PEER_WAIT_OTHER_HANDLE) {
        (void)error_set(note, 0, SHUFFLE_OTHER_HANDLE_TEXT);
    } else if (peer->state == PEER_UNRESPONSIVE) {
        (void)error_set(
                note, 0, "has not read its messages for %s", format_ms(peer->silent_ms, time));
    } else if (peer->state == PEER_BLOCKING && shuffle_peer_owes_resume(peer->wait)) {
        (void)error_set(note, 0, "has not resumed its paused senders for %s",
                format_ms(peer->late_ms, time));
    } else if (peer->late_ms > 0) {
        (void)error_set(note, 0, "has kept an alignment waiting for its barrier for %s",
                format_ms(peer->late_ms, time));
    } else if (peer->state == PEER_WAITING && peer->wait == SHUFFLE_PEER_WAIT_PEERS &&
               !peer->is_wait_a_stall) {
        (void)error_set(note, 0, "has been waiting for %s until the stage has %s peers",
                format_ms(peer->wait_ms, time), format_count(peer->awaited, count));
    } else if (peer->state == PEER_SLOW && peer->awaited_percent >= MONITOR_SLOW_PERCENT) {
        (void)error_set(note, 0, "is slow, and a peer waits for it %" PRIu64 "%% of the time",
                peer->awaited_percent);
    } else if (peer->crashes > 0) {
        monitor_describe_crashes(peer, note);
    } else if (peer->crashed_sender != 0) {
        (void)error_set(note, 0, "has missed messages from the crashed peer on node %" PRIu64,
                peer->crashed_sender);
    } else if (peer->lost_messages > 0) {
        (void)error_set(note, 0, "has lost %s of its messages, most recently %s ago",
                format_count(peer->lost_messages, count), format_ms(peer->lost_ms, time));
    }
}

void monitor_peer_note(const struct node *n, const struct monitor_peer *peer, struct error *note)
{
    struct bytes name = name_of(n, peer->node);

    note->text[0] = '\0';
    if (!is_superseded(n, peer)) {
        describe(peer, note);
    }
    if (note->text[0] == '\0') {
        return;
    }
    if (name.size > 0 && name.size < NODE_INCIDENT_NAME_BYTES) {
        (void)error_prefix(note, 0, "(%.*s) ", (int)name.size, (const char *)name.data);
    }
    (void)error_prefix(note, 0, "the peer on node %" PRIu64 " ", peer->node);
}

static void add_peer(struct json_object *row, const struct node *n, const struct monitor_peer *peer)
{
    struct bytes name = name_of(n, peer->node);
    struct error note;

    json_add_digits(row, "node", peer->node);
    json_add_bytes_or_null(row, "name", name);
    json_add_digits_or_null(row, "generation", peer->generation);
    json_add_text(row, "state", state_names[peer->state]);
    json_add_number_or_null(row, "records_in", peer->is_attached, peer->sent);
    json_add_number_or_null(row, "records_out", peer->is_attached, peer->received);
    json_add_number(row, "wait_percent", peer->awaited_percent);
    json_add_number(row, "lost_messages", peer->lost_messages);
    json_add_number_or_null(row, "lost_ms", peer->lost_messages > 0, peer->lost_ms);
    json_add_number_or_null(row, "taken_per_minute", peer->is_attached, peer->taken_per_minute);
    json_add_number_or_null(row, "alignment_ms", peer->alignments > 0, peer->alignment_ms);
    json_add_number(row, "crashes", peer->crashes);
    json_add_number_or_null(row, "crashed_ms", peer->crashes > 0, peer->crashed_ms);
    json_add_number_or_null(row, "exit_code", peer->exit_code != 0, peer->exit_code);
    json_add_number_or_null(row, "signal", peer->signal != 0, peer->signal);
    monitor_peer_note(n, peer, &note);
    json_add_text_or_null(row, "note", note.text);
}

size_t monitor_peers_answer(struct json_object *rows, const struct node *n,
        const struct monitor_stage *stage, size_t limit)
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
