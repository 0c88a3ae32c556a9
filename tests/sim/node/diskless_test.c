/* What a node without a data directory tells the programs that would need one. */
#include "tests/sim/node/requests.h"

enum {
    DISKLESS = 3,
};

static struct world *begin_cluster(void)
{
    struct world *w = story_open_with((struct world_options){.nodes = DISKLESS,
            .seed = 1,
            .link = {.delay_us = 500},
            .has_disk = true,
            .diskless_nodes = 1,
            .store_us = 1000});

    assert_true(world_within(w, world_agrees, 0, 40 * INTERVAL_MS));
    world_run_intervals(w, 10);
    return w;
}

static void start_exactly_once_sink(struct world *w, uint32_t partitions)
{
    (void)world_sink(
            w, &(struct world_sink_options){
                       .node = 1, .stage = "s", .commits = true, .partitions = partitions});
    world_run_intervals(w, 4);
}

static void expect_missing_setting(struct world *w, size_t source)
{
    struct shuffle_wire_state state = {.text = bytes_text("")};
    struct frame frame;

    world_run_intervals(w, 4);
    while (take_until(w, source, SHUFFLE_TAG_STATE, &frame)) {
        assert_true(shuffle_wire_decode(frame.tag, frame.payload, &state));
    }
    assert_int_equal(state.code, SHUFFLE_STATE_WAITING);
    assert_contains((const char *)state.text.data, "needs node.data_dir");
}

TEST(source_of_an_exactly_once_stage_waits_and_names_the_setting)
{
    for (uint32_t partitions = 0; partitions <= 1; partitions++) {
        struct world *w = begin_cluster();
        size_t early = attach_source(w, DISKLESS, "s");

        start_exactly_once_sink(w, partitions);
        expect_missing_setting(w, early);
        expect_missing_setting(w, attach_source(w, DISKLESS, "s"));
        story_end(w);
    }
}

TEST(list_of_partitioned_stages_without_a_final_comma_does_not_hang_the_node)
{
    struct world *w = begin_cluster();
    size_t source;

    node_leave_fast_path(world_node(w, 2));
    node_publish(world_node(w, 2), NODE_PARTITIONED_KEY, "other");
    world_run_intervals(w, 10);
    source = attach_source(w, DISKLESS, "s");
    start_exactly_once_sink(w, 0);
    expect_missing_setting(w, source);
    story_end(w);
}

TEST(persistent_entry_is_refused)
{
    struct world *w = begin_cluster();

    expect_answer(w, DISKLESS, "{\"cmd\":\"kv_set\",\"key\":\"k\",\"value\":\"1\",\"keep\":true}",
            1, "set node.data_dir");
    story_end(w);
}

TEST(forgetting_a_voter_is_referred_to_a_node_with_a_disk)
{
    struct world *w = begin_cluster();

    start_exactly_once_sink(w, 0);
    world_apply(w, 2, WORLD_LOSE);
    world_run_intervals(w, 20);
    expect_answer(w, DISKLESS, "{\"cmd\":\"forget_node\",\"nodes\":[\"2\"]}", 1,
            "run the command on node 1");
    story_end(w);
}
