/* Adding, using and removing cluster keys in a running cluster. */
#include "tests/sim/node/requests.h"

#define LIST "{\"cmd\":\"keys\"}"

struct test_key {
    char text[KEYRING_KEY_TEXT_BYTES];
    char id[KEYRING_ID_TEXT_BYTES];
};

static struct keyring ring;
static struct test_key old_key;
static struct test_key new_key;

static void encrypts(struct node_options *options)
{
    options->keys = &ring;
}

static struct world *begin(bool has_disk)
{
    assert_int_equal(keyring_init(&ring, bytes_text("weft"), NULL), 0);
    (void)keyring_id_text(keyring_generate(old_key.text), old_key.id);
    (void)keyring_id_text(keyring_generate(new_key.text), new_key.id);
    assert_int_equal(keyring_parse(&ring, bytes_text(old_key.text), NULL), 0);
    return has_disk ? begin_with_disks(2, encrypts) : story_begin(2, encrypts);
}

static void end(struct world *w)
{
    story_end(w);
    keyring_close(&ring);
}

/* Sends an order to node 1, checks the answer, and runs the cluster for two gossip rounds. */
static void order(
        struct world *w, const char *verb, const char *key, unsigned exit_code, const char *part)
{
    char request[256];

    (void)snprintf(request, sizeof(request), "{\"cmd\":\"keys_%s\",\"key\":\"%s\"}", verb, key);
    expect_answer(w, 1, request, exit_code, part);
    world_run(w, 2 * INTERVAL_MS);
}

TEST(rotation_replaces_the_key_on_every_node)
{
    struct world *w = begin(true);
    const char *list;

    order(w, "add", new_key.text, 0, new_key.id);
    order(w, "add", new_key.text, 0, "\"waits_for\":[]");
    list = expect_answer(w, 2, LIST, 0, new_key.id);
    assert_int_equal(times(list, "fingerprint"), 2);
    assert_int_equal(times(list, "\"missing\":[]"), 2);
    order(w, "use", new_key.id, 0, new_key.id);
    order(w, "remove", old_key.id, 0, old_key.id);
    for (uint64_t node = 1; node <= 2; node++) {
        assert_null(strstr(expect_answer(w, node, LIST, 0, new_key.id), old_key.id));
        expect_answer(w, node, "{\"cmd\":\"info\"}", 0, new_key.id);
    }
    assert_int_equal(logged(1, "as requested by a program on this node"), 1);
    assert_int_equal(logged(2, "as requested by node 1"), 1);
    world_run(w, 20 * INTERVAL_MS);
    assert_true(world_agrees(w, 0));
    end(w);
}

TEST(orders_that_would_split_the_cluster_are_rejected)
{
    struct world *w = begin(true);

    order(w, "use", new_key.id, 1, "add it first");
    order(w, "remove", old_key.id, 1, "is still encrypting with key");
    order(w, "use", "nonsense", 1, "expected a key fingerprint");
    assert_null(strstr(expect_answer(w, 2, LIST, 0, old_key.id), new_key.id));
    end(w);
}

TEST(keys_cannot_change_without_a_data_directory)
{
    struct world *w = begin(false);

    order(w, "add", new_key.text, 1, "has no data directory");
    assert_null(strstr(expect_answer(w, 1, LIST, 0, old_key.id), new_key.id));
    end(w);
}

TEST(order_that_cannot_reach_a_node_is_logged_until_it_is_abandoned)
{
    struct world *w = begin(true);

    world_set_tcp_cut(w, 1, 2, true);
    world_set_tcp_cut(w, 2, 1, true);
    order(w, "add", new_key.text, 0, new_key.id);
    for (int i = 0; i < 11; i++) {
        order(w, "add", new_key.text, 0, "\"waits_for\":[\"2\"]");
    }
    expect_answer(w, 1, LIST, 0, "\"held_by\":[\"1\"],\"missing\":[\"2\"]");
    assert_int_equal(logged(1, "has been blocked for 10 s"), 1);
    world_run(w, 4000);
    assert_int_equal(logged(1, "key change was abandoned"), 1);
    end(w);
}

TEST(failure_to_store_keys_is_logged_and_retried)
{
    struct world *w = begin(true);
    struct node *n = world_node(w, 1);

    node_stored(n, n->now_ms, NODE_STORE_KEYS, "cannot write the keys: the disk is full");
    world_run(w, 3000);
    assert_int_equal(logged(1, "the cluster keys are now stored"), 1);
    assert_true(logged(1, "the disk is full") > 0);
    end(w);
}

/* This is the state of a cluster while encryption is being enabled one node at a time. */
TEST(insecure_nodes_with_a_key_form_a_cluster_with_a_node_without_one)
{
    struct world *w = story_open(3, NULL);

    for (uint64_t node = 1; node <= 3; node++) {
        world_node_at(w, node)->settings.keys = node == 1 ? NULL : harness_keys();
        world_node_at(w, node)->settings.is_insecure = true;
    }
    story_start(w, 1, 3);
    assert_true(world_within(w, world_agrees, 0, 20 * INTERVAL_MS));
    expect_answer(w, 1, "{\"cmd\":\"info\"}", 0, "\"dialect\":\"plain\"");
    expect_answer(w, 2, "{\"cmd\":\"info\"}", 0, "\"dialect\":\"encrypted\"");
    world_set(w, 3, "colour", "green");
    world_run(w, 10 * INTERVAL_MS);
    assert_string_equal(world_get(w, 1, 3, "colour"), "green");
    assert_string_equal(world_get(w, 2, 3, "colour"), "green");
    story_end(w);
}
