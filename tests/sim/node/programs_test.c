/* What a node answers to its programs, and what it logs for its operator. */
#include "base/macros.h"
#include "node/core/cluster/named_text.h"
#include "shuffle/wire/record.h"
#include "tests/sim/node/requests.h"

/* --- calls --- */

TEST(members_wait_counts_this_node)
{
    struct world *w = story_open(2, NULL);
    size_t program;

    story_start(w, 2, 2);
    program = call(w, 2, "{\"cmd\":\"members\",\"wait\":1}");
    world_run(w, 9900);
    expect_silence(w, program);
    world_run(w, 200);
    expect_reply(w, program, 0, "");
    story_end(w);
}

TEST(members_wait_until_enough_are_active)
{
    struct world *w = story_open(3, NULL);
    struct shuffle_wire_result result;
    size_t now;
    size_t later;

    story_start(w, 1, 2);
    assert_true(world_within(w, world_agrees, 0, 10 * INTERVAL_MS));
    now = call(w, 1, "{\"cmd\":\"members\",\"wait\":2}");
    later = call(w, 1, "{\"cmd\":\"members\",\"wait\":3}");
    world_run(w, 20 * INTERVAL_MS);
    expect_reply(w, now, 0, "");
    world_set_cut(w, 3, 2, true);
    story_start(w, 3, 3);
    world_run(w, 2 * INTERVAL_MS);
    expect_silence(w, later); /* Node 3 is still joining, because it cannot reach node 2. */
    world_run(w, 4 * INTERVAL_MS);
    assert_contains(expect_result(w, later, &result), "\"node-3\"");
    expect_silence(w, later);
    story_end(w);
}

TEST(watch_of_members_reports_each_and_then_a_death)
{
    struct world *w = story_begin(2, NULL);
    size_t watch = call(w, 1, "{\"cmd\":\"members_watch\"}");

    world_run(w, 10);
    expect_reply(w, watch, 0, "\"node-1\"");
    expect_reply(w, watch, 0, "\"node-2\"");
    world_set(w, 2, "colour", "madder");
    world_run(w, 4 * INTERVAL_MS);
    expect_silence(w, watch);
    world_apply(w, 2, WORLD_KILL);
    world_run(w, 20 * INTERVAL_MS);
    assert_contains(expect_reply(w, watch, 0, "\"node-2\""), "\"live\":false");
    expect_silence(w, watch);
    story_end(w);
}

/* How many members an answer lists as active and live. */
static size_t listed_as_active(const char *json)
{
    size_t count = 0;

    while ((json = strstr(json, "\"state\":")) != NULL) {
        const char *live = strstr(json, "\"live\":");

        count += strncmp(json, "\"state\":\"active\"", 16) == 0 &&
                                 strncmp(live, "\"live\":true", 11) == 0
                         ? 1
                         : 0;
        json = live;
    }
    return count;
}

/* A node is killed and started again at once: its old generation is still live, and
 * the new one has published nothing yet. */
TEST(members_wait_for_the_generation_that_is_listed)
{
    struct world *w = story_begin(2, NULL);
    struct shuffle_wire_result result;
    size_t waits = 0;

    world_apply(w, 2, WORLD_KILL);
    world_restart(w, 2, false);
    for (int i = 0; i < 20 * 10; i++) {
        size_t program = call(w, 1, "{\"cmd\":\"members\",\"wait\":2}");

        world_run(w, 1);
        if (byte_queue_size(&world_program(w, program)->from_node) > 0) {
            assert_int_equal(listed_as_active(expect_result(w, program, &result)), 2);
        } else {
            waits++;
        }
        world_kill_program(w, program);
    }
    assert_true(waits > 0);
    assert_true(world_within(w, world_agrees, 0, 20 * INTERVAL_MS));
    story_end(w);
}

static void expect_change(struct world *w, size_t watch, const char *key, const char *value)
{
    struct shuffle_wire_result result;
    const char *json = expect_result(w, watch, &result);

    assert_false(result.last);
    assert_contains(json, key);
    assert_contains(json, value);
    expect_silence(w, watch);
}

TEST(watch_sends_current_keys_and_changes)
{
    struct world *w = story_begin(2, NULL);
    size_t watch;

    world_set(w, 2, "w/x", "old");
    world_set(w, 2, "v", "no");
    world_run(w, 4 * INTERVAL_MS);
    watch = call(w, 1, "{\"cmd\":\"kv_watch\",\"prefix\":\"w/\"}");
    world_run(w, 10);
    expect_change(w, watch, "\"w/x\"", "\"old\"");
    world_set(w, 1, "w/y", "new");
    world_run(w, 4 * INTERVAL_MS);
    expect_change(w, watch, "\"w/y\"", "\"new\"");
    world_delete(w, 2, "w/x");
    world_run(w, 4 * INTERVAL_MS);
    expect_change(w, watch, "\"w/x\"", "null");
    story_end(w);
}

TEST(watch_sees_keys_come_and_go_with_their_node)
{
    struct world *w = story_begin(2, NULL);
    size_t watch;

    world_set(w, 2, "w/x", "1");
    world_run(w, 4 * INTERVAL_MS);
    world_isolate(w, 2);
    world_run(w, 12 * INTERVAL_MS);
    watch = call(w, 1, "{\"cmd\":\"kv_watch\",\"prefix\":\"w/\"}");
    world_run(w, 10);
    expect_silence(w, watch);
    world_rejoin(w, 2);
    world_run(w, 12 * INTERVAL_MS);
    expect_change(w, watch, "\"w/x\"", "\"1\"");
    world_apply(w, 2, WORLD_KILL);
    world_restart(w, 2, false);
    world_set(w, 2, "w/y", "2");
    world_run(w, 4 * INTERVAL_MS);
    expect_change(w, watch, "\"w/y\"", "\"2\"");
    world_run(w, 12 * INTERVAL_MS);
    expect_change(w, watch, "\"w/x\"", "null");
    assert_int_equal(node_dead_count(world_node(w, 1)), 0); /* it lives again */
    world_apply(w, 2, WORLD_KILL);
    world_run(w, 12 * INTERVAL_MS);
    assert_int_equal(node_dead_count(world_node(w, 1)), 1);
    story_end(w);
}

TEST(watch_takes_a_prefix_as_long_as_a_key)
{
    struct world *w = story_begin(1, NULL);
    char json[512];

    for (int more = 0; more < 2; more++) {
        size_t watch;

        (void)snprintf(json, sizeof(json), "{\"cmd\":\"kv_watch\",\"prefix\":\"%0*d\"}",
                LOCAL_PREFIX_BYTES + more, 0);
        watch = call(w, 1, json);
        world_run(w, 10);
        if (more == 0) {
            expect_silence(w, watch);
        } else {
            expect_reply(w, watch, 1, "");
        }
    }
    story_end(w);
}

static void call_again(struct world *w, size_t program, uint32_t id, const char *json)
{
    put(w, program, SHUFFLE_TAG_CALL,
            &(struct shuffle_wire_call){.id = id, .json = bytes_text(json)});
    world_run(w, 10);
}

/* Else the answers of one call would carry the number of another. */
TEST(program_waits_for_one_thing_at_a_time)
{
    static const char *const more[] = {"{\"cmd\":\"kv_watch\",\"prefix\":\"w/\"}",
            "{\"cmd\":\"members\",\"wait\":9}", "{\"cmd\":\"leave\"}"};
    struct world *w = story_begin(1, NULL);
    size_t program = call(w, 1, "{\"cmd\":\"kv_watch\",\"prefix\":\"w/\"}");
    struct shuffle_wire_result result;

    for (size_t i = 0; i < COUNT_OF(more); i++) {
        call_again(w, program, 8, more[i]);
        (void)expect_result(w, program, &result);
        assert_int_equal(result.id, 8);
        assert_int_equal(result.exit, 1);
        assert_true(result.last);
        assert_int_equal(world_node(w, 1)->state, NODE_ACTIVE);
    }
    call_again(w, program, 9, "{\"cmd\":\"kv_set\",\"key\":\"w/x\",\"value\":\"y\"}");
    (void)expect_result(w, program, &result);
    assert_int_equal(result.id, 9);
    assert_true(result.last);
    expect_change(w, program, "\"w/x\"", "\"y\"");
    story_end(w);
}

TEST(calls_are_answered_with_their_exit_code)
{
    static const struct {
        const char *json;
        int exit;
        const char *word;
    } rows[] = {
            {"{\"cmd\":\"kv_set\",\"key\":\"k\",\"value\":\"v\"}", 0, "\"v\""},
            {"{\"cmd\":\"kv_get\",\"key\":\"k\"}", 0, "\"node\":\"1\""},
            {"{\"cmd\":\"kv_get\",\"key\":\"k\",\"node\":\"1\"}", 0, "\"v\""},
            {"{\"cmd\":\"kv_get\",\"key\":\"none\"}", 1, "none"},
            {"{\"cmd\":\"kv_get\",\"key\":\"k\",\"node\":\"9\"}", 1, "9"},
            {"{\"cmd\":\"kv_ls\",\"prefix\":\"k\"}", 0, "\"v\""},
            {"{\"cmd\":\"kv_ls\",\"prefix\":\"k\",\"exact\":true}", 0, "\"v\""},
            {"{\"cmd\":\"kv_ls\",\"prefix\":\"node:\",\"exact\":true}", 0, "[]"},
            {"{\"cmd\":\"kv_ls\",\"prefix\":\"\",\"node\":\"9\"}", 1, "9"},
            {"{\"cmd\":\"kv_del\",\"key\":\"k\"}", 0, "null"},
            {"{\"cmd\":\"kv_del\",\"key\":\"k\"}", 1, "k"},
            {"{\"cmd\":\"kv_set\",\"key\":\"\",\"value\":\"v\"}", 1, "empty"},
            {"{\"cmd\":\"kv_set\",\"key\":\"node:x\",\"value\":\"v\"}", 1, "node:"},
            {"{\"cmd\":\"kv_del\",\"key\":\"weft:protocol\"}", 1, "weft:"},
            {"{\"cmd\":\"health\"}", 0, "active"},
            {"{\"cmd\":\"info\"}", 0, "\"gossip\""},
            {"{\"cmd\":\"members\"}", 0, "node-1"},
            {"{\"cmd\":\"members\"}", 0, "\"id\":\"1\""},
            {"{\"cmd\":\"checkpoints\"}", 0, "[]"},
            {"{\"cmd\":\"barrier\"}", 0, "\"committed\""},
            {"{\"cmd\":\"checkpoints\"}", 0, "\"committed\""},
            {"{\"cmd\":\"unheard\"}", 2, "unheard"},
            {"{", 2, "object"},
    };
    struct world *w = story_begin(1, NULL);

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct shuffle_wire_result result;
        const char *json = ask(w, 1, rows[i].json, &result);

        print_message("%s\n", rows[i].json);
        assert_int_equal(result.exit, rows[i].exit);
        assert_true(result.last);
        assert_contains(json, rows[i].word);
    }
    story_end(w);
}

TEST(missing_key_names_the_node_that_has_it)
{
    struct world *w = story_begin(2, NULL);

    world_set(w, 2, "colour", "madder");
    world_run(w, 4 * INTERVAL_MS);
    expect_answer(w, 1, "{\"cmd\":\"kv_get\",\"key\":\"colour\"}", 1,
            "node 2 does; read it with --node 2");
    story_end(w);
}

/* A liveness probe asks so: no answer would end a node that is well. */
TEST(node_full_of_programs_still_answers)
{
    struct world *w = story_begin(1, NULL);

    for (uint32_t i = 0; i < LOCAL_LONG_LIVED_MAX; i++) {
        (void)attach_source(w, 1, "words");
    }
    world_run(w, 10);
    for (int i = 0; i < 2; i++) {
        size_t late = attach_sink(w, 1, "words");

        world_run(w, 10);
        expect_state(w, late, SHUFFLE_STATE_REFUSED,
                "at its limit of 1,024 attached programs; stop one first");
    }
    expect_answer(w, 1, "{\"cmd\":\"kv_watch\",\"prefix\":\"\"}", 1, "");
    expect_answer(w, 1, "{\"cmd\":\"health\"}", 0, "");
    assert_int_equal(logged(1, "warning: this node is at its limit of 1,024 "
                               "attached programs"),
            1);
    story_end(w);
}

TEST(info_reports_errors_of_the_system)
{
    static const char *const said[] = {"\"udp_receive\":1", "\"udp_refused\":2", "\"udp_send\":3",
            "\"udp_full\":4", "\"accept\":5"};
    struct world *w = story_begin(1, NULL);
    struct shuffle_wire_result result;
    const char *json;

    world_node(w, 1)->loop = (struct node_loop_stats){
            .udp_receive = 1, .udp_refused = 2, .udp_send = 3, .udp_full = 4, .accept = 5};
    json = ask(w, 1, "{\"cmd\":\"info\"}", &result);
    for (size_t i = 0; i < 5; i++) {
        assert_int_equal(times(json, said[i]), 1);
    }
    story_end(w);
}

/* All are Weft nodes, which accept V1. The node's own row has no version. */
TEST(members_report_the_protocol_version)
{
    static const struct {
        enum gossip_protocol protocol;
        const char *name;
        size_t v0; /* members that an exchange is opened with in V0 */
        size_t v1;
    } nodes[] = {{GOSSIP_PROTOCOL_V0, "\"protocol\":\"v0\"", 2, 0},
            {GOSSIP_PROTOCOL_V1, "\"protocol\":\"v1\"", 0, 2},
            {GOSSIP_PROTOCOL_AUTO, "\"protocol\":\"auto\"", 0, 2}};
    struct world *w = story_open(3, NULL);
    struct shuffle_wire_result result;
    const char *json;

    for (uint64_t i = 0; i < 3; i++) {
        world_set_protocol(w, i + 1, nodes[i].protocol, true);
    }
    story_start(w, 1, 3);
    world_run(w, 40 * INTERVAL_MS);
    for (uint64_t i = 0; i < 3; i++) {
        json = expect_answer(w, i + 1, "{\"cmd\":\"info\"}", 0, nodes[i].name);
        assert_int_equal(times(json, "\"syns_sent\":{\"v0\":0,"), i == 1);
        assert_int_equal(times(json, "\"v1\":0},\"syns_received\""), i == 0);
        assert_contains(json, "\"deaths\":0,\"resets\":0,");
        json = ask(w, i + 1, "{\"cmd\":\"members\"}", &result);
        assert_int_equal(times(json, "\"protocol\":\"v0\""), nodes[i].v0);
        assert_int_equal(times(json, "\"protocol\":\"v1\""), nodes[i].v1);
        assert_int_equal(times(json, "\"protocol\":null"), 1);
    }
    story_end(w);
}

/* --- checkpoints --- */

TEST(checkpoint_can_be_requested_at_any_node)
{
    struct world *w = story_begin(3, NULL);
    const char *json;

    for (uint64_t node = 1; node <= 3; node++) {
        json = expect_answer(w, node, "{\"cmd\":\"barrier\"}", 0, "\"outcome\":\"committed\"");
        assert_contains(json, "\"reason\":null,\"missing\":[]");
        assert_contains(json, "\"leader\":\"1\"");
        assert_contains(json, "\"participants\":[\"1\",\"2\",\"3\"],"
                              "\"participants_count\":3");
    }
    for (uint64_t node = 1; node <= 3; node++) {
        json = expect_answer(w, node, "{\"cmd\":\"checkpoints\"}", 0, "\"last_acked\"");
        assert_contains(json, "\"known_us\"");
        json = expect_answer(w, node, "{\"cmd\":\"info\"}", 0, "\"last_outcome\":\"committed\"");
        assert_contains(json, "\"running\":false,\"watermark_ms\":null,\"suspended\":[]");
        expect_answer(
                w, node, "{\"cmd\":\"members\"}", 0, "\"suspended\":false,\"failed_epochs\":[]");
    }
    story_end(w);
}

/* An epoch up to `decided` whose outcome is unknown is no longer in the log. */
TEST(outcome_comes_with_the_latest_decided_epoch)
{
    struct world *w = story_begin(1, NULL);
    struct shuffle_wire_result result;
    char json[128];

    commit_log_add(&world_node(w, 1)->commit.decided.log, 7, 1, 1, 1);
    (void)snprintf(json, sizeof(json),
            "{\"cmd\":\"outcome\",\"epoch\":\"7\",\"checkpoint\":\"%" PRIu64 "\"}",
            commit_cut_id(1, 1, 1));
    assert_string_equal(ask(w, 1, json, &result),
            "{\"outcome\":\"committed\",\"decided\":\"7\",\"history\":null,\"node\":\"1\"}");
    assert_string_equal(ask(w, 1,
                                "{\"cmd\":\"outcome\",\"epoch\":\"6\","
                                "\"checkpoint\":\"5\"}",
                                &result),
            "{\"outcome\":\"unknown\",\"decided\":\"7\",\"history\":null,\"node\":\"1\"}");
    story_end(w);
}

/* The node detects that none will start, and reports it in time. */
TEST(checkpoint_that_cannot_start_gives_an_error)
{
    struct world *w = story_begin(1, expect_three);
    size_t program = call(w, 1, "{\"cmd\":\"barrier\"}");

    world_run(w, 11000);
    expect_reply(w, program, 5, "{\"error\":\"");
    story_end(w);
}

/* Its answer must not reach the client that gets its slot. */
TEST(closed_request_is_dropped)
{
    struct world *w = story_begin(2, NULL);
    size_t program = call(w, 2, "{\"cmd\":\"barrier\"}");
    size_t next;

    world_set_tcp_cut(w, 1, 2, true);
    world_run(w, 10);
    world_kill_program(w, program);
    world_run(w, 10);
    next = call(w, 2, "{\"cmd\":\"members\",\"wait\":9}");
    world_run(w, 10);
    world_set_tcp_cut(w, 1, 2, false);
    world_run(w, 5000);
    assert_int_equal(world_program(w, next)->client, world_program(w, program)->client);
    expect_silence(w, next);
    assert_true(world_commits(w) > 0);
    story_end(w);
}

/* --- programs that wait --- */

TEST(early_program_is_attached_when_active)
{
    struct world *w = story_open(2, NULL);
    size_t sink;
    size_t gone;

    story_start(w, 2, 2);
    sink = attach_sink(w, 2, "words");
    gone = attach_sink(w, 2, "lines");
    world_run(w, 10);
    expect_state(w, sink, SHUFFLE_STATE_WAITING, "joining");
    assert_false(world_program(w, sink)->is_read);
    world_kill_program(w, gone);
    story_start(w, 1, 1);
    world_run(w, 3 * INTERVAL_MS);
    assert_int_equal(world_node(w, 2)->state, NODE_ACTIVE);
    assert_true(world_program(w, sink)->is_read);
    assert_int_equal(/* its first GRANT has waited, too */
            world_node(w, 2)->streams.stages->sink->output.credit_limit, 64 * 1024);
    world_run(w, 3 * INTERVAL_MS);
    assert_string_equal(world_get(w, 1, 2, "weft:sinks"), "{\"words\":\"1\"}");
    story_end(w);
}

/* It would fail at once if others had declared the node dead. */
TEST(after_a_pause_programs_wait_for_confirmation)
{
    struct world *w = story_begin(2, NULL);
    struct world_node *n = world_node_at(w, 1);
    size_t sink;

    world_set_cut(w, 2, 1, true);
    node_suspended(&n->core, 20 * INTERVAL_MS);
    node_clock_advanced(&n->core, n->loop_us);
    world_settle(w, n);
    sink = attach_sink(w, 1, "words");
    world_run(w, 10);
    expect_state(w, sink, SHUFFLE_STATE_WAITING, "was paused");
    world_set_cut(w, 2, 1, false);
    world_run(w, 5 * INTERVAL_MS);
    assert_false(world_program(w, sink)->is_cut_off);
    assert_non_null(n->core.streams.stages->sink);
    story_end(w);
}

TEST(program_that_waits_for_a_leaving_node_is_refused)
{
    struct world *w = story_open(2, NULL);
    size_t source;

    story_start(w, 2, 2);
    source = attach_source(w, 2, "words");
    world_run(w, 100);
    expect_state(w, source, SHUFFLE_STATE_WAITING, "joining");
    world_apply(w, 2, WORLD_STOP);
    world_run(w, 100);
    expect_state(w, source, SHUFFLE_STATE_REFUSED, "shutting down");
    assert_true(world_program(w, source)->is_cut_off);
    story_end(w);
}

/* Of its two records, one is. */
TEST(source_that_gives_up_learns_what_was_acked)
{
    static const uint8_t records[] = {1, 0, 0, 0, 'x', 1, 0, 0, 0, 'y'};
    struct world *w = story_begin(2, NULL);
    size_t sink = attach_sink(w, 2, "words");
    struct shuffle_wire_fail fail = {.code = SHUFFLE_FAIL_SOURCE_LOST};
    struct shuffle_wire_result result;
    struct frame frame;
    size_t source;

    world_run(w, 4 * INTERVAL_MS);
    source = attach_source(w, 1, "words");
    world_run(w, 100);
    put(w, source, SHUFFLE_TAG_DATA,
            &(struct shuffle_wire_data){.records = bytes_of(records, sizeof(records))});
    world_run(w, 100);
    put(w, sink, SHUFFLE_TAG_GRANT, &(struct shuffle_wire_grant){.taken = 1, .limit = 1 << 20});
    world_run(w, 100);
    while (take(w, source, &frame)) { /* that it waits, that it is attached */
    }
    put(w, source, SHUFFLE_TAG_FAIL, &fail);
    world_run(w, 100);
    assert_contains(expect_result(w, source, &result), "\"confirmed\":1");
    assert_int_equal(result.id, 0);
    assert_true(result.last);
    assert_true(take(w, source, &frame));
    assert_int_equal(frame.tag, SHUFFLE_TAG_FAIL);
    assert_true(shuffle_wire_decode(frame.tag, frame.payload, &fail));
    assert_int_equal(fail.code, SHUFFLE_FAIL_SOURCE_LOST);
    assert_int_equal(fail.taken, 1);
    assert_true(world_program(w, source)->is_cut_off);
    assert_true(take_until(w, sink, SHUFFLE_TAG_FAIL, &frame));
    story_end(w);
}

/* --- LaminarDB --- */

/* A source of `laminar`, on a node that knows where its peer 42 should be. */
static size_t attach_laminar(struct world *w)
{
    const struct shuffle_wire_attach attach = {.role = SHUFFLE_ROLE_SOURCE,
            .format = SHUFFLE_FORMAT_LAMINAR,
            .want = 1,
            .stage = bytes_text("laminar")};
    struct addr nowhere = world_shuffle_addr(2);
    struct world_node *n = world_node_at(w, 1);
    size_t source = attach_source(w, 1, "laminar");

    assert_int_equal(shuffle_pool_register(&n->core.pool, world_clock_ms(n), 42, &nowhere), 0);
    world_bytes_drop(&world_program(w, source)->to_node,
            byte_queue_size(&world_program(w, source)->to_node));
    put(w, source, SHUFFLE_TAG_ATTACH, &attach);
    return source;
}

static void put_laminar(struct world *w, size_t source, size_t bytes)
{
    static const uint8_t body[9000] = {0xff, 0xff, 0xff, 0xff, 1};
    static uint8_t records[sizeof(body) + 64];
    struct writer writer = writer_of(records, sizeof(records));

    shuffle_record_put_laminar_head(&writer, 42, 1, bytes);
    writer_put(&writer, bytes_of(body, bytes));
    put(w, source, SHUFFLE_TAG_DATA, &(struct shuffle_wire_data){.records = writer_bytes(&writer)});
}

/* A short one, and one that goes out in the memory that it was read into. */
TEST(frames_for_a_laminar_peer_out_of_reach_fail_their_source)
{
    const size_t bytes[] = {9, 9000};
    struct frame frame;

    for (size_t i = 0; i < 2; i++) {
        struct world *w = story_begin(1, NULL);
        size_t source = attach_laminar(w);

        put_laminar(w, source, bytes[i]);
        world_run(w, 20000);
        assert_true(take_until(w, source, SHUFFLE_TAG_FAIL, &frame));
        story_end(w);
    }
}

/* The node reads all that the program has sent, before anything else happens. */
static void feed(struct world *w, size_t program)
{
    struct world_node *n = world_node_at(w, 1);
    struct world_program *c = world_program(w, program);

    node_client_received(&n->core, world_clock_ms(n), c->client, byte_queue_peek(&c->to_node));
    world_bytes_drop(&c->to_node, byte_queue_size(&c->to_node));
}

/* It leaves before our Barrier does, and so it is before the cut. */
TEST(frame_that_comes_with_a_checkpoint_is_counted)
{
    struct world *w = story_begin(1, NULL);
    size_t source = attach_laminar(w);
    size_t caller = call(w, 1, "{\"cmd\":\"health\"}");
    struct shuffle_wire_call barrier = {.id = 2, .json = bytes_text("{\"cmd\":\"barrier\"}")};
    struct shuffle_wire_mark mark;
    struct frame frame;

    world_run(w, 10);
    put_laminar(w, source, 9);
    put(w, caller, SHUFFLE_TAG_CALL, &barrier);
    feed(w, source);
    feed(w, caller);
    world_settle(w, world_node_at(w, 1));
    world_run(w, 10);
    assert_true(take_until(w, source, SHUFFLE_TAG_MARK, &frame));
    assert_true(shuffle_wire_decode(frame.tag, frame.payload, &mark));
    assert_int_equal(mark.records_before, 1);
    story_end(w);
}

/* --- the log --- */

static void use_v1(struct node_options *options)
{
    options->gossip.protocol = GOSSIP_PROTOCOL_V1;
}

TEST(peer_that_ignores_v1_is_logged_once)
{
    struct world *w = story_open(2, use_v1);

    story_start(w, 2, 2);
    world_run(w, 40 * INTERVAL_MS);
    assert_int_equal(logged(2, "10.0.0.1:7741 does not answer gossip protocol "
                               "V1; falling back to V0 for 10 minutes"),
            1);
    story_end(w);
}

TEST(member_that_ends_is_reported_dead_or_left)
{
    struct world *w = story_begin(4, NULL);
    struct shuffle_wire_result result;

    world_apply(w, 3, WORLD_KILL);
    world_apply(w, 4, WORLD_KILL);
    world_restart(w, 4, false);
    world_apply(w, 2, WORLD_STOP);
    world_run(w, 60 * INTERVAL_MS);
    assert_int_equal(logged(1, "node-3 at 10.0.0.3:7741 is dead"), 1);
    assert_int_equal(logged(1, "node-2 at 10.0.0.2:7741 has left"), 1);
    assert_int_equal(logged(1, "is dead"), 1); /* node 4 has another process */
    assert_int_equal(logged(1, "does not answer gossip"), 0);
    assert_contains(ask(w, 1, "{\"cmd\":\"info\"}", &result), "\"dead\":");
    story_end(w);
}

/* The closed port ends the new generation at once, while the former one is still live. */
TEST(death_soon_after_a_restart_is_reported_once)
{
    for (uint64_t intervals = 3; intervals <= 15; intervals += 3) {
        struct world *w = story_begin(3, NULL);

        world_apply(w, 3, WORLD_KILL);
        world_restart(w, 3, false);
        world_run_intervals(w, intervals);
        assert_true(world_within(w, world_program_has_ended, world_barrier(w, 1), 10000));
        assert_int_equal(logged(1, "is dead"), 0);
        world_apply(w, 3, WORLD_KILL);
        world_run_intervals(w, 60);
        assert_int_equal(logged(1, "node-3 at 10.0.0.3:7741 is dead"), 1);
        assert_int_equal(world_node(w, 1)->totals.detections, 1);
        story_end(w);
    }
}

/* Two nodes that gossip, and do not agree on how keys are divided. */
TEST(unreachable_live_member_is_logged_with_the_reason)
{
    struct world *w = story_open(2, NULL);
    struct shuffle_wire_state reported;
    struct frame frame;
    size_t source;

    world_node_at(w, 2)->settings.streams.vnodes *= 2;
    world_node_at(w, 2)->settings.pool.vnodes *= 2;
    story_start(w, 1, 2);
    assert_true(world_within(w, world_agrees, 0, 10 * INTERVAL_MS));
    (void)attach_sink(w, 2, "words");
    world_run(w, 4 * INTERVAL_MS);
    source = attach_source(w, 1, "words");
    world_run(w, 1000);
    do {
        assert_true(take_until(w, source, SHUFFLE_TAG_STATE, &frame));
        assert_true(shuffle_wire_decode(frame.tag, frame.payload, &reported));
    } while (strstr((const char *)reported.text.data, "vnodes") == NULL);
    world_run(w, 30000);
    assert_int_equal(logged(1, "no connection to node 2 at "), 1);
    story_end(w);
}

/* --- the names of nodes --- */

TEST(reason_names_only_its_own_node_and_leaves_commands_intact)
{
    static const char *const texts[][2] = {
            {"node 2", "node 2 (beta)"},
            {"node 1 and node 21 wait for node 2, and node 2 is slow",
                    "node 1 and node 21 wait for node 2 (beta), and node 2 is slow"},
            {"waiting on node 2; run: weft forget source words node-2",
                    "waiting on node 2 (beta); run: weft forget source words node-2"},
            {"waiting for node-2 of stage inode 2; run: weft forget source node 2", NULL},
            {"run: weft forget node 2 --force", NULL},
    };
    struct world *w = begin_with_disks(2, NULL);
    char out[128];

    node_publish(world_node(w, 2), "node:name", "beta");
    world_run(w, 3000);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct bytes named = node_named_text(
                world_node(w, 1), 2, bytes_text(texts[i][0]), writer_of(out, sizeof(out)));

        assert_true(bytes_equal_text(named, texts[i][texts[i][1] != NULL ? 1 : 0]));
    }
    story_end(w);
}
