/* Peer selection and the timing of rounds. */
#include "tests/unit/gossip/fixture.h"

enum {
    DRAWS = 4000,
};

struct draw {
    struct gossip_targets round;
    struct prng prng;
    struct addr targets[GOSSIP_TARGETS_MAX];
    size_t count;
};

static void fill(struct gossip_addr_set *set, const char *numbers)
{
    set->count = 0;
    for (; *numbers != '\0'; numbers++) {
        set->addrs[set->count++] = addr_of_node((size_t)(*numbers - '0'));
    }
}

/* The sets are written as digits, one per node. */
static void draw(struct draw *d, const char *live, const char *dead, const char *seeds)
{
    struct addr seed_addrs[8];
    size_t seed_count = 0;

    fill(&d->round.live, live);
    fill(&d->round.dead, dead);
    fill(&d->round.known, live);
    for (const char *c = dead; *c != '\0'; c++) {
        d->round.known.addrs[d->round.known.count++] = addr_of_node((size_t)(*c - '0'));
    }
    for (; *seeds != '\0'; seeds++) {
        seed_addrs[seed_count++] = addr_of_node((size_t)(*seeds - '0'));
    }
    d->count = gossip_targets_pick(&d->round, seed_addrs, seed_count, 3, &d->prng, d->targets);
}

static size_t hits(const struct draw *d, char number)
{
    struct addr addr = addr_of_node((size_t)(number - '0'));
    size_t count = 0;

    for (size_t i = 0; i < d->count; i++) {
        count += addr_equal(&d->targets[i], &addr) ? 1 : 0;
    }
    return count;
}

static int setup(void **context)
{
    struct draw *d = calloc(1, sizeof(*d));

    assert_non_null(d);
    prng_init(&d->prng, 11);
    gossip_targets_init(&d->round, 16);
    *context = d;
    return 0;
}

static int teardown(void **context)
{
    struct draw *d = *context;

    gossip_targets_close(&d->round);
    free(d);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, setup, teardown)

/* With the smallest random number the dead member is a target. */
FIXTURE_TEST(round_may_target_one_dead_member_and_no_live_seed)
{
    struct draw *d = *state;
    size_t dead = 0;

    for (int i = 0; i < DRAWS; i++) {
        draw(d, "12", "3", "2");
        assert_int_equal(hits(d, '1'), 1);
        assert_int_equal(hits(d, '2'), 1);
        assert_int_equal(d->count, 2 + hits(d, '3'));
        dead += hits(d, '3');
    }
    assert_in_range(dead, DRAWS / 3 - 150, DRAWS / 3 + 150);
}

FIXTURE_TEST(round_targets_three_of_five_live_members)
{
    struct draw *d = *state;
    size_t first = 0;

    for (int i = 0; i < DRAWS; i++) {
        draw(d, "12345", "", "");
        assert_int_equal(d->count, 3);
        for (char c = '1'; c <= '5'; c++) {
            assert_true(hits(d, c) <= 1);
        }
        first += hits(d, '1');
    }
    assert_in_range(first, DRAWS * 3 / 5 - 150, DRAWS * 3 / 5 + 150);
}

/* Four dead members and one live one: a dead one is certain. Two seeds and five
 * checked addresses: a seed in two of five rounds. */
FIXTURE_TEST(round_targets_one_live_one_dead_and_a_seed)
{
    struct draw *d = *state;
    size_t with_seed = 0;

    for (int i = 0; i < DRAWS; i++) {
        draw(d, "1", "2345", "23");
        assert_int_equal(hits(d, '1'), 1);
        assert_in_range(d->count, 2, 3);
        with_seed += d->count == 3 ? 1 : 0;
    }
    assert_in_range(with_seed, DRAWS * 2 / 5 - 150, DRAWS * 2 / 5 + 150);
}

/* While fewer members are live than there are seeds, a live seed among the
 * targets does not suffice. So separate clusters find each other. */
FIXTURE_TEST(seed_is_a_target_while_fewer_members_are_live)
{
    struct draw *d = *state;
    size_t with_seed = 0;

    for (int i = 0; i < DRAWS; i++) {
        draw(d, "1", "", "123");
        assert_int_equal(d->count, 2);
        draw(d, "12", "", "12");
        assert_int_equal(d->count, 2);
        draw(d, "1", "45", "12");
        with_seed += d->count == 3 ? 1 : 0;
    }
    assert_in_range(with_seed, DRAWS * 2 / 3 - 150, DRAWS * 2 / 3 + 150);
}

/* The old content of the array has no influence. */
FIXTURE_TEST(seed_is_a_target_in_consecutive_rounds)
{
    struct draw *d = *state;

    for (int i = 0; i < DRAWS; i++) {
        draw(d, "12", "", "34");
        assert_int_equal(d->count, 3);
    }
}

FIXTURE_TEST(seed_is_always_a_target_without_live_members)
{
    struct draw *d = *state;

    for (int i = 0; i < DRAWS; i++) {
        draw(d, "", "", "7");
        assert_int_equal(d->count, 1);
        assert_int_equal(hits(d, '7'), 1);
        draw(d, "", "1234", "7");
        assert_int_equal(hits(d, '7'), 1);
        assert_int_equal(d->count, 5);
    }
}

CUT_WORLD_TEST(generations_at_one_address_are_one_target)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);
    char name[32];
    struct gossip_id id = id_of_node(2, name);

    for (id.generation = 1; id.generation <= 3; id.generation++) {
        script_id(s, id, 1);
    }
    script_deliver(s, w, g, 2);
    assert_int_equal(g->members.count, 4);
    w->nodes[0]->sent = 0;
    tick(w, g, 0);
    assert_int_equal(w->nodes[0]->sent, 1);
}

CUT_WORLD_TEST(first_round_targets_the_seed)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct addr seeds[] = {addr_of_node(1), addr_of_node(2)};

    gossip_seeds(g, seeds, 2);
    assert_int_equal(gossip_deadline_ms(g), 0);
    tick(w, g, 0);
    assert_int_equal(w->nodes[0]->sent, 1);
    assert_true(addr_equal(&w->nodes[0]->last_to, &seeds[1]));
    assert_int_equal(gossip_deadline_ms(g), 1000);
}

CUT_WORLD_TEST(duplicate_and_invalid_seeds_are_ignored)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct addr seeds[] = {
            addr_of_node(2), addr_of_node(3), addr_of_node(2), addr_ipv4(0, 0, 0, 0, 7946)};

    gossip_seeds(g, seeds, 4);
    assert_int_equal(g->seed_count, 2);
    gossip_seeds(g, seeds, 1);
    assert_int_equal(g->seed_count, 1);
}

CUT_WORLD_TEST(requested_exchange_sends_one_syn)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct addr to = addr_of_node(7);
    struct gossip_message m;

    assert_int_equal(gossip_test_send_syn(g, 5, &to), 0);
    drain(w, g);
    assert_int_equal(w->nodes[0]->sent, 1);
    assert_true(addr_equal(&w->nodes[0]->last_to, &to));
    m = last_sent(w->nodes[0]);
    assert_int_equal(m.type, GOSSIP_SYN);
    assert_int_equal(m.version, GOSSIP_V0);
    assert_true(bytes_equal_text(m.cluster, "weft"));
    assert_int_equal(m.digest_count, 1);
    assert_true(gossip_id_equal(&m.digest[0].id, &g->self->id));
}

CUT_WORLD_TEST(too_many_pending_syns_are_rejected)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    for (size_t i = 0; i < GOSSIP_PENDING_MAX; i++) {
        struct addr to = addr_of_node(2 + i);

        assert_int_equal(gossip_test_send_syn(g, 0, &to), 0);
    }
    assert_int_equal(gossip_test_send_syn(g, 0, &(struct addr){0}), ERR_FULL);
    drain(w, g);
    assert_int_equal(w->nodes[0]->sent, GOSSIP_PENDING_MAX);
}

CUT_WORLD_TEST(missed_rounds_are_skipped)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    tick(w, g, 0);
    tick(w, g, 1000);
    assert_int_equal(gossip_deadline_ms(g), 2000);
    tick(w, g, 1500);
    assert_int_equal(g->counters.rounds, 2);
    tick(w, g, 2300); /* late; the next one is not */
    assert_int_equal(gossip_deadline_ms(g), 3000);
    tick(w, g, 7300);
    assert_int_equal(g->counters.rounds, 4);
    assert_int_equal(gossip_deadline_ms(g), 8300);
}

/* LaminarDB's servers advertise 0.0.0.0. */
CUT_WORLD_TEST(invalid_addresses_are_no_targets)
{
    static const char *const ADDRS[] = {"0.0.0.0:7946", "10.0.0.9:0", "224.0.0.1:7946", "[::]:7946",
            "[ff02::1]:7946", "10.0.0.1:7946"};
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;

    o.dead_grace_ms = 20000;
    g = world_add(w, 1, o);
    for (size_t i = 0; i < 6; i++) {
        struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);
        struct gossip_id id = {.node_id = bytes_text("node-x"), .generation = i};

        assert_true(addr_parse(bytes_text(ADDRS[i]), &id.addr));
        script_id(s, id, 3);
        script_deliver(s, w, g, 9);
    }
    assert_int_equal(g->members.count, 7);
    w->nodes[0]->sent = 0;
    for (uint64_t t = 0; t < 100; t++) { /* after their removal */
        tick(w, g, t * 1000);
    }
    assert_int_equal(g->members.count, 1);
    assert_int_equal(w->nodes[0]->sent, 0);
}

CUT_WORLD_TEST(address_of_a_removed_member_is_tried_every_30_seconds)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;
    struct addr removed = addr_of_node(2);

    o.dead_grace_ms = 5000;
    g = world_add(w, 1, o);
    receive_heartbeat(w, g, 2, 1);
    for (uint64_t t = 0; t <= 6; t++) {
        tick(w, g, t * 1000);
    }
    assert_int_equal(g->members.count, 1);
    w->nodes[0]->sent = 0;
    for (uint64_t t = 7; t < 70; t++) {
        tick(w, g, t * 1000);
    }
    assert_int_equal(w->nodes[0]->sent, 2);
    assert_true(addr_equal(&w->nodes[0]->last_to, &removed));
    receive_heartbeat(w, g, 2, 9);
    assert_true(gossip_versions_has(&g->versions, &removed));
    w->nodes[0]->sent = 0;
    g->next_removed_addr_ms = g->members.now_ms;
    tick(w, g, 71000);
    assert_int_equal(w->nodes[0]->sent, 1); /* as a member, and not once more */
}

/* Of two generations at one address the older one is removed. */
CUT_WORLD_TEST(address_of_a_newer_generation_is_not_a_removed_one)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;
    size_t sent = 0;

    o.dead_grace_ms = 5000;
    g = world_add(w, 1, o);
    receive_heartbeat(w, g, 2, 1);
    for (uint64_t t = 0; t < 100; t++) {
        struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);
        char name[32];
        struct gossip_id id = id_of_node(2, name);

        id.generation = 2;
        script_id(s, id, t + 1);
        script_deliver(s, w, g, 2);
        tick(w, g, t * 1000);
        w->nodes[0]->log_count = 0;
        sent = t == 49 ? w->nodes[0]->sent : sent;
    }
    assert_int_equal(g->members.count, 2);
    assert_int_equal(gossip_live_count(g), 1);
    /* a reply and a Syn in each of the last 50 rounds, and no Syn besides */
    assert_int_equal(w->nodes[0]->sent - sent, 2 * 50);
}
