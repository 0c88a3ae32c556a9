/* Connects the checkpoint core to gossip, the connection pool and the streams. This file passes
 * their events to the core, and performs the core's actions. */
#include "node/core/node_internal.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "node/admission/handover.h"
#include "node/core/cluster/cluster_keys.h"
#include "node/core/cluster/member_view.h"
#include "node/core/cluster/named_text.h"
#include "node/core/requests/events.h"
#include "node/core/requests/remote.h"
#include "node/core/requests/request.h"
#include "shuffle/alignment/rotate.h"
#include "shuffle/link/info.h"

/* The kinds of checkpoint records that members exchange. A kind is both the kind of a CONTROL frame
 * and an index into KEYS, which names the KV entry that carries the same record. */
enum {
    EPOCH_FLOOR = 0, /* This record is only published as a KV entry. */
    KEYS_COUNT = SHUFFLE_CONTROL_ACK + 1,
};

static const char *const KEYS[KEYS_COUNT] = {
        [EPOCH_FLOOR] = NODE_EPOCH_FLOOR_KEY,
        [SHUFFLE_CONTROL_ANNOUNCEMENT] = NODE_ANNOUNCEMENT_KEY,
        [SHUFFLE_CONTROL_ACK] = NODE_ACK_KEY,
};

static_assert((int)CHECKPOINT_TEXT_BYTES <= (int)GOSSIP_PUBLISHED_MAX_BYTES,
        "every announcement can be published");

void node_checkpoint_init(struct node *n)
{
    struct checkpoint_options options = n->options.checkpoint;

    options.id = n->options.id;
    options.conditions = n->streams.options.conditions;
    options.generation = n->options.generation;
    checkpoint_init(&n->checkpoint, &options, node_now_us(n));
    for (size_t i = 0; i < n->options.decisions_count; i++) {
        checkpoint_restore(&n->checkpoint, &n->options.decisions[i]);
    }
}

/* --- gossip --- */

/* Passes a record to the checkpoint core. `version` is the version of the KV entry that carried the
 * record, or 0 if it arrived in a frame. */
static void receive_record(
        struct node *n, uint64_t from, uint64_t version, unsigned kind, struct bytes text)
{
    struct checkpoint *c = &n->checkpoint;
    uint64_t now_us = node_now_us(n);
    struct control_announcement announcement;
    struct control_request request;
    struct control_ack ack;
    uint64_t epoch;

    if (kind == EPOCH_FLOOR && bytes_to_u64(text, &epoch)) {
        checkpoint_report_epoch_floor(c, now_us, from, epoch);
    } else if (kind == SHUFFLE_CONTROL_ANNOUNCEMENT &&
               control_read_announcement(&n->parse[NODE_PARSE_CONTROL], text, &announcement)) {
        checkpoint_on_announcement(c, now_us, from, version, &announcement);
    } else if (kind == SHUFFLE_CONTROL_ACK &&
               control_read_ack(&n->parse[NODE_PARSE_CONTROL], text, &ack)) {
        checkpoint_on_ack(c, now_us, from, version, &ack);
    } else if (kind == SHUFFLE_CONTROL_REQUEST &&
               control_read_request(&n->parse[NODE_PARSE_CONTROL], text, &request)) {
        checkpoint_on_request(c, now_us, from, &request);
    } else {
        node_count_invalid_control(n);
    }
}

void node_checkpoint_read_entry(
        struct node *n, const struct gossip_member *m, const struct kv_entry *e)
{
    unsigned kind = 0;
    uint64_t id;

    while (kind < KEYS_COUNT && !bytes_equal_text(e->node.key, KEYS[kind])) {
        kind++;
    }
    if (kind == KEYS_COUNT || m->is_self || e->status == KV_DELETE ||
            !gossip_member_node_id(m, &id) || node_member(n, id) != m) {
        return;
    }
    /* The core must know whether the member speaks Weft before it sees the record. */
    (void)node_flush_member_changes(n);
    receive_record(n, id, e->version, kind, e->value);
}

void node_checkpoint_read_entries(struct node *n, const struct gossip_member *m)
{
    for (size_t i = 0; i < KEYS_COUNT; i++) {
        const struct kv_entry *e = kv_state_get(&m->state, bytes_text(KEYS[i]));

        if (e != NULL && kv_state_is_reported(&m->state, e)) {
            node_checkpoint_read_entry(n, m, e);
        }
    }
}

/* --- links and streams --- */

void node_receive_control(struct node *n, const struct shuffle_pool_action *action)
{
    struct shuffle_wire_control control;

    if (!shuffle_wire_decode(SHUFFLE_TAG_CONTROL, action->payload, &control)) {
        shuffle_pool_reject(&n->pool, n->now_ms, action->link);
    } else if (control.kind == SHUFFLE_CONTROL_KEYS) {
        node_receive_key_order(n, action, control.text);
    } else if (control.kind == SHUFFLE_CONTROL_COMMIT) {
        node_receive_commit(n, action->node, control.text);
    } else if (control.kind == SHUFFLE_CONTROL_PLACING) {
        node_receive_placement(n, action->node, control.text);
    } else if (control.kind == SHUFFLE_CONTROL_ASK_INFO) {
        node_answer_query(n, action->node, control.text);
    } else if (control.kind == SHUFFLE_CONTROL_INFO) {
        node_receive_query_answer(n, action->node, control.text);
    } else if (control.kind == SHUFFLE_CONTROL_HANDOVER) {
        node_handover_receive(n, action->node, control.text);
    } else if (control.kind < SHUFFLE_CONTROL_ANNOUNCEMENT ||
               /* This kind of message belongs to a later release. */
               control.kind > SHUFFLE_CONTROL_REQUEST) {
        shuffle_pool_count_unused(&n->pool, action->link);
    } else {
        receive_record(n, action->node, 0, control.kind, control.text);
    }
}

/* Reports the stages whose placement is out of date. A placement must not include the sinks of
 * suspended nodes, nor this node's sinks once it is shutting down. */
void node_update_rotation(struct node *n)
{
    const struct checkpoint *c = &n->checkpoint;
    uint64_t suspended[CHECKPOINT_NAMED_MAX];
    struct shuffle_excluded excluded = {.nodes = suspended, .has_self = n->is_stopping};
    struct bytes stages[SHUFFLE_STAGES_MAX];
    size_t count;
    uint64_t due;

    for (size_t i = 0; i < c->peers_count && excluded.count < CHECKPOINT_NAMED_MAX; i++) {
        if (c->peers[i].is_suspended) {
            suspended[excluded.count++] = c->peers[i].facts.id;
        }
    }
    count = shuffle_rotate_find_stale_stages(
            &n->streams, &excluded, stages, SHUFFLE_STAGES_MAX, &due);
    checkpoint_set_stages_to_rotate(&n->checkpoint, node_now_us(n), stages, count);
    checkpoint_rotate_soon(&n->checkpoint, node_now_us(n), due);
}

static bool has_connection_from(const struct node *n, uint64_t id)
{
    struct shuffle_info row;

    for (size_t i = 0; shuffle_info_at(&n->pool, i, &row); i++) {
        if (row.id == id && !row.outgoing) {
            return true;
        }
    }
    return false;
}

/* Adds a note for each blocking node that has not connected to this node. A firewall may pass
 * gossip but drop TCP, which would explain the missing barrier. Notes that do not fit are
 * omitted. */
static void add_unconnected(struct node *n, struct shuffle_cut_blockers *blockers)
{
    char address[ADDR_TEXT_BYTES];

    for (size_t i = 0; i < blockers->nodes_count; i++) {
        char name[NODE_PEER_BYTES];
        size_t size = strlen(blockers->text);
        size_t room = sizeof(blockers->text) - size;

        if (blockers->nodes[i] != n->options.id && !has_connection_from(n, blockers->nodes[i]) &&
                (size_t)snprintf(blockers->text + size, room,
                        "; %s has not connected to this node at %s",
                        node_peer_text(n, blockers->nodes[i], name),
                        addr_format(&n->shuffle_addr, address)) >= room) {
            blockers->text[size] = '\0';
        }
    }
}

/* Tells the checkpoint core what the current cut is waiting for. */
static void report_blockers(struct node *n)
{
    struct shuffle_cut_blockers blockers;

    shuffle_streams_list_cut_blockers(&n->streams, &blockers);
    add_unconnected(n, &blockers);
    checkpoint_report_blockers(&n->checkpoint, node_now_us(n), &blockers);
}

/* --- actions --- */

static void send_control(struct node *n, const struct checkpoint_action *action)
{
    struct error err = {.text = ""};

    if (shuffle_pool_control(&n->pool, n->now_ms, action->peer, action->kind,
                bytes_text(action->text), &err) != 0) {
        checkpoint_on_unreachable(&n->checkpoint, node_now_us(n), action->peer, err.text);
    }
}

static void log_suspension(struct node *n, const struct checkpoint_action *action)
{
    char name[NODE_PEER_BYTES];

    (void)node_name_suffix(n, action->peer, name);
    if (action->on) {
        node_log(n, LOG_WARN,
                "node %" PRIu64
                "%s is suspended from checkpoints, because it made the last ones fail",
                action->peer, name);
    } else {
        node_log(n, LOG_INFO, "node %" PRIu64 "%s is taking part in checkpoints again",
                action->peer, name);
    }
}

static void perform_action(struct node *n, const struct checkpoint_action *action)
{
    switch (action->type) {
    case CHECKPOINT_PUBLISH:
        node_publish(n, KEYS[SHUFFLE_CONTROL_ANNOUNCEMENT], action->text);
        break;
    case CHECKPOINT_PUBLISH_ACK:
        if (action->text[0] == '\0') {
            node_unpublish(n, KEYS[SHUFFLE_CONTROL_ACK]);
        } else {
            node_publish(n, KEYS[SHUFFLE_CONTROL_ACK], action->text);
        }
        break;
    case CHECKPOINT_CONTROL:
        send_control(n, action);
        break;
    case CHECKPOINT_CUT:
        shuffle_streams_begin_checkpoint_cut(&n->streams, n->now_ms, &action->order);
        break;
    case CHECKPOINT_OUTCOME:
        shuffle_streams_apply_checkpoint_outcome(&n->streams, n->now_ms, &action->outcome);
        node_event_checkpoint(n, &action->outcome);
        break;
    case CHECKPOINT_STORE_DECISION:
        node_queue_action(n,
                &(struct node_action){.type = NODE_STORE_DECISION, .decision = action->decision});
        break;
    case CHECKPOINT_RESERVE_EPOCHS:
        node_queue_action(
                n, &(struct node_action){.type = NODE_STORE_RESERVATION, .epoch = action->epoch});
        break;
    case CHECKPOINT_ANSWER:
        node_answer_barrier(n, action);
        break;
    case CHECKPOINT_SUSPENDED:
        log_suspension(n, action);
        node_event_member(n, node_member(n, action->peer));
        node_note_placement_changed(n);
        break;
    case CHECKPOINT_DRAINED:
        node_begin_draining(n);
        break;
    case CHECKPOINT_UNFENCED:
        shuffle_streams_set_fenced(&n->streams, n->now_ms, false);
        if (n->state == NODE_ACTIVE) {
            node_attach_waiting(n);
        }
        break;
    case CHECKPOINT_DECLARED_DEAD:
        node_rejoin(n);
        break;
    case CHECKPOINT_LOG:
        node_log(n, action->is_warning ? LOG_WARN : LOG_INFO, "%s", action->text);
        break;
    }
}

bool node_advance_checkpoint(struct node *n)
{
    struct checkpoint_action action;

    if (n->checkpoint.participant.needs_blockers) {
        report_blockers(n);
    }
    if (!checkpoint_next(&n->checkpoint, &action)) {
        node_check_leader(n);
        return false;
    }
    perform_action(n, &action);
    return true;
}
