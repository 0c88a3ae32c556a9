#include "node/core/requests/remote.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/core/requests/answer.h"
#include "node/monitor/answers/report_json.h"
#include "node/monitor/health/health.h"
#include "node/monitor/stages/answer_json.h"
#include "node/monitor/stages/backlog_gossip_json.h"
#include "node/monitor/stages/gather.h"
#include "node/monitor/stages/summary_json.h"
#include "node/monitor/sampling/sampling.h"

enum {
    ANSWER_MS = 3000,
};

void node_query_member(struct node *n, uint32_t client, uint64_t peer)
{
    struct local_client *c = &n->local.clients[client];
    struct error err;
    char text[24];

    c->wait_number = ++n->last_query_number;
    c->wait_node = peer;
    c->wait_until_ms = n->now_ms + ANSWER_MS;
    (void)snprintf(text, sizeof(text), "%" PRIu64, n->last_query_number);
    if (shuffle_pool_control(
                &n->pool, n->now_ms, peer, SHUFFLE_CONTROL_ASK_INFO, bytes_text(text), &err) != 0) {
        (void)error_prefix(&err, ERR_IO, "cannot query node %" PRIu64 ": ", peer);
        node_end_waiting(n, client, 1, report_error(err.text));
    }
}

void node_answer_query(struct node *n, uint64_t peer, struct bytes question)
{
    uint64_t number;
    char *info;

    node_note_connected(n);
    if (!bytes_to_u64(question, &number)) {
        node_count_invalid_control(n);
        return;
    }
    info = number == 0                    ? report_state(n->state)
           : number >= NODE_QUERY_SUMMARY ? monitor_summary_write(n, NODE_QUERY_ANSWER_BYTES)
                                          : report_info(n);
    if (strlen(info) > NODE_QUERY_ANSWER_BYTES) {
        free(info);
        info = report_error("the answer is too large to forward; query that node directly");
    }
    node_send_answer(n, peer, number, info);
    free(info);
}

void node_receive_query_answer(struct node *n, uint64_t peer, struct bytes text)
{
    uint64_t number;

    if (!bytes_to_u64(bytes_cut(&text, ' '), &number)) {
        node_count_invalid_control(n);
        return;
    }
    node_note_connected(n);
    if (number == NODE_QUERY_SAMPLE) {
        node_receive_sample(n, text);
        return;
    }
    if (number >= NODE_QUERY_SUMMARY) {
        node_receive_summary(n, peer, number, text);
        return;
    }
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        struct local_client *c = &n->local.clients[i];

        if (node_is_waiting(n, i, LOCAL_WAIT_NODE) && c->wait_number == number &&
                c->wait_node == peer) {
            c->wait = LOCAL_WAIT_NONE;
            node_answer(n, i, c->wait_call, bytes_starts_with(text, bytes_text("{\"error\"")), true,
                    text);
        }
    }
}

static const char *explain_silence(const struct node *n, uint64_t peer)
{
    if (shuffle_streams_condition(&n->streams, peer).answers == SHUFFLE_PATH_FULL) {
        return "the connection with it is full, so the network was too slow";
    }
    return "it is busy or down";
}

void node_expire_queries(struct node *n)
{
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_client *c = &n->local.clients[i];
        struct error err;

        if (node_is_waiting(n, i, LOCAL_WAIT_NODE) && n->now_ms >= c->wait_until_ms) {
            (void)error_set(&err, ERR_IO, "node %" PRIu64 " did not answer: %s", c->wait_node,
                    explain_silence(n, c->wait_node));
            node_end_waiting(n, i, 1, report_error(err.text));
        }
    }
}

/* --- the request `pipeline` --- */

static char *report_unknown_stage(const struct monitor_view *view, struct bytes name)
{
    bool is_complete = !view->is_truncated;
    struct error err;

    for (size_t i = 0; i < view->members_count; i++) {
        is_complete &= view->members[i].has_answered;
    }
    (void)error_set(&err, ERR_NOT_FOUND, "there is no stage %.*s%s; weft stages lists the stages",
            (int)name.size, (const char *)name.data,
            is_complete ? "" : " in the part of the cluster that could be queried");
    return report_error(err.text);
}

/* The answer about all stages can be large, so `all` keeps it for the next client. */
static void answer_client(
        struct node *n, const struct monitor_view *view, uint32_t client, char **all)
{
    struct local_client *c = &n->local.clients[client];
    struct bytes name = bytes_of(c->wait_text, c->wait_text_bytes);
    const struct monitor_stage *stage = monitor_view_find(view, name);
    struct monitor_stage forgotten = {
            .is_exactly_once = true, .reported = monitor_sink_of(0, MONITOR_ANSWERED).report};

    /* A forgotten stage is not listed, but a script that asks for it by name finds it idle. */
    if (stage == NULL && shuffle_wire_is_stage(name) && node_has_forgotten_stage(n, NULL, name)) {
        memcpy(forgotten.name, name.data, name.size);
        stage = &forgotten;
    }
    if (name.size == 0) {
        *all = *all != NULL ? *all : monitor_answer(n, view, name, NULL);
        c->wait = LOCAL_WAIT_NONE;
        node_answer(n, client, c->wait_call, 0, true, bytes_text(*all));
    } else if (stage == NULL && monitor_view_find_group(view, name) == NULL) {
        node_end_waiting(n, client, 1, report_unknown_stage(view, name));
    } else {
        node_end_waiting(n, client, 0, monitor_answer(n, view, name, stage));
    }
}

static void answer_clients(struct node *n, const struct monitor_view *view)
{
    char *all = NULL;

    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        if (node_is_waiting(n, i, LOCAL_WAIT_PIPELINE)) {
            answer_client(n, view, i, &all);
        }
    }
    free(all);
}

void node_request_pipeline(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct local_client *c = &n->local.clients[client];

    if (r->stage.size > 0 && !node_check_requested_stage(n, client, call, r)) {
        return;
    }
    if (!node_begin_waiting(n, client, LOCAL_WAIT_PIPELINE, call)) {
        return;
    }
    memcpy(c->wait_text, r->stage.data, r->stage.size);
    c->wait_text_bytes = r->stage.size;
    node_gather(n, NODE_GATHER_FOR_CLIENTS, answer_clients);
}
