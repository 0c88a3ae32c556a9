/* The periodic samples of the stages, and the metric and timeline that are made from them. */
#include "tests/sim/monitor/golden.h"

#include "base/xmalloc.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/sampling/sampling.h"
#include "node/monitor/sampling/timeline_json.h"

#define STATE(state) "weft_stage_state{cluster=\"weft\",stage=\"s\",state=\"" state "\"} 1\n"

TEST(cluster_without_stages_is_not_sampled)
{
    struct world *w = begin_with_disks(3, NULL);

    world_run(w, SAMPLE_EXPIRY_MS);
    for (uint64_t node = 1; node <= 3; node++) {
        assert_int_equal(world_node(w, node)->gatherings_count, 0);
        assert_int_equal(node_value_of(world_node(w, node), node, NODE_SAMPLING_KEY).size, 0);
    }
    golden_end(w);
}

TEST(one_node_samples_for_all_and_is_replaced_when_it_dies)
{
    struct world *w = begin_with_disks(3, NULL);

    world_sink(w, &(struct world_sink_options){.node = 3, .stage = "s"});
    world_run(w, SAMPLE_EXPIRY_MS);
    for (uint64_t node = 1; node <= 3; node++) {
        assert_true(exports(w, node, STATE("idle")));
        assert_int_equal(world_node(w, node)->gatherings_count > 0, node == 1);
    }
    world_apply(w, 1, WORLD_LOSE);
    world_run(w, 2 * SAMPLE_EXPIRY_MS);
    assert_true(exports(w, 2, STATE("idle")));
    assert_true(exports(w, 3, STATE("idle")));
    golden_end(w);
}

TEST(stage_that_only_one_node_knows_is_exported_by_all)
{
    struct world *w = begin_with_disks(3, NULL);

    world_source(w, &(struct world_source_options){.node = 3, .stage = "s", .sinks = 1});
    world_run(w, SAMPLE_EXPIRY_MS);
    assert_true(exports(w, 1, STATE("stalled")));
    golden_end(w);
}

TEST(records_that_a_pipe_has_set_aside_are_exported)
{
    struct world *w = begin_with_disks(2, NULL);

    (void)call(w, 1,
            "{\"cmd\":\"status\",\"key\":\"s\",\"kind\":\"pipe\",\"directory\":\"/p\","
            "\"batches\":0,\"failed_records\":3}");
    world_run(w, SAMPLE_EXPIRY_MS);
    assert_true(exports(w, 1, "weft_stage_failed_records{stage=\"s\"} 3\n"));
    assert_true(exports(w, 2, STATE("failing")));
    golden_end(w);
}

TEST(each_side_of_a_partition_samples_until_it_heals)
{
    struct world *w = begin_with_disks(3, NULL);
    uint64_t gatherings;

    world_sink(w, &(struct world_sink_options){.node = 1, .stage = "s"});
    world_sink(w, &(struct world_sink_options){.node = 3, .stage = "s"});
    world_run(w, SAMPLE_EXPIRY_MS);
    world_isolate(w, 1);
    world_run(w, 2 * SAMPLE_EXPIRY_MS);
    for (uint64_t node = 1; node <= 3; node++) {
        assert_true(exports(w, node, "weft_stage_state{"));
        assert_int_equal(world_node(w, node)->gatherings_count > 0, node != 3);
    }
    world_heal(w);
    world_run(w, 2 * SAMPLE_EXPIRY_MS);
    gatherings = world_node(w, 2)->gatherings_count;
    world_run(w, 2 * SAMPLE_EXPIRY_MS);
    assert_int_equal(world_node(w, 2)->gatherings_count, gatherings);
    assert_true(exports(w, 2, STATE("idle")));
    golden_end(w);
}

/* --- the timeline --- */

TEST(timeline_lists_a_fault_its_end_and_the_rates)
{
    struct world *w = begin_with_disks(3, NULL);
    const char *json;

    world_source(w,
            &(struct world_source_options){.node = 3, .stage = "s", .sinks = 1, .pace_us = 100000});
    world_run(w, SAMPLE_EXPIRY_MS);
    world_sink(w, &(struct world_sink_options){.node = 1, .stage = "s"});
    world_run(w, SAMPLE_EXPIRY_MS);
    json = expect_answer(w, 2, "{\"cmd\":\"timeline\"}", 0, "\"rate_in\":10,\"rate_out\":10,");
    assert_contains(json, "\"state\":\"stalled\",\"previous\":\"idle\",\"cause\":\"node 3");
    assert_contains(json, "\"state\":\"ok\",\"previous\":\"stalled\",\"cause\":null");
    golden_end(w);
}

TEST(timeline_lists_the_nodes_that_leave_die_and_return)
{
    struct world *w = begin_with_disks(3, NULL);
    const char *json;

    world_run(w, SAMPLE_INTERVAL_MS);
    world_apply(w, 2, WORLD_STOP);
    world_run(w, SAMPLE_EXPIRY_MS);
    world_apply(w, 3, WORLD_KILL);
    world_run(w, SAMPLE_EXPIRY_MS);
    world_restart(w, 3, true);
    world_run(w, SAMPLE_EXPIRY_MS);
    json = expect_answer(w, 1, "{\"cmd\":\"timeline\"}", 0, "\"joined\",\"node\":\"3\"");
    assert_int_equal(times(json, "\"died\""), 1);
    assert_contains(strstr(json, "\"joined\""), "\"died\",\"node\":\"3\"");
    assert_contains(strstr(json, "\"died\""), "\"left\",\"node\":\"2\"");
    /* Node 1 was there first, so node 3 has not seen it join. */
    (void)expect_answer(w, 3, "{\"cmd\":\"timeline\"}", 0, "\"node_events\":[]");
    golden_end(w);
}

TEST(full_timeline_keeps_the_latest_crashes_and_adds_their_exit_codes)
{
    struct timeline *t = timeline_new();
    struct timeline_node_event crash = {.kind = TIMELINE_CRASHED, .node = 1};
    char *json;

    for (crash.exit_code = 0; crash.exit_code <= 1; crash.exit_code++) {
        for (crash.at_ms = -100; crash.at_ms < 0; crash.at_ms++) {
            timeline_add_node_event(t, &crash);
        }
    }
    json = timeline_answer(t, 0);
    assert_int_equal(times(json, "\"exit_code\":1,"), TIMELINE_EVENTS_MAX);
    assert_contains(json, "\"node_events\":[{\"age_ms\":1,");
    free(json);
    timeline_free(t);
}

static struct sample *sample_of(size_t stages, enum monitor_state state, uint64_t taken_ms)
{
    struct sample *sample = xcalloc(1, sizeof(*sample) + stages * sizeof(sample->stages[0]));

    sample->taken_ms = taken_ms;
    sample->stages_count = stages;
    for (size_t i = 0; i < stages; i++) {
        (void)snprintf(sample->stages[i].name, sizeof(sample->stages[i].name), "s%03zu", i);
        sample->stages[i].state = state;
    }
    return sample;
}

/* Returns the answer after `samples` samples, in which all stages fail and recover in turn. */
static char *answer_after(size_t stages, size_t samples)
{
    struct timeline *t = timeline_new();
    struct sample *before = NULL;
    char *json;

    for (uint64_t i = 1; i <= samples; i++) {
        struct sample *sample = sample_of(
                stages, i % 2 == 1 ? MONITOR_FAILING : MONITOR_OK, i * SAMPLE_INTERVAL_MS);

        timeline_add(t, before, sample);
        sample_free(before);
        before = sample;
    }
    json = timeline_answer(t, samples * SAMPLE_INTERVAL_MS);
    sample_free(before);
    timeline_free(t);
    return json;
}

TEST(full_timeline_keeps_the_latest_points_and_events)
{
    char *json = answer_after(1, 2 * TIMELINE_POINTS_MAX);

    assert_int_equal(times(json, "\"rate_in\""), TIMELINE_POINTS_MAX);
    assert_int_equal(times(json, "\"previous\""), TIMELINE_EVENTS_MAX);
    assert_contains(json, "\"events\":[{\"age_ms\":0,\"stage\":\"s000\",\"state\":\"ok\"");
    assert_contains(json, "\"is_truncated\":false");
    free(json);
}

TEST(timeline_with_too_many_stages_says_that_it_is_truncated)
{
    char *json = answer_after(TIMELINE_STAGES_MAX + 1, 2);

    assert_int_equal(times(json, "\"samples\""), TIMELINE_STAGES_MAX);
    assert_contains(json, "\"is_truncated\":true");
    free(json);
}
