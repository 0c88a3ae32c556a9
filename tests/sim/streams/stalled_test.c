/* Stages that wait: each is found with its reason, and its programs are told once it has
 * waited for ten seconds, and when it goes on. */
#include "tests/sim/streams/cluster.h"

enum {
    LOOK_MS = 1000, /* between two looks of the node */
    TOLD_MS = 11000,
};

/* The reason at that node, or "". */
static const char *why(uint64_t node, const char *stage)
{
    static char text[STAGE_REASON_BYTES];
    const struct stage_reason *wait =
            stage_reasons_find(&cluster_streams(node)->waits, bytes_text(stage));

    text[0] = '\0';
    if (wait != NULL) {
        (void)snprintf(
                text, sizeof(text), "%.*s", (int)wait->text.size, (const char *)wait->text.data);
    }
    return text;
}

TEST(a_sink_that_takes_nothing_is_named_on_both_nodes)
{
    static const char reason[] = "waiting for the sink of stage words on node "
                                 "2, which is not reading its records";
    static const uint64_t sizes[] = {100, 190000}; /* all sent, and not */

    for (size_t i = 0; i < 2; i++) {
        struct script *sink;
        struct script *source;

        cluster_open(2, 1);
        sink = script_sink(2, "words", 1);
        source = script_source(1, "words", 1, sizes[i]);
        sink->pace = 0;
        cluster_run(3000);
        assert_string_equal(why(1, "words"), reason);
        assert_string_equal(why(2, "words"), reason);
        assert_int_equal(source->state, SHUFFLE_STATE_ATTACHED);
        cluster_run(TOLD_MS - 3000);
        assert_int_equal(source->state, SHUFFLE_STATE_WAITING);
        assert_string_equal(source->state_text, reason);
        sink->pace = 1000;
        cluster_run_until_closed(source, 60000);
        assert_true(source->is_done);
        cluster_run(5000);
        assert_string_equal(why(1, "words"), "");
        cluster_close();
    }
}

/* One that takes a record now and then does not end the wait each time. */
CLUSTER_TEST(a_source_is_told_once_that_it_goes_on, 2)
{
    struct script *sink = script_sink(2, "words", 0);
    struct script *source = script_source(1, "words", 1, 190000);

    sink->pace = 0;
    cluster_run(TOLD_MS);
    assert_int_equal(source->state, SHUFFLE_STATE_WAITING);
    for (int i = 0; i < 3; i++) {
        sink->pace = 10;
        cluster_run(SCRIPT_STEP_MS);
        sink->pace = 0;
        cluster_run(5000);
        assert_int_equal(source->state, SHUFFLE_STATE_WAITING);
    }
    sink->pace = 10;
    cluster_run(5000);
    assert_int_equal(source->state, SHUFFLE_STATE_ATTACHED);
    assert_false(source->is_closed);
}

/* Slow is not stuck: some record has moved within each second. */
CLUSTER_TEST(a_slow_stage_does_not_wait, 2)
{
    struct script *sink = script_sink(2, "words", 1);

    script_source(1, "words", 1, 190000);
    sink->pace = 1;
    for (int i = 0; i < 15; i++) {
        cluster_run(LOOK_MS);
        assert_string_equal(why(1, "words"), "");
        assert_string_equal(why(2, "words"), "");
    }
}

CLUSTER_TEST(missing_sink_is_named, 2)
{
    struct script *source = script_source(1, "none", 1, 10);

    cluster_run(TOLD_MS + 1000);
    assert_string_equal(why(1, "none"), "waiting for a sink of stage none: no node has one");
    assert_int_equal(source->state, SHUFFLE_STATE_WAITING);
}
