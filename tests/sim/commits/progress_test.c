/* A committing stage whose own nodes, links and programs are well commits about once a
 * second, while exactly one thing is wrong elsewhere in the cluster.
 *
 *   node 1   leads
 *   node 2   a sink of orders, the healthy stage
 *   node 3   a sink and the source of orders
 *   node 4   the only sink of events
 *   node 5   the source of events
 *   node 6   runs no programs */
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/commits/commits.h"
#include "tests/sim/commits/progress.h"

TEST_SET(extended);

enum {
    NODES = 6,
    LEADER = 1,
    EVENTS_SINK = 4,
    EVENTS_SOURCE = 5,
    IDLE = 6,
    ALIGN_MS = 4000,
    SETTLE_MS = 2000, /* from a fault until the gaps are measured */
    WATCH_MS = 10000, /* longer than any timeout of a node */
    ENDING_MS = 30000,
    FIRST_MS = 7000,
    OUTAGE_MS = 30000,
    PACE_MS = 10, /* between two records */
    SLOW_MS = 3000, /* that a slow sink needs for its part of an epoch */
    MEMORY_BYTES = 17 << 20, /* the least memory_budget */
};

static const char orders[] = "orders";
static const char events[] = "events";

struct cluster {
    struct node_options settings;
    struct world *w;
    struct recvs all;
    struct progress progress; /* of orders */
    uint64_t gap_ms; /* longest between two epochs of orders */
    struct world_recv *events; /* its sink */
};

/* --- the cluster ----------------------------------------------------------------- */

static uint32_t expect; /* nodes that the cluster expects, or 0 */

static int set_up(void **context)
{
    struct cluster *c = xcalloc(1, sizeof(*c));

    c->settings = commits_settings(expect, ALIGN_MS);
    c->gap_ms = PROGRESS_GAP_MS;
    *context = c;
    return 0;
}

static int tear_down(void **context)
{
    struct cluster *c = *context;

    world_free(c->w);
    recvs_close(&c->all);
    free(c);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, set_up, tear_down)

static void start_nodes(struct cluster *c)
{
    c->w = world_open(&(struct world_options){.nodes = NODES,
            .seed = 1,
            .link = {.delay_us = 200, .jitter_us = 300},
            .has_disk = true,
            .store_us = 10000,
            .node_template = &c->settings});
    recvs_open(&c->all, c->w);
}

static void join(struct cluster *c)
{
    assert_true(world_within(c->w, world_agrees, 0, 10000));
}

/* `records` 0: until the end of the test. */
static size_t start_source(struct cluster *c, uint64_t node, const char *stage, uint64_t records)
{
    return world_checked_source(c->w, &(struct world_source_options){.node = node,
                                              .stage = stage,
                                              .sinks = 1,
                                              .records = records,
                                              .pace_us = PACE_MS * 1000,
                                              .keys = 20});
}

static void start_orders(struct cluster *c)
{
    (void)world_recv(c->w, 2, orders);
    (void)world_recv(c->w, 3, orders);
    (void)start_source(c, 3, orders, 0);
}

static void start_events(struct cluster *c)
{
    c->events = world_recv(c->w, EVENTS_SINK, events);
    (void)start_source(c, EVENTS_SOURCE, events, 0);
}

/* --- progress -------------------------------------------------------------------- */

/* Both stages run: their records are in files. */
static bool have_begun(struct world *w, uint64_t stages)
{
    return progress_of(w, orders).records > 0 &&
           (stages == 1 || progress_of(w, events).records > 0);
}

static void begin(struct cluster *c)
{
    start_nodes(c);
    join(c);
    start_orders(c);
    start_events(c);
    assert_true(world_within(c->w, have_begun, 2, 10000));
}

/* Orders has had its time after the fault. */
static void settle(struct cluster *c)
{
    world_run(c->w, SETTLE_MS);
    c->progress = progress_of(c->w, orders);
}

static bool has_progress(struct world *w, uint64_t before)
{
    return progress_of(w, orders).records > before;
}

static void fail_late(struct cluster *c)
{
    uint64_t since_ms = c->progress.since_ms;

    progress_print(&c->progress);
    if (world_within(c->w, has_progress, c->progress.records, ENDING_MS)) {
        fail_msg("the next records were committed after %" PRIu64 " ms",
                world_now_ms(c->w) - since_ms);
    }
    fail_msg("no record was committed within %d s", ENDING_MS / 1000);
}

static void watch(struct cluster *c, uint64_t ms)
{
    uint64_t end_ms = world_now_ms(c->w) + ms;

    while (world_now_ms(c->w) < end_ms) {
        world_run(c->w, PROGRESS_STEP_MS);
        if (progress_update(&c->progress) > c->gap_ms) {
            fail_late(c);
        }
    }
}

/* --- the end --------------------------------------------------------------------- */

static bool are_sources_over(struct world *w, uint64_t unused)
{
    for (size_t i = 0; i < world_programs(w); i++) {
        if (world_program(w, i)->role == WORLD_SOURCE && !world_program_has_ended(w, i)) {
            return false;
        }
    }
    return true;
}

static bool are_files_named(struct world *w, uint64_t unused)
{
    for (size_t i = 0; i < recvs_of(w)->count; i++) {
        if (!world_recv_is_settled(recvs_of(w)->items[i])) {
            return false;
        }
    }
    return are_sources_over(w, 0);
}

static void restart(struct cluster *c)
{
    for (uint64_t i = 1; i <= NODES; i++) {
        if (world_node(c->w, i) == NULL) {
            world_restart(c->w, i, true);
        }
    }
    for (size_t i = 0; i < c->all.count; i++) {
        const struct world_recv *r = c->all.items[i];

        if (!r->is_running) {
            (void)world_recv(c->w, r->node, r->stage);
        }
    }
}

/* Without the fault all stages go on: their sources end, and each record is in one file. */
static void end(struct cluster *c)
{
    uint64_t end_ms = world_now_ms(c->w) + ENDING_MS;

    world_heal(c->w);
    for (size_t i = 0; i < c->all.count; i++) {
        c->all.items[i]->write_us = 0;
        c->all.items[i]->mark_us = 0;
        world_recv_hang(c->w, c->all.items[i], false);
    }
    for (size_t i = 0; i < world_programs(c->w); i++) {
        if (world_program(c->w, i)->role == WORLD_SOURCE) {
            world_end_source(c->w, i);
        }
    }
    do {
        restart(c);
        if (world_now_ms(c->w) > end_ms) {
            world_print_nodes(c->w);
            fail_msg("a source has not ended, or a file has no final name");
        }
    } while (!world_within(c->w, are_files_named, 0, 1000));
    recvs_check_end(&c->all);
    world_check_end(c->w);
}

static void expect_progress(struct cluster *c)
{
    settle(c);
    watch(c, WATCH_MS);
    end(c);
}

/* Without `expect`, the first epoch waits until all live nodes know whose disk decides: at
 * the latest until a lost one is declared dead. */
static void expect_first_epoch(struct cluster *c)
{
    assert_true(world_within(c->w, have_begun, 1, FIRST_MS));
    expect_progress(c);
}

/* --- nodes without a part -------------------------------------------------------- */

FIXTURE_TEST(healthy_cluster_commits_every_second)
{
    struct cluster *c = *state;

    begin(c);
    expect_progress(c);
}

FIXTURE_TEST(node_that_never_had_tcp_does_not_delay_commits)
{
    struct cluster *c = *state;

    start_nodes(c);
    world_isolate_tcp(c->w, IDLE);
    join(c);
    start_orders(c);
    expect_first_epoch(c);
}

FIXTURE_TEST(idle_node_without_tcp_does_not_delay_commits)
{
    struct cluster *c = *state;

    begin(c);
    world_isolate_tcp(c->w, IDLE);
    expect_progress(c);
}

FIXTURE_TEST(host_lost_before_the_first_epoch_does_not_delay_it)
{
    struct cluster *c = *state;

    start_nodes(c);
    join(c);
    world_apply(c->w, IDLE, WORLD_LOSE);
    start_orders(c);
    expect_first_epoch(c);
}

FIXTURE_TEST(failing_disk_of_an_idle_node_does_not_delay_commits)
{
    struct cluster *c = *state;

    begin(c);
    world_fail_disk(c->w, IDLE, true);
    expect_progress(c);
}

FIXTURE_TEST(hanging_disk_of_an_idle_node_does_not_delay_commits)
{
    struct cluster *c = *state;

    begin(c);
    world_hang_disk(c->w, IDLE, true);
    expect_progress(c);
}

FIXTURE_TEST(restarts_of_an_idle_node_do_not_delay_commits)
{
    struct cluster *c = *state;

    begin(c);
    c->progress = progress_of(c->w, orders);
    for (uint64_t ms = 0; ms < WATCH_MS; ms += 1500) {
        world_apply(c->w, IDLE, WORLD_KILL);
        watch(c, 500);
        world_restart(c->w, IDLE, true);
        watch(c, 1000);
    }
    end(c);
}

/* --- other stages ---------------------------------------------------------------- */

FIXTURE_TEST(killed_sink_of_another_stage_does_not_delay_commits)
{
    struct cluster *c = *state;

    begin(c);
    world_recv_kill(c->w, c->events);
    expect_progress(c);
}

FIXTURE_TEST(paused_sink_of_another_stage_does_not_delay_commits)
{
    struct cluster *c = *state;

    begin(c);
    world_recv_hang(c->w, c->events, true);
    expect_progress(c);
}

FIXTURE_TEST(slow_disk_of_another_stage_does_not_delay_commits)
{
    struct cluster *c = *state;
    uint64_t before;

    begin(c);
    before = progress_of(c->w, events).records;
    c->events->write_us = SLOW_MS * 1000;
    settle(c);
    watch(c, 2 * WATCH_MS);
    assert_true(progress_of(c->w, events).records > before + 2 * WATCH_MS / PACE_MS / 4);
    end(c);
}

/* Epochs with a stage whose program needs long for each mark take that long, but there are
 * few of them. */
FIXTURE_TEST(slow_program_of_another_stage_delays_few_commits)
{
    struct cluster *c = *state;
    uint64_t before;
    uint64_t events_before;

    begin(c);
    c->events->mark_us = SLOW_MS * 1000;
    c->gap_ms = SLOW_MS + 1000;
    settle(c);
    before = commit_head(&world_node(c->w, LEADER)->commit);
    events_before = progress_of(c->w, events).records;
    watch(c, 2 * WATCH_MS);
    assert_true(
            commit_head(&world_node(c->w, LEADER)->commit) >= before + 2 * WATCH_MS / 1000 * 2 / 3);
    assert_true(progress_of(c->w, events).records > events_before);
    end(c);
}

FIXTURE_TEST(lost_source_of_another_stage_does_not_delay_commits)
{
    struct cluster *c = *state;

    begin(c);
    world_apply(c->w, EVENTS_SOURCE, WORLD_LOSE);
    expect_progress(c);
}

/* --- what a stage gets over ------------------------------------------------------- */

static void start_large_source(
        struct cluster *c, uint64_t node, const char *stage, uint64_t pace_us)
{
    (void)world_checked_source(c->w, &(struct world_source_options){.node = node,
                                             .stage = stage,
                                             .sinks = 1,
                                             .pace_us = pace_us,
                                             .record_bytes = 32 * 1024,
                                             .keys = 20});
}

/* No epoch is decided for so long that the source's node sends no further records: those
 * that it has read lie before the next cut. */
FIXTURE_TEST(source_that_was_stopped_by_full_memory_goes_on)
{
    struct cluster *c = *state;

    commits_limit_memory(&c->settings, 2 * MEMORY_BYTES);
    start_nodes(c);
    join(c);
    (void)world_recv(c->w, 2, orders);
    start_large_source(c, 3, orders, 2000);
    assert_true(world_within(c->w, have_begun, 1, 10000));
    world_apply(c->w, LEADER, WORLD_PAUSE);
    world_run(c->w, 3000);
    world_apply(c->w, LEADER, WORLD_RESUME);
    expect_progress(c);
}

FIXTURE_TEST(sink_returns_to_a_node_with_full_memory)
{
    struct cluster *c = *state;
    struct world_recv *sink;

    commits_limit_memory(&c->settings, MEMORY_BYTES);
    start_nodes(c);
    join(c);
    sink = world_recv(c->w, 3, orders);
    start_large_source(c, 3, orders, 10000);
    assert_true(world_within(c->w, have_begun, 1, 10000));
    world_recv_kill(c->w, sink);
    world_run(c->w, 5000);
    (void)world_recv(c->w, 3, orders);
    expect_progress(c);
}

/* Each of two nodes has the sink for the records that fill the other. */
FIXTURE_TEST(sinks_return_to_two_nodes_with_full_memory)
{
    struct cluster *c = *state;
    struct world_recv *sink;

    commits_limit_memory(&c->settings, MEMORY_BYTES);
    start_nodes(c);
    join(c);
    sink = world_recv(c->w, 3, orders);
    c->events = world_recv(c->w, 4, events);
    start_large_source(c, 4, orders, 10000);
    start_large_source(c, 3, events, 10000);
    assert_true(world_within(c->w, have_begun, 2, 10000));
    world_recv_kill(c->w, sink);
    world_recv_kill(c->w, c->events);
    world_run(c->w, 5000);
    (void)world_recv(c->w, 3, orders);
    (void)world_recv(c->w, 4, events);
    expect_progress(c);
}

/* The leader has another address for a moment, and does not notice it. A connection that
 * it opens meanwhile is dead afterwards, and no packet says so. */
FIXTURE_TEST(connection_that_dies_in_silence_is_replaced)
{
    struct cluster *c = *state;

    begin(c);
    world_break(c->w, LEADER, 2);
    world_run(c->w, 0);
    world_move(c->w, LEADER, world_free_address(c->w));
    world_run(c->w, 1500);
    world_move(c->w, LEADER, LEADER);
    world_run(c->w, 10000);
    expect_progress(c);
}

/* --- long outages ---------------------------------------------------------------- */

/* The only sink of a stage has no uncommitted records when its node becomes unreachable for so
 * long that the source gives it up. The sink itself notices nothing. */
static void check_outage(struct cluster *c, uint64_t source_node, uint64_t sink_node)
{
    size_t source;

    start_nodes(c);
    join(c);
    (void)world_recv(c->w, sink_node, orders);
    source = world_checked_source(c->w, &(struct world_source_options){.node = source_node,
                                                .stage = orders,
                                                .sinks = 1,
                                                .records = 2,
                                                .pace_us = 2 * FIRST_MS * 1000});
    assert_true(world_within(c->w, have_begun, 1, 3 * FIRST_MS));
    world_set_tcp_cut(c->w, source_node, sink_node, true);
    world_break(c->w, source_node, sink_node);
    world_run(c->w, OUTAGE_MS);
    assert_int_equal(progress_of(c->w, orders).records, 1);
    world_heal(c->w);
    assert_true(world_within(c->w, world_program_has_ended, source, ENDING_MS));
    assert_int_equal(world_program(c->w, source)->state, WORLD_DONE);
    end(c);
}

FIXTURE_TEST(sink_is_used_again_after_an_outage)
{
    check_outage(*state, 3, 2);
}

FIXTURE_TEST(sink_is_used_again_after_the_leader_could_not_reach_it)
{
    check_outage(*state, LEADER, 2);
}

/* --- a stage without sinks ------------------------------------------------------- */

/* Returns the milliseconds until a new source of orders has committed that much. */
static uint64_t time_to_send(struct cluster *c, uint64_t bytes)
{
    uint64_t begun_ms = world_now_ms(c->w);
    size_t source = world_checked_source(c->w, &(struct world_source_options){.node = EVENTS_SOURCE,
                                                       .stage = orders,
                                                       .sinks = 1,
                                                       .records = bytes / 4096,
                                                       .record_bytes = 4096});

    assert_true(world_within(c->w, world_program_has_ended, source, ENDING_MS));
    assert_int_equal(world_program(c->w, source)->state, WORLD_DONE);
    return world_now_ms(c->w) - begun_ms;
}

/* The source of events fills as much of its node's memory as it may, and then loses its sink. */
static void pause_events(struct cluster *c)
{
    world_apply(c->w, LEADER, WORLD_PAUSE);
    start_large_source(c, EVENTS_SOURCE, events, 1000);
    world_run(c->w, 1000);
    world_recv_kill(c->w, c->events);
    world_apply(c->w, LEADER, WORLD_RESUME);
    world_run(c->w, 2 * SETTLE_MS);
}

static void start_two_sinks(struct cluster *c)
{
    commits_limit_memory(&c->settings, 2 * MEMORY_BYTES);
    start_nodes(c);
    join(c);
    (void)world_recv(c->w, 2, orders);
    c->events = world_recv(c->w, EVENTS_SINK, events);
    world_run(c->w, SETTLE_MS);
}

FIXTURE_TEST(stage_without_sinks_leaves_memory_and_epochs_to_another)
{
    struct cluster *c = *state;
    uint64_t alone_ms;

    start_two_sinks(c);
    alone_ms = time_to_send(c, MEMORY_BYTES);
    pause_events(c);
    assert_in_range(time_to_send(c, MEMORY_BYTES), 0, 4 * alone_ms);
    assert_in_range(time_to_send(c, 4096), 0, 200);
    end(c);
}

/* Each epoch costs a file and a write to every voter's disk. */
FIXTURE_TEST(stage_without_sinks_causes_no_additional_epochs)
{
    struct cluster *c = *state;
    const struct commit_log *log;
    uint64_t before;

    start_two_sinks(c);
    pause_events(c);
    (void)start_source(c, EVENTS_SOURCE, orders, 0);
    settle(c);
    log = &world_node(c->w, LEADER)->commit.decided.log;
    before = commit_log_head(log);
    watch(c, 5000);
    assert_in_range(commit_log_head(log) - before, 4, 6);
    end(c);
}

/* --- nodes that return or leave -------------------------------------------------- */

/* Its records are committed within 3 s. */
static void check_new_source(struct cluster *c, uint64_t node)
{
    size_t source = start_source(c, node, orders, 100);

    if (!world_within(c->w, world_program_has_ended, source, 3000)) {
        world_print_nodes(c->w);
        fail_msg("a source of node %" PRIu64 " has not ended within 3 s", node);
    }
    assert_int_equal(world_program(c->w, source)->state, WORLD_DONE);
}

static void restart_idle_node(struct cluster *c)
{
    world_apply(c->w, IDLE, WORLD_KILL);
    world_run(c->w, 1000);
    world_restart(c->w, IDLE, true);
    assert_true(world_within(c->w, world_agrees, 0, 20000));
}

FIXTURE_TEST(restarted_node_finds_a_busy_stage)
{
    struct cluster *c = *state;

    begin(c);
    restart_idle_node(c);
    check_new_source(c, IDLE);
    end(c);
}

static bool has_missed_a_cut(struct world *w, uint64_t node)
{
    const struct commit *own = &world_node(w, node)->commit;

    return !own->startup.may_be_stale &&
           world_node(w, LEADER)->commit.decided.cut_epoch > commit_head(own);
}

/* The leader sends its state to the node, but no decisions until gossip shows the node as active.
 * Lost datagrams prolong that moment. */
FIXTURE_TEST(new_source_survives_an_epoch_that_its_node_missed_while_joining)
{
    struct cluster *c = *state;
    const struct world_link working = {.delay_us = 2000};
    size_t source;

    begin(c);
    world_apply(c->w, IDLE, WORLD_KILL);
    world_run(c->w, 1000);
    world_set_links(c->w, &working);
    world_restart(c->w, IDLE, true);
    for (int ms = 0; ms < 5000 && !world_node(c->w, IDLE)->commit.startup.has_joined; ms++) {
        world_run(c->w, 1);
    }
    world_set_links(c->w, &(struct world_link){.delay_us = working.delay_us, .loss = 1});
    assert_true(world_within(c->w, has_missed_a_cut, IDLE, 1500));
    source = start_source(c, IDLE, orders, 100);
    assert_true(world_within(c->w, world_is_running, source, 100));
    assert_true(has_missed_a_cut(c->w, IDLE));
    world_set_links(c->w, &working);
    assert_true(world_within(c->w, world_program_has_ended, source, 5000));
    assert_int_equal(world_program(c->w, source)->state, WORLD_DONE);
    end(c);
}

static bool is_source_held(struct world *w, uint64_t node)
{
    return world_node(w, node)->streams.sources->spill.is_held;
}

/* The source has no uncommitted records. If the leader were restarted now, nothing but this request
 * might make it decide the cut. */
FIXTURE_TEST(quiet_source_requests_an_epoch_while_a_cut_that_moves_its_stage_is_undecided)
{
    struct cluster *c = *state;
    uint64_t requested_ms = 0;

    start_nodes(c);
    join(c);
    (void)world_recv(c->w, 2, orders);
    (void)world_checked_source(
            c->w, &(struct world_source_options){
                          .node = 3, .stage = orders, .sinks = 1, .pace_us = 60000000});
    world_run(c->w, 10000);
    (void)world_recv(c->w, 4, orders);
    for (int ms = 0; ms < 20000 && !is_source_held(c->w, 3); ms++) {
        requested_ms = world_node(c->w, 3)->streams.sources->stage->commit->demand.requested_ms;
        world_run(c->w, 1);
    }
    world_apply(c->w, LEADER, WORLD_PAUSE);
    world_run(c->w, 1200);
    assert_true(is_source_held(c->w, 3));
    assert_true(world_node(c->w, 3)->streams.sources->stage->commit->demand.requested_ms >
                requested_ms);
}

/* No epoch is decided after the start of the node, and tells it of the sinks. */
FIXTURE_TEST(restarted_node_finds_a_quiet_stage)
{
    struct cluster *c = *state;

    start_nodes(c);
    join(c);
    world_run_intervals(c->w, 6); /* Without `expect`, a new cluster waits before it commits. */
    (void)world_recv(c->w, 2, orders);
    check_new_source(c, 3);
    restart_idle_node(c);
    check_new_source(c, IDLE);
    end(c);
}

/* Some of them start while a cut runs. */
FIXTURE_TEST(new_sources_do_not_delay_commits)
{
    struct cluster *c = *state;

    begin(c);
    c->progress = progress_of(c->w, orders);
    for (int i = 0; i < 100; i++) {
        (void)start_source(c, IDLE, orders, 1);
        watch(c, PROGRESS_STEP_MS);
    }
    watch(c, 5000);
    end(c);
}

FIXTURE_TEST(leader_that_leaves_hands_over)
{
    struct cluster *c = *state;

    begin(c);
    world_apply(c->w, LEADER, WORLD_STOP);
    expect_progress(c);
}

FIXTURE_TEST(leader_that_leaves_with_a_sink_hands_over)
{
    struct cluster *c = *state;

    begin(c);
    (void)world_recv(c->w, LEADER, orders);
    world_run(c->w, 5000);
    world_apply(c->w, LEADER, WORLD_STOP);
    expect_progress(c);
}

int main(void)
{
    int failed;

    expect = 0;
    print_message("without expect\n");
    failed = tests_run(NULL, NULL);
    if (!repeat_is_long()) {
        return failed; /* `expect` affects only the first commit, which voters_test.c covers. */
    }
    expect = NODES;
    print_message("with expect\n");
    return failed + tests_run(NULL, NULL);
}
