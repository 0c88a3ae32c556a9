/* The programs of event_loops.h under random cancellations and faults. Odd seeds have only events
 * that lose nothing. After the last event, every task must be able to finish. */
#include "tests/sim/peers/event_loops.h"

#include "tests/cmocka.h"
#include "tests/repeat.h"

TEST_SET(sanitized);

enum {
    STRIDE_MS = 20,
    LONG_FAULT_MS = 16000, /* This is long enough for a stream to be given up. */
    LIMIT_MS = 90000,
    EVENTS = 4, /* One more kind of event stops an embedded node. */
};

static struct event_loops all;
static uint64_t loans_at_stops;

static uint64_t below(uint64_t limit)
{
    return prng_below(world_rng(all.w), limit);
}

static void pass_time(uint64_t ms)
{
    for (uint64_t passed = 0; passed <= ms; passed += STRIDE_MS) {
        for (uint64_t node = 1; node <= LOOP_NODES; node++) {
            event_loop_run(&all, node);
        }
        world_run(all.w, STRIDE_MS);
    }
}

/* A program gets its records back from a node that stops, although its handle stays open. */
static void stop_embedded_node(uint64_t node)
{
    struct event_loop *loop = &all.loops[node];

    loans_at_stops += loop->loans.lent - loop->loans.released;
    world_apply(all.w, node, WORLD_STOP);
    for (uint64_t ms = 0; !world_is_down(all.w, node); ms += STRIDE_MS) {
        assert_true(ms < LIMIT_MS);
        world_run(all.w, STRIDE_MS);
    }
    library_tend(loop->library);
    loans_check_released(&loop->loans, loop->loans.lent);
    event_loop_crash(&all, node);
    world_restart(all.w, node, true);
    event_loop_start(&all, node);
}

static void cause_event(uint64_t kind, uint64_t node)
{
    if (kind == 0) {
        all.loops[node].busy_until_us = all.w->now_us + 1000 * below(3000);
    } else if (kind == 1) {
        world_break(all.w, node, node % LOOP_NODES + 1);
    } else if (kind == 2) {
        event_loop_crash(&all, node);
        world_run(all.w, STRIDE_MS);
        event_loop_start(&all, node);
    } else if (kind == 3) {
        world_isolate(all.w, node);
        pass_time(LONG_FAULT_MS);
        world_rejoin(all.w, node);
    } else {
        stop_embedded_node(node);
    }
    pass_time(below(1000));
}

static void run_seed(uint64_t seed, uint64_t kinds_of_events)
{
    static const unsigned options[] = {0, WEFT_PEERS_ALIGN, WEFT_PEERS_PACE | WEFT_PEERS_WATCH};

    memset(all.loops, 0, sizeof(all.loops));
    all.w = world_open(&(struct world_options){.nodes = LOOP_NODES,
            .seed = seed,
            .link = {.delay_us = 500, .jitter_us = 500},
            .buffer_bytes = (size_t)256 << 10,
            .node_template = harness_settings(500, NULL)});
    all.options = options[seed % 3];
    all.has_faults = seed % 2 == 0;
    all.is_ending = false;
    assert_true(world_within(all.w, world_agrees, 0, LIMIT_MS));
    for (uint64_t node = 1; node <= LOOP_NODES; node++) {
        event_loop_start(&all, node);
    }
    pass_time(500);
    for (uint64_t event = 0; event < kinds_of_events; event++) {
        cause_event((seed + event) % (all.has_faults ? kinds_of_events : 2), 1 + below(LOOP_NODES));
    }
    all.is_ending = true;
    for (uint64_t ms = 0; !event_loops_are_finished(&all); ms += 200) {
        assert_true(ms < LIMIT_MS);
        pass_time(200);
    }
    for (uint64_t node = 1; node <= LOOP_NODES; node++) {
        event_loop_crash(&all, node);
    }
    for (uint64_t node = 1; node <= LOOP_NODES; node++) {
        free(all.loops[node].calls);
    }
    world_free(all.w);
}

TEST(cancelled_calls_have_no_effect_and_every_task_is_told_of_its_losses)
{
    struct seeds s = seeds_from(1, 6);

    all = (struct event_loops){.open = library_open};
    while (seeds_next(&s)) {
        run_seed(s.seed, EVENTS);
    }
    printf("%" PRIu64 " arrivals, of which %" PRIu64 " were overtaken; %" PRIu64
           " failed flushes; cancelled: %" PRIu64 " sends, %" PRIu64 " flushes and %" PRIu64
           " receives\n",
            all.arrivals, all.overtakings, all.failed_flushes, all.cancellations[PEER_CALL_SEND],
            all.cancellations[PEER_CALL_FLUSH], all.cancellations[PEER_CALL_RECEIVE]);
    if (!s.is_replay) {
        assert_true(all.overtakings > 0 && all.failed_flushes > 0);
        assert_true(all.woken_cancellations > 0 && all.partial_barriers > 0);
        assert_true(all.cancellations[PEER_CALL_FLUSH] > 0);
        assert_true(all.cancellations[PEER_CALL_RECEIVE] > 0);
    }
}

TEST(each_loan_ends_exactly_once)
{
    struct seeds s = seeds_from(1, 4);

    all = (struct event_loops){.open = library_open_in_process};
    while (seeds_next(&s)) {
        run_seed(s.seed, EVENTS + 1);
    }
    printf("%" PRIu64 " loans, of which %" PRIu64 " were open at a crash and %" PRIu64
           " at a stop; %" PRIu64 " cancelled offers; %" PRIu64 " failed flushes\n",
            all.loans, all.loans_at_crashes, loans_at_stops, all.cancelled_offers,
            all.failed_flushes);
    if (!s.is_replay) {
        assert_true(all.loans_at_crashes > 0 && loans_at_stops > 0);
        assert_true(all.cancelled_offers > 0 && all.failed_flushes > 0);
    }
}
