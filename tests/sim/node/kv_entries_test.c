/* The expiry of KV entries, what watchers learn of removals, and the limits on copies. */
#include "tests/sim/node/requests.h"

enum {
    GRACE_MS = 30 * INTERVAL_MS,
    VALUE_BYTES = 8000,
};

static void shorten_grace(struct node_options *options)
{
    options->gossip.tombstone_grace_ms = GRACE_MS;
}

static void set_with_ttl(struct world *w, uint64_t node)
{
    expect_answer(w, node, "{\"cmd\":\"kv_set\",\"key\":\"w/ttl\",\"value\":\"1\",\"ttl\":true}", 0,
            "w/ttl");
}

static size_t watch_at(struct world *w, uint64_t node)
{
    return call(w, node, "{\"cmd\":\"kv_watch\",\"prefix\":\"w/\"}");
}

/* Reads all that the watcher has been sent, and returns the names of the removed entries. */
static const char *take_removals(struct world *w, size_t watch)
{
    static char names[256];
    struct shuffle_wire_result result;

    names[0] = '\0';
    while (byte_queue_size(&world_program(w, watch)->from_node) > 0) {
        const char *json = expect_result(w, watch, &result);
        const char *name = strstr(json, "w/");
        size_t size = strlen(names);

        if (strstr(json, "\"value\":null") != NULL) {
            (void)snprintf(
                    names + size, sizeof(names) - size, "%.*s ", (int)strcspn(name, "\""), name);
        }
    }
    return names;
}

/* Sets `count` large entries. */
static void fill(struct world *w, uint64_t node, int count)
{
    char value[VALUE_BYTES + 1] = "";
    char key[32];

    memset(value, 'x', VALUE_BYTES);
    for (int i = 0; i < count; i++) {
        (void)snprintf(key, sizeof(key), "large/%d", i);
        world_set(w, node, key, value);
    }
}

/* A node that behaves like chitchat writes no tombstone, so each copy drops the entry itself. */
TEST(watchers_learn_of_an_expiry_with_or_without_a_tombstone)
{
    for (int is_plain = 0; is_plain < 2; is_plain++) {
        struct world *w = story_open(2, shorten_grace);
        size_t watches[2];

        world_set_plain(w, 1, is_plain == 1);
        story_start(w, 1, 2);
        assert_true(world_within(w, world_agrees, 0, 10 * INTERVAL_MS));
        watches[0] = watch_at(w, 1);
        watches[1] = watch_at(w, 2);
        set_with_ttl(w, 1);
        world_run(w, GRACE_MS - INTERVAL_MS);
        assert_string_equal(take_removals(w, watches[0]), "");
        assert_string_equal(take_removals(w, watches[1]), "");
        world_run_intervals(w, 6);
        assert_string_equal(take_removals(w, watches[0]), "w/ttl ");
        assert_contains(take_removals(w, watches[1]), "w/ttl ");
        story_end(w);
    }
}

TEST(entry_expires_on_time_at_a_node_that_joined_late)
{
    struct world *w = story_open(3, shorten_grace);

    story_start(w, 1, 2);
    set_with_ttl(w, 1);
    world_run(w, GRACE_MS - 6 * INTERVAL_MS);
    story_start(w, 3, 3);
    world_run_intervals(w, 5);
    assert_string_equal(world_get(w, 3, 1, "w/ttl"), "1");
    world_run_intervals(w, 4);
    assert_null(world_get(w, 3, 1, "w/ttl"));
    story_end(w);
}

static void forget_deletions_quickly(struct node_options *options)
{
    options->gossip.tombstone_grace_ms = INTERVAL_MS;
}

/* The partition is too short for a death, but long enough for node 2 to miss a tombstone. The entry
 * that was overwritten comes back last, many datagrams after the reset. */
TEST(watcher_learns_only_of_the_entries_that_a_reset_has_removed)
{
    struct world *w = story_begin(2, forget_deletions_quickly);
    size_t watch = watch_at(w, 2);

    world_set(w, 1, "w/deleted", "1");
    world_set(w, 1, "w/unchanged", "1");
    world_set(w, 1, "w/overwritten", "1");
    world_run_intervals(w, 4);
    world_isolate(w, 2);
    world_delete(w, 1, "w/deleted");
    fill(w, 1, 20);
    world_set(w, 1, "w/overwritten", "2");
    world_run_intervals(w, 3);
    world_rejoin(w, 2);
    world_run_intervals(w, 6);
    assert_true(world_node(w, 2)->gossip.counters.resets > 0);
    assert_string_equal(world_get(w, 2, 1, "w/overwritten"), "2");
    assert_string_equal(take_removals(w, watch), "w/deleted ");
    story_end(w);
}

TEST(watcher_learns_of_all_entries_of_a_node_that_dies_during_a_reset)
{
    struct world *w = story_begin(2, NULL);
    size_t watch = watch_at(w, 2);
    struct gossip *g = &world_node(w, 2)->gossip;

    world_set(w, 1, "w/x", "1");
    world_run_intervals(w, 4);
    world_isolate(w, 2);
    world_run(w, 10);
    kv_state_reset(&gossip_members_find(&g->members, &world_node(w, 1)->gossip.self->id)->state, 0);
    world_run_intervals(w, 12);
    assert_string_equal(take_removals(w, watch), "w/x ");
    story_end(w);
}

static void limit_copies(struct node_options *options)
{
    options->gossip.remote_max_bytes = (size_t)8 * VALUE_BYTES;
}

static void limit_members(struct node_options *options)
{
    options->gossip.members_max = 2;
}

static void assert_no_limit_is_named(struct world *w, uint64_t node)
{
    struct error reason;

    assert_true(node_is_healthy(world_node(w, node), &reason));
    assert_null(strstr(reason.text, "is reached"));
}

static void restart_repeatedly(void (*limit)(struct node_options *options))
{
    struct world *w = story_begin(3, limit);

    for (char run[] = "1"; run[0] <= '5'; run[0]++) {
        world_apply(w, 3, WORLD_KILL);
        world_restart(w, 3, false);
        fill(w, 3, 5);
        world_set(w, 3, "run", run);
        world_run_intervals(w, 7);
        for (uint64_t node = 1; node <= 2; node++) {
            assert_non_null(world_get(w, node, 3, "run"));
            assert_string_equal(world_get(w, node, 3, "run"), run);
            assert_true(world_is_live(w, 3, node));
        }
    }
    world_run_intervals(w, 20);
    for (uint64_t node = 1; node <= 3; node++) {
        assert_no_limit_is_named(w, node);
    }
    story_end(w);
}

TEST(former_runs_make_room_under_max_remote)
{
    restart_repeatedly(limit_copies);
}

TEST(former_runs_make_room_under_members_max)
{
    restart_repeatedly(limit_members);
}

TEST(health_and_log_name_max_remote_while_it_is_reached)
{
    struct world *w = story_begin(2, limit_copies);

    fill(w, 1, 9);
    world_run_intervals(w, 10);
    expect_health(w, 2, true, "kv.max_remote is reached");
    assert_int_equal(logged(2, "warning: kv.max_remote is reached"), 1);
    world_delete(w, 1, "large/7");
    world_delete(w, 1, "large/8");
    world_run_intervals(w, 10);
    assert_no_limit_is_named(w, 2);
    story_end(w);
}

TEST(health_and_log_name_members_max)
{
    struct world *w = story_open(4, limit_members);

    story_start(w, 1, 3);
    world_run_intervals(w, 10);
    assert_no_limit_is_named(w, 1);
    story_start(w, 4, 4);
    world_run_intervals(w, 10);
    expect_health(w, 1, true, "gossip.members_max is reached");
    assert_int_equal(logged(1, "warning: gossip.members_max is reached"), 1);
    story_end(w);
}

static void limit_own_entries(struct node_options *options)
{
    options->gossip.node_state_max_bytes = (size_t)2 * VALUE_BYTES;
}

TEST(refusal_blames_deleted_entries_only_if_they_are_the_cause)
{
    struct world *w = story_begin(1, limit_own_entries);
    char json[VALUE_BYTES + 64];
    char key[32];

    for (int i = 0; i < 80; i++) {
        (void)snprintf(key, sizeof(key), "short-lived/%d", i);
        world_set(w, 1, key, "1");
        world_delete(w, 1, key);
    }
    (void)snprintf(json, sizeof(json), "{\"cmd\":\"kv_set\",\"key\":\"k\",\"value\":\"%0*d\"}",
            VALUE_BYTES, 0);
    expect_answer(w, 1, json, 1, "because deleted and expired entries take up");
    world_run_intervals(w, 2);
    expect_health(w, 1, true, "kv.max_node_state is reached");
    assert_int_equal(logged(1, "warning: kv.max_node_state is reached"), 1);
    story_end(w);

    w = story_begin(1, limit_own_entries);
    fill(w, 1, 1);
    world_set(w, 1, "short-lived", "1");
    world_delete(w, 1, "short-lived");
    assert_null(strstr(expect_answer(w, 1, json, 1, "kv.max_node_state"), "deleted"));
    story_end(w);
}
