#include "node/monitor/pipeline/gather.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "node/monitor/pipeline/complete.h"
#include "node/monitor/pipeline/summary_json.h"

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
    node_gathered *done[NODE_GATHER_PURPOSES]; /* NULL where the view is not needed. */
};

static void begin(struct node *n)
{
    struct node_gathering *g = xcalloc(1, sizeof(*g));
    char *own = pipeline_summary_write(n, SIZE_MAX);

    g->view = pipeline_view_new(n->now_ms);
    g->number = NODE_QUERY_SUMMARY | ++n->gatherings_count;
    (void)pipeline_summary_read(g->view, n->options.id, bytes_text(own));
    free(own);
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

static void finish(struct node *n)
{
    struct node_gathering *g = n->gathering;

    pipeline_complete(g->view, n);
    for (size_t i = 0; i < COUNT_OF(g->done); i++) {
        if (g->done[i] != NULL) {
            g->done[i](n, g->view);
        }
    }
    node_gathering_close(n);
}

static void remove_query(struct node_gathering *g, size_t index)
{
    array_remove(g->queries, &g->queries_count, index, 1, sizeof(*g->queries));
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

/* Gives up the oldest query, unless a full connection delays it and the gathering has time left. */
static void expire_query(const struct node *n, struct node_gathering *g)
{
    struct pipeline_member *member = pipeline_view_member(g->view, g->queries[0].peer);
    uint64_t end_ms = g->view->began_ms + NODE_GATHER_MS;

    remove_query(g, 0);
    member->is_congested =
            shuffle_streams_condition(&n->streams, member->id).answers == SHUFFLE_PATH_FULL;
    if (member->is_congested && n->now_ms < end_ms) {
        g->queries[g->queries_count++] = (struct query){member->id, end_ms};
    }
}

void node_continue_gathering(struct node *n)
{
    struct node_gathering *g = n->gathering;

    if (g == NULL) {
        return;
    }
    while (g->queries_count > 0 && n->now_ms >= g->queries[0].until_ms) {
        expire_query(n, g);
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

void node_gather(struct node *n, enum node_gather_purpose purpose, node_gathered *done)
{
    if (n->gathering != NULL) {
        n->gathering->done[purpose] = done;
        return;
    }
    begin(n);
    n->gathering->done[purpose] = done;
    node_continue_gathering(n);
}

void node_send_answer(struct node *n, uint64_t peer, uint64_t number, const char *json)
{
    size_t size = strlen(json) + sizeof("18446744073709551615 ");
    char *text = xmalloc(size);

    (void)snprintf(text, size, "%" PRIu64 " %s", number, json);
    (void)shuffle_pool_control(
            &n->pool, n->now_ms, peer, SHUFFLE_CONTROL_INFO, bytes_text(text), NULL);
    free(text);
}
