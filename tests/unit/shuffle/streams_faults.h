/* Faults of the streams of streams_harness.h, and what must hold after them, for the random
 * tests and the fuzz target. */
#pragma once

#include "tests/choices.h"
#include "tests/unit/shuffle/streams_cuts.h"

enum {
    H_STAGES = 2,
};

typedef void h_fault(struct harness *h, struct choices c);

static inline const char *h_stage(uint64_t index)
{
    return index == 0 ? "words" : "lines";
}

/* True if the client is an attached sink of the stage. */
static inline bool h_has_sink(
        const struct harness *h, size_t node, const char *stage)
{
    for (size_t c = 0; c < h->clients_count; c++) {
        const struct h_client *client = &h->clients[c];

        if (client->attached && client->is_sink && client->node == node &&
                strcmp(client->stage, stage) == 0) {
            return true;
        }
    }
    return false;
}

/* ---- clients ---- */

static inline size_t h_any_pace(struct choices c)
{
    static const size_t paces[] = {0, 1, 7, 100, 1000, SIZE_MAX};

    return paces[choose(c, 6)];
}

/* Attaches a sink that waits for so many `sources`, or a source of so many `records`. */
static inline void h_add_client(
        struct harness *h, struct choices c, uint32_t sources, uint64_t records)
{
    size_t node = choose(c, h->nodes_count);
    const char *stage = h_stage(choose(c, H_STAGES));
    bool is_sink = choose(c, 2) == 1;
    size_t client;

    if (!h->nodes[node].alive || h->clients_count >= H_CLIENTS_MAX - 2 ||
            h->nodes[node].st.drain_at_ms != 0 ||
            (is_sink && h_has_sink(h, node, stage))) {
        return;
    }
    if (is_sink) {
        client = h_recv(h, node, stage, sources);
    } else {
        client = h_send(h, node, stage, 1 + (uint32_t)choose(c, 2), records);
        h->clients[client].record_bytes = 20 + choose(c, 300);
    }
    h->clients[client].pace = h_any_pace(c);
}

/* A client closes its socket, or sends FAIL as on Ctrl-C. */
static inline void h_end_client(struct harness *h, struct choices c)
{
    static const struct shuffle_wire_fail gives_up = {
            .code = SHUFFLE_FAIL_SOURCE_LOST};
    size_t client;

    if (h->clients_count == 0) {
        return;
    }
    client = choose(c, h->clients_count);
    if (choose(c, 2) == 1 || !h->clients[client].attached) {
        h_leave(h, client);
        return;
    }
    h_client_frame(h, &h->clients[client], SHUFFLE_TAG_FAIL,
            encoded(SHUFFLE_TAG_FAIL, &gives_up));
    h_drain(h, h->clients[client].node);
}

static inline void h_change_pace(struct harness *h, struct choices c)
{
    if (h->clients_count > 0) {
        size_t client = choose(c, h->clients_count);

        h->clients[client].pace = h_any_pace(c);
    }
}

/* ---- links and nodes ---- */

static inline void h_disturb_link(struct harness *h, struct choices c)
{
    size_t from = choose(c, h->nodes_count);
    size_t to = choose(c, h->nodes_count);
    struct h_link *link = &h->links[from][to];

    switch (choose(c, 3)) {
    case 0:
        h_link_gone(h, from, to);
        break;
    case 1:
        link->frozen = !link->frozen;
        break;
    case 2:
        link->blocked = !link->blocked;
        break;
    }
}

/* A node drains, or dies, or both. At most one is dead at a time. */
static inline void h_disturb_node(struct harness *h, struct choices c)
{
    size_t n = choose(c, h->nodes_count);
    uint64_t how = choose(c, 8);

    for (size_t i = 0; i < h->nodes_count; i++) {
        if (!h->nodes[i].alive) {
            if (how % 2 == 1) {
                h->nodes[i].live = false;
            } else {
                h_start(h, i);
            }
            return;
        }
    }
    if (how == 0 || how == 7) {
        shuffle_streams_drain(
                &h->nodes[n].st, h->now_ms, h->now_ms + SHUFFLE_DRAIN_MS);
    }
    if (how % 2 == 1) {
        h_stop(h, n);
    }
}

/* ---- the end ---- */

/* Ends all faults: nodes that are dead or leave start again, and each stage has a sink. */
static inline void h_heal(struct harness *h)
{
    for (size_t a = 0; a < h->nodes_count; a++) {
        if (!h->nodes[a].alive || h->nodes[a].st.drain_at_ms != 0) {
            h_stop(h, a);
            h_start(h, a);
        }
        for (size_t b = 0; b < h->nodes_count; b++) {
            h->links[a][b].frozen = false;
            h->links[a][b].blocked = false;
        }
    }
    for (size_t c = 0; c < h->clients_count; c++) {
        h->clients[c].pace = SIZE_MAX;
    }
    for (size_t i = 0; i < H_STAGES; i++) {
        size_t n = 0;

        while (n < h->nodes_count && !h_has_sink(h, n, h_stage(i))) {
            n++;
        }
        if (n == h->nodes_count) {
            h_recv(h, 0, h_stage(i), 0);
        }
    }
}

/* The node's last report is true, whatever had happened. */
static inline void h_check_source(struct harness *h, size_t c)
{
    const struct h_client *client = &h->clients[c];
    uint64_t out = h_arrived_records(h, c);

    if (client->done) {
        assert_int_equal(client->fails, 0);
        assert_int_equal(out, client->total);
        assert_int_equal(h_rows_confirmed(client), client->total);
        return;
    }
    assert_true(out <= client->sent);
    if (client->fails > 0) {
        assert_true(h_rows_records(client) <= client->sent);
        assert_true(h_rows_confirmed(client) <= out);
        assert_int_equal(client->fail_taken, h_rows_confirmed(client));
    }
}

/* Checks the reports to all sources, which then leave. */
static inline void h_end_sources(struct harness *h)
{
    for (size_t c = 0; c < h->clients_count; c++) {
        const struct h_client *client = &h->clients[c];

        if (!client->is_sink) {
            h_check_source(h, c);
            /* Only a source that wants more sinks than there are still
             * waits. */
            assert_true(!client->attached || client->sent == 0);
            h_leave(h, c);
            h_drain(h, client->node);
        }
    }
}

/* After that time, no stream and no memory is left. A stream whose source has withdrawn it
 * while the link was down ends only when it expires. */
static inline void h_check_idle(struct harness *h, uint64_t ms)
{
    h_run(h, ms);
    for (size_t n = 0; n < h->nodes_count; n++) {
        const struct shuffle_instream *in =
                shuffle_instream_next(&h->nodes[n].st, NULL);

        if (in != NULL && in->link == 0 && in->received_records == 0) {
            h_run(h, 3 * h->nodes[n].st.options.connect_timeout_ms + 1100);
        }
        assert_null(h->nodes[n].st.sources);
        assert_int_equal(h->nodes[n].st.instreams_count, 0);
        assert_int_equal(h->nodes[n].budget.used_bytes, 0);
        assert_int_equal(shuffle_streams_parked_bytes(&h->nodes[n].st), 0);
    }
}
