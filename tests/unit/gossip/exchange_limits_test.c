/* Exchanges at the limits of a datagram, of the member table and of memory. */
#include <inttypes.h>

#include "base/macros.h"
#include "tests/unit/gossip/fixture.h"

/* The reply to a Syn of a new node, decoded. */
static struct gossip_message digest_for_newcomer(
        struct world *w, struct gossip *g, enum gossip_version version)
{
    script_deliver(script_begin(version, GOSSIP_SYN), w, g, 9);
    return last_sent(w->nodes[0]);
}

/* Random letters, which do not compress. */
static void scramble(struct prng *prng, char *text, size_t size)
{
    for (size_t i = 0; i < size - 1; i++) {
        text[i] = (char)('a' + prng_below(prng, 26));
    }
    text[size - 1] = '\0';
}

static void set_many(struct gossip *g, size_t count, struct prng *prng)
{
    for (size_t i = 0; i < count; i++) {
        char value[1025];
        char key[32];

        (void)snprintf(key, sizeof(key), "key-%zu", i);
        scramble(prng, value, sizeof(value));
        set(g, key, value);
    }
}

/* Runs rounds on all nodes, while `owner` writes and deletes a key every 100
 * ms. */
static void run_deleting(struct world *w, struct gossip *owner, uint64_t ms)
{
    for (uint64_t end_ms = w->now_ms + ms; w->now_ms < end_ms;) {
        w->now_ms += 10;
        if (w->now_ms % 100 == 0) {
            char key[32];

            (void)snprintf(key, sizeof(key), "job-%d", (int)w->now_ms);
            set(owner, key, "x");
            assert_int_equal(gossip_kv_delete(owner, w->now_ms, bytes_text(key), NULL), 0);
        }
        for (size_t i = 0; i < w->count; i++) {
            w->nodes[i]->log_count = 0;
            if (gossip_deadline_ms(&w->nodes[i]->g) <= w->now_ms) {
                tick(w, &w->nodes[i]->g, w->now_ms);
            }
        }
    }
}

/* Each collection resets the copies that have not reached it. */
TEST(new_node_catches_up_during_constant_deletions)
{
    struct world w = {.now_ms = 1000};
    struct gossip_options o = gossip_options_default(500);
    const struct addr seed = addr_of_node(1);
    struct gossip *owner;
    struct gossip *late;
    struct prng prng;

    prng_init(&prng, 7);
    o.cluster = bytes_text("weft");
    o.tombstone_grace_ms = 20000;
    owner = world_add(&w, 1, o);
    set_many(owner, 800, &prng);
    for (size_t i = 2; i <= 5; i++) {
        w.now_ms += 50; /* nodes have their rounds at different times */
        gossip_seeds(world_add(&w, i, o), &seed, 1);
    }
    run_deleting(&w, owner, 40000);
    late = world_add(&w, 6, o);
    gossip_seeds(late, &seed, 1);
    run_deleting(&w, owner, 30000);
    assert_int_equal(member_of(late, 1)->state.visible, owner->self->state.visible);
    world_close(&w);
}

WORLD_TEST(reply_with_a_full_state_fits_a_datagram)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct prng prng;
    char name[1001];
    char value[1001];
    struct gossip *g = NULL;
    struct gossip_message m;

    prng_init(&prng, 55);
    for (size_t i = 0; i < 55; i++) {
        struct gossip *other;

        scramble(&prng, name, sizeof(name));
        scramble(&prng, value, sizeof(value));
        o.self = (struct gossip_id){
                .node_id = bytes_text(name), .generation = 1, .addr = addr_of_node(i)};
        other = world_add(w, i, o);
        set(other, "k", value);
        if (i == 0) {
            g = other;
        } else {
            exchange(w, other, g);
            assert_int_equal(g->members.count, i + 1);
            world_remove(w);
        }
    }
    script_deliver(script_begin(GOSSIP_V0, GOSSIP_SYN), w, g, 9999);
    m = last_sent(w->nodes[0]);
    assert_int_equal(m.digest_count, 55);
    assert_true(w->nodes[0]->last_size <= GOSSIP_DATAGRAM_BYTES);
    assert_int_equal(m.node_count, 4);
}

/* Members 1000 to 1299 with a random value of 500 bytes each. */
static void send_many_members(struct world *w, struct gossip *g)
{
    struct prng prng;
    char value[501];

    prng_init(&prng, 125);
    for (size_t i = 0; i < 300; i += 20) {
        struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN_ACK);

        script_digest_entry(s, 1, 1, 0, 0);
        for (size_t j = i; j < i + 20; j++) {
            script_digest_entry(s, 1000 + j, 5, 0, 0);
        }
        gossip_encode_delta(&s->encoder);
        for (size_t j = i; j < i + 20; j++) {
            scramble(&prng, value, sizeof(value));
            script_node(s, 1000 + j, 0, 0);
            script_entry(s, "key", value, 1, KV_SET);
        }
        w->nodes[0]->log_count = 0;
        script_deliver(s, w, g, 9999);
    }
    w->nodes[0]->log_count = 0;
}

WORLD_TEST(full_reply_fits_a_datagram_in_both_versions)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    send_many_members(w, g);
    for (int version = GOSSIP_V0; version <= GOSSIP_V1; version++) {
        struct gossip_message m;

        m = digest_for_newcomer(w, g, (enum gossip_version)version);
        assert_int_equal(m.type, GOSSIP_SYN_ACK);
        assert_int_equal(m.version, version);
        assert_int_equal(m.digest_count, 301);
        assert_in_range(w->nodes[0]->last_size, 50000, GOSSIP_DATAGRAM_BYTES);
        assert_true(m.node_count > 70);
    }
}

/* 500 keys of 8 KiB of rows: 4 MB in datagrams of 64 KiB. */
WORLD_TEST(large_compressible_state_arrives_in_order)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *a;
    struct gossip *b;
    static char value[8192];
    char key[16];
    uint64_t before = 0;
    int exchanges = 0;

    o.node_state_max_bytes = 8 << 20;
    a = world_add(w, 1, o);
    b = world_add(w, 2, o);
    for (int i = 0; i < 500; i++) {
        for (size_t at = 0; at < sizeof(value) - 1; at++) {
            value[at] = "a row of values, as rows are;\n"[at % 30];
        }
        snprintf(key, sizeof(key), "key-%05d", i);
        set(a, key, value);
    }
    w->nodes[0]->log_count = 0;
    while (before < 500) {
        const struct kv_state *copy;

        w->nodes[0]->log_count = 0;
        w->nodes[1]->log_count = 0;
        exchange(w, b, a);
        copy = &member_of(b, 1)->state;
        assert_true(copy->max_version > before);
        assert_int_equal(kv_state_count_newer(copy, 0), copy->max_version);
        before = copy->max_version;
        assert_true(exchanges++ < 10);
    }
    assert_true(b->counters.truncated > 0);
}

/* Random numbers, which do not compress. */
static uint64_t scattered(size_t i)
{
    return (uint64_t)i * UINT64_C(0x9e3779b97f4a7c15);
}

/* Lists members 1000 to 1000 + count - 1 in a digest. */
static void introduce(struct world *w, struct gossip *g, size_t count)
{
    for (size_t i = 0; i < count; i += 500) {
        struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);

        for (size_t j = i; j < i + 500 && j < count; j++) {
            char name[32];
            struct gossip_id id = id_of_node(1000 + j, name);

            id.generation = scattered(~j);
            script_id(s, id, scattered(j));
        }
        w->nodes[0]->log_count = 0;
        script_deliver(s, w, g, 9999);
    }
    w->nodes[0]->log_count = 0;
}

WORLD_TEST(digest_of_any_size_fits_its_message)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    char name[32];
    struct gossip_id self = id_of_node(1, name);

    introduce(w, g, 4000);
    assert_int_equal(g->members.count, 4001);
    for (int version = GOSSIP_V0; version <= GOSSIP_V1; version++) {
        struct gossip_message m;

        m = digest_for_newcomer(w, g, (enum gossip_version)version);
        assert_int_equal(m.type, GOSSIP_SYN_ACK);
        assert_int_equal(m.version, version);
        assert_true(m.digest_count > 900 && m.digest_count < 4001);
        assert_non_null(gossip_digest_find(&m, &self));
        if (version == GOSSIP_V0) {
            assert_true(w->nodes[0]->last_size > 65507 - 100);
            assert_int_equal(m.node_count, 0);
        }
    }
}

TEST(v1_digest_uses_the_room_gained_by_compression)
{
    static const struct {
        size_t members;
        size_t least_v0, most_v0;
        size_t least_v1, most_v1;
    } rows[] = {
            {1000, 1001, 1001, 1001, 1001},
            {2000, 1200, 1400, 2001, 2001},
            {4000, 1200, 1400, 1200, 1400},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct world w = {0};
        struct gossip *g = world_add(&w, 1, reference_options());

        introduce(&w, g, rows[i].members);
        for (int round = 0; round < 40; round++) {
            size_t v0 = digest_for_newcomer(&w, g, GOSSIP_V0).digest_count;
            size_t v1 = digest_for_newcomer(&w, g, GOSSIP_V1).digest_count;

            if (round == 0 || v1 < rows[i].least_v1 || v1 > rows[i].most_v1) {
                print_message(
                        "%zu members: %zu entries in V0, %zu in V1\n", rows[i].members, v0, v1);
            }
            assert_in_range(v0, rows[i].least_v0, rows[i].most_v0);
            assert_in_range(v1, rows[i].least_v1, rows[i].most_v1);
        }
        world_close(&w);
    }
}

/* The number of members from 1000 to 4999 that are listed in at least one of
 * six digests. */
static size_t count_named(struct world *w, struct gossip *g, enum gossip_version version)
{
    static bool seen[4000];
    size_t count = 0;

    memset(seen, 0, sizeof(seen));
    for (int i = 0; i < 6; i++) {
        struct gossip_message m;

        m = digest_for_newcomer(w, g, version);
        for (size_t j = 0; j < m.digest_count; j++) {
            char text[32];
            size_t number;

            copy_text(text, sizeof(text), m.digest[j].id.node_id);
            number = strtoul(text + strlen("node-"), NULL, 10);
            if (number >= 1000 && !seen[number - 1000]) {
                seen[number - 1000] = true;
                count++;
            }
        }
    }
    return count;
}

WORLD_TEST(capped_digests_list_every_member_in_turn)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    introduce(w, g, 4000);
    assert_int_equal(count_named(w, g, GOSSIP_V0), 4000);
    assert_int_equal(count_named(w, g, GOSSIP_V1), 4000);
}

/* Names as long as a datagram, between normal ones. */
WORLD_TEST(oversized_name_does_not_displace_digest_entries)
{
    static const size_t SIZES[] = {60000, 65443};
    static char name[65443];
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    introduce(w, g, 4000);
    memset(name, 'x', sizeof(name));
    memcpy(name, "node-2500-", 10);
    for (size_t i = 0; i < 2; i++) {
        struct script *s = script_begin(GOSSIP_V1, GOSSIP_SYN);

        script_id(s,
                (struct gossip_id){.node_id = bytes_of(name, SIZES[i]), .addr = addr_of_node(8)},
                1);
        script_deliver(s, w, g, 9);
    }
    assert_int_equal(g->members.count, 4003);
    assert_int_equal(count_named(w, g, GOSSIP_V0), 4000);
    assert_int_equal(count_named(w, g, GOSSIP_V1), 4000);
}

WORLD_TEST(capped_digest_prefers_live_members)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    for (uint64_t heartbeat = 1; heartbeat < 4; heartbeat++) {
        for (size_t i = 2; i < 20; i++) {
            receive_heartbeat(w, g, i, heartbeat);
        }
        tick(w, g, heartbeat * 1000);
    }
    assert_int_equal(gossip_live_count(g), 18);
    introduce(w, g, 4000);
    for (int i = 0; i < 6; i++) {
        struct gossip_message m;

        script_deliver(script_begin(GOSSIP_V0, GOSSIP_SYN), w, g, 2);
        m = last_sent(w->nodes[0]);
        for (size_t k = 1; k < 20; k++) {
            char name[32];
            struct gossip_id id = id_of_node(k, name);

            assert_non_null(gossip_digest_find(&m, &id));
        }
    }
}

/* A capped digest still has the receiver's entry. */
WORLD_TEST(capped_digest_lists_the_receiver)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    char name[32];
    struct gossip_id receiver = id_of_node(4999, name);

    for (uint64_t heartbeat = 1; heartbeat < 4; heartbeat++) {
        for (size_t i = 1000; i < 5000; i += 500) {
            struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);

            for (size_t j = i; j < i + 500; j++) {
                script_digest_entry(s, j, heartbeat, 0, 0);
            }
            w->nodes[0]->log_count = 0;
            script_deliver(s, w, g, 9999);
        }
        w->nodes[0]->log_count = 0;
        w->now_ms = heartbeat * 1000;
        gossip_tick(g, w->now_ms);
    }
    assert_int_equal(gossip_live_count(g), 4000);
    w->is_cut = true;
    for (int i = 0; i < 6; i++) {
        struct gossip_message m;
        struct gossip_action action;

        while (gossip_next(g, &action)) {
            /* not needed here */
        }
        script_deliver(script_begin(GOSSIP_V0, GOSSIP_SYN), w, g, 4999);
        m = last_sent(w->nodes[0]);
        assert_true(m.digest_count < 2000);
        assert_non_null(gossip_digest_find(&m, &receiver));
    }
}

WORLD_TEST(invented_members_end_at_members_max)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;

    o.members_max = 100;
    g = world_add(w, 1, o);
    introduce(w, g, 500);
    assert_int_equal(g->members.count, 101);
    assert_int_equal(g->counters.refused[GOSSIP_REFUSED_MEMBERS_FULL], 400);
}

WORLD_TEST(remote_keys_end_at_their_budget)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *a;
    struct gossip *b;
    char key[16];

    a = world_add(w, 1, o);
    o.remote_max_bytes = 10 * (KV_ENTRY_BYTES + 20);
    b = world_add(w, 2, o);
    for (int i = 0; i < 50; i++) {
        snprintf(key, sizeof(key), "key-%05d", i);
        set(a, key, "value");
    }
    exchange(w, b, a);
    assert_in_range(kv_state_count_newer(&member_of(b, 1)->state, 0), 9, 11);
    assert_int_equal(
            kv_state_count_newer(&member_of(b, 1)->state, 0), member_of(b, 1)->state.max_version);
    assert_int_equal(b->counters.refused[GOSSIP_REFUSED_REMOTE_FULL], 1);
}

/* A text that compresses to half its size. */
static void scatter(char text[static 1024], size_t number)
{
    for (size_t at = 0; at < 1008; at += 16) {
        snprintf(text + at, 17, "%016" PRIx64, scattered(number * 1024 + at));
    }
}

/* In each exchange, the peer offers first the keys for which this node has no
 * memory. */
WORLD_TEST(full_node_still_gets_small_changes)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *large;
    struct gossip *small;
    struct gossip *full;
    char key[16];
    char value[1024];

    o.node_state_max_bytes = 1 << 20;
    large = world_add(w, 1, o);
    small = world_add(w, 2, o);
    o.remote_max_bytes = 20000;
    full = world_add(w, 3, o);
    set(small, "state", "young");
    exchange(w, full, small);
    for (size_t i = 0; i < 500; i++) {
        scatter(value, i);
        snprintf(key, sizeof(key), "key-%05zu", i);
        set(large, key, value);
    }
    for (int i = 0; i < 20; i++) {
        exchange(w, small, large);
        exchange(w, full, large);
    }
    assert_true(full->counters.refused[GOSSIP_REFUSED_REMOTE_FULL] > 0);

    set(small, "state", "older");
    exchange(w, small, large);
    exchange(w, full, large);
    exchange(w, large, full);
    assert_known(full, 2, "state", "older");
}

WORLD_TEST(own_keys_beyond_a_bound_return_an_error)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;
    struct error err;
    char text[300];

    o.value_max_bytes = 10;
    o.node_state_max_bytes = KV_ENTRY_BYTES + 20;
    g = world_add(w, 1, o);
    memset(text, 'k', sizeof(text));
    assert_int_equal(gossip_kv_set(g, bytes_of(text, 256), bytes_text(""), &err), ERR_INVALID);
    assert_string_equal(err.text, "the name of the KV entry is 256 bytes long; the limit is 255");
    assert_int_equal(gossip_kv_set(g, bytes_text(""), bytes_text(""), &err), ERR_INVALID);
    assert_string_equal(err.text, "the name of a KV entry cannot be empty");
    assert_int_equal(gossip_kv_set(g, bytes_text("\xff"), bytes_text(""), &err), ERR_INVALID);
    assert_string_equal(err.text, "the name of the KV entry is not valid UTF-8");
    assert_int_equal(gossip_kv_set(g, bytes_text("k"), bytes_of(text, 11), &err), ERR_INVALID);
    assert_string_equal(err.text, "the value of \"k\" is 11 bytes long; kv.max_value is 10");
    assert_int_equal(gossip_kv_set(g, bytes_text("k"), bytes_text("\xff"), &err), ERR_INVALID);
    assert_string_equal(err.text, "the value of \"k\" is not valid UTF-8");
    set(g, "k", "0123456789"); /* the longest value */
    assert_int_equal(gossip_kv_set(g, bytes_of(text, 255), bytes_text(""), &err),
            ERR_FULL); /* the longest key, but no memory is left */
    assert_int_equal(gossip_kv_set(g, bytes_text("l"), bytes_text("v"), &err), ERR_FULL);
    assert_int_equal(gossip_kv_delete(g, 0, bytes_text("l"), &err), ERR_NOT_FOUND);
    assert_string_equal(err.text, "this node has no KV entry \"l\"");
}

/* It hardly compresses and nearly fills a datagram. */
WORLD_TEST(published_values_may_exceed_max_value)
{
    static char value[GOSSIP_PUBLISHED_MAX_BYTES + 1];
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *a = world_add(w, 1, o);
    struct gossip *b = world_add(w, 2, o);
    struct prng prng;
    struct error err;

    prng_init(&prng, 1);
    for (size_t i = 0; i < sizeof(value); i++) {
        value[i] = (char)(' ' + prng_below(&prng, 95));
    }
    assert_int_equal(gossip_kv_set(a, bytes_text("k"), bytes_of(value, sizeof(value) - 1), &err),
            ERR_INVALID);
    assert_int_equal(gossip_kv_publish(a, bytes_text("k"), bytes_of(value, sizeof(value)), &err),
            ERR_INVALID);
    assert_string_equal(err.text, "the value of \"k\" is 61441 bytes long; the limit is 61440");
    assert_int_equal(
            gossip_kv_publish(a, bytes_text("k"), bytes_of(value, sizeof(value) - 1), &err), 0);
    exchange(w, b, a);
    assert_int_equal(known(b, 1, "k")->value.size, sizeof(value) - 1);
}

WORLD_TEST(programs_cannot_use_the_reserve_for_published_keys)
{
    static char value[GOSSIP_PUBLISHED_MAX_BYTES];
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;
    struct error err;

    memset(value, 'x', sizeof(value));
    o.node_state_max_bytes = 1000;
    g = world_add(w, 1, o);
    assert_int_equal(gossip_kv_set(g, bytes_text("a"), bytes_of(value, 800), &err), 0);
    for (const char *key = "bcde"; *key != '\0'; key++) {
        assert_int_equal(
                gossip_kv_publish(g, bytes_of(key, 1), bytes_of(value, sizeof(value)), &err), 0);
    }
    assert_int_equal(gossip_kv_set(g, bytes_text("f"), bytes_text("v"), &err), ERR_FULL);
    memset(value, 'y', sizeof(value)); /* that needs no more memory than before */
    assert_int_equal(gossip_kv_set(g, bytes_text("a"), bytes_of(value, 800), &err), 0);
    assert_int_equal(gossip_kv_set(g, bytes_text("a"), bytes_of(value, 801), &err), ERR_FULL);
}
