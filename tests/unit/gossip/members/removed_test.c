/* Removed members and their heartbeats. */
#include "gossip/members/removed.h"
#include "tests/cmocka.h"

static size_t count_removed(const struct gossip_removed *r)
{
    size_t count = 0;

    for (const struct kv_tree_node *node = kv_tree_lower_bound(r->by_hash, bytes_of(NULL, 0));
            node != NULL; node = kv_tree_next(node)) {
        count++;
    }
    return count;
}

static int setup(void **context)
{
    static struct gossip_removed removed;

    gossip_removed_init(&removed, 3);
    *context = &removed;
    return 0;
}

static int teardown(void **context)
{
    gossip_removed_close(*context);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, setup, teardown)

static struct gossip_id id_of(uint64_t generation)
{
    return (struct gossip_id){.node_id = bytes_text("node-1"),
            .generation = generation,
            .addr = addr_ipv4(10, 0, 0, 1, 7946)};
}

static void put(struct gossip_removed *r, uint64_t generation, uint64_t beat)
{
    struct gossip_id id = id_of(generation);

    gossip_removed_put(r, &id, beat, true);
}

static bool refuses_id(const struct gossip_removed *r, const struct gossip_id *id, uint64_t beat)
{
    const struct gossip_removed_entry *entry = gossip_removed_find(r, id);

    return entry != NULL && beat <= entry->heartbeat;
}

static bool refuses(const struct gossip_removed *r, uint64_t generation, uint64_t beat)
{
    struct gossip_id id = id_of(generation);

    return refuses_id(r, &id, beat);
}

FIXTURE_TEST(only_a_higher_heartbeat_is_accepted)
{
    struct gossip_removed *r = *state;

    assert_false(refuses(r, 1, 1));
    put(r, 1, 5);
    assert_true(refuses(r, 1, 4));
    assert_true(refuses(r, 1, 5));
    assert_false(refuses(r, 1, 6));
    assert_false(refuses(r, 2, 1));
}

static bool has(const struct gossip_removed *r, uint64_t generation)
{
    struct gossip_id id = id_of(generation);

    return gossip_removed_find(r, &id) != NULL;
}

FIXTURE_TEST(removed_member_is_remembered_until_it_is_dropped)
{
    struct gossip_removed *r = *state;
    struct gossip_id id = id_of(1);

    assert_false(has(r, 1));
    put(r, 1, 5);
    assert_true(has(r, 1));
    assert_false(has(r, 2));
    gossip_removed_drop(r, gossip_removed_find(r, &id));
    assert_false(has(r, 1));
}

FIXTURE_TEST(identities_differ_in_each_part)
{
    struct gossip_removed *r = *state;
    struct gossip_id id = id_of(1);

    put(r, 1, 5);
    id.addr.port++;
    assert_false(refuses_id(r, &id, 1));
    id = id_of(1);
    id.addr.octets[3]++;
    assert_false(refuses_id(r, &id, 1));
    id = id_of(1);
    id.node_id = bytes_text("node-2");
    assert_false(refuses_id(r, &id, 1));
}

FIXTURE_TEST(oldest_entry_is_replaced)
{
    struct gossip_removed *r = *state;

    for (uint64_t generation = 1; generation <= 4; generation++) {
        put(r, generation, 5);
    }
    assert_false(refuses(r, 1, 5));
    assert_true(refuses(r, 2, 5));
    assert_true(refuses(r, 3, 5));
    assert_true(refuses(r, 4, 5));
    assert_int_equal(count_removed(r), 3);
}

FIXTURE_TEST(addresses_are_known_from_the_latest_on)
{
    struct gossip_removed *r = *state;

    for (uint16_t port = 1; port <= 4; port++) {
        struct gossip_id id = id_of(1);

        id.addr.port = port;
        gossip_removed_put(r, &id, 5, true);
    }
    for (size_t age = 0; age < 3; age++) {
        assert_int_equal(gossip_removed_latest(r, age)->addr.port, 4 - age);
    }
}

FIXTURE_TEST(member_removed_again_becomes_the_latest)
{
    struct gossip_removed *r = *state;

    put(r, 1, 5);
    put(r, 2, 5);
    put(r, 1, 9);
    assert_int_equal(count_removed(r), 2);
    assert_true(refuses(r, 1, 9));
    put(r, 3, 5);
    put(r, 4, 5);
    assert_false(refuses(r, 2, 5));
    assert_true(refuses(r, 1, 9));
    assert_int_equal(count_removed(r), 3);
}

FIXTURE_TEST(dropped_member_is_accepted_again)
{
    struct gossip_removed *r = *state;
    struct gossip_id id = id_of(1);

    put(r, 1, 5);
    put(r, 2, 5);
    gossip_removed_drop(r, gossip_removed_find(r, &id));
    gossip_removed_drop(r, gossip_removed_find(r, &id));
    assert_false(refuses(r, 1, 1));
    assert_true(refuses(r, 2, 5));
    assert_int_equal(count_removed(r), 1);
}
