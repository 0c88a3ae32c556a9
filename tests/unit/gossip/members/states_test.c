/* States of members: added, live, dead, scheduled, removed. */
#include "tests/unit/gossip/fixture.h"

#include "base/macros.h"

enum {
    HOUR_MS = 3600 * 1000,
};

/* New heartbeats of node `number` every `gap_ms`. */
static void receive_heartbeats(
        struct world *w, struct gossip *g, size_t number, uint64_t gap_ms, size_t times)
{
    for (size_t i = 0; i < times; i++) {
        w->now_ms += gap_ms;
        receive_heartbeat(w, g, number, w->heartbeat + 1);
    }
}

static void run_round(struct world *w, struct gossip *g)
{
    w->is_cut = true;
    tick(w, g, w->now_ms);
    w->is_cut = false;
}

static void run_round_after(struct world *w, struct gossip *g, uint64_t ms)
{
    w->now_ms += ms;
    run_round(w, g);
}

static void advance_time(struct world *w, uint64_t ms)
{
    w->now_ms += ms;
}

static struct gossip *add_with_grace(struct world *w, uint32_t dead_grace_ms)
{
    struct gossip_options o = reference_options();

    o.dead_grace_ms = dead_grace_ms;
    return world_add(w, 1, o);
}

static bool is_live(struct gossip *g, size_t number)
{
    return gossip_member_is_live(member_of(g, number));
}

WORLD_TEST(member_with_one_heartbeat_is_dead)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    receive_heartbeat(w, g, 2, 1);
    receive_heartbeat(w, g, 2, 2);
    run_round(w, g);
    assert_false(is_live(g, 2));
    assert_int_equal(gossip_live_count(g), 0);
    assert_int_equal(gossip_test_dead_count(g), 1);
}

WORLD_TEST(silent_members_die_and_are_removed)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct prng prng;

    prng_init(&prng, 59);
    for (size_t i = 0; i < 3; i++) {
        receive_heartbeat(w, g, 2 + i, 1);
    }
    for (int i = 0; i < 2000; i++) {
        size_t member = (size_t)prng_below(&prng, 3);

        w->nodes[0]->log_count = 0;
        receive_heartbeats(w, g, 2 + member, 1000 + 1000 * prng_below(&prng, 2), 1);
    }
    run_round(w, g);
    assert_int_equal(gossip_live_count(g), 3);
    run_round_after(w, g, 50000);
    assert_int_equal(gossip_live_count(g), 0);
    assert_int_equal(gossip_test_dead_count(g), 3);
    advance_time(w, UINT64_C(25) * HOUR_MS);
    w->nodes[0]->log_count = 0;
    run_round(w, g);
    assert_int_equal(g->members.count, 1);
    assert_int_equal(gossip_test_dead_count(g), 0);
    assert_int_equal(logged_count(w->nodes[0], GOSSIP_REMOVED), 3);
}

WORLD_TEST(silent_member_dies_and_new_heartbeats_revive_it)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    receive_heartbeat(w, g, 2, 1);
    receive_heartbeats(w, g, 2, 500, 100);
    run_round(w, g);
    assert_true(is_live(g, 2));
    run_round_after(w, g, 20000);
    assert_false(is_live(g, 2));
    receive_heartbeats(w, g, 2, 1000, 3);
    run_round(w, g);
    assert_true(is_live(g, 2));
    assert_int_equal(logged_count(w->nodes[0], GOSSIP_ADDED), 1);
    assert_int_equal(logged_count(w->nodes[0], GOSSIP_LIVE), 2);
    assert_int_equal(logged_count(w->nodes[0], GOSSIP_DEAD), 1);
}

WORLD_TEST(member_is_live_at_its_third_heartbeat)
{
    static const bool ALIVE[] = {false, false, true};
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    for (uint64_t heartbeat = 1; heartbeat <= 3; heartbeat++) {
        receive_heartbeat(w, g, 2, heartbeat);
        run_round_after(w, g, 1000);
        assert_int_equal(is_live(g, 2), ALIVE[heartbeat - 1]);
        assert_int_equal(gossip_test_dead_count(g), ALIVE[heartbeat - 1] ? 0 : 1);
    }
}

static bool is_in_digest(struct world *w, struct gossip *g, size_t number)
{
    struct gossip_message m;
    char name[32];
    struct gossip_id id = id_of_node(number, name);
    bool is_there;

    script_deliver(script_begin(GOSSIP_V0, GOSSIP_SYN), w, g, 9);
    m = last_sent(node_of(w, g));
    is_there = gossip_digest_find(&m, &id) != NULL;
    return is_there;
}

WORLD_TEST(member_is_scheduled_after_half_the_grace_period)
{
    struct world *w = *state;
    struct gossip *g = add_with_grace(w, 10000);

    receive_heartbeat(w, g, 2, 1);
    run_round(w, g);
    advance_time(w, 5000);
    assert_true(is_in_digest(w, g, 2));
    assert_false(gossip_member_is_scheduled_for_removal(&g->members, member_of(g, 2)));
    advance_time(w, 1);
    assert_false(is_in_digest(w, g, 2));
    assert_true(gossip_member_is_scheduled_for_removal(&g->members, member_of(g, 2)));
}

/* Each node would date its death from the first digest that lists it, so new
 * nodes would keep it forever. */
WORLD_TEST(member_never_seen_alive_is_advertised_for_a_limited_time)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    receive_heartbeat(w, g, 2, 1);
    receive_heartbeat(w, g, 3, 1);
    receive_heartbeats(w, g, 3, 1000, 10);
    run_round(w, g);
    assert_true(is_live(g, 3));
    run_round_after(w, g, 29000);
    assert_false(is_live(g, 3));
    assert_true(is_in_digest(w, g, 2));
    advance_time(w, 11000);
    assert_false(is_in_digest(w, g, 2));
    assert_true(is_in_digest(w, g, 3));
    advance_time(w, 3600000);
    assert_true(is_in_digest(w, g, 3));
}

WORLD_TEST(scheduled_member_can_revive)
{
    struct world *w = *state;
    struct gossip *g = add_with_grace(w, 10000);

    receive_heartbeat(w, g, 2, 1);
    run_round(w, g);
    advance_time(w, 6000);
    receive_heartbeat(w, g, 2, 2);
    advance_time(w, 1000);
    receive_heartbeat(w, g, 2, 3);
    run_round(w, g);
    assert_true(is_live(g, 2));
    assert_true(is_in_digest(w, g, 2));
}

WORLD_TEST(member_is_removed_after_the_grace_period)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;

    o.interval_ms = 1;
    o.dead_grace_ms = 10000;
    g = world_add(w, 1, o);
    receive_heartbeat(w, g, 2, 1);
    run_round(w, g);
    run_round_after(w, g, 9999);
    assert_non_null(member_of(g, 2));
    run_round_after(w, g, 1);
    assert_null(member_of(g, 2));
}

WORLD_TEST(grace_period_starts_at_the_first_check_that_fails)
{
    struct world *w = *state;
    struct gossip *g = add_with_grace(w, 10000);

    receive_heartbeat(w, g, 2, 1);
    run_round(w, g);
    run_round_after(w, g, 6000);
    assert_true(gossip_member_is_scheduled_for_removal(&g->members, member_of(g, 2)));
    run_round_after(w, g, 4000);
    assert_null(member_of(g, 2));
}

WORLD_TEST(revived_member_gets_a_new_grace_period)
{
    struct world *w = *state;
    struct gossip *g = add_with_grace(w, 100000);

    receive_heartbeat(w, g, 2, 1);
    run_round(w, g);
    advance_time(w, 40000);
    receive_heartbeats(w, g, 2, 1000, 3);
    run_round(w, g);
    assert_true(is_live(g, 2));
    assert_int_equal(gossip_test_dead_count(g), 0);
    assert_false(member_of(g, 2)->was_declared_dead); /* it was never live */
    run_round_after(w, g, 60000);
    run_round(w, g);
    assert_false(is_live(g, 2));
    assert_true(member_of(g, 2)->was_declared_dead);
    assert_false(gossip_member_is_scheduled_for_removal(&g->members, member_of(g, 2)));
}

WORLD_TEST(revival_after_a_long_silence_takes_two_heartbeats)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    receive_heartbeat(w, g, 2, 1);
    receive_heartbeats(w, g, 2, 500, 100);
    run_round_after(w, g, 60000);
    receive_heartbeats(w, g, 2, 0, 1);
    run_round_after(w, g, 1000);
    assert_false(is_live(g, 2));
    receive_heartbeats(w, g, 2, 0, 1);
    run_round_after(w, g, 1000);
    assert_true(is_live(g, 2));
}

WORLD_TEST(removed_member_returns_only_with_a_higher_heartbeat)
{
    struct world *w = *state;
    struct gossip *g = add_with_grace(w, 10000);

    receive_heartbeat(w, g, 2, 7);
    run_round(w, g);
    run_round_after(w, g, 10000);
    assert_null(member_of(g, 2));
    receive_heartbeat(w, g, 2, 7);
    assert_null(member_of(g, 2));
    assert_int_equal(g->counters.refused[GOSSIP_REFUSED_GHOST], 1);
    receive_heartbeat(w, g, 2, 8);
    assert_non_null(member_of(g, 2));
    assert_true(RB_EMPTY(&g->removed.by_hash));
}

WORLD_TEST(unconfirmed_members_are_removed_early_from_a_full_table)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;

    o.members_max = 3;
    g = world_add(w, 1, o);
    receive_heartbeat(w, g, 2, 1);
    for (size_t i = 0; i < 8; i++) {
        receive_heartbeats(w, g, 2, 1000, 1);
        receive_heartbeat(w, g, 10 + i, 1); /* two of them fit */
        run_round(w, g);
    }
    assert_int_equal(g->members.count, 4);
    receive_heartbeat(w, g, 3, 1);
    assert_null(member_of(g, 3));
    run_round_after(w, g, 2000);
    receive_heartbeat(w, g, 3, 2);
    assert_non_null(member_of(g, 3));
    assert_true(is_live(g, 2));
}

/* Removes `count` members at once. Returns the number of those that return when
 * a digest lists them with their old heartbeats. */
static size_t count_returning(size_t count)
{
    struct world w = {0};
    struct gossip_options o = reference_options();
    struct gossip *g;
    size_t back;

    o.dead_grace_ms = 10000;
    o.members_max = 6000;
    g = world_add(&w, 1, o);
    for (int round = 0; round < 2; round++) {
        for (size_t i = 0; i < count; i += 1000) {
            struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);

            for (size_t j = i; j < i + 1000 && j < count; j++) {
                script_digest_entry(s, 10000 + j, 5, 0, 0);
            }
            gossip_receive(g, w.now_ms, &(struct addr){0}, gossip_encode_finish(&s->encoder));
            gossip_encoder_close(&s->encoder);
            free(s);
        }
        if (round == 0) {
            assert_int_equal(g->members.count, count + 1);
            gossip_tick(g, w.now_ms);
            w.now_ms += 10000;
            gossip_tick(g, w.now_ms);
            assert_int_equal(g->members.count, 1);
        }
    }
    back = g->members.count - 1;
    world_close(&w);
    return back;
}

TEST(last_5000_removed_members_are_remembered)
{
    assert_int_equal(count_returning(600), 0);
    assert_int_equal(count_returning(5100), 100);
}

/* A death is detected at its millisecond, not in the next round. */
WORLD_TEST(member_is_checked_at_its_own_deadline)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;
    uint64_t deadline_ms;

    o.phi.prior_ms = 1000;
    g = world_add(w, 1, o);
    receive_heartbeat(w, g, 2, 1);
    receive_heartbeats(w, g, 2, 777, 20);
    run_round(w, g);
    assert_true(is_live(g, 2));
    deadline_ms = gossip_phi_deadline_ms(&member_of(g, 2)->phi);
    while (gossip_deadline_ms(g) < deadline_ms) {
        w->now_ms = gossip_deadline_ms(g);
        run_round(w, g);
        assert_true(is_live(g, 2));
    }
    assert_int_equal(gossip_deadline_ms(g), deadline_ms);
    w->now_ms = deadline_ms - 1;
    run_round(w, g);
    assert_true(is_live(g, 2));
    w->now_ms = deadline_ms;
    run_round(w, g);
    assert_false(is_live(g, 2));
}

/* After a pause of a minute, members that were live before stay live. */
WORLD_TEST(pause_of_this_node_declares_no_member_dead)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;

    o.late_intervals = 2;
    o.phi.prior_ms = 1000;
    g = world_add(w, 1, o);
    receive_heartbeat(w, g, 2, 1);
    for (int i = 0; i < 20; i++) {
        receive_heartbeats(w, g, 2, 1000, 1);
        run_round(w, g);
    }
    assert_true(is_live(g, 2));
    run_round_after(w, g, 60000);
    assert_true(is_live(g, 2));
    assert_true(g->counters.latest_round_ms >= 59000);
    run_round_after(w, g, 1000);
    assert_true(is_live(g, 2));
    for (int i = 0; i < 9; i++) {
        run_round_after(w, g, 1000);
    }
    assert_false(is_live(g, 2));
}

/* It reports only its own pause, since it knows no other member. */
static size_t latenesses(struct world *w, struct gossip *g)
{
    size_t before = logged_count(w->nodes[0], GOSSIP_PAUSED);

    run_round(w, g);
    return logged_count(w->nodes[0], GOSSIP_PAUSED) - before;
}

/* Threshold 8, one interval since the last round, two until all nodes have the
 * heartbeat. */
TEST(pause_that_may_be_declared_dead_is_reported_once)
{
    static const struct {
        const char *name;
        uint64_t late_ms;
        uint32_t min_mean_ms;
        uint64_t late_intervals;
        bool is_reported;
    } ROWS[] = {
            {"in time", 0, 1000, 2, false},
            {"a pause within the threshold", 5000, 1000, 2, false},
            {"the shortest beyond it", 5001, 1000, 2, true},
            {"a minute", 60000, 1000, 2, true},
            {"large mean interval", 60000, 10000, 2, false},
            {"small mean interval", 2001, 100, 2, true},
            {"small mean interval, no pause", 2000, 100, 2, false},
            {"detection disabled", 60000, 1000, 0, false},
    };

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        struct world w = {.now_ms = 7000};
        struct gossip_options o = reference_options();
        struct gossip *g;

        printf("%s\n", ROWS[i].name);
        o.late_intervals = ROWS[i].late_intervals;
        o.phi.min_mean_ms = ROWS[i].min_mean_ms;
        g = world_add(&w, 1, o);
        assert_int_equal(latenesses(&w, g), 0);
        advance_time(&w, 1000 + ROWS[i].late_ms);
        assert_int_equal(latenesses(&w, g), ROWS[i].is_reported ? 1 : 0);
        advance_time(&w, 1000);
        assert_int_equal(latenesses(&w, g), 0);
        advance_time(&w, 1000 + ROWS[i].late_ms);
        assert_int_equal(latenesses(&w, g), ROWS[i].is_reported ? 1 : 0);
        world_close(&w);
    }
}

/* After a long pause, PAUSED comes before all other actions. */
WORLD_TEST(pause_is_reported_before_other_actions)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct addr from = addr_of_node(2);
    struct gossip_action action;
    struct script *s;
    struct gossip *g;

    o.late_intervals = 2;
    o.phi.min_mean_ms = 1000;
    g = world_add(w, 1, o);
    run_round(w, g);
    set(g, "key", "value");
    s = script_begin(GOSSIP_V0, GOSSIP_SYN);
    script_digest_entry(s, 2, 1, 0, 0);
    gossip_receive(g, 31000, &from, gossip_encode_finish(&s->encoder));
    gossip_encoder_close(&s->encoder);
    free(s);
    assert_true(gossip_next(g, &action));
    assert_int_equal(action.kind, GOSSIP_PAUSED);
    assert_int_equal(action.pause_ms, 30000);
    assert_ptr_equal(action.member, g->self);
    assert_true(gossip_next(g, &action));
    assert_int_equal(action.kind, GOSSIP_SEND);
}

WORLD_TEST(update_clock_only_detects_the_pause)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip_action action;
    struct gossip *g;

    o.late_intervals = 2;
    o.phi.min_mean_ms = 1000;
    g = world_add(w, 1, o);
    run_round(w, g);
    gossip_update_clock(g, 900);
    gossip_update_clock(g, 1100);
    assert_false(gossip_next(g, &action));
    gossip_update_clock(g, 21000);
    assert_int_equal(g->counters.rounds, 1);
    assert_int_equal(gossip_deadline_ms(g), 21000);
    gossip_update_clock(g, 21500);
    assert_true(gossip_next(g, &action));
    assert_int_equal(action.kind, GOSSIP_PAUSED);
    assert_int_equal(action.pause_ms, 20000);
    assert_false(gossip_next(g, &action));
}

/* The next generation of node 2, after three heartbeats and a check. */
static const struct gossip_member *live_generation(
        struct world *w, struct gossip *g, uint64_t generation)
{
    char name[32];
    struct gossip_id id = id_of_node(2, name);

    id.generation = generation;
    for (uint64_t heartbeat = 1; heartbeat <= 3; heartbeat++) {
        struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);

        advance_time(w, 1000);
        script_id(s, id, heartbeat);
        script_deliver(s, w, g, 9999);
    }
    run_round(w, g);
    assert_true(gossip_member_is_live(gossip_members_find(&g->members, &id)));
    return gossip_members_find(&g->members, &id);
}

WORLD_TEST(declared_dead_is_remembered_after_revival)
{
    struct world *w = *state;
    struct gossip *g = add_with_grace(w, 200000);

    receive_heartbeat(w, g, 2, 1);
    run_round(w, g);
    assert_int_equal(gossip_test_dead_count(g), 1);
    assert_false(member_of(g, 2)->was_declared_dead);
    receive_heartbeats(w, g, 2, 1000, 3);
    run_round(w, g);
    assert_true(is_live(g, 2));
    assert_false(member_of(g, 2)->was_declared_dead);
    run_round_after(w, g, 60000);
    assert_true(member_of(g, 2)->was_declared_dead);
    receive_heartbeats(w, g, 2, 1000, 3);
    run_round(w, g);
    assert_true(is_live(g, 2));
    assert_true(member_of(g, 2)->was_declared_dead);
    assert_false(live_generation(w, g, 2)->was_declared_dead);
    assert_false(g->self->was_declared_dead);
}

/* A node that was paused for longer than the grace period is a new member, but
 * remembered as declared dead. */
WORLD_TEST(declared_dead_is_remembered_after_removal)
{
    struct world *w = *state;
    struct gossip *g = add_with_grace(w, 100000);

    receive_heartbeat(w, g, 2, 1);
    receive_heartbeats(w, g, 2, 1000, 3);
    run_round(w, g);
    run_round_after(w, g, 60000);
    run_round_after(w, g, 100000);
    assert_null(member_of(g, 2));
    receive_heartbeats(w, g, 2, 1000, 3);
    run_round(w, g);
    assert_true(is_live(g, 2));
    assert_true(member_of(g, 2)->was_declared_dead);
    assert_false(live_generation(w, g, 2)->was_declared_dead);
}

/* A pause is taken off the silence once, and checks resume after one
 * interval. */
WORLD_TEST(after_a_pause_checks_resume_one_interval_later)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct addr from = addr_of_node(9);
    struct gossip *g;

    o.late_intervals = 2;
    o.phi.prior_ms = 1000;
    g = world_add(w, 1, o);
    receive_heartbeat(w, g, 2, 1);
    for (int i = 0; i < 20; i++) {
        receive_heartbeats(w, g, 2, 1000, 1);
        run_round(w, g);
    }
    for (int i = 0; i < 7; i++) {
        run_round_after(w, g, 1000);
    }
    /* It would be dead in a second; this node is paused from the next round
     * on. */
    advance_time(w, 1000 + 60000);
    for (int i = 0; i < 3; i++) {
        gossip_receive(g, w->now_ms, &from, bytes_text("junk"));
        advance_time(w, 1);
    }
    run_round(w, g);
    assert_int_equal(w->now_ms - member_of(g, 2)->phi.last_heartbeat_ms, 8003);
    assert_true(is_live(g, 2));
    run_round_after(w, g, 900);
    assert_true(is_live(g, 2));
    run_round_after(w, g, 100);
    assert_false(is_live(g, 2));
}

TEST(delay_of_two_intervals_is_not_a_pause)
{
    static const struct {
        uint64_t late_ms;
        uint64_t silence_ms;
    } ROWS[] = {{2000, 3000}, {2001, 1000}};

    for (size_t i = 0; i < 2; i++) {
        struct world w = {0};
        struct gossip_options o = reference_options();
        struct gossip *g;

        o.late_intervals = 2;
        g = world_add(&w, 1, o);
        receive_heartbeat(&w, g, 2, 1);
        receive_heartbeat(&w, g, 2, 2);
        run_round(&w, g);
        run_round_after(&w, g, 1000 + ROWS[i].late_ms);
        assert_int_equal(w.now_ms - member_of(g, 2)->phi.last_heartbeat_ms, ROWS[i].silence_ms);
        world_close(&w);
    }
}

/* Also between rounds: a heartbeat that lowers the mean may bring the deadline
 * closer. */
WORLD_TEST(deadline_covers_every_death)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;

    o.interval_ms = 100000;
    g = world_add(w, 1, o); /* the first round */
    receive_heartbeat(w, g, 2, 1);
    receive_heartbeats(w, g, 2, 10000, 2);
    run_round(w, g);
    assert_true(is_live(g, 2));
    for (int i = 0; i < 5; i++) {
        receive_heartbeats(w, g, 2, 1, 1);
        assert_true(gossip_deadline_ms(g) <= gossip_phi_deadline_ms(&member_of(g, 2)->phi));
    }
}

WORLD_TEST(only_the_latest_of_live_and_dead_is_reported)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct gossip_action action;
    size_t deaths = 0;

    receive_heartbeat(w, g, 2, 1);
    receive_heartbeats(w, g, 2, 500, 3);
    gossip_tick(g, w->now_ms);
    assert_true(is_live(g, 2));
    advance_time(w, 100000);
    gossip_tick(g, w->now_ms);
    assert_false(is_live(g, 2));
    while (gossip_next(g, &action)) {
        assert_int_not_equal(action.kind, GOSSIP_LIVE);
        deaths += action.kind == GOSSIP_DEAD ? 1 : 0;
    }
    assert_int_equal(deaths, 1);
}

WORLD_TEST(ascending_identities_are_found_from_the_one_before)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 10, reference_options());

    for (size_t number = 12; number < 90; number += 2) {
        receive_heartbeat(w, g, number, 1);
    }
    for (size_t step = 1; step < 50; step++) {
        size_t index = 0;

        for (size_t number = 5 + step; number < 100; number += step) {
            char name[32];
            struct gossip_id id = id_of_node(number, name);

            if (number < 10) {
                continue; /* node-9 comes after node-10 */
            }
            assert_ptr_equal(gossip_members_find_next(&g->members, &id, &index),
                    gossip_members_find(&g->members, &id));
            assert_int_equal(index, gossip_members_index(&g->members, &id));
        }
    }
}

/* The table stays sorted. */
WORLD_TEST(own_identity_changes_unless_a_member_has_it)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);
    const struct addr there = addr_of_node(5);
    const struct addr behind = addr_of_node(7);
    uint64_t generation = g->self->id.generation;
    char name[32];
    struct gossip_id id = id_of_node(1, name);

    id.addr = there;
    script_id(s, id, 1);
    script_deliver(s, w, g, 5);
    assert_int_equal(g->members.count, 2);
    set(g, "key", "v");
    assert_false(gossip_change_identity(g, generation, &there));
    assert_true(gossip_change_identity(g, generation, &behind));
    gossip_check(g);
    assert_true(gossip_change_identity(g, generation + 1, &there));
    gossip_check(g);
    assert_true(addr_equal(&g->self->id.addr, &there));
    assert_int_equal(g->self->id.generation, generation + 1);
    assert_non_null(kv_state_get(&g->self->state, bytes_text("key")));
}
