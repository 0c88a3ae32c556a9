/* When a node that has left exits. */
#include "tests/sim/node/requests.h"
#include "tests/sim/peers/pair.h"

enum {
    PROMPT_MS = 100, /* No regular round can explain what happens within this time. */
};

static void expect_left(struct world *w, uint64_t leaver, uint64_t nodes)
{
    for (uint64_t node = 1; node <= nodes; node++) {
        if (node != leaver) {
            assert_string_equal(world_get(w, node, leaver, "node:state"), "left");
        }
    }
}

TEST(node_exits_as_soon_as_all_members_know_that_it_has_left)
{
    struct world *w = story_begin(8, NULL);

    world_apply(w, 5, WORLD_STOP);
    assert_true(world_within(w, world_is_down, 5, PROMPT_MS));
    expect_left(w, 5, 8);
    world_run_intervals(w, 20);
    assert_int_equal(times(story_text, "is dead"), 0);
    story_end(w);
}

TEST(nodes_that_stop_together_do_not_wait_for_each_other)
{
    for (uint64_t gap_ms = 0; gap_ms < 8; gap_ms++) {
        struct world *w = story_begin(3, NULL);

        world_run_intervals(w, 4);
        for (uint64_t node = 1; node <= 3; node++) {
            world_apply(w, node, WORLD_STOP);
            world_run(w, gap_ms);
        }
        for (uint64_t node = 1; node <= 3; node++) {
            assert_true(world_within(w, world_is_down, node, 2 * PROMPT_MS));
        }
        story_end(w);
    }
}

TEST(silent_member_is_awaited_for_three_rounds)
{
    struct world *w = story_begin(3, NULL);

    world_set_cut(w, 2, 3, true);
    world_apply(w, 2, WORLD_STOP);
    assert_false(world_within(w, world_is_down, 2, 2 * INTERVAL_MS));
    assert_true(world_within(w, world_is_down, 2, 16 * INTERVAL_MS));
    expect_left(w, 2, 3);
    story_end(w);
}

/* The answers to the Syns for the entry are still on their way when the node leaves. */
TEST(late_or_lost_answers_are_not_mistaken_for_confirmations)
{
    size_t early_exits = 0;

    for (uint64_t run = 0; run < 40; run++) {
        struct world *w = story_begin(2, NULL);

        world_run(w, 4 * INTERVAL_MS + 13 * run);
        world_set_links(w, &(struct world_link){.delay_us = 3000, .jitter_us = 9000, .loss = 0.2});
        (void)call(w, 2, "{\"cmd\":\"kv_set\",\"key\":\"k\",\"value\":\"1\"}");
        world_run(w, run);
        world_apply(w, 2, WORLD_STOP);
        if (world_within(w, world_is_down, 2, INTERVAL_MS)) {
            early_exits++;
            expect_left(w, 2, 2);
        }
        story_end(w);
    }
    assert_true(early_exits >= 10);
}

TEST(node_finishes_its_write_to_a_slow_disk_before_it_exits)
{
    struct world *w = begin_with_disks(1, NULL);
    size_t program;

    world_run_intervals(w, 4);
    world_slow_disk(w, 1, 300);
    program = call(w, 1, "{\"cmd\":\"kv_set\",\"key\":\"k\",\"value\":\"1\",\"keep\":true}");
    world_run(w, 1);
    world_apply(w, 1, WORLD_STOP);
    assert_false(world_within(w, world_is_down, 1, PROMPT_MS));
    assert_int_equal(world_node(w, 1)->state, NODE_LEFT);
    assert_true(world_within(w, world_is_down, 1, 2 * INTERVAL_MS));
    expect_reply(w, program, 0, "\"k\"");
    story_end(w);
}

TEST(node_waits_for_a_program_that_has_not_read_its_output)
{
    struct world *w = story_begin(1, NULL);
    char value[8000] = "";
    char key[16];

    memset(value, 'x', sizeof(value) - 1);
    for (int i = 0; i < 100; i++) {
        (void)snprintf(key, sizeof(key), "k%d", i);
        world_set(w, 1, key, value);
    }
    (void)call(w, 1, "{\"cmd\":\"kv_ls\",\"prefix\":\"k\"}");
    world_run(w, 1);
    world_apply(w, 1, WORLD_STOP);
    assert_false(world_within(w, world_is_down, 1, INTERVAL_MS));
    assert_true(world_within(w, world_is_down, 1, 3 * INTERVAL_MS));
    story_end(w);
}

TEST(node_logs_its_last_losses_before_it_exits)
{
    struct pair *p = xcalloc(1, sizeof(*p));
    struct world *w = story_begin(2, NULL);

    *p = (struct pair){.w = w,
            .sender = library_open(w, SENDER, 0),
            .receiver = library_open(w, RECEIVER, 0),
            .record_bytes = 100};
    world_run(w, 2100);
    for (int ms = 0; ms < 50; ms++) {
        pair_step(p, 1);
    }
    for (int ms = 0; ms < 10; ms++) {
        assert_true(pair_send(p));
        world_run(w, 1);
    }
    library_close(p->receiver, true);
    world_run(w, 10);
    library_close(p->sender, false);
    assert_int_equal(logged(SENDER, "has lost"), 0);
    world_apply(w, SENDER, WORLD_STOP);
    assert_true(world_within(w, world_is_down, SENDER, 2 * PROMPT_MS));
    assert_int_equal(logged(SENDER, "has lost"), 1);
    story_end(w);
    free(p);
}
