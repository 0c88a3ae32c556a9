/* Common steps of the tests of cuts. */
#pragma once

#include <inttypes.h>

#include "tests/unit/shuffle/streams_cuts.h"

#include "shuffle/stream/outstream.h"
#include "shuffle/stream/window.h"

static const enum shuffle_outcome_code committed = SHUFFLE_OUTCOME_COMMITTED;
static const enum shuffle_outcome_code aborted = SHUFFLE_OUTCOME_ABORTED;
static const enum shuffle_outcome_code unknown = SHUFFLE_OUTCOME_UNKNOWN;

/* Sinks of "words" on all nodes, and an endless source on the first. */
static inline size_t begin(struct harness *h, size_t pace)
{
    size_t source;

    for (size_t n = 0; n < h->nodes_count; n++) {
        h_recv(h, n, "words", 0);
    }
    source = h_send(h, 0, "words", (uint32_t)h->nodes_count, H_RECORDS_MAX);
    h->clients[source].pace = pace;
    h_run(h, 200);
    assert_int_equal(h->clients[source].state, SHUFFLE_STATE_ATTACHED);
    return source;
}

static inline void assert_failed(
        const struct harness *h, size_t n, uint64_t by, const char *text)
{
    const struct h_cut *cut = &h->nodes[n].cut;

    assert_true(cut->has_failed);
    assert_int_equal(cut->failed_by, by);
    assert_contains(cut->text, text);
}

static inline struct shuffle_cut_blockers lack_of(struct harness *h, size_t n)
{
    struct shuffle_cut_blockers lack;

    shuffle_streams_cut_blockers(&h->nodes[n].st, &lack);
    return lack;
}

/* A frame as if the node at the other end of the link had sent it. */
static inline bool inject_mark(struct harness *h, size_t from, size_t to,
        const struct shuffle_wire_mark *mark)
{
    bool is_fine = shuffle_streams_receive(&h->nodes[to].st, h->now_ms,
            h->links[from][to].in, h->nodes[from].id, SHUFFLE_TAG_MARK,
            encoded(SHUFFLE_TAG_MARK, mark));

    h_drain(h, to);
    return is_fine;
}

/* The stream of node 1's first source at node 2. */
static inline const struct shuffle_instream *stream_at_2(
        const struct harness *h)
{
    const struct shuffle_sink *sink = h->nodes[1].st.sinks;

    assert_non_null(sink->streams);
    return sink->streams;
}

/* All nodes write the cut within that time, and exactly the records before it. */
static inline void expect_exact_cut(
        struct harness *h, uint64_t epoch, uint64_t ms)
{
    assert_true(h_run_cut(h, ms));
    h_check_cut(h, epoch, h_all(h));
}
