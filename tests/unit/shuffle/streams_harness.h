/* A few nodes' streams connected in memory, in virtual time. The harness
 * replaces everything around the streams core: the connection pool (links come
 * up, break and lose frames), gossip (a test decides when published facts
 * arrive), the local clients (a sender of numbered records, a receiver with a
 * pace, which echoes its MARKs), and the checkpoints' leader. It checks the
 * contract at every step: no stream exceeds its credit, no client gets a record
 * twice or out of order, and every core passes its own check. */
#pragma once

#include "tests/unit/shuffle/streams_clients.h"

/* ---- actions ---- */

static inline struct h_link *h_link_by(
        struct harness *h, size_t n, uint32_t number, size_t *other, bool *back)
{
    for (size_t i = 0; i < h->nodes_count; i++) {
        if (h->links[n][i].up && h->links[n][i].out == number) {
            *other = i;
            *back = false;
            return &h->links[n][i];
        }
        if (h->links[i][n].up && h->links[i][n].in == number) {
            *other = i;
            *back = true;
            return &h->links[i][n];
        }
    }
    return NULL;
}

/* A stream never sends more than it was granted. */
static inline void h_spend(struct h_node *node, struct bytes payload)
{
    struct shuffle_wire_data data;
    struct h_credit *credit;

    assert_true(shuffle_wire_decode(SHUFFLE_TAG_DATA, payload, &data));
    assert_true(data.stream < H_STREAMS_MAX);
    credit = &node->credits[data.stream];
    if (data.first < credit->next) {
        return; /* sent again on another link */
    }
    credit->next = data.first + 1;
    credit->sent += data.records.size;
    assert_true(credit->sent <= credit->limit);
    node->queued_bytes += data.records.size;
}

static inline void h_earn(struct h_node *node, uint32_t stream, uint64_t limit)
{
    assert_true(stream < H_STREAMS_MAX);
    assert_true(limit >= node->credits[stream].limit);
    node->credits[stream].limit = limit;
}

static inline void h_post(
        struct harness *h, size_t n, const struct shuffle_streams_action *a)
{
    struct h_frame *f;
    struct h_queue *q;
    size_t other;
    bool back;
    struct h_link *link = h_link_by(h, n, a->link, &other, &back);

    if (link == NULL) {
        block_free(a->block);
        return;
    }
    q = back ? &link->back : &link->ordered;
    if (!back && a->block == NULL && a->tag != SHUFFLE_TAG_OPEN &&
            a->tag != SHUFFLE_TAG_DATA && a->tag != SHUFFLE_TAG_FAIL) {
        q = &link->urgent;
    }
    h_push(q, a->block != NULL ? SHUFFLE_TAG_DATA : a->tag, a->payload,
            a->block);
    f = q->tail;
    if (f->tag == SHUFFLE_TAG_DATA) {
        h_spend(&h->nodes[n], h_payload(f));
    }
}

static inline void h_report_sent(
        struct h_node *node, uint64_t peer, uint64_t checkpoint, int code)
{
    assert_true(node->sent_count < H_BARRIERS_MAX);
    node->sent[node->sent_count++] = (struct h_sent){peer, checkpoint, code};
}

/* Sends a Barrier in the lane of MARK, if the link is up; else when it comes
 * up. */
static inline void h_send_barrier(
        struct harness *h, size_t n, const struct shuffle_streams_action *a)
{
    uint8_t payload[SHUFFLE_BARRIER_BYTES];
    struct writer w = writer_of(payload, sizeof(payload));
    struct h_link *link;

    shuffle_wire_encode(&w, SHUFFLE_TAG_BARRIER, &a->barrier);
    assert_true(a->peer >= 1 && a->peer <= h->nodes_count);
    link = &h->links[n][a->peer - 1];
    h->nodes[n].barriers++;
    if (link->up) {
        h_push(&link->urgent, SHUFFLE_TAG_BARRIER, writer_bytes(&w), NULL);
        h_report_sent(&h->nodes[n], a->peer, a->barrier.checkpoint, 0);
    } else {
        h_push(&link->pending, SHUFFLE_TAG_BARRIER, writer_bytes(&w), NULL);
        link->wanted = true;
    }
}

/* Barriers that waited for the link are sent, or fail with the connection
 * attempt. */
static inline void h_settle_barriers(
        struct harness *h, size_t from, size_t to, int code)
{
    struct h_link *link = &h->links[from][to];

    while (link->pending.head != NULL) {
        struct h_frame *f = h_pop(&link->pending);
        struct shuffle_wire_barrier barrier;

        assert_true(shuffle_wire_decode(
                SHUFFLE_TAG_BARRIER, h_payload(f), &barrier));
        h_report_sent(&h->nodes[from], to + 1, barrier.checkpoint, code);
        if (code == 0) {
            h_push(&link->urgent, SHUFFLE_TAG_BARRIER, h_payload(f), NULL);
        }
        h_free(f);
    }
}

/* Checks that each event arrives once and in order. */
static inline void h_note_cut(struct harness *h, struct h_node *node,
        const struct shuffle_streams_action *a)
{
    struct h_cut *cut = &node->cut;

    assert_int_equal(a->barrier.checkpoint, cut->checkpoint);
    assert_false(cut->has_failed || cut->is_written);
    switch (a->event) {
    case SHUFFLE_CUT_MARKED:
        assert_true(!cut->is_marked && cut->aligned_ms == 0);
        cut->is_marked = true;
        break;
    case SHUFFLE_CUT_ALIGNED:
        assert_true(cut->is_marked && cut->aligned_ms == 0);
        cut->aligned_ms = h->now_ms;
        break;
    case SHUFFLE_CUT_WRITTEN:
        assert_true(cut->aligned_ms != 0);
        cut->is_written = true;
        break;
    case SHUFFLE_CUT_FAILED:
        cut->has_failed = true;
        cut->failed_by = a->peer;
        assert_int_equal(a->text.data[a->text.size], 0);
        (void)snprintf(
                cut->text, sizeof(cut->text), "%s", (const char *)a->text.data);
        break;
    }
}

static inline void h_act(
        struct harness *h, size_t n, const struct shuffle_streams_action *a)
{
    struct h_client *client =
            a->client == 0 ? NULL : &h->clients[a->client - 1];

    switch (a->type) {
    case SHUFFLE_STREAMS_WANT:
        assert_true(a->peer >= 1 && a->peer <= h->nodes_count);
        h->links[n][a->peer - 1].wanted = true;
        break;
    case SHUFFLE_STREAMS_FRAME:
    case SHUFFLE_STREAMS_BLOCK:
        h_post(h, n, a);
        break;
    case SHUFFLE_STREAMS_CLIENT_FRAME:
        if (client->attached) {
            h_client_got(h, client, a->tag, a->payload);
        }
        break;
    case SHUFFLE_STREAMS_CLIENT_BLOCK:
        if (client->attached) {
            h_client_got(h, client, SHUFFLE_TAG_DATA,
                    bytes_skip(block_bytes(a->block), 5));
        }
        block_free(a->block);
        break;
    case SHUFFLE_STREAMS_CLIENT_READ:
        client->read_on = a->on;
        break;
    case SHUFFLE_STREAMS_CLIENT_SUMMARY:
        assert_true(a->rows_count <= H_NODES_MAX);
        client->rows_count = a->rows_count;
        for (size_t i = 0; i < a->rows_count; i++) {
            client->rows[i] = a->rows[i];
        }
        break;
    case SHUFFLE_STREAMS_CLIENT_CLOSE:
        client->closed = true;
        break;
    case SHUFFLE_STREAMS_PUBLISH_PLACE:
        h_publish_place(&h->nodes[n], a);
        break;
    case SHUFFLE_STREAMS_LINK_USED:
    case SHUFFLE_STREAMS_PUBLISH_SINKS:
    case SHUFFLE_STREAMS_LAMINAR:
    case SHUFFLE_STREAMS_LAMINAR_FLUSH:
    case SHUFFLE_STREAMS_LAMINAR_PAUSE:
    case SHUFFLE_STREAMS_LINK_HOLD:
        break;
    case SHUFFLE_STREAMS_BARRIER:
        h_send_barrier(h, n, a);
        break;
    case SHUFFLE_STREAMS_CUT:
        h_note_cut(h, &h->nodes[n], a);
        break;
    case SHUFFLE_STREAMS_PLACE:
        assert_true(false); /* `asks_for_placement` is off */
        break;
    case SHUFFLE_STREAMS_COMMIT_WRITTEN:
    case SHUFFLE_STREAMS_NAME_WANTED:
    case SHUFFLE_STREAMS_COMMIT_WANTED:
    case SHUFFLE_STREAMS_COMMIT_BLOCKED:
        assert_true(false); /* there is no committing sink */
        break;
    }
}

static inline void h_drain(struct harness *h, size_t n)
{
    struct shuffle_streams_action action;

    while (h->nodes[n].alive &&
            shuffle_streams_next(&h->nodes[n].st, &action)) {
        h_act(h, n, &action);
    }
    while (h->nodes[n].alive && h->nodes[n].sent_count > 0) {
        struct h_sent sent = h->nodes[n].sent[--h->nodes[n].sent_count];

        shuffle_streams_barrier_sent(&h->nodes[n].st, h->now_ms, sent.peer,
                sent.checkpoint, sent.code, "connection refused");
        h_drain(h, n);
    }
    if (h->nodes[n].alive) {
        shuffle_streams_check(&h->nodes[n].st);
    }
}

/* ---- time ---- */

static inline void h_connect(struct harness *h, size_t from, size_t to)
{
    struct h_link *link = &h->links[from][to];

    if (!link->wanted || !h->nodes[from].alive) {
        link->wanted = false;
        return;
    }
    link->wanted = false;
    if (link->up) {
        return;
    }
    if (link->blocked || !h->nodes[to].alive) {
        shuffle_streams_unreachable(&h->nodes[from].st, h->now_ms,
                h->nodes[to].id, "connection refused");
        h_settle_barriers(h, from, to, ERR_IO);
        h_drain(h, from);
        /* The pool retries while a stream wants the link. */
        link->wanted = true;
        return;
    }
    link->up = true;
    link->out = ++h->links_made;
    link->in = ++h->links_made;
    shuffle_streams_link_up(
            &h->nodes[to].st, h->now_ms, link->in, h->nodes[from].id, false);
    h_drain(h, to);
    shuffle_streams_link_up(
            &h->nodes[from].st, h->now_ms, link->out, h->nodes[to].id, true);
    h_drain(h, from);
    h_settle_barriers(h, from, to, 0);
    h_drain(h, from);
}

static inline void h_arrive(
        struct harness *h, size_t from, size_t to, struct h_frame *f, bool back)
{
    struct h_link *link = &h->links[from][to];
    struct bytes payload = h_payload(f);
    struct shuffle_wire_opened opened;
    struct shuffle_wire_grant grant;
    bool is_fine;

    if (f->tag == SHUFFLE_TAG_DATA) {
        h->nodes[from].queued_bytes -= payload.size - SHUFFLE_DATA_HEAD_BYTES;
    }
    if (back && f->tag == SHUFFLE_TAG_OPENED) {
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_OPENED, payload, &opened));
        if (opened.code == SHUFFLE_OPENED_OK) {
            h_earn(&h->nodes[from], opened.stream, opened.limit);
        }
    }
    if (back && f->tag == SHUFFLE_TAG_GRANT) {
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_GRANT, payload, &grant));
        h_earn(&h->nodes[from], grant.stream, grant.limit);
    }
    if (f->tag == SHUFFLE_TAG_BARRIER) {
        struct shuffle_wire_barrier barrier;

        assert_true(
                shuffle_wire_decode(SHUFFLE_TAG_BARRIER, payload, &barrier));
        shuffle_streams_barrier(&h->nodes[to].st, h->now_ms, link->in,
                h->nodes[from].id, true, &barrier);
        h_drain(h, to);
        is_fine = true;
    } else if (back) {
        is_fine = shuffle_streams_receive(&h->nodes[from].st, h->now_ms,
                link->out, h->nodes[to].id, f->tag, payload);
        h_drain(h, from);
    } else {
        is_fine = shuffle_streams_receive(&h->nodes[to].st, h->now_ms, link->in,
                h->nodes[from].id, f->tag, payload);
        h_drain(h, to);
    }
    assert_true(is_fine);
    h_free(f);
}

/* Moves one frame, urgent ones first, or a random one. */
static inline bool h_move_one(struct harness *h, size_t from, size_t to)
{
    struct h_link *link = &h->links[from][to];
    struct h_queue *q[3] = {&link->urgent, &link->ordered, &link->back};
    size_t first = h->is_random ? (size_t)prng_below(&h->prng, 3) : 0;

    if (link->frozen || !link->up) {
        return false;
    }
    for (size_t i = 0; i < 3; i++) {
        size_t at = (first + i) % 3;

        if (q[at]->head != NULL) {
            h_arrive(h, from, to, h_pop(q[at]), at == 2);
            return true;
        }
    }
    return false;
}

static inline void h_move(struct harness *h)
{
    size_t queued = 0;

    for (size_t a = 0; a < h->nodes_count; a++) {
        queued += h->nodes[a].queued_bytes;
    }
    if (queued > h->queued_max_bytes) {
        h->queued_max_bytes = queued;
    }
    for (size_t a = 0; a < h->nodes_count; a++) {
        for (size_t b = 0; b < h->nodes_count; b++) {
            size_t most =
                    h->is_random ? (size_t)prng_below(&h->prng, 20) : 1000;

            h_connect(h, a, b);
            while (most > 0 && h_move_one(h, a, b)) {
                most--;
            }
        }
    }
}

static inline void h_turn(struct harness *h)
{
    if (!h->gossip_off) {
        h_gossip(h);
    }
    h_move(h);
    for (size_t c = 0; c < h->clients_count; c++) {
        struct h_client *client = &h->clients[c];

        if (client->closed) {
            h_leave(h, c);
        }
        if (!client->attached) {
            continue;
        }
        if (client->is_sink) {
            h_read_some(h, client);
        } else {
            h_send_some(h, client);
        }
        h_drain(h, client->node);
    }
    for (size_t n = 0; n < h->nodes_count; n++) {
        if (h->nodes[n].alive) {
            shuffle_streams_tick(&h->nodes[n].st, h->now_ms);
            shuffle_streams_flush(&h->nodes[n].st, h->now_ms);
            h_drain(h, n);
        }
    }
}

static inline void h_run(struct harness *h, uint64_t ms)
{
    uint64_t until = h->now_ms + ms;

    while (h->now_ms < until) {
        h_turn(h);
        h->now_ms += H_STEP_MS;
    }
}

/* Runs until the client's socket is closed; returns how long that took. */
static inline uint64_t h_run_until_closed(
        struct harness *h, size_t c, uint64_t most_ms)
{
    uint64_t since = h->now_ms;

    while (!h->clients[c].closed && h->now_ms - since < most_ms) {
        h_turn(h);
        h->now_ms += H_STEP_MS;
    }
    assert_true(h->clients[c].closed);
    return h->now_ms - since;
}

/* ---- results ---- */

/* Records of the source that arrived at any sink. */
static inline uint64_t h_arrived_records(const struct harness *h, size_t source)
{
    uint64_t count = 0;

    for (uint64_t i = 0; i < h->clients[source].total; i++) {
        count += h->seen[source][i];
    }
    return count;
}

static inline uint64_t h_rows_records(const struct h_client *client)
{
    uint64_t count = 0;

    for (size_t i = 0; i < client->rows_count; i++) {
        count += client->rows[i].records;
    }
    return count;
}

static inline uint64_t h_rows_confirmed(const struct h_client *client)
{
    uint64_t count = 0;

    for (size_t i = 0; i < client->rows_count; i++) {
        count += client->rows[i].confirmed;
    }
    return count;
}
