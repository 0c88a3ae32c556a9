#include "node/core/requests/pipeline.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "base/xmalloc.h"
#include "node/core/requests/answer.h"
#include "node/core/requests/remote.h"
#include "node/monitor/pipeline/answer_json.h"
#include "node/monitor/pipeline/complete.h"
#include "node/monitor/pipeline/summary_json.h"
#include "node/monitor/report/report_json.h"

struct query {
    uint64_t peer;
    uint64_t until_ms;
};

struct node_gathering {
    struct pipeline_view *view;
    uint64_t number; /* The number of all its queries. */
    size_t asked_count; /* The members of the view are asked in order. */
    struct query queries[NODE_GATHER_QUERIES_MAX]; /* The outstanding queries, oldest first. */
    size_t queries_count;
    node_gathered *done; /* NULL if only clients wait for the view. */
};

static void begin(struct node *n)
{
    struct node_gathering *g = xcalloc(1, sizeof(*g));
    char *own = pipeline_summary_write(n, SIZE_MAX);

    g->view = pipeline_view_new(n->now_ms);
    g->number = NODE_QUERY_SUMMARY | ++n->gatherings_count;
    (void)pipeline_summary_read(g->view, n->options.id, bytes_text(own));
    report_free(own);
    for (size_t i = 0; i < n->streams.members.count; i++) {
        const struct shuffle_member *m = &n->streams.members.items[i].facts;

        if (m->speaks_weft && pipeline_presence_of(n, g->view, m->id) == PIPELINE_SILENT) {
            pipeline_view_add_member(g->view, m->id);
        }
    }
    n->gathering = g;
}

void node_gathering_close(struct node *n)
{
    if (n->gathering != NULL) {
        pipeline_view_free(n->gathering->view);
        free(n->gathering);
        n->gathering = NULL;
    }
}

static char *report_unknown_stage(const struct pipeline_view *view, struct bytes name)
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
static void answer_client(struct node *n, uint32_t client, char **all)
{
    const struct pipeline_view *view = n->gathering->view;
    struct local_client *c = &n->local.clients[client];
    struct bytes name = bytes_of(c->wait_text, c->wait_text_bytes);
    const struct pipeline_stage *stage = pipeline_view_find(view, name);

    if (name.size == 0) {
        *all = *all != NULL ? *all : pipeline_answer(n, view, NULL);
        c->wait = LOCAL_WAIT_NONE;
        node_answer(n, client, c->wait_call, 0, true, *all);
    } else if (stage == NULL) {
        node_end_waiting(n, client, 1, report_unknown_stage(view, name));
    } else {
        node_end_waiting(n, client, 0, pipeline_answer(n, view, stage));
    }
}

static void finish(struct node *n)
{
    char *all = NULL;

    pipeline_complete(n->gathering->view, n);
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        if (node_is_waiting(n, i, LOCAL_WAIT_PIPELINE)) {
            answer_client(n, i, &all);
        }
    }
    report_free(all);
    if (n->gathering->done != NULL) {
        n->gathering->done(n, n->gathering->view);
    }
    node_gathering_close(n);
}

static void remove_query(struct node_gathering *g, size_t index)
{
    g->queries_count--;
    memmove(&g->queries[index], &g->queries[index + 1],
            (g->queries_count - index) * sizeof(g->queries[0]));
}

/* A member that cannot be reached is not waited for. */
static void ask_more(struct node *n, struct node_gathering *g)
{
    uint64_t until_ms = MIN(n->now_ms + NODE_GATHER_QUERY_MS, g->view->began_ms + NODE_GATHER_MS);
    char text[sizeof("18446744073709551615")];

    (void)snprintf(text, sizeof(text), "%" PRIu64, g->number);
    while (n->now_ms < until_ms && g->queries_count < NODE_GATHER_QUERIES_MAX &&
            g->asked_count < g->view->members_count) {
        uint64_t peer = g->view->members[g->asked_count++].id;

        if (shuffle_pool_control(&n->pool, n->now_ms, peer, SHUFFLE_CONTROL_ASK_INFO,
                    bytes_text(text), NULL) == 0) {
            g->queries[g->queries_count++] = (struct query){peer, until_ms};
        }
    }
}

void node_continue_gathering(struct node *n)
{
    struct node_gathering *g = n->gathering;

    if (g == NULL) {
        return;
    }
    while (g->queries_count > 0 && n->now_ms >= g->queries[0].until_ms) {
        remove_query(g, 0);
    }
    ask_more(n, g);
    if (g->queries_count == 0) {
        finish(n);
    }
}

uint64_t node_gathering_deadline_ms(const struct node *n)
{
    return n->gathering == NULL ? UINT64_MAX : n->gathering->queries[0].until_ms;
}

void node_receive_summary(struct node *n, uint64_t peer, uint64_t number, struct bytes text)
{
    struct node_gathering *g = n->gathering;

    for (size_t i = 0; g != NULL && number == g->number && i < g->queries_count; i++) {
        if (g->queries[i].peer == peer) {
            remove_query(g, i);
            pipeline_view_member(g->view, peer)->has_answered =
                    text.size <= NODE_QUERY_ANSWER_BYTES &&
                    pipeline_summary_read(g->view, peer, text);
            node_continue_gathering(n);
            return;
        }
    }
}

void node_gather(struct node *n, node_gathered *done)
{
    if (n->gathering == NULL) {
        begin(n);
    }
    n->gathering->done = done;
    node_continue_gathering(n);
}

void node_request_pipeline(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct local_client *c = &n->local.clients[client];

    if (r->stage.size > 0 && !shuffle_wire_is_stage(r->stage)) {
        node_answer_report(n, client, call, 2,
                report_error("the name of a stage must be 1 to 64 letters, digits, dots, dashes or "
                             "underscores"));
        return;
    }
    if (!node_begin_waiting(n, client, LOCAL_WAIT_PIPELINE, call)) {
        return;
    }
    memcpy(c->wait_text, r->stage.data, r->stage.size);
    c->wait_text_bytes = r->stage.size;
    if (n->gathering == NULL) {
        begin(n);
        node_continue_gathering(n);
    }
}
