/* The voters are spread over the zones, so that a service survives the loss of a whole zone. The
 * nodes are numbered zone by zone, so the lowest ids share a zone with the leader. */
#include "base/macros.h"
#include "commit/policy/voters.h"
#include "tests/repeat.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    NODES = 9,
    ZONE_NODES = 3,
    RESUME_MS = 7000,
    PATIENCE_MS = 30000,
};

static void start_sink(struct cluster *c, uint64_t node)
{
    struct world_recv *r = world_recv_add(c->w, "events", 0, 0);

    r->interval_ms = 100;
    world_recv_start(c->w, r, node);
}

static size_t start_source(struct cluster *c, uint64_t node)
{
    size_t source = world_checked_source(
            c->w, &(struct world_source_options){
                          .node = node, .stage = "events", .pace_us = 100000, .keys = 20});

    world_program(c->w, source)->on.outcome = NULL; /* All cuts are checked when the source ends. */
    return source;
}

static void open_zones(struct cluster *c, size_t nodes, size_t zones, uint64_t seed)
{
    *c = (struct cluster){.settings = commits_settings((uint32_t)nodes, 8000)};
    c->settings.streams.peer_timeout_ms = c->settings.pool.peer_timeout_ms = PATIENCE_MS;
    cluster_open(c,
            (struct world_options){.nodes = nodes, .zones = zones, .seed = seed, .store_us = 1000});
}

static const struct commit_roster *roster_of(struct world *w)
{
    return &recvs_of(w)->agreement.roster;
}

/* `digits` has one decimal digit for the id of each voter. */
static bool has_voters(struct world *w, uint64_t digits)
{
    uint64_t found = 0;

    for (size_t i = 0; i < roster_of(w)->voters_count; i++) {
        found = 10 * found + roster_of(w)->voters[i].id;
    }
    return found == digits && operator_has_stable_voters(w, 0);
}

/* Waits for these voters, and checks that the leader then keeps them. */
static void expect_voters(struct cluster *c, uint64_t digits)
{
    uint64_t epoch;

    if (!world_within(c->w, has_voters, digits, PATIENCE_MS)) {
        agreement_print(c->w);
        fail();
    }
    epoch = roster_of(c->w)->epoch;
    world_run(c->w, 2000);
    assert_int_equal(roster_of(c->w)->epoch, epoch);
}

static void lose_zone(struct cluster *c, uint64_t zone)
{
    for (uint64_t i = 1; i <= ZONE_NODES; i++) {
        world_apply(c->w, zone * ZONE_NODES + i, WORLD_LOSE);
    }
}

/* Every zone has a source and a sink. */
TEST(service_commits_within_seven_seconds_after_any_zone_vanishes)
{
    for (struct seeds s = seeds_from(0, 3); seeds_next(&s);) {
        uint64_t lost = s.seed % 3;
        uint64_t kept = (lost + 1) % 3;
        uint64_t longest_ms = 0;
        struct progress progress;
        size_t sources[3];
        struct cluster c;

        open_zones(&c, NODES, 3, 1 + s.seed);
        for (uint64_t zone = 0; zone < 3; zone++) {
            start_sink(&c, (zone + 1) * ZONE_NODES);
            sources[zone] = start_source(&c, (zone + 1) * ZONE_NODES);
        }
        expect_voters(&c, 12457);
        world_run(c.w, 2000 + world_random(c.w, 1000));
        progress = progress_of_node(c.w, "events", (kept + 1) * ZONE_NODES);
        lose_zone(&c, lost);
        for (uint64_t ms = 0; ms < RESUME_MS + 2000; ms += PROGRESS_STEP_MS) {
            uint64_t gap_ms;

            world_run(c.w, PROGRESS_STEP_MS);
            gap_ms = progress_update(&progress);
            longest_ms = MAX(longest_ms, gap_ms);
        }
        assert_in_range(longest_ms, 1, RESUME_MS);
        world_end_source(c.w, sources[kept]);
        expect_exit(c.w, sources[kept], WORLD_DONE, PATIENCE_MS);
        cluster_close(&c);
    }
}

TEST_WITH(voters_are_spread_again_when_a_lost_zone_returns, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;

    open_zones(c, NODES, 3, 1);
    start_sink(c, NODES);
    (void)start_source(c, NODES);
    expect_voters(c, 12457);
    lose_zone(c, 0);
    expect_voters(c, 45678);
    world_restart(c->w, 3, true);
    expect_voters(c, 34578);
    /* Two voters in this zone would be no better than two in another. */
    world_restart(c->w, 1, true);
    world_restart(c->w, 2, true);
    world_run(c->w, 5000);
    expect_voters(c, 34578);
}

TEST_WITH(zones_do_not_change_the_number_of_voters, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;

    open_zones(c, 4, 2, 1);
    start_sink(c, 4);
    (void)start_source(c, 4);
    expect_voters(c, 123);
}
