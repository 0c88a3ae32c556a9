/* Two peers on the library's real cores, of which the first sends records that all differ. */
#pragma once

#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "tests/sim/expect.h"
#include "tests/sim/peers/library.h"
#include "tests/sim/peers/loans.h"

enum {
    SENDER = 1,
    RECEIVER = 2,
    PAIR_RECORD_MAX = 300000,
};

struct pair {
    struct world *w;
    struct library *sender;
    struct library *receiver;
    size_t record_bytes;
    bool lends; /* The sender offers to lend its records. */
    struct loans loans;
    uint64_t sent;
    uint64_t received;
    struct peer_send send;
    struct weft_message message;
    uint8_t record[PAIR_RECORD_MAX];
};

static inline struct pair *pair_open_with(
        struct world_options options, size_t record_bytes, library_open_function *open)
{
    struct pair *p = xcalloc(1, sizeof(*p));

    options.nodes = MAX(options.nodes, 2);
    p->w = agreed(&options);
    p->sender = open(p->w, SENDER, 0);
    p->receiver = open(p->w, RECEIVER, 0);
    p->loans = (struct loans){.w = p->w, .node = SENDER};
    p->record_bytes = record_bytes;
    world_run(p->w, 2000);
    return p;
}

static inline struct pair *pair_open(struct world_options options, size_t record_bytes)
{
    return pair_open_with(options, record_bytes, library_open);
}

/* The test may have closed either library, and set it to NULL. */
static inline void pair_close(struct pair *p)
{
    if (p->sender != NULL) {
        library_close(p->sender, true);
    }
    if (p->receiver != NULL) {
        library_close(p->receiver, true);
    }
    loans_close(&p->loans);
    world_free(p->w);
    free(p);
}

static inline struct bytes pair_record(struct pair *p, uint64_t number)
{
    memset(p->record, (int)(number % 251), p->record_bytes);
    for (size_t at = 0; at + sizeof(uint64_t) <= p->record_bytes; at += 1000) {
        memcpy(p->record + at, &(uint64_t){number * PAIR_RECORD_MAX + at}, sizeof(uint64_t));
    }
    return bytes_of(p->record, p->record_bytes);
}

/* These two never wait, and return whether they have moved a record. */
static inline bool pair_send(struct pair *p)
{
    const struct peer_call call = {.kind = PEER_CALL_SEND, .sends = &p->send, .sends_count = 1};
    int rc;

    p->send = (struct peer_send){.node = RECEIVER, .content = pair_record(p, p->sent)};
    if (p->lends) {
        loans_offer(&p->loans, &p->send);
    }
    rc = library_begin(p->sender, &call);
    if (p->lends) {
        loans_conclude(&p->loans, &p->send);
    }
    assert_true(rc == WEFT_OK || rc == WEFT_AGAIN);
    p->sent += rc == WEFT_OK;
    library_tend(p->sender);
    return rc == WEFT_OK;
}

static inline bool pair_receive(struct pair *p)
{
    const struct peer_call call = {.kind = PEER_CALL_RECEIVE, .message = &p->message};

    if (library_begin(p->receiver, &call) != WEFT_OK) {
        return false;
    }
    if (p->message.kind == WEFT_MESSAGE_RECORD) {
        struct bytes got = bytes_of(p->message.record.data, p->message.record.size);

        assert_true(bytes_equal(got, pair_record(p, p->received++)));
    }
    return true;
}

/* Tries to send up to `count` records, and receives what has arrived a millisecond later. */
static inline void pair_step(struct pair *p, int count)
{
    for (int i = 0; i < count && pair_send(p); i++) {
    }
    world_run(p->w, 1);
    while (pair_receive(p)) {
    }
}

static inline void pair_catch_up(struct pair *p)
{
    for (int ms = 0; p->received < p->sent; ms++) {
        assert_true(ms < 20000);
        library_tend(p->sender);
        pair_step(p, 0);
    }
}

/* Moves 8 MiB while neither node has any memory left. */
static inline void pair_flow_with_full_budgets(struct pair *p)
{
    uint64_t enough = p->sent + (8 << 20) / p->record_bytes;
    size_t taken[RECEIVER + 1];

    for (uint64_t node = SENDER; node <= RECEIVER; node++) {
        struct budget *budget = &world_node(p->w, node)->budget;

        taken[node] = budget->max_bytes - budget->used_bytes;
        assert_true(budget_take(budget, taken[node]));
    }
    for (int ms = 0; p->received < enough; ms++) {
        assert_true(ms < 20000);
        pair_step(p, 16);
    }
    for (uint64_t node = SENDER; node <= RECEIVER; node++) {
        budget_release(&world_node(p->w, node)->budget, taken[node]);
    }
}

static inline struct shuffle_outstream *pair_outstream(const struct pair *p)
{
    return world_node(p->w, SENDER)->streams.sources->streams[0];
}

static inline struct shuffle_sink *pair_sink(const struct pair *p)
{
    return world_node(p->w, RECEIVER)->streams.sinks;
}
