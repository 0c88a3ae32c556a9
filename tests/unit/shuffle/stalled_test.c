/* Stages that wait: each is found with its reason, and its programs are told once it has
 * waited for ten seconds, and when it goes on. */
#include "tests/unit/shuffle/streams_harness.h"

enum {
    LOOK_MS = 1000, /* between two looks of the node */
    TOLD_MS = 11000,
};

/* Runs the harness, and looks for waits as a node does. */
static void run(struct harness *h, uint64_t ms)
{
    for (uint64_t end_ms = h->now_ms + ms; h->now_ms < end_ms;) {
        h_run(h, LOOK_MS);
        for (size_t i = 0; i < h->nodes_count; i++) {
            shuffle_stalled_update(&h->nodes[i].st, h->now_ms);
            h_drain(h, i);
        }
    }
}

/* The reason at that node, or "". */
static const char *why(const struct harness *h, size_t node, const char *stage)
{
    static char text[SHUFFLE_WAIT_BYTES];
    const struct shuffle_wait *wait =
            shuffle_waits_find(&h->nodes[node].st.waits, bytes_text(stage));

    text[0] = '\0';
    if (wait != NULL) {
        (void)snprintf(text, sizeof(text), "%.*s", (int)wait->text.size,
                (const char *)wait->text.data);
    }
    return text;
}

TEST(a_sink_that_takes_nothing_is_named_on_both_nodes)
{
    static const char reason[] =
            "waits for the sink of words on node 2, which takes no records";
    static const uint64_t sizes[] = {100, 190000}; /* all sent, and not */

    for (size_t i = 0; i < 2; i++) {
        struct harness *h = h_new(2, 1);
        size_t sink = h_recv(h, 1, "words", 1);
        size_t source = h_send(h, 0, "words", 1, sizes[i]);
        const struct h_client *client = &h->clients[source];

        h->clients[sink].pace = 0;
        run(h, 3000);
        assert_string_equal(why(h, 0, "words"), reason);
        assert_string_equal(why(h, 1, "words"), reason);
        assert_int_equal(client->state, SHUFFLE_STATE_ATTACHED);
        run(h, TOLD_MS - 3000);
        assert_int_equal(client->state, SHUFFLE_STATE_WAITING);
        assert_string_equal(client->state_text, reason);
        h->clients[sink].pace = 1000;
        h_run_until_closed(h, source, 60000);
        assert_true(client->done);
        run(h, 5000);
        assert_string_equal(why(h, 0, "words"), "");
        h_end(h);
    }
}

/* One that takes a record now and then does not end the wait each time. */
H_TEST(a_source_is_told_once_that_it_goes_on)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 0);
    size_t source = h_send(h, 0, "words", 1, 190000);
    const struct h_client *client = &h->clients[source];

    h->clients[sink].pace = 0;
    run(h, TOLD_MS);
    assert_int_equal(client->state, SHUFFLE_STATE_WAITING);
    for (int i = 0; i < 3; i++) {
        h->clients[sink].pace = 10;
        h_run(h, H_STEP_MS);
        h->clients[sink].pace = 0;
        run(h, 5000);
        assert_int_equal(client->state, SHUFFLE_STATE_WAITING);
    }
    h->clients[sink].pace = 10;
    run(h, 5000);
    assert_int_equal(client->state, SHUFFLE_STATE_ATTACHED);
    assert_false(client->closed);
}

/* Slow is not stuck: some record has moved within each second. */
H_TEST(a_slow_stage_does_not_wait)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 1);

    (void)h_send(h, 0, "words", 1, 190000);
    h->clients[sink].pace = 1;
    for (int i = 0; i < 15; i++) {
        run(h, LOOK_MS);
        assert_string_equal(why(h, 0, "words"), "");
        assert_string_equal(why(h, 1, "words"), "");
    }
}

H_TEST(missing_sink_is_named)
{
    struct harness *h = h_open(state, 2);
    size_t source = h_send(h, 0, "none", 1, 10);

    run(h, TOLD_MS + 1000);
    assert_string_equal(
            why(h, 0, "none"), "waits for a sink of none: no node has one");
    assert_int_equal(h->clients[source].state, SHUFFLE_STATE_WAITING);
}
