/* Requests for persistent KV entries, program status, events, remote nodes and voters. */
#include "tests/sim/node/requests.h"

#define KEEP_A "{\"cmd\":\"kv_set\",\"key\":\"a\",\"value\":\"x\\n\\\"y\",\"keep\":true}"
#define KEEP_B "{\"cmd\":\"kv_set\",\"key\":\"b\",\"value\":\"2\",\"keep\":true}"
#define GET_A "{\"cmd\":\"kv_get\",\"key\":\"a\"}"
#define GET_B "{\"cmd\":\"kv_get\",\"key\":\"b\"}"
#define VALUE_A "\"value\":\"x\\n\\\"y\""
#define INFO "{\"cmd\":\"info\"}"
#define INFO_OF_2 "{\"cmd\":\"info\",\"node\":\"2\"}"
#define FORGET_3 "{\"cmd\":\"forget_node\",\"nodes\":[\"3\"]}"

static void crash_and_restart(struct world *w)
{
    world_apply(w, 1, WORLD_KILL);
    world_restart(w, 1, true);
    world_run(w, 100);
}

/* --- persistent KV entries --- */

TEST(kept_entries_survive_a_crash_until_they_are_deleted_or_overwritten)
{
    struct world *w = begin_with_disks(1, NULL);

    expect_answer(w, 1, KEEP_A, 0, VALUE_A);
    expect_answer(w, 1, KEEP_B, 0, "\"value\":\"2\"");
    crash_and_restart(w);
    expect_answer(w, 1, GET_A, 0, VALUE_A);
    expect_answer(w, 1, GET_B, 0, "\"value\":\"2\"");
    expect_answer(w, 1, "{\"cmd\":\"kv_del\",\"key\":\"a\"}", 0, "\"value\":null");
    expect_answer(w, 1, "{\"cmd\":\"kv_set\",\"key\":\"b\",\"value\":\"3\"}", 0, "\"3\"");
    crash_and_restart(w);
    expect_answer(w, 1, GET_A, 1, "there is no KV entry");
    expect_answer(w, 1, GET_B, 1, "there is no KV entry");
    story_end(w);
}

TEST(kept_entries_are_confirmed_only_after_they_are_written)
{
    struct world *w = begin_with_disks(1, NULL);
    size_t first;
    size_t second;

    world_node_at(w, 1)->disk_hangs = true;
    first = call(w, 1, KEEP_A);
    world_run(w, 10);
    second = call(w, 1, KEEP_B);
    world_run(w, 100);
    expect_silence(w, first);
    expect_silence(w, second);
    world_node_at(w, 1)->disk_hangs = false;
    world_run(w, 1000);
    expect_reply(w, first, 0, VALUE_A);
    expect_reply(w, second, 0, "\"value\":\"2\"");
    crash_and_restart(w);
    expect_answer(w, 1, GET_B, 0, "\"value\":\"2\"");
    story_end(w);
}

TEST(failed_write_of_a_kept_entry_is_reported_and_retried)
{
    struct world *w = begin_with_disks(1, NULL);

    world_node_at(w, 1)->disk_fails = true;
    expect_answer(w, 1, KEEP_A, 1, "could not be saved to disk");
    world_node_at(w, 1)->disk_fails = false;
    world_run(w, 3000);
    crash_and_restart(w);
    expect_answer(w, 1, GET_A, 0, VALUE_A);
    story_end(w);
}

TEST(requests_that_need_a_data_directory_are_rejected_without_one)
{
    struct world *w = story_begin(1, NULL);

    expect_answer(w, 1, KEEP_A, 1, "--keep needs a data directory");
    expect_answer(w, 1, GET_A, 1, "there is no KV entry");
    expect_answer(w, 1, "{\"cmd\":\"forget_source\",\"stage\":\"s\",\"name\":\"n\"}", 1,
            "does not know the names of sources");
    story_end(w);
}

TEST(invalid_requests_are_rejected_with_the_reason)
{
    struct world *w = begin_with_disks(1, NULL);

    expect_answer(w, 1, "{\"cmd\":\"kv_set\",\"key\":\"a\",\"keep\":true,\"ttl\":true}", 1,
            "both --keep and --ttl");
    expect_answer(w, 1, "{\"cmd\":\"forget_source\",\"stage\":\"s\",\"name\":\"a b\"}", 2,
            "must be 1 to 64 letters");
    expect_answer(w, 1, "{\"cmd\":\"status\",\"key\":\"a b\"}", 2, "must be a stage name");
    story_end(w);
}

/* --- reports --- */

TEST(status_of_a_program_is_truncated_and_shown_until_it_disconnects)
{
    struct world *w = story_begin(1, NULL);
    char request[LOCAL_PREFIX_BYTES + 128];
    size_t program;

    (void)snprintf(request, sizeof(request),
            "{\"cmd\":\"status\",\"key\":\"words\",\"value\":\"busy %0*d tail\"}",
            LOCAL_PREFIX_BYTES, 0);
    program = call(w, 1, request);
    world_run(w, 100);
    assert_null(strstr(
            expect_answer(w, 1, INFO, 0, "\"stage\":\"words\",\"status\":\"busy 000"), "0 tail"));
    world_kill_program(w, program);
    world_run(w, 100);
    assert_null(strstr(expect_answer(w, 1, INFO, 0, "\"node-1\""), "\"programs\""));
    story_end(w);
}

TEST(stages_and_metrics_list_a_stage_with_a_sink)
{
    struct world *w = story_begin(1, NULL);

    assert_string_equal(expect_answer(w, 1, "{\"cmd\":\"stages\"}", 0, "["), "[]");
    (void)attach_sink(w, 1, "words");
    (void)attach_source(w, 1, "words");
    world_run(w, 4 * INTERVAL_MS);
    assert_contains(expect_answer(w, 1, "{\"cmd\":\"stages\"}", 0, "\"name\":\"words\""),
            "\"placement\":[\"1\"]");
    expect_answer(w, 1, "{\"cmd\":\"metrics\"}", 0, "stage=\"words\"");
    story_end(w);
}

/* Reads all events that the program has received, and counts those that contain both texts. */
static size_t count_events(struct world *w, size_t program, const char *kind, const char *part)
{
    struct shuffle_wire_result result;
    size_t count = 0;

    while (byte_queue_size(&world_program(w, program)->from_node) > 0) {
        const char *json = expect_result(w, program, &result);

        assert_false(result.last);
        count += strstr(json, kind) == json && strstr(json, part) != NULL ? 1 : 0;
    }
    return count;
}

TEST(events_report_entries_checkpoints_and_members)
{
    struct world *w = begin_with_disks(2, NULL);
    size_t events = call(w, 1, "{\"cmd\":\"events\"}");

    world_run(w, 10);
    world_set(w, 2, "colour", "green");
    world_run(w, 4 * INTERVAL_MS);
    assert_int_equal(count_events(w, events, "{\"key\":", "\"green\""), 1);
    (void)call(w, 1, "{\"cmd\":\"barrier\"}");
    world_run(w, 4 * INTERVAL_MS);
    assert_int_equal(count_events(w, events, "{\"checkpoint\":", "committed"), 1);
    world_apply(w, 2, WORLD_KILL);
    world_run(w, 20 * INTERVAL_MS);
    assert_true(count_events(w, events, "{\"member\":", "\"live\":false") > 0);
    story_end(w);
}

TEST(restart_of_a_member_causes_one_event_for_each_state)
{
    struct world *w = begin_with_disks(2, NULL);
    size_t events = call(w, 1, "{\"cmd\":\"events\"}");

    world_run(w, 10);
    world_apply(w, 2, WORLD_KILL);
    world_run(w, 20 * INTERVAL_MS);
    assert_int_equal(count_events(w, events, "{\"member\":", "\"live\":false"), 1);
    world_restart(w, 2, true);
    world_run(w, 20 * INTERVAL_MS);
    /* The member appears, becomes live, and becomes active. Gossip may combine these steps. */
    assert_in_range(count_events(w, events, "{\"member\":", "\"id\":\"2\""), 1, 3);
    story_end(w);
}

TEST(return_of_an_unreachable_member_causes_an_event)
{
    struct world *w = begin_with_disks(2, NULL);
    size_t events = call(w, 1, "{\"cmd\":\"events\"}");

    world_run(w, 10);
    world_set_cut(w, 2, 1, true);
    world_run(w, 20 * INTERVAL_MS);
    assert_int_equal(count_events(w, events, "{\"member\":", "\"live\":false"), 1);
    world_set_cut(w, 2, 1, false);
    world_run(w, 20 * INTERVAL_MS);
    assert_int_equal(count_events(w, events, "{\"member\":", "\"live\":true"), 1);
    story_end(w);
}

TEST(change_of_leader_causes_one_event)
{
    struct world *w = begin_with_disks(2, NULL);
    size_t events;

    world_run(w, 20 * INTERVAL_MS);
    events = call(w, 2, "{\"cmd\":\"events\"}");
    world_run(w, 10);
    world_apply(w, 1, WORLD_KILL);
    world_run(w, 40 * INTERVAL_MS);
    assert_int_equal(count_events(w, events, "{\"leader\":", "{\"id\":\"2\"}"), 1);
    story_end(w);
}

TEST(info_of_another_node_is_forwarded_or_times_out)
{
    struct world *w = story_begin(2, NULL);
    size_t program;

    expect_answer(w, 1, INFO_OF_2, 0, "\"gossip_id\":\"node-2\"");
    world_apply(w, 2, WORLD_PAUSE);
    program = call(w, 1, INFO_OF_2);
    world_run(w, 2900);
    expect_silence(w, program);
    world_run(w, 1200);
    expect_reply(w, program, 1, "node 2 did not answer");
    world_apply(w, 2, WORLD_RESUME);
    world_run(w, 1000);
    expect_silence(w, program);
    story_end(w);
}

/* --- voters --- */

TEST(voter_can_be_forgotten_only_after_it_has_stopped)
{
    struct world *w = begin_with_disks(3, expect_three);
    size_t program;

    (void)story_program(w, world_sink(w, &(struct world_sink_options){
                                                 .node = 1, .stage = "words", .commits = true}));
    (void)call(w, 1, "{\"cmd\":\"barrier\"}");
    world_run(w, 10 * INTERVAL_MS);
    expect_answer(w, 1, INFO, 0, "{\"id\":\"3\",\"present\":true}");
    expect_answer(w, 1, FORGET_3, 1, "node 3 is running");
    world_apply(w, 3, WORLD_KILL);
    world_run(w, 20 * INTERVAL_MS);
    expect_answer(w, 1, INFO, 0, "{\"id\":\"3\",\"present\":false}");
    program = call(w, 1, FORGET_3);
    world_run(w, 20 * INTERVAL_MS);
    assert_null(strstr(expect_reply(w, program, 0, "\"removed\":[\"3\"]"), "\"id\":\"3\""));
    story_end(w);
}

TEST(node_without_a_data_directory_forgets_a_member_only_after_it_has_stopped)
{
    struct world *w = story_begin(3, NULL);

    expect_answer(w, 1, FORGET_3, 1, "node 3 is running; stop it first");
    world_apply(w, 3, WORLD_KILL);
    world_run(w, 20 * INTERVAL_MS);
    expect_answer(w, 1, FORGET_3, 0, "\"removed\":[]");
    world_run(w, 4 * INTERVAL_MS);
    expect_answer(w, 2, "{\"cmd\":\"members\"}", 0, "\"dismissed\":true");
    story_end(w);
}
