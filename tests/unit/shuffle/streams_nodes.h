/* The nodes of streams_harness.h: their links, and what they know of each other. */
#pragma once

#include "base/error.h"
#include "base/hash.h"
#include "shuffle/stream/streams.h"
#include "shuffle/wire/record.h"
#include "tests/cmocka.h"

enum {
    H_NODES_MAX = 6,
    H_CLIENTS_MAX = 32,
    H_STEP_MS = 10,
    H_RECORDS_MAX = 200000,
    H_WINDOW = 1 << 20,
    H_BUDGET = 64 << 20,
    H_MAX_FRAME = 2 << 20,
    H_CLIENT_LIMIT = 256 << 10,
    H_STREAMS_MAX = 4096,
    H_MARKS_MAX = 512,
    H_BARRIERS_MAX = 64,
};

struct h_frame {
    struct h_frame *next;
    uint8_t tag;
    struct block *block; /* DATA that was sent as a block: header included */
    size_t size;
    uint8_t payload[];
};

struct h_queue {
    struct h_frame *head;
    struct h_frame *tail;
};

/* The connection from one node to another. */
struct h_link {
    bool up;
    bool wanted;
    bool blocked; /* attempts fail */
    bool frozen; /* nothing moves on it, in either direction */
    uint32_t out; /* the link's number at the connecting node */
    uint32_t in; /* and at the accepting one */
    struct h_queue urgent;
    struct h_queue ordered;
    struct h_queue back;
    struct h_queue pending; /* Barriers, until it is up */
};

struct h_credit {
    uint64_t next; /* above the first record of the latest frame */
    uint64_t sent;
    uint64_t limit;
};

struct h_place {
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t epoch;
    size_t size;
    uint8_t packed[H_NODES_MAX * SHUFFLE_SINK_BYTES];
};

/* Progress of the latest cut at a node. */
struct h_cut {
    uint64_t checkpoint;
    uint64_t begun_ms;
    uint64_t aligned_ms; /* 0 = it is not */
    bool is_marked;
    bool is_written;
    bool has_failed;
    uint64_t failed_by;
    char text[SHUFFLE_CUT_TEXT_BYTES];
};

/* Results of Barriers that the pool has yet to report. */
struct h_sent {
    uint64_t peer;
    uint64_t checkpoint;
    int code;
};

struct h_node {
    bool alive;
    bool live; /* according to the failure detectors of the others */
    uint64_t id;
    uint64_t generation;
    struct budget budget;
    struct block_pool blocks;
    struct shuffle_streams st;
    struct h_place places[4];
    size_t places_count;
    struct h_credit credits[H_STREAMS_MAX]; /* by outgoing stream */
    size_t queued_bytes; /* of DATA, on all links from here */
    struct h_cut cut;
    struct h_sent sent[H_BARRIERS_MAX];
    size_t sent_count;
    unsigned barriers; /* requested since the start */
};

/* A MARK that a client got. */
struct h_mark {
    uint64_t checkpoint;
    uint64_t next;
};

/* Where a record arrived. */
struct h_place_out {
    uint32_t sink; /* 1 + the client; 0 = it has not arrived */
    uint32_t index; /* among all that it got */
};

struct h_client {
    bool attached; /* the socket is open */
    bool is_sink;
    size_t node;
    uint32_t number; /* also in its records */
    uint8_t format;
    char stage[SHUFFLE_STAGE_MAX + 1];

    int state; /* the latest STATE, -1 before */
    char state_text[512];
    int fail_code; /* the latest FAIL, 0 = none */
    unsigned fails;
    char fail_text[512];
    uint64_t fail_taken;
    bool done;
    bool closed; /* by the node */
    bool marked; /* got MARK DRAIN */
    uint64_t attached_ms;
    struct h_mark marks[H_MARKS_MAX]; /* of cuts */
    size_t marks_count;
    size_t echoed; /* of them */
    bool is_mute; /* sends no echoes */
    unsigned outcomes[4]; /* by code */
    struct h_mark outcome; /* the latest: `next` is its code */
    char outcome_text[SHUFFLE_REASON_BYTES];

    /* A source. */
    uint32_t source_number; /* given by the node */
    uint64_t total; /* to send, then MARK */
    uint64_t sent;
    bool read_on;
    bool has_marked;
    size_t record_bytes;
    size_t pace; /* records a step; of a sink: records acked a step */
    size_t relay; /* 1 + the sink that it forwards; 0 = none */
    struct shuffle_summary_row rows[H_NODES_MAX];
    size_t rows_count;

    /* A sink. */
    unsigned lost; /* sources that were reported lost */
    uint64_t received;
    uint64_t received_bytes;
    uint64_t confirmed;
    uint64_t limit;
    uint64_t from[H_CLIENTS_MAX]; /* received, by source */
    uint64_t next[H_CLIENTS_MAX]; /* the least number that may come */
};

struct harness {
    bool is_exact; /* of Prepare */
    uint64_t excluded; /* one of them; 0 = none */
    uint64_t now_ms;
    struct prng prng;
    bool is_random; /* random lanes and order */
    bool gossip_off;
    size_t nodes_count;
    size_t clients_count;
    uint32_t links_made;
    size_t queued_max_bytes; /* the most DATA on all links at any time */
    struct h_node nodes[H_NODES_MAX];
    struct h_link links[H_NODES_MAX][H_NODES_MAX];
    struct h_client clients[H_CLIENTS_MAX];
    uint8_t *seen[H_CLIENTS_MAX]; /* of each source, how often each came */
    struct h_place_out *out[H_CLIENTS_MAX]; /* and where it arrived */
};

/* ---- queues ---- */

static inline void h_push(
        struct h_queue *q, uint8_t tag, struct bytes payload, struct block *b)
{
    struct h_frame *f = malloc(sizeof(*f) + payload.size);

    assert_non_null(f);
    *f = (struct h_frame){.tag = tag, .block = b, .size = payload.size};
    if (payload.size > 0) {
        memcpy(f->payload, payload.data, payload.size);
    }
    if (q->tail == NULL) {
        q->head = f;
    } else {
        q->tail->next = f;
    }
    q->tail = f;
}

static inline struct h_frame *h_pop(struct h_queue *q)
{
    struct h_frame *f = q->head;

    q->head = f->next;
    if (q->head == NULL) {
        q->tail = NULL;
    }
    return f;
}

static inline struct bytes h_payload(const struct h_frame *f)
{
    if (f->block != NULL) {
        return bytes_skip(block_bytes(f->block), 5);
    }
    return bytes_of(f->payload, f->size);
}

static inline void h_free(struct h_frame *f)
{
    block_free(f->block);
    free(f);
}

static inline void h_clear(struct h_queue *q)
{
    while (q->head != NULL) {
        h_free(h_pop(q));
    }
}

/* ---- nodes ---- */

static inline void h_start(struct harness *h, size_t n)
{
    struct h_node *node = &h->nodes[n];
    struct shuffle_streams_options options = shuffle_streams_defaults();

    node->alive = true;
    node->live = true;
    node->generation = 1000 + h->now_ms;
    node->budget = (struct budget){.max_bytes = H_BUDGET};
    block_pool_init(&node->blocks, &node->budget, 1 << 20);
    options.id = node->id;
    options.generation = node->generation;
    options.window_bytes = H_WINDOW;
    options.max_frame_bytes = H_MAX_FRAME;
    options.blocks = &node->blocks;
    options.budget = &node->budget;
    options.seed = prng_u64(&h->prng);
    node->places_count = 0;
    node->cut = (struct h_cut){0};
    node->sent_count = 0;
    memset(node->credits, 0, sizeof(node->credits));
    shuffle_streams_init(&node->st, &options, h->now_ms);
}

static inline struct harness *h_new(size_t nodes, uint64_t seed)
{
    struct harness *h = calloc(1, sizeof(*h));

    assert_non_null(h);
    prng_init(&h->prng, seed);
    h->now_ms = 1000;
    h->nodes_count = nodes;
    for (size_t i = 0; i < nodes; i++) {
        h->nodes[i].id = i + 1;
        h_start(h, i);
    }
    return h;
}

static inline void h_link_gone(struct harness *h, size_t from, size_t to)
{
    struct h_link *link = &h->links[from][to];

    h_clear(&link->urgent);
    h_clear(&link->ordered);
    h_clear(&link->back);
    h_clear(&link->pending);
    if (!link->up) {
        return;
    }
    link->up = false;
    if (h->nodes[from].alive) {
        shuffle_streams_link_down(&h->nodes[from].st, h->now_ms, link->out);
    }
    if (h->nodes[to].alive) {
        shuffle_streams_link_down(&h->nodes[to].st, h->now_ms, link->in);
    }
}

static inline void h_stop(struct harness *h, size_t n)
{
    struct h_node *node = &h->nodes[n];

    if (!node->alive) {
        return;
    }
    node->alive = false;
    for (size_t i = 0; i < h->nodes_count; i++) {
        h_link_gone(h, n, i);
        h_link_gone(h, i, n);
    }
    for (size_t c = 0; c < h->clients_count; c++) {
        if (h->clients[c].node == n) {
            h->clients[c].attached = false;
        }
    }
    shuffle_streams_close(&node->st);
    block_pool_close(&node->blocks);
    assert_int_equal(node->budget.used_bytes, 0);
}

static inline void h_end(struct harness *h)
{
    for (size_t i = 0; i < h->nodes_count; i++) {
        h_stop(h, i);
    }
    for (size_t i = 0; i < H_CLIENTS_MAX; i++) {
        free(h->seen[i]);
        free(h->out[i]);
    }
    free(h);
}

/* As h_new, for a test that is listed with H_TEST: the harness ends after the test. */
static inline struct harness *h_open(void **state, size_t nodes)
{
    *state = h_new(nodes, 1);
    return *state;
}

static inline int h_tear_down(void **state)
{
    h_end(*state);
    return 0;
}

#define H_TEST(name) TEST_WITH(name, NULL, h_tear_down)

/* ---- gossip ---- */

static inline void h_publish(struct harness *h, size_t about, size_t to)
{
    struct h_node *node = &h->nodes[about];
    struct shuffle_member_sink sinks[8] = {0};
    struct shuffle_member_placement places[4];
    struct shuffle_member member = {.id = node->id,
            .generation = node->generation,
            .live = node->live,
            .active = node->alive && node->st.drain_at_ms == 0,
            .speaks_weft = true,
            .sinks = sinks,
            .places = places};

    if (node->alive) {
        member.sinks_count = shuffle_streams_sinks(&node->st, false, sinks, 8);
    }
    for (size_t i = 0; i < node->places_count; i++) {
        places[i].stage = bytes_text(node->places[i].stage);
        places[i].sinks = (struct shuffle_wire_sinks){node->places[i].epoch,
                bytes_of(node->places[i].packed, node->places[i].size)};
    }
    member.places_count = node->places_count;
    shuffle_streams_member(&h->nodes[to].st, h->now_ms, &member);
}

/* Every node gets what every other one publishes; of dead nodes, the last
 * state. */
static inline void h_gossip(struct harness *h)
{
    for (size_t a = 0; a < h->nodes_count; a++) {
        for (size_t b = 0; b < h->nodes_count; b++) {
            if (a != b && h->nodes[b].alive) {
                h_publish(h, a, b);
            }
        }
    }
}

static inline void h_publish_place(
        struct h_node *node, const struct shuffle_streams_action *a)
{
    size_t i = 0;

    while (i < node->places_count &&
            !bytes_equal_text(a->stage, node->places[i].stage)) {
        i++;
    }
    if (!a->has_placement) {
        if (i < node->places_count) {
            node->places[i] = node->places[--node->places_count];
        }
        return;
    }
    assert_true(i < 4);
    if (i == node->places_count) {
        node->places_count++;
    }
    memset(&node->places[i], 0, sizeof(node->places[i]));
    memcpy(node->places[i].stage, a->stage.data, a->stage.size);
    node->places[i].epoch = a->sinks.epoch;
    node->places[i].size = a->sinks.packed.size;
    assert_true(a->sinks.packed.size <= sizeof(node->places[i].packed));
    memcpy(node->places[i].packed, a->sinks.packed.data, a->sinks.packed.size);
}
