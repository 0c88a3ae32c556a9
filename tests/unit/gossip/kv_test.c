/* Key-value state over gossip, and its watches. */
#include "base/macros.h"
#include "gossip/kv.h"
#include "gossip/wire/id.h"
#include "tests/unit/gossip/fixture.h"

TEST(node_ids_map_to_names)
{
    static const struct {
        uint64_t node_id;
        const char *name;
    } ROWS[] = {{1, "node-1"}, {42, "node-42"}, {UINT64_MAX, "node-18446744073709551615"}};

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        char name[GOSSIP_NODE_NAME_BYTES];
        uint64_t node_id;

        assert_string_equal(gossip_node_name(ROWS[i].node_id, name), ROWS[i].name);
        assert_true(gossip_node_id_parse(bytes_text(name), &node_id));
        assert_int_equal(node_id, ROWS[i].node_id);
    }
}

TEST(only_canonical_names_have_a_node_id)
{
    static const char *const NAMES[] = {"foo", "node-007", "node-+7", "node-", "Node-7",
            "node-18446744073709551616", "node-0", "node- 7", "node-7 ", "node--7", "", "node-7x"};
    uint64_t node_id;

    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        printf("\"%s\"\n", NAMES[i]);
        assert_false(gossip_node_id_parse(bytes_text(NAMES[i]), &node_id));
    }
}

static struct gossip_id id_with(const char *name, uint64_t generation)
{
    return (struct gossip_id){
            .node_id = bytes_text(name), .generation = generation, .addr = addr_of_node(2)};
}

/* Lists a generation of a node with a key. */
static void send_key(struct world *w, struct gossip *g, const char *name, uint64_t generation,
        const char *key, const char *value)
{
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN_ACK);
    struct gossip_id id = id_with(name, generation);

    script_id(s, g->self->id, 0);
    script_id(s, id, 1);
    gossip_encode_delta(&s->encoder);
    assert_true(gossip_encode_node(&s->encoder, &id, 0, 0));
    script_entry(s, key, value, 1, KV_SET);
    script_deliver(s, w, g, 9);
}

static void send_heartbeat(struct world *w, struct gossip *g, const char *name, uint64_t generation,
        uint64_t heartbeat)
{
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);

    script_id(s, id_with(name, generation), heartbeat);
    script_deliver(s, w, g, 9);
}

/* Raises a member's heartbeat until it is live. */
static void make_live(struct world *w, struct gossip *g, const char *name, uint64_t generation)
{
    for (uint64_t heartbeat = 2; heartbeat < 6; heartbeat++) {
        send_heartbeat(w, g, name, generation, heartbeat);
        tick(w, g, w->now_ms + 1000);
    }
}

/* Returns the entry of the generation that represents the node, or NULL. */
static const struct kv_entry *read_entry(const struct gossip *g, uint64_t node_id, const char *key)
{
    char name[GOSSIP_NODE_NAME_BYTES];
    const struct gossip_member *m =
            gossip_members_newest(&g->members, bytes_text(gossip_node_name(node_id, name)));

    return m != NULL ? kv_state_get(&m->state, bytes_text(key)) : NULL;
}

static void assert_read(const struct gossip *g, uint64_t node_id, const char *value)
{
    const struct kv_entry *entry = read_entry(g, node_id, "key");

    assert_non_null(entry);
    assert_true(bytes_equal_text(entry->value, value));
}

static bool scans(const struct gossip *g, uint64_t node_id, const char *value)
{
    size_t cursor = 0;
    uint64_t found_id;
    size_t count = 0;

    while (gossip_kv_scan(g, bytes_text("key"), &cursor, &found_id)) {
        if (found_id == node_id) {
            assert_read(g, node_id, value);
            count++;
        }
    }
    assert_true(count <= 1);
    return count == 1;
}

WORLD_TEST(value_of_an_older_generation_is_not_read)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    send_key(w, g, "node-2", 5, "key", "old");
    send_key(w, g, "node-2", 6, "other", "x");
    make_live(w, g, "node-2", 5);
    make_live(w, g, "node-2", 6);
    assert_null(read_entry(g, 2, "key"));
    assert_false(scans(g, 2, "old"));
    assert_non_null(read_entry(g, 2, "other"));
}

WORLD_TEST(newest_live_generation_is_read)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    send_key(w, g, "node-2", 5, "key", "old");
    send_key(w, g, "node-2", 6, "key", "new");
    make_live(w, g, "node-2", 5);
    make_live(w, g, "node-2", 6);
    assert_read(g, 2, "new");
    assert_true(scans(g, 2, "new"));
}

WORLD_TEST(dead_node_is_read_but_not_scanned)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    send_key(w, g, "node-2", 5, "key", "v");
    tick(w, g, 0);
    assert_read(g, 2, "v");
    assert_false(scans(g, 2, "v"));
    make_live(w, g, "node-2", 5);
    assert_true(scans(g, 2, "v"));
}

/* Generations 4 and 5 are scheduled for removal. Generation 3 has started
 * since, with a slower clock. */
WORLD_TEST(scheduled_generation_is_read_until_an_older_one_appears)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g = world_add(w, 1, o);

    send_key(w, g, "node-2", 4, "key", "before");
    send_key(w, g, "node-2", 5, "key", "last");
    tick(w, g, 0);
    tick(w, g, o.dead_grace_ms / 2 + 1);
    assert_read(g, 2, "last");
    send_key(w, g, "node-2", 3, "key", "now");
    assert_read(g, 2, "now");
}

static uint64_t newest_of(const struct gossip *g)
{
    return gossip_members_newest(&g->members, bytes_text("node-2"))->id.generation;
}

WORLD_TEST(unconfirmed_generation_does_not_replace_a_live_one)
{
    static const uint64_t GENERATIONS[] = {6, UINT64_C(1) << 62, UINT64_MAX - 1, UINT64_MAX};
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    send_key(w, g, "node-2", 5, "key", "v");
    make_live(w, g, "node-2", 5);
    for (size_t i = 0; i < 4; i++) {
        send_heartbeat(w, g, "node-2", GENERATIONS[i], 9);
        assert_int_equal(newest_of(g), 5);
        tick(w, g, w->now_ms + 1000);
        assert_int_equal(newest_of(g), 5);
    }
    assert_read(g, 2, "v");
    assert_true(scans(g, 2, "v"));
}

WORLD_TEST(unconfirmed_generation_does_not_hide_keys_of_a_dead_one)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    send_key(w, g, "node-2", 5, "key", "v");
    make_live(w, g, "node-2", 5);
    tick(w, g, w->now_ms + 100000);
    send_heartbeat(w, g, "node-2", 6, 9);
    tick(w, g, w->now_ms + 1000);
    assert_int_equal(newest_of(g), 5);
    assert_false(gossip_member_is_live(gossip_members_newest(&g->members, bytes_text("node-2"))));
}

WORLD_TEST(restarted_node_is_read_from_its_first_rising_heartbeat)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    send_key(w, g, "node-2", 5, "key", "v");
    make_live(w, g, "node-2", 5);
    send_heartbeat(w, g, "node-2", 6, 1);
    assert_int_equal(newest_of(g), 5);
    assert_true(scans(g, 2, "v"));
    send_heartbeat(w, g, "node-2", 6, 2);
    assert_int_equal(newest_of(g), 6);
    assert_int_equal(gossip_live_count(g), 1); /* still the old one */
    assert_false(scans(g, 2, "v"));
}

/* An unknown sender may raise the heartbeat, too, but not for long. */
WORLD_TEST(silent_generation_is_replaced_by_the_live_one)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    size_t beating;

    send_key(w, g, "node-2", 5, "key", "v");
    make_live(w, g, "node-2", 5);
    send_heartbeat(w, g, "node-2", 6, 1);
    send_heartbeat(w, g, "node-2", 6, 2);
    beating = logged_count(node_of(w, g), GOSSIP_BEATING);
    for (uint64_t i = 0; i < 41; i++) { /* 8 times the prior of 5 s */
        assert_int_equal(newest_of(g), 6);
        send_heartbeat(w, g, "node-2", 5, 100 + i);
        tick(w, g, w->now_ms + 1000);
    }
    assert_int_equal(newest_of(g), 5);
    assert_int_equal(logged_count(node_of(w, g), GOSSIP_BEATING), beating + 1);
}

WORLD_TEST(own_write_is_read_and_repeated_write_is_a_no_op)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    for (int i = 0; i < 2; i++) {
        assert_int_equal(gossip_kv_set(g, bytes_text("key"), bytes_text("v"), NULL), 0);
        assert_read(g, 1, "v");
        assert_int_equal(g->self->state.max_version, 1);
    }
    assert_true(scans(g, 1, "v"));
}

WORLD_TEST(member_without_a_node_id_is_not_read)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    size_t cursor = 0;
    uint64_t found_id;

    send_key(w, g, "node-007", 5, "key", "v");
    make_live(w, g, "node-007", 5);
    assert_int_equal(gossip_live_count(g), 1);
    assert_null(read_entry(g, 7, "key"));
    assert_false(gossip_kv_scan(g, bytes_text("key"), &cursor, &found_id));
}

/* --- changes -------------------------------------------------------------- */

/* A core that logs the changes it reports as "owner:key=value " words. */
struct watcher {
    struct world world;
    struct gossip *g;
    char reported[512];
};

static int setup(void **context)
{
    struct watcher *l = calloc(1, sizeof(*l));

    assert_non_null(l);
    l->g = world_add(&l->world, 1, reference_options());
    *context = l;
    return 0;
}

static int teardown(void **context)
{
    struct watcher *l = *context;

    world_close(&l->world);
    free(l);
    return 0;
}

#define WATCH_TEST(name) TEST_WITH(name, setup, teardown)

static void log_change(struct watcher *l, const struct gossip_action *action)
{
    size_t at = strlen(l->reported);
    uint64_t id;

    if (action->kind == GOSSIP_KEY && kv_entry_is_visible(action->entry) &&
            gossip_member_node_id(action->member, &id)) {
        snprintf(l->reported + at, sizeof(l->reported) - at, "%d:%.*s=%.*s ", (int)id,
                (int)action->entry->node.key.size, (const char *)action->entry->node.key.data,
                (int)action->entry->value.size, (const char *)action->entry->value.data);
    }
}

static void assert_reported(struct watcher *l, const char *words)
{
    struct gossip_action action;

    while (gossip_next(l->g, &action)) {
        log_change(l, &action);
    }
    assert_string_equal(l->reported, words);
    l->reported[0] = '\0';
}

static void receive_key(struct watcher *l, uint64_t from, const char *key, const char *value,
        uint64_t version, enum kv_status status)
{
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN_ACK);
    struct addr addr = addr_of_node(2);

    script_digest_entry(s, 1, 1, 0, 0);
    script_digest_entry(s, 2, 1, 0, 0);
    gossip_encode_delta(&s->encoder);
    script_node(s, 2, 0, from);
    script_entry(s, key, value, version, status);
    gossip_receive(l->g, 0, &addr, gossip_encode_finish(&s->encoder));
    gossip_encoder_close(&s->encoder);
    free(s);
}

WATCH_TEST(remote_key_is_reported_once)
{
    struct watcher *l = *state;

    receive_key(l, 0, "key", "v", 1, KV_SET);
    assert_reported(l, "2:key=v ");
    receive_key(l, 0, "key", "v", 1, KV_SET);
    assert_reported(l, "");
}

WATCH_TEST(own_key_is_reported_at_once_and_once)
{
    struct watcher *l = *state;
    struct gossip *peer = world_add(&l->world, 2, reference_options());

    set(l->g, "key", "v");
    assert_reported(l, "1:key=v ");
    exchange(&l->world, peer, l->g);
    assert_known(peer, 1, "key", "v");
    assert_reported(l, "");
    set(l->g, "key", "v");
    assert_reported(l, "");
}

WATCH_TEST(deletion_is_not_reported)
{
    struct watcher *l = *state;

    set(l->g, "key", "v");
    assert_reported(l, "1:key=v ");
    assert_int_equal(gossip_kv_delete(l->g, 0, bytes_text("key"), NULL), 0);
    receive_key(l, 0, "gone", "", 2, KV_DELETE);
    assert_reported(l, "");
    set(l->g, "key", "w");
    assert_reported(l, "1:key=w ");
    receive_key(l, 2, "ttl", "x", 3, KV_DELETE_AFTER_TTL);
    assert_reported(l, "2:ttl=x ");
}

WATCH_TEST(key_may_start_with_any_character)
{
    struct watcher *l = *state;

    set(l->g, "\xc3\xa4rger", "v");
    receive_key(l, 0, "\xc3\xa4pfel", "w", 1, KV_SET);
    receive_key(l, 1, "\xf0\x9f\xa7\xb5", "x", 2, KV_SET);
    assert_reported(l, "1:\xc3\xa4rger=v 2:\xc3\xa4pfel=w "
                       "2:\xf0\x9f\xa7\xb5=x ");
}

WATCH_TEST(keys_received_after_a_reset_are_reported)
{
    struct watcher *l = *state;
    struct script *s;
    struct addr addr = addr_of_node(2);

    receive_key(l, 0, "old", "v", 3, KV_SET);
    assert_reported(l, "2:old=v ");
    s = script_begin(GOSSIP_V0, GOSSIP_ACK);
    script_node(s, 2, 9, 0);
    script_entry(s, "new", "w", 8, KV_SET);
    script_entry(s, "more", "w", 10, KV_SET);
    gossip_receive(l->g, 0, &addr, gossip_encode_finish(&s->encoder));
    gossip_encoder_close(&s->encoder);
    free(s);
    assert_reported(l, "2:new=w 2:more=w ");
}
