#include "node/core/requests/events.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/core/report/metrics.h"
#include "node/core/report/report_json.h"
#include "node/core/requests/answer.h"

enum {
    BACKLOG_BYTES = 1024 * 1024, /* A client with more unread events than this is disconnected. */
};

static bool is_listening(const struct local_client *c)
{
    return c->role == LOCAL_CALLER && c->wait == LOCAL_WAIT_EVENTS;
}

static bool has_listener(const struct node *n)
{
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        if (is_listening(&n->local.clients[i])) {
            return true;
        }
    }
    return false;
}

/* Sends {KIND: REPORT}, and frees the report. */
static void send_event(struct node *n, const char *kind, char *report)
{
    size_t size = strlen(kind) + strlen(report) + sizeof("{\"\":}");
    char *event = malloc(size);

    assert(event != NULL);
    (void)snprintf(event, size, "{\"%s\":%s}", kind, report);
    report_free(report);
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_client *c = &n->local.clients[i];

        if (!is_listening(c)) {
            continue;
        }
        if (c->out.queued_bytes > BACKLOG_BYTES) {
            local_disconnect(&n->local, i);
        } else {
            node_answer(n, i, c->wait_call, 0, false, event);
        }
    }
    free(event);
}

void node_event_member(struct node *n, const struct gossip_member *m)
{
    if (m != NULL && has_listener(n) &&
            gossip_members_newest(&n->gossip.members, m->id.node_id) == m) {
        send_event(n, "member", report_member(n, m));
    }
}

void node_event_kv_entry(struct node *n, const struct report_kv_entry *entry)
{
    if (has_listener(n)) {
        send_event(n, "key", report_kv_entry(entry));
    }
}

void node_event_checkpoint(struct node *n, const struct shuffle_cut_outcome *outcome)
{
    const struct checkpoint_history *log = checkpoint_history(&n->checkpoint);

    for (size_t age = 0; age < log->count; age++) {
        const struct checkpoint_entry *entry = checkpoint_history_at(log, age);

        if (!entry->is_running && entry->epoch == outcome->epoch) {
            node_count_checkpoint(n, entry);
            if (has_listener(n)) {
                send_event(n, "checkpoint", report_checkpoint(n, entry));
            }
            return;
        }
    }
}
