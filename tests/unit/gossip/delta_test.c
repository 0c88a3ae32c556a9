/* Ranking and writing of deltas. */
#include "tests/unit/gossip/fixture.h"

#include "base/macros.h"

enum {
    GRACE_MS = 1000,
};

/* A member table with states that the test writes directly. */
struct table {
    enum gossip_type type; /* of the message with the delta */
    struct gossip_phi_options phi;
    struct gossip_members members;
    struct gossip_digest_entry listed[6]; /* The peer's digest, to which `offer` adds. */
    size_t listed_count;
    struct gossip_ranking ranking;
    struct gossip_encoder encoder;
    struct gossip_decoder decoder;
    struct budget budget;
    struct prng prng;
    uint8_t bytes[GOSSIP_DATAGRAM_BYTES];
};

static int setup(void **context)
{
    struct table *t = calloc(1, sizeof(*t));

    assert_non_null(t);
    t->type = GOSSIP_SYN_ACK;
    t->phi = reference_options().phi;
    t->budget.max_bytes = 64 << 20;
    prng_init(&t->prng, 3);
    t->members.now_ms = 10000;
    t->members.dead_grace_ms = GRACE_MS;
    gossip_members_init(&t->members, 100, &t->phi);
    gossip_ranking_init(&t->ranking, 101);
    gossip_encoder_init(&t->encoder);
    gossip_decoder_init(&t->decoder);
    *context = t;
    return 0;
}

static int teardown(void **context)
{
    struct table *t = *context;

    gossip_members_check(&t->members);
    gossip_decoder_close(&t->decoder);
    gossip_encoder_close(&t->encoder);
    gossip_ranking_close(&t->ranking);
    gossip_members_close(&t->members);
    assert_int_equal(t->budget.used_bytes, 0);
    free(t);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, setup, teardown)

static struct gossip_member *add(struct table *t, size_t number)
{
    char name[32];
    struct gossip_id id = id_of_node(number, name);

    return gossip_members_add(&t->members, &id, &t->budget);
}

static void put(struct gossip_member *m, const char *key, const char *value)
{
    assert_int_equal(kv_state_set(&m->state, bytes_text(key), bytes_text(value), KV_SET, 0), 0);
}

/* Ranks only the listed members, as for a SynAck from a Weft node. */
static void rank_listed(struct table *t)
{
    const struct gossip_message digest = {.type = GOSSIP_SYN_ACK,
            .digest = t->listed,
            .digest_count = t->listed_count,
            .has_trailer = true};

    gossip_ranking_compare(&t->ranking, t->type, &t->members, &digest, &t->prng);
}

/* The peer has the member's entries up to `floor`. Members must be offered in ascending order. */
static void offer(struct table *t, const struct gossip_member *m, uint64_t floor)
{
    assert_true(t->listed_count < COUNT_OF(t->listed));
    t->listed[t->listed_count++] = (struct gossip_digest_entry){.id = m->id, .max_version = floor};
    rank_listed(t);
}

static bool take(struct gossip_ranking *r, struct gossip_candidate *candidate)
{
    if (r->count == 0) {
        return false;
    }
    *candidate = r->list[--r->count];
    return true;
}

static void assert_takes(struct table *t, const struct gossip_member *m)
{
    struct gossip_candidate candidate;

    assert_true(take(&t->ranking, &candidate));
    assert_ptr_equal(candidate.member, m);
}

static void assert_takes_nothing(struct table *t)
{
    struct gossip_candidate candidate;

    assert_false(take(&t->ranking, &candidate));
}

FIXTURE_TEST(equal_digest_gives_no_candidates)
{
    assert_takes_nothing(*state);
}

FIXTURE_TEST(max_version_without_entries_is_offered)
{
    struct table *t = *state;
    struct gossip_member *m = add(t, 1);

    kv_state_raise_max_version(&m->state, 2);
    offer(t, m, 0);
    assert_takes(t, m);
}

FIXTURE_TEST(unknown_members_rank_by_max_version)
{
    struct table *t = *state;
    struct gossip_member *three = add(t, 1);
    struct gossip_member *one = add(t, 2);
    struct gossip_candidate candidate;

    kv_state_raise_max_version(&three->state, 3);
    kv_state_raise_max_version(&one->state, 1);
    offer(t, three, 0);
    offer(t, one, 0);
    assert_true(take(&t->ranking, &candidate));
    assert_ptr_equal(candidate.member, one);
    assert_int_equal(candidate.rank, 1);
    assert_true(take(&t->ranking, &candidate));
    assert_int_equal(candidate.rank, 3);
}

FIXTURE_TEST(member_without_new_entries_is_not_offered)
{
    struct table *t = *state;
    struct gossip_member *empty = add(t, 1);
    struct gossip_member *one = add(t, 2);

    kv_state_raise_max_version(&one->state, 1);
    offer(t, empty, 1);
    offer(t, one, 1);
    assert_takes_nothing(t);
}

FIXTURE_TEST(entries_are_counted_above_the_floor)
{
    struct table *t = *state;
    struct gossip_member *m = add(t, 1);
    struct gossip_candidate candidate;

    put(m, "a", "1");
    put(m, "b", "2");
    put(m, "c", "3");
    offer(t, m, 1);
    assert_true(take(&t->ranking, &candidate));
    assert_int_equal(UINT64_MAX - candidate.rank, 2);
    assert_int_equal(candidate.floor, 1);
}

FIXTURE_TEST(candidates_are_in_ranking_order)
{
    struct table *t = *state;
    struct gossip_member *m[6];

    for (size_t i = 0; i < 6; i++) {
        m[i] = add(t, i + 1);
        kv_state_raise_max_version(&m[i]->state, 1);
    }
    m[4]->state.max_version = 0;
    put(m[0], "a", "1");
    put(m[0], "b", "1");
    put(m[1], "a", "1");
    put(m[3], "a", "1");
    put(m[3], "b", "1");
    put(m[3], "c", "1");
    for (size_t i = 0; i < 4; i++) {
        offer(t, m[i], 1);
    }
    offer(t, m[4], 0);
    offer(t, m[5], 0);
    assert_takes(t, m[5]);
    assert_takes(t, m[3]);
    assert_takes(t, m[0]);
    assert_takes(t, m[1]);
    assert_takes_nothing(t);
}

FIXTURE_TEST(equal_candidates_are_in_random_order)
{
    struct table *t = *state;
    struct gossip_member *m[4];
    size_t first[4] = {0};

    for (size_t i = 0; i < 4; i++) {
        m[i] = add(t, i + 1);
        kv_state_raise_max_version(&m[i]->state, 7);
        offer(t, m[i], 0);
    }
    for (int round = 0; round < 400; round++) {
        struct gossip_candidate candidate;

        rank_listed(t);
        assert_true(take(&t->ranking, &candidate));
        for (size_t i = 0; i < 4; i++) {
            first[i] += candidate.member == m[i] ? 1 : 0;
        }
    }
    for (size_t i = 0; i < 4; i++) {
        assert_in_range(first[i], 60, 140);
    }
}

/* Ranks the table against a digest, writes within a budget, and decodes. */
static struct gossip_message delta_for(
        struct table *t, struct gossip_digest_entry *lines, size_t line_count, size_t budget)
{
    struct gossip_message digest = {.digest = lines, .digest_count = line_count};
    struct gossip_message m;
    struct bytes ack;

    t->encoder.limit_bytes = GOSSIP_HEADER_BYTES + budget;
    gossip_encode_begin(&t->encoder, GOSSIP_V0, GOSSIP_ACK, bytes_text(""), t->bytes);
    gossip_ranking_compare(&t->ranking, t->type, &t->members, &digest, &t->prng);
    gossip_delta_write(&t->ranking, &t->encoder);
    ack = gossip_encode_finish(&t->encoder);
    assert_true(ack.size <= GOSSIP_HEADER_BYTES + budget);
    assert_int_equal(gossip_decode(&t->decoder, ack, &m), GOSSIP_DROP_NONE);
    return m;
}

static struct gossip_digest_entry digest_entry_of(
        const struct gossip_member *m, uint64_t gc, uint64_t max)
{
    return (struct gossip_digest_entry){.id = m->id, .last_gc = gc, .max_version = max};
}

/* "node-2:c@3 node-2:d@5- ..." */
static void describe(const struct gossip_message *m, char *text, size_t size)
{
    text[0] = '\0';
    for (size_t i = 0; i < m->node_count; i++) {
        const struct gossip_node_delta *node = &m->nodes[i];

        for (size_t j = 0; j < node->entry_count; j++) {
            const struct gossip_entry *e = &m->entries[node->first_entry + j];
            size_t at = strlen(text);

            snprintf(text + at, size - at, "%.*s:%.*s@%d%s ", (int)node->id.node_id.size,
                    (const char *)node->id.node_id.data, (int)e->key.size,
                    (const char *)e->key.data, (int)e->version, e->status == KV_DELETE ? "-" : "");
        }
    }
}

/* Every budget gives the beginning of `whole`, a larger budget never less than
 * a smaller one, and the largest budget all of it. */
static void assert_grows_to(
        struct table *t, struct gossip_digest_entry *lines, size_t line_count, const char *whole)
{
    char text[512];
    size_t length = 0;

    for (size_t budget = 100; budget < 600; budget++) {
        struct gossip_message m = delta_for(t, lines, line_count, budget);

        describe(&m, text, sizeof(text));
        assert_int_equal(strncmp(whole, text, strlen(text)), 0);
        assert_true(strlen(text) >= length);
        length = strlen(text);
    }
    assert_string_equal(text, whole);
}

/* n1 {a@1 b@2} and n2 {a@1 b@2 c@3, d deleted@5}. */
static void fill(struct table *t, struct gossip_member *n[static 2])
{
    (void)t;
    put(n[0], "a", "1");
    put(n[0], "b", "1");
    put(n[1], "a", "1");
    put(n[1], "b", "1");
    put(n[1], "c", "1");
    put(n[1], "d", "1");
    kv_state_delete(&n[1]->state, bytes_text("d"), 10000);
}

FIXTURE_TEST(syn_ack_sends_most_new_entries_first_in_version_order)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1), add(t, 2)};
    struct gossip_digest_entry lines[] = {digest_entry_of(n[0], 0, 1), digest_entry_of(n[1], 0, 2)};

    fill(t, n);
    assert_grows_to(t, lines, 2, "node-2:c@3 node-2:d@5- node-1:b@2 ");
}

FIXTURE_TEST(syn_ack_sends_unknown_members_first)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1), add(t, 2)};
    struct gossip_digest_entry lines[] = {digest_entry_of(n[1], 0, 3)};

    fill(t, n);
    assert_grows_to(t, lines, 1, "node-1:a@1 node-1:b@2 node-2:d@5- ");
}

/* A peer may seem to lack the same keys in every exchange; they fill each
 * SynAck. */
FIXTURE_TEST(ack_sends_fewest_new_entries_first)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1), add(t, 2), add(t, 3)};
    struct gossip_digest_entry lines[] = {digest_entry_of(n[1], 0, 2), digest_entry_of(n[2], 0, 1)};

    fill(t, n);
    put(n[2], "x", "1");
    put(n[2], "y", "1");
    t->type = GOSSIP_ACK;
    assert_grows_to(t, lines, 2, "node-3:y@2 node-2:c@3 node-2:d@5- node-1:a@1 node-1:b@2 ");
}

FIXTURE_TEST(scheduled_member_is_not_offered)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1), add(t, 2)};

    fill(t, n);
    n[1]->is_dead = true;
    n[1]->dead_since_ms = 10000 - GRACE_MS / 2 - 1;
    assert_grows_to(t, NULL, 0, "node-1:a@1 node-1:b@2 ");
}

FIXTURE_TEST(dead_member_unknown_to_the_peer_is_sent_last)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1), add(t, 2), add(t, 3)};
    struct gossip_digest_entry lines[] = {digest_entry_of(n[2], 0, 1)};

    fill(t, n);
    put(n[2], "x", "1");
    put(n[2], "y", "1");
    n[0]->is_dead = true;
    n[0]->dead_since_ms = 10000;
    assert_grows_to(t, lines, 1,
            "node-2:a@1 node-2:b@2 node-2:c@3 node-2:d@5- node-3:y@2 "
            "node-1:a@1 node-1:b@2 ");
}

static void assert_node(const struct gossip_node_delta *node, const struct gossip_member *m,
        uint64_t gc, uint64_t from)
{
    assert_true(gossip_id_equal(&node->id, &m->id));
    assert_int_equal(node->last_gc, gc);
    assert_int_equal(node->from_excluded, from);
}

FIXTURE_TEST(floor_is_the_max_version_of_the_peer)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1), add(t, 2)};
    struct gossip_digest_entry lines[] = {digest_entry_of(n[0], 0, 1)};
    struct gossip_message m;

    fill(t, n);
    m = delta_for(t, lines, 1, 1000);
    assert_int_equal(m.node_count, 2);
    assert_node(&m.nodes[0], n[1], 0, 0);
    assert_node(&m.nodes[1], n[0], 0, 1);
    assert_int_equal(m.nodes[1].entry_count, 1);
    assert_int_equal(m.entries[m.nodes[1].first_entry].version, 2);
}

FIXTURE_TEST(tombstone_is_sent)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1)};
    struct gossip_digest_entry lines[] = {digest_entry_of(n[0], 0, 1)};
    char text[128];
    struct gossip_message m;

    put(n[0], "a", "1");
    put(n[0], "b", "1");
    kv_state_delete(&n[0]->state, bytes_text("a"), 10000);
    m = delta_for(t, lines, 1, 1000);
    assert_node(&m.nodes[0], n[0], 0, 1);
    describe(&m, text, sizeof(text));
    assert_string_equal(text, "node-1:b@2 node-1:a@3- ");
}

FIXTURE_TEST(copy_that_missed_a_collected_tombstone_is_reset)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1)};
    struct gossip_digest_entry lines[] = {digest_entry_of(n[0], 0, 1)};
    char text[128];
    struct gossip_message m;

    put(n[0], "a", "1");
    put(n[0], "b", "1");
    kv_state_delete(&n[0]->state, bytes_text("a"), 10000);
    kv_state_collect(&n[0]->state, 20000, 10000);
    m = delta_for(t, lines, 1, 1000);
    assert_node(&m.nodes[0], n[0], 3, 0);
    describe(&m, text, sizeof(text));
    assert_string_equal(text, "node-1:b@2 ");

    /* A copy at or after the collected version, or reset to it, continues from
     * there. */
    put(n[0], "c", "1");
    lines[0] = digest_entry_of(n[0], 0, 3);
    m = delta_for(t, lines, 1, 1000);
    assert_node(&m.nodes[0], n[0], 3, 3);
    lines[0] = digest_entry_of(n[0], 3, 2);
    m = delta_for(t, lines, 1, 1000);
    assert_node(&m.nodes[0], n[0], 3, 2);
}

/* A reset peer continues with any copy that has reached its last_gc. A copy
 * with a lower last_gc states the peer's. */
FIXTURE_TEST(reset_peer_gets_its_own_last_gc)
{
    static const struct {
        const char *name;
        uint64_t gc, max, stated;
    } ROWS[] = {
            {"on its way up to it", 3, 1, 3},
            {"all the way up", 3, 3, 0},
            {"which is none", 0, 1, 0},
    };
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1)};

    for (const char *key = "abcd"; *key != '\0'; key++) {
        put(n[0], (char[]){*key, '\0'}, "1");
    }
    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        struct gossip_digest_entry lines[] = {digest_entry_of(n[0], ROWS[i].gc, ROWS[i].max)};
        struct gossip_message m = delta_for(t, lines, 1, 1000);

        print_message("%s\n", ROWS[i].name);
        assert_node(&m.nodes[0], n[0], ROWS[i].stated, ROWS[i].max);
    }
}

/* Two copies missed a deletion. One was reset since. The other one still has
 * the key and must not send it. */
FIXTURE_TEST(reset_peer_gets_nothing_from_an_incomplete_copy)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1)};
    struct gossip_digest_entry lines[] = {digest_entry_of(n[0], 3, 1)};

    put(n[0], "kept", "1");
    put(n[0], "gone", "1");
    assert_int_equal(delta_for(t, lines, 1, 1000).node_count, 0);

    put(n[0], "after", "1"); /* now our copy has reached the peer's last_gc */
    assert_int_equal(delta_for(t, lines, 1, 1000).node_count, 1);
}

FIXTURE_TEST(max_version_is_sent_after_all_entries_were_collected)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1)};
    struct gossip_digest_entry lines[] = {digest_entry_of(n[0], 0, 1)};
    struct gossip_message m;

    put(n[0], "a", "1");
    kv_state_delete(&n[0]->state, bytes_text("a"), 10000);
    kv_state_collect(&n[0]->state, 20000, 10000);
    m = delta_for(t, lines, 1, 1000);
    assert_int_equal(m.node_count, 1);
    assert_node(&m.nodes[0], n[0], 2, 0);
    assert_int_equal(m.nodes[0].entry_count, 0);
    assert_int_equal(m.nodes[0].max_version, 2);
}

FIXTURE_TEST(reset_is_not_sent_without_room_for_an_entry)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1)};
    char value[61];

    memset(value, 'v', sizeof(value));
    value[sizeof(value) - 1] = '\0';
    n[0]->state.last_gc_version = 5;
    put(n[0], "key", value);
    for (size_t budget = 100; budget < 200; budget++) {
        struct gossip_message m = delta_for(t, NULL, 0, budget);

        assert_true(m.node_count == 0 || m.nodes[0].entry_count == 1);
    }
}

/* A smaller entry does not overtake the next one in order. */
FIXTURE_TEST(entry_that_fits_an_empty_delta_ends_a_full_one)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1), add(t, 2)};
    struct gossip_digest_entry lines[] = {digest_entry_of(n[0], 0, 1), digest_entry_of(n[1], 0, 1)};

    put(n[0], "a", "1");
    put(n[0], "b", "1");
    put(n[1], "a", "1");
    put(n[1], "b", "1");
    put(n[1], "c", "a value of thirty-six letters, or so");
    assert_grows_to(t, lines, 2, "node-2:b@2 node-2:c@3 node-1:b@2 ");
}

static void put_large(struct gossip_member *m, const char *key, size_t size)
{
    uint8_t *value = calloc(1, size);

    assert_non_null(value);
    assert_int_equal(kv_state_set(&m->state, bytes_text(key), bytes_of(value, size), KV_SET, 0), 0);
    free(value);
}

/* Weft writes no such entry, but other nodes may. */
FIXTURE_TEST(oversized_entry_ends_only_its_own_node_delta)
{
    struct table *t = *state;
    struct gossip_member *n[] = {add(t, 1), add(t, 2), add(t, 3)};
    struct gossip_digest_entry lines[] = {
            digest_entry_of(n[0], 0, 1), digest_entry_of(n[1], 0, 1), digest_entry_of(n[2], 0, 1)};
    char text[128];
    struct gossip_message m;

    for (size_t i = 0; i < 3; i++) {
        put(n[i], "a", "1");
        put(n[i], "b", "1");
    }
    put_large(n[1], "large", 65480);
    put(n[1], "after", "1");
    put(n[2], "c", "1");
    m = delta_for(t, lines, 3, GOSSIP_DATAGRAM_BYTES - GOSSIP_HEADER_BYTES);
    describe(&m, text, sizeof(text));
    assert_int_equal(m.node_count, 3);
    assert_string_equal(text, "node-2:b@2 node-3:b@2 node-3:c@3 node-1:b@2 ");

    /* An entry that would fit into an empty delta ends this one. */
    m = delta_for(t, lines, 3, 1000);
    describe(&m, text, sizeof(text));
    assert_string_equal(text, "node-2:b@2 node-3:b@2 node-3:c@3 node-1:b@2 ");
}

FIXTURE_TEST(oversized_name_does_not_block_other_members)
{
    struct table *t = *state;
    char *name = malloc(65500);
    struct gossip_id id = id_of_node(2, (char[32]){0});
    struct gossip_member *m = add(t, 1);
    struct gossip_member *giant;
    struct gossip_message delta;
    char text[128];

    assert_non_null(name);
    memset(name, 'n', 65500);
    id.node_id = bytes_of(name, 65500);
    giant = gossip_members_add(&t->members, &id, &t->budget);
    free(name);
    put(giant, "a", "1");
    put(m, "a", "1");
    put(m, "b", "1");
    delta = delta_for(t, NULL, 0, GOSSIP_DATAGRAM_BYTES - GOSSIP_HEADER_BYTES);
    describe(&delta, text, sizeof(text));
    assert_string_equal(text, "node-1:a@1 node-1:b@2 ");
}
