/* Common steps of the tests of streams. */
#pragma once

#include "tests/unit/shuffle/streams_harness.h"

static inline bool has_ended_well(const struct h_client *client)
{
    return client->closed && client->done && client->fails == 0;
}

/* A source of `words` on node 1 and its only sink, on node 2. */
struct flow {
    struct harness *h;
    struct h_client *sink;
    struct h_client *source;
};

static inline struct flow flow_of(void **state, uint64_t records)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 1);
    size_t source = h_send(h, 0, "words", 1, records);

    return (struct flow){h, &h->clients[sink], &h->clients[source]};
}

/* The same, which has sent `pace` records every 10 ms for `ms`. */
static inline struct flow run_flow(
        void **state, uint64_t records, size_t pace, uint64_t ms)
{
    struct flow f = flow_of(state, records);

    f.source->pace = pace;
    h_run(f.h, ms);
    return f;
}

static inline void run_until_closed(
        struct harness *h, const struct h_client *client, uint64_t most_ms)
{
    h_run_until_closed(h, client->number - 1, most_ms);
}

static inline void finish(
        struct harness *h, const struct h_client *client, uint64_t most_ms)
{
    run_until_closed(h, client, most_ms);
    assert_true(has_ended_well(client));
}
