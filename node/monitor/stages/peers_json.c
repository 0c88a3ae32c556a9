#include "node/monitor/stages/peers_json.h"

#include <inttypes.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/programs/crash_log.h"
#include "shuffle/data_path/network.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/data_path/stage.h"

#define PEER(member, kind) ROW_FIELD(monitor_peer, member, #member, kind)
#define PEER_AS(member, name, kind) ROW_FIELD(monitor_peer, member, name, kind)

static const char *const states[] = {"unresponsive", "blocking", "crashed", "slow", "unknown",
        "waiting", "running", "leaving", "gone", NULL};

/* In an answer, these fields stand between the peer's node and the note about it. */
static const struct row_field peer_fields[] = {
        {PEER(generation, ROW_ID), .uses = ROW_ANSWER},
        {PEER(state, ROW_WORD), .uses = ROW_ANSWER, .words = states},
        {PEER(records_in, ROW_NUMBER), .uses = ROW_ANSWER},
        {PEER(records_out, ROW_NUMBER), .uses = ROW_ANSWER},
        {PEER_AS(awaited_percent, "wait_percent", ROW_COUNT), .uses = ROW_ANSWER},
        {PEER(lost_messages, ROW_COUNT), .uses = ROW_ANSWER},
        {PEER(lost_ms, ROW_AGE), .uses = ROW_ANSWER},
        {PEER(taken_per_minute, ROW_NUMBER), .uses = ROW_SUMMARY | ROW_ANSWER},
        {PEER(alignment_ms, ROW_NUMBER), .uses = ROW_SUMMARY | ROW_ANSWER},
        {PEER_AS(crashed.crashes, "crashes", ROW_COUNT), .uses = ROW_ANSWER | ROW_CRASH},
        {PEER_AS(crashed.age_ms, "crashed_ms", ROW_AGE), .uses = ROW_ANSWER | ROW_CRASH},
        {PEER_AS(crashed.exit_code, "exit_code", ROW_CODE), .uses = ROW_ANSWER | ROW_CRASH},
        {PEER_AS(crashed.signal, "signal", ROW_CODE), .uses = ROW_ANSWER | ROW_CRASH},
        {PEER_AS(crashed.is_loop, "is_crash_loop", ROW_FLAG), .uses = ROW_CRASH},
        {PEER(is_leaving, ROW_FLAG), .uses = ROW_SUMMARY},
        {PEER(wait, ROW_COUNT), .uses = ROW_SUMMARY},
        {PEER(wait_ms, ROW_COUNT), .uses = ROW_SUMMARY},
        {PEER(awaited, ROW_ID), .uses = ROW_SUMMARY},
        {PEER(silent_ms, ROW_COUNT), .uses = ROW_SUMMARY},
        {PEER(read_ms, ROW_COUNT), .uses = ROW_SUMMARY},
        {PEER(quiet_ms, ROW_COUNT), .uses = ROW_SUMMARY},
        {PEER(alignments, ROW_COUNT), .uses = ROW_SUMMARY},
        {PEER(process, ROW_ID), .uses = ROW_SUMMARY},
        {.name = NULL},
};

/* --- the summary --- */

/* Appends the row of another peer to an array, which is created if necessary. */
static struct json_object *add_pair(struct json_object *object, const char *array, uint64_t node)
{
    struct json_object *row = json_append_row(object, array);

    json_add_digits(row, "node", node);
    return row;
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
    json_add_number(add_pair(row, "receivers", out->sink.node), "wait_percent",
            shuffle_pair_wait_percent(pair, n->now_ms, waiting_ms));
}

static void write_peer(struct json_object *row, const struct node *n,
        const struct shuffle_sink *sink, struct shuffle_process_sum *sum)
{
    const struct shuffle_sink_progress *p = &sink->progress;
    const struct shuffle_stage *stage = sink->stage;
    bool is_reading = n->now_ms < p->taken_ms + MONITOR_LONG_WAIT_MS;
    struct shuffle_process_progress process =
            shuffle_progress_of_process(&n->streams, sink, n->now_ms, sum);
    const struct monitor_peer peer = {.taken_per_minute = is_reading ? p->taken_per_minute : 0,
            .alignment_ms = p->alignment_ms,
            .is_leaving = shuffle_sink_is_departing(sink),
            .wait = shuffle_progress_wait(sink, n->now_ms),
            .wait_ms = n->now_ms - p->wait_began_ms,
            .awaited = p->latest.awaited,
            .silent_ms = shuffle_progress_silent_ms(sink, n->now_ms),
            .read_ms = n->now_ms - shuffle_progress_read_ms(sink),
            .quiet_ms = n->now_ms - MIN(process.moved_ms, process.worked_ms),
            .alignments = p->latest.alignments,
            .process = p->latest.process};

    rows_write(peer_fields, ROW_SUMMARY | ROW_ONLY_KNOWN, &peer, row);
    if (process.waits_in != NULL) {
        json_add_text(row, "waits_in", process.waits_in->name);
    }
    if (stage->last_read_ms != 0) {
        json_add_number(row, "last_read_ms", n->now_ms - stage->last_read_ms);
    }
    if (stage->last_alignment_ms != 0) {
        json_add_number(row, "last_alignment_ms", n->now_ms - stage->last_alignment_ms);
    }
    /* Waits for barriers concern peers to which this node may have no stream. */
    for (size_t i = 0; i < stage->pairs.count; i++) {
        uint64_t percent = shuffle_pair_wait_percent(stage->pairs.items[i], n->now_ms, 0);

        if (percent > 0) {
            json_add_number(
                    add_pair(row, "late", stage->pairs.items[i].node), "wait_percent", percent);
        }
    }
}

void monitor_peers_write(struct json_object *row, const struct node *n,
        const struct shuffle_stage *stage, struct shuffle_process_sum *sum)
{
    if (stage->sink != NULL && shuffle_sink_is_handle(stage->sink)) {
        write_peer(json_add_object(row, "peer"), n, stage->sink, sum);
    }
    for (const struct shuffle_source *s = stage->sources; s != NULL; s = s->next_of_stage) {
        if (s->is_handle && shuffle_source_is_established(s) && s->streams_count > 0) {
            write_stream(row, n, s->streams[0]);
        }
    }
    for (size_t i = 0; i < stage->pairs.count; i++) {
        const struct shuffle_pair *pair = &stage->pairs.items[i];

        if (pair->lost_messages > 0 && n->now_ms < pair->lost_ms + NODE_INCIDENT_MS) {
            struct json_object *receiver = add_pair(row, "receivers", pair->node);

            json_add_number(receiver, "lost_messages", pair->lost_messages);
            json_add_number(receiver, "lost_ms", n->now_ms - pair->lost_ms);
        }
    }
}

/* Finds or adds the peer whose node is in a field of the row. Returns NULL if there is none. */
static struct monitor_peer *peer_in(struct monitor_view *view, struct monitor_stage *stage,
        struct json_object *row, const char *field)
{
    uint64_t id = json_digits(row, field);

    return id == 0 ? NULL : monitor_peer_of(view, stage, id);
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

/* Keeps the smallest age that any peer of the stage has reported in this field. */
static void read_latest(uint64_t *age_ms, struct json_object *own, const char *field)
{
    if (json_field(own, field) != NULL) {
        *age_ms = MIN(*age_ms, json_number(own, field));
    }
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
    read_latest(&stage->last_read_ms, own, "last_read_ms");
    read_latest(&stage->last_alignment_ms, own, "last_alignment_ms");
    receiver = read_credit_wait(view, stage, row);
    if (json_number(own, "wait") == SHUFFLE_PEER_WAIT_BARRIER) {
        (void)peer_in(view, stage, own, "awaited"); /* An absent peer has no other report. */
    }
    peer = monitor_peer_of(view, stage, node->id);
    if (peer == NULL) {
        return;
    }
    (void)rows_read(peer_fields, ROW_SUMMARY, peer, own);
    peer->is_attached = true;
    peer->generation = node->generation;
    peer->records_in = node->counters.records_in;
    peer->records_out = node->counters.records_out;
    peer->taken_per_minute = row_known_or_zero(peer->taken_per_minute);
    peer->alignment_ms = peer->alignments > 0 ? peer->alignment_ms : ROW_UNKNOWN;
    peer->quiet_ms = MAX(peer->quiet_ms, json_number(own, "worked_ms"));
    peer->receiver = receiver;
    peer->waits_in = monitor_view_stage(view, json_text(own, "waits_in"));
    peer->waiting_percent = MAX(credit_percent, barrier_percent);
}

/* --- the answer --- */

/* Gossip may have forgotten the node of an incident. */
static struct bytes name_of(const struct node *n, uint64_t node)
{
    struct bytes name = monitor_cut_text(node_value_of(n, node, NODE_NAME_KEY));

    for (const struct node_program *p = n->programs.incidents.first; p != NULL; p = p->next) {
        if (name.size == 0 && p->node == node) {
            name = bytes_text(p->name);
        }
    }
    return name;
}

/* True for the earlier ids of a container that keeps crashing, whose latest row has the note. */
static bool is_superseded(const struct node *n, const struct monitor_peer *peer)
{
    for (const struct node_program *p = n->programs.incidents.first; p != NULL; p = p->next) {
        if (p->kind == NODE_INCIDENT_CRASH && p->node == peer->node) {
            return peer->state == PEER_GONE && peer->crashed.crashes == 0 && peer->late_ms == 0;
        }
    }
    return false;
}

static void describe_crashes(const struct node_crash_total *total, struct error *note)
{
    char count[FORMAT_TEXT_BYTES];
    char time[FORMAT_TEXT_BYTES];

    if (total->crashes == 1) {
        (void)error_set(note, 0, "crashed %s ago", format_ms(total->age_ms, time));
    } else {
        (void)error_set(note, 0, "has crashed %s times, most recently %s ago",
                format_count(total->crashes, count), format_ms(total->age_ms, time));
    }
    node_describe_ending(total->exit_code, total->signal, note);
}

/* Completes the sentence "the peer on node 2", unless there is nothing to report. */
static void describe(const struct monitor_peer *peer, struct error *note)
{
    char count[FORMAT_TEXT_BYTES];
    char time[FORMAT_TEXT_BYTES];

    if (peer->crashed.is_loop || peer->has_open_crash) {
        describe_crashes(&peer->crashed, note);
        if (peer->crashed.is_loop && peer->crashed.crashes == 1) {
            error_append(note, ", as did the peers before it");
        }
    } else if (peer->wait == SHUFFLE_PEER_WAIT_OTHER_HANDLE) {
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
    } else if (peer->crashed.crashes > 0) {
        describe_crashes(&peer->crashed, note);
    } else if (peer->crashed_sender != 0) {
        (void)error_set(note, 0, "has missed messages from the crashed peer on node %" PRIu64,
                peer->crashed_sender);
    } else if (peer->lost_messages > 0) {
        (void)error_set(note, 0, "has lost %s of its messages, most recently %s ago",
                format_count(peer->lost_messages, count), format_ms(peer->lost_ms, time));
    }
}

/* Begins a note with, for example, "the peer on node 2 (beta)". */
static void add_subject(struct error *note, const char *subject, uint64_t node, struct bytes name)
{
    if (name.size > 0 && name.size < NODE_PROGRAM_NAME_BYTES) {
        (void)error_prefix(note, 0, "(%.*s) ", (int)name.size, (const char *)name.data);
    }
    (void)error_prefix(note, 0, "the %s on node %" PRIu64 " ", subject, node);
}

void monitor_peer_note(const struct node *n, const struct monitor_peer *peer, struct error *note)
{
    note->text[0] = '\0';
    if (!is_superseded(n, peer)) {
        describe(peer, note);
    }
    if (note->text[0] != '\0') {
        add_subject(note, "peer", peer->node, name_of(n, peer->node));
    }
}

static void add_row(struct json_object *rows, const struct monitor_peer *peer, enum row_use use,
        struct bytes name, const char *note)
{
    struct json_object *row = json_append_object(rows);

    json_add_digits(row, "node", peer->node);
    json_add_bytes_or_null(row, "name", name);
    rows_write(peer_fields, use, peer, row);
    json_add_text_or_null(row, "note", note);
}

void monitor_peers_answer(struct json_object *rows, const struct node *n,
        const struct monitor_stage *stage, size_t limit)
{
    struct error note;

    for (size_t state = 0; states[state] != NULL; state++) {
        for (size_t i = 0; i < stage->peers_count; i++) {
            const struct monitor_peer *peer = &stage->peers[i];

            if (peer->state == state && json_count(rows) < limit) {
                monitor_peer_note(n, peer, &note);
                add_row(rows, peer, ROW_ANSWER, name_of(n, peer->node), note.text);
            }
        }
    }
}

void monitor_crashed_programs_answer(struct json_object *rows, const struct node *n)
{
    struct error note;

    for (struct node_program *p = node_incidents_of(n, ""); p != NULL; p = p->next_of_stage) {
        struct monitor_peer program = {.node = p->node, .crashed = node_sum_crashes(n, p)};

        if (program.crashed.crashes > 0) {
            describe_crashes(&program.crashed, &note);
            add_subject(&note, "program", p->node, bytes_text(p->name));
            add_row(rows, &program, ROW_CRASH, bytes_text(p->name), note.text);
        }
    }
}
