/* A service: every node has a sink that never ends, a busy source and several quiet ones. A lost
 * node, a quiet source or a slow stage must not hold up the rest. */
#include "base/macros.h"
#include "tests/repeat.h"
#include "tests/sim/commits/commits.h"
#include "tests/sim/expect.h"
#include "tests/unit/shuffle/streams_defaults.h"

TEST_SET(extended);

enum {
    NODES = 3,
    LEADER = 1,
    WITNESS = 2, /* No fault strikes this node. */
    FOLLOWER = 3,
    QUIET_SOURCES = 4, /* on each node */
    BUSY_US = 100000,
    QUIET_US = 600000000,
    LIMIT_MS = 30000,
};

struct service {
    struct node_options settings;
    struct world *w;
    struct recvs all;
    size_t busy[NODES + 1];
    size_t quiet;
};

static struct world_recv *start_sink(struct service *s, uint64_t node, const char *stage)
{
    struct world_recv *r = world_recv_add(s->w, stage, 0, 0);

    r->interval_ms = 10;
    world_recv_start(s->w, r, node);
    return r;
}

static size_t start_source(struct service *s, uint64_t node, const char *stage, uint64_t pace_us)
{
    size_t source = world_checked_source(
            s->w, &(struct world_source_options){
                          .node = node, .stage = stage, .pace_us = pace_us, .keys = 20});

    world_program(s->w, source)->on.outcome = NULL; /* All cuts are checked when the source ends. */
    return source;
}

/* Every node gets a sink, except for `bare` unless that is 0. */
static void begin_without_sink(struct service *s, uint64_t seed, uint64_t bare)
{
    s->settings = commits_settings(NODES, 8000);
    s->settings.streams.window_bytes = streams_defaults().window_bytes;
    s->settings.streams.peer_timeout_ms = s->settings.pool.peer_timeout_ms = LIMIT_MS;
    s->w = agreed(&(struct world_options){.nodes = NODES,
            .seed = seed,
            .link = {.delay_us = 200, .jitter_us = 300},
            .has_disk = true,
            .store_us = 1000,
            .node_template = &s->settings});
    recvs_open(&s->all, s->w);
    for (uint64_t node = 1; node <= NODES; node++) {
        if (node != bare) {
            (void)start_sink(s, node, "events");
        }
        s->busy[node] = start_source(s, node, "events", BUSY_US);
        for (int i = 0; i < QUIET_SOURCES; i++) {
            s->quiet = start_source(s, node, "events", QUIET_US);
        }
    }
    world_run(s->w, 4000 + world_random(s->w, 1000));
}

static void begin(struct service *s, uint64_t seed)
{
    begin_without_sink(s, seed, 0);
}

/* Every source whose node is up must have survived. */
static void end(struct service *s)
{
    for (size_t i = 0; i < world_programs(s->w); i++) {
        const struct world_program *p = world_program(s->w, i);

        if (p->role == WORLD_SOURCE && !world_is_down(s->w, p->node)) {
            world_set_pace(s->w, i, 0);
            world_end_source(s->w, i);
            expect_exit(s->w, i, WORLD_DONE, LIMIT_MS);
        }
    }
    world_free(s->w);
    recvs_close(&s->all);
}

/* Runs the cluster, and returns the longest time in which the witness has committed nothing. */
static uint64_t longest_gap_ms(struct service *s, uint64_t ms)
{
    struct progress p = progress_of_node(s->w, "events", WITNESS);
    uint64_t longest_ms = 0;

    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += PROGRESS_STEP_MS) {
        world_run(s->w, PROGRESS_STEP_MS);
        longest_ms = MAX(longest_ms, progress_update(&p));
    }
    return longest_ms;
}

static uint64_t count_attachments(struct service *s)
{
    return world_node(s->w, WITNESS)->streams.last_sink_number;
}

/* --- absent nodes --- */

static void strike_both_roles(void (*strike)(struct service *s, uint64_t node))
{
    for (struct seeds seeds = seeds_from(1, 2); seeds_next(&seeds);) {
        struct service s;

        begin(&s, seeds.seed);
        strike(&s, seeds.seed % 2 == 0 ? LEADER : FOLLOWER);
        end(&s);
    }
}

static void kill_node(struct service *s, uint64_t node)
{
    world_apply(s->w, node, WORLD_KILL);
    assert_in_range(longest_gap_ms(s, 14000), 0, 1500);
    assert_int_equal(s->all.items[WITNESS - 1]->sink->lost_sources, 1 + QUIET_SOURCES);
}

TEST(killed_node_holds_up_nobody_and_its_sources_are_reported)
{
    strike_both_roles(kill_node);
}

static void expect_no_lost_source(const struct service *s)
{
    for (size_t i = 0; i < world_programs(s->w); i++) {
        assert_int_equal(world_program(s->w, i)->lost_sources, 0);
    }
}

static void cut_off_node(struct service *s, uint64_t node)
{
    world_isolate(s->w, node);
    assert_in_range(longest_gap_ms(s, 9000), 0, 2500);
    world_rejoin(s->w, node);
    assert_in_range(longest_gap_ms(s, 5000), 0, 1500);
    expect_no_lost_source(s);
}

TEST(node_that_is_cut_off_holds_up_nobody_and_its_sources_survive)
{
    strike_both_roles(cut_off_node);
}

static void pause_repeatedly(struct service *s, uint64_t node)
{
    for (int i = 0; i < 8; i++) {
        world_apply(s->w, node, WORLD_PAUSE);
        world_run(s->w, 2000);
        world_apply(s->w, node, WORLD_RESUME);
        assert_in_range(longest_gap_ms(s, 1800), 0, 1500);
    }
    assert_in_range(count_attachments(s), 2, 3);
    expect_no_lost_source(s);
}

TEST(node_that_keeps_pausing_does_not_keep_the_stage_rolling_back)
{
    strike_both_roles(pause_repeatedly);
}

/* At any time, one of the nodes is paused for longer than the leader waits. */
static void overload(struct service *s, uint64_t first)
{
    struct progress p = progress_of(s->w, "events");

    for (uint64_t i = first; i < first + 12; i++) {
        world_apply(s->w, 1 + i % NODES, WORLD_PAUSE);
        world_run(s->w, 1100 + world_random(s->w, 600));
        world_apply(s->w, 1 + i % NODES, WORLD_RESUME);
        world_run(s->w, 200);
        assert_in_range(progress_update(&p), 0, 6000);
    }
}

TEST(overloaded_cluster_makes_progress)
{
    strike_both_roles(overload);
}

static void freeze_sink(struct service *s, uint64_t node)
{
    size_t call;

    world_recv_hang(s->w, s->all.items[node - 1], true);
    world_run(s->w, 4500);
    call = world_call(s->w, WITNESS, "{\"cmd\":\"pipeline\"}");
    assert_true(world_within(s->w, world_program_has_ended, call, 500));
    assert_non_null(strstr(world_program(s->w, call)->text, "\"stalled\""));
    world_recv_hang(s->w, s->all.items[node - 1], false);
}

TEST(stage_with_a_frozen_sink_is_shown_as_stalled)
{
    strike_both_roles(freeze_sink);
}

/* --- broken links --- */

enum {
    DETOUR_MS = 5000,
    STEADY_MS = 1000,
    /* A connection is retried within 10 s, and then has to work for 10 s. */
    RETURN_MS = 24000,
};

static uint64_t next_node(uint64_t node)
{
    return 1 + node % NODES;
}

/* Breaks the link between the two nodes other than `hub`. The seed chooses the directions, and
 * whether datagrams still pass. */
static void break_link(struct service *s, uint64_t hub, uint64_t seed)
{
    uint64_t a = next_node(hub);
    uint64_t directions = 1 + seed / NODES % 3;
    void (*set_cut)(struct world *, uint64_t, uint64_t, bool) =
            seed % 2 == 0 ? world_set_cut : world_set_tcp_cut;

    set_cut(s->w, a, next_node(a), (directions & 1) != 0);
    set_cut(s->w, next_node(a), a, (directions & 2) != 0);
}

/* Returns the longest time in which any node but `excused` has committed nothing. */
static uint64_t worst_gap_ms(struct service *s, uint64_t ms, uint64_t excused)
{
    struct progress p[NODES + 1];
    uint64_t worst_ms = 0;

    for (uint64_t node = 1; node <= NODES; node++) {
        p[node] = progress_of_node(s->w, "events", node);
    }
    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += PROGRESS_STEP_MS) {
        world_run(s->w, PROGRESS_STEP_MS);
        for (uint64_t node = 1; node <= NODES; node++) {
            worst_ms = MAX(worst_ms, node == excused ? 0 : progress_update(&p[node]));
        }
    }
    return worst_ms;
}

static const struct shuffle_wire_sinks *placement_at(struct service *s, uint64_t node)
{
    return &commit_find_placement(&world_node(s->w, node)->commit, bytes_text("events"))->sinks;
}

TEST(keys_avoid_a_broken_link_and_return_when_it_works)
{
    for (struct seeds seeds = seeds_from(5, abridged(1, 2)); seeds_next(&seeds);) {
        uint64_t hub = next_node(seeds.seed);
        struct service s;
        size_t call;

        begin(&s, seeds.seed);
        break_link(&s, hub, seeds.seed);
        assert_in_range(worst_gap_ms(&s, 8000, 0), 0, DETOUR_MS);
        assert_in_range(worst_gap_ms(&s, LIMIT_MS, 0), 0, STEADY_MS);
        call = world_call(s.w, hub, "{\"cmd\":\"pipeline\"}");
        assert_true(world_within(s.w, world_program_has_ended, call, 500));
        assert_non_null(strstr(world_program(s.w, call)->text, "until the link between "));
        world_heal(s.w);
        assert_in_range(worst_gap_ms(&s, RETURN_MS, 0), 0, 2500);
        assert_int_equal(shuffle_wire_sinks_count(placement_at(&s, hub)), NODES);
        expect_no_lost_source(&s);
        end(&s);
    }
}

TEST(fewest_sources_wait_if_a_broken_link_separates_the_only_sinks)
{
    for (struct seeds seeds = seeds_from(7, 1); seeds_next(&seeds);) {
        uint64_t hub = next_node(seeds.seed);
        uint64_t waiting = next_node(hub);
        struct service s;

        begin_without_sink(&s, seeds.seed, hub);
        (void)start_source(&s, next_node(waiting), "events", BUSY_US);
        world_run(s.w, 500);
        break_link(&s, hub, seeds.seed);
        assert_in_range(worst_gap_ms(&s, 8000, waiting), 0, DETOUR_MS);
        assert_in_range(worst_gap_ms(&s, LIMIT_MS, waiting), 0, STEADY_MS);
        world_heal(s.w);
        assert_in_range(worst_gap_ms(&s, RETURN_MS, waiting), 0, 2500);
        assert_in_range(worst_gap_ms(&s, 2000, 0), 0, STEADY_MS);
        end(&s);
    }
}

TEST(job_keeps_its_sinks_during_a_broken_link)
{
    struct service s;
    struct world_recv *job;
    uint64_t epoch;

    begin_without_sink(&s, 1, LEADER);
    job = world_recv_add(s.w, "events", 0, 0);
    job->sources = 100;
    world_recv_start(s.w, job, LEADER);
    world_run(s.w, 2000);
    epoch = placement_at(&s, LEADER)->epoch;
    break_link(&s, LEADER, 6);
    world_run(s.w, 6000);
    assert_int_equal(placement_at(&s, LEADER)->epoch, epoch);
    world_heal(s.w);
    end(&s);
}

TEST(flapping_link_soon_stops_moving_keys)
{
    struct service s;
    uint64_t epoch = 0;

    begin(&s, 1);
    for (int i = 0; i < 4; i++) {
        break_link(&s, LEADER, 6);
        assert_in_range(worst_gap_ms(&s, 6000, 0), 0, i < 2 ? DETOUR_MS : STEADY_MS);
        epoch = i < 2 ? placement_at(&s, LEADER)->epoch : epoch;
        world_heal(s.w);
        world_run(s.w, 15000);
    }
    assert_int_equal(placement_at(&s, LEADER)->epoch, epoch);
    end(&s);
}

/* --- idle neighbours --- */

static size_t used_bytes(struct service *s)
{
    const struct node *n = world_node(s->w, FOLLOWER);
    size_t bytes = 0;

    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        bytes +=
                n->local.clients[i].role == LOCAL_SOURCE ? n->local.clients[i].out.queued_bytes : 0;
    }
    for (const struct shuffle_instream *in = n->streams.sinks->streams; in != NULL; in = in->next) {
        bytes += in->reserved_bytes;
    }
    return bytes;
}

TEST(memory_of_quiet_sources_is_small_and_does_not_grow_with_commits)
{
    struct service s;
    size_t before;

    begin(&s, 1);
    s.w->options.buffer_bytes = 1024;
    world_hang_program(s.w, s.quiet, true);
    world_run(s.w, 5000);
    before = used_bytes(&s);
    assert_in_range(before, 1, 2 * SHUFFLE_FIRST_WINDOW_BYTES);
    world_run(s.w, 5000);
    assert_int_equal(used_bytes(&s), before);
    world_hang_program(s.w, s.quiet, false);
    end(&s);
}

TEST(source_that_has_returned_its_credit_can_send_long_records)
{
    struct service s;
    size_t source;

    begin(&s, 1);
    source = world_checked_source(s.w, &(struct world_source_options){.node = FOLLOWER,
                                               .stage = "events",
                                               .records = 3,
                                               .pace_us = 4000000,
                                               .record_bytes = 50000,
                                               .keys = 1});
    world_run(s.w, 7000);
    world_break(s.w, FOLLOWER, WITNESS);
    world_break(s.w, FOLLOWER, LEADER);
    expect_exit(s.w, source, WORLD_DONE, 5500);
    end(&s);
}

static uint64_t count_bytes_per_commit(struct service *s)
{
    const struct node *n = world_node(s->w, LEADER);
    uint64_t epoch = commit_head(&n->commit);
    uint64_t bytes = n->pool.count.bytes_out;

    world_run(s->w, 2000);
    return (n->pool.count.bytes_out - bytes) / (commit_head(&n->commit) - epoch);
}

TEST(quiet_sources_and_idle_stages_add_no_traffic_to_a_commit)
{
    struct service s;
    uint64_t alone;

    begin(&s, 1);
    alone = count_bytes_per_commit(&s);
    for (int i = 0; i < 20; i++) {
        char stage[16];

        (void)snprintf(stage, sizeof(stage), "idle%d", i);
        (void)start_sink(&s, FOLLOWER, stage);
        (void)start_source(&s, LEADER, "events", QUIET_US);
    }
    world_run(s.w, 3000);
    assert_in_range(count_bytes_per_commit(&s), 1, alone * 11 / 10);
    end(&s);
}

/* --- slow neighbours --- */

/* Returns the percentage of the time in which a cut waits for the sink. */
static uint64_t measure_share(struct service *s, const struct world_recv *r, uint64_t ms)
{
    const struct shuffle_stage *stage =
            shuffle_stage_find(&world_node(s->w, r->node)->streams, bytes_text(r->stage));
    uint64_t waited_ms = 0;

    for (uint64_t i = 0; i < ms; i++) {
        world_run(s->w, 1);
        waited_ms += stage->sink->cut.state != SHUFFLE_SINK_CUT_NONE ? 1 : 0;
    }
    return 100 * waited_ms / ms;
}

TEST(slow_stage_takes_a_fifth_of_the_time_only_while_a_quicker_one_is_active)
{
    for (uint64_t mark_ms = 80; mark_ms < 500; mark_ms *= 4) {
        struct service s;
        struct world_recv *slow;
        struct world_recv *similar;

        begin(&s, 1);
        slow = start_sink(&s, FOLLOWER, "slow");
        slow->mark_us = 1000 * mark_ms;
        (void)start_source(&s, WITNESS, "slow", BUSY_US / 4);
        world_run(s.w, 2000);
        assert_in_range(measure_share(&s, slow, 20 * mark_ms), 15, 22);

        for (uint64_t node = 1; node <= NODES; node++) {
            world_set_pace(s.w, s.busy[node], QUIET_US);
        }
        similar = start_sink(&s, LEADER, "similar");
        similar->mark_us = slow->mark_us / 2;
        (void)start_source(&s, WITNESS, "similar", BUSY_US / 4);
        world_run(s.w, 4000);
        assert_in_range(measure_share(&s, slow, 10 * mark_ms), 80, 100);
        end(&s);
    }
}
