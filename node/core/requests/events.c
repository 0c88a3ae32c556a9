#include "node/core/requests/events.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "node/core/cluster/member_view.h"
#include "node/core/requests/answer.h"
#include "node/monitor/answers/report_json.h"
#include "node/monitor/metrics/metrics.h"

enum {
    BACKLOG_BYTES = 1024 * 1024, /* A client with more unread events than this is disconnected. */
};

static bool has_listener(const struct node *n, enum local_wait wait)
{
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        if (node_is_waiting(n, i, wait)) {
            return true;
        }
    }
    return false;
}

/* Sends {KIND: REPORT}, and frees the report. */
static void send_event(struct node *n, const char *kind, char *report)
{
    size_t size = strlen(kind) + strlen(report) + sizeof("{\"\":}");
    char *event = xmalloc(size);

    (void)snprintf(event, size, "{\"%s\":%s}", kind, report);
    free(report);
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_client *c = &n->local.clients[i];

        if (!node_is_waiting(n, i, LOCAL_WAIT_EVENTS)) {
            continue;
        }
        if (c->out.queued_bytes > BACKLOG_BYTES) {
            local_disconnect(&n->local, i);
        } else {
            node_answer(n, i, c->wait_call, 0, false, bytes_text(event));
        }
    }
    free(event);
}

/* Returns a hash of the member's description, without its heartbeat and its counters. */
static uint64_t member_checksum(const struct node *n, const struct gossip_member *m)
{
    char addr[ADDR_TEXT_BYTES];
    const uint64_t parts[] = {m->id.generation, gossip_member_is_live(m),
            node_member_is_suspended(n, m), hash_xxh3(bytes_text(addr_format(&m->id.addr, addr))),
            hash_xxh3(node_member_value(m, NODE_NAME_KEY)),
            hash_xxh3(node_member_value(m, NODE_STATE_KEY)),
            hash_xxh3(node_member_value(m, NODE_VERSION_KEY)),
            hash_xxh3(node_member_value(m, NODE_SHUFFLE_ADDR_KEY))};

    return hash_words(parts, COUNT_OF(parts));
}

/* Records the member's description, and returns true if it differs from the previous event. */
static bool note_member(struct node *n, const struct gossip_member *m)
{
    const struct node_member_event event = {hash_xxh3(m->id.node_id), member_checksum(n, m)};
    struct node_events *events = &n->events;
    struct node_member_event *known =
            array_find_id(events->members, events->members_count, sizeof(event), event.name);

    if (known != NULL) {
        bool has_changed = known->checksum != event.checksum;

        *known = event;
        return has_changed;
    }
    if (events->members_count >= 2 * n->gossip.members.count) {
        events->members_count = 0; /* At least half of the rows describe removed members. */
    }
    *ARRAY_PUSH(events->members, events->members_count) = event;
    return true;
}

void node_members_watch(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    const struct gossip_member *m;
    size_t next = 0;

    (void)r;
    if (!node_begin_waiting(n, client, LOCAL_WAIT_MEMBER_CHANGES, call)) {
        return;
    }
    while ((m = node_next_member(n, &next)) != NULL) {
        node_send_update(n, client, report_member(n, m));
    }
}

void node_event_member(struct node *n, const struct gossip_member *m)
{
    if (!has_listener(n, LOCAL_WAIT_EVENTS) && !has_listener(n, LOCAL_WAIT_MEMBER_CHANGES)) {
        n->events.members_count = 0;
        return;
    }
    if (m == NULL || !node_member_is_newest(n, m) || !note_member(n, m)) {
        return;
    }
    send_event(n, "member", report_member(n, m));
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        if (node_is_waiting(n, i, LOCAL_WAIT_MEMBER_CHANGES)) {
            node_send_update(n, i, report_member(n, m));
        }
    }
}

void node_check_leader(struct node *n)
{
    uint64_t leader = n->checkpoint.leader;

    if (leader != n->events.leader) {
        n->events.leader = leader;
        send_event(n, "leader", report_leader(leader));
    }
}

void node_event_kv_entry(struct node *n, const struct report_kv_entry *entry)
{
    if (has_listener(n, LOCAL_WAIT_EVENTS)) {
        send_event(n, "key", report_kv_entry(entry));
    }
}

void node_event_checkpoint(struct node *n, const struct shuffle_cut_outcome *outcome)
{
    const struct checkpoint_history *log = &n->checkpoint.history;

    for (size_t age = 0; age < log->count; age++) {
        const struct checkpoint_entry *entry = checkpoint_history_at(log, age);

        if (!entry->is_running && entry->epoch == outcome->epoch) {
            node_count_checkpoint(n, entry);
            if (has_listener(n, LOCAL_WAIT_EVENTS)) {
                send_event(n, "checkpoint", report_checkpoint(n, entry));
            }
            return;
        }
    }
}
