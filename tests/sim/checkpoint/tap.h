/* A tap on the checkpoint cores of simulated nodes, and steps for tests that use it.
 *
 * The tap records each core's actions. It can drop, delay and repeat the CONTROL frames of
 * checkpoints when they arrive, and hold or fail a cut when it is written. Gossip, links,
 * disks and streams are the simulator's. The linker's --wrap inserts the tap (tap.c); it
 * affects only the world of tap_open. */
#pragma once

#include "node/core/node_internal.h"
#include "tests/sim/words.h"
#include "tests/unit/shuffle/checkpoint/seen.h"

enum {
    TAP_NODES_MAX = 7,
    TAP_HOP_MS = 1, /* The delay of each link. */
    DETECTION_MS = 12 * 500, /* A silent node is declared dead within this time. */
};

/* The faults of one node. They remain in force when the node restarts. */
struct tap {
    /* These faults affect the frames that the node sends. */
    bool drops_to[TAP_NODES_MAX + 1]; /* All frames to the node with this id are lost. */
    double loss; /* The probability that a frame is lost. */
    double doubled; /* The probability that a frame arrives twice. */
    uint64_t delay_ms;
    /* Each frame gets a further random delay of up to this, so that frames overtake each other. */
    uint64_t jitter_ms;

    /* These faults affect the node's cuts. */
    uint64_t cut_ms; /* Each cut takes this much longer. */
    bool is_stuck; /* No cut ever ends. */
    const char *cut_error; /* If this is not NULL, each cut fails with this message. */
    uint64_t cut_error_peer; /* The node that is blamed for that failure, or 0. */
    /* What a late cut reports as its blockers. If the text is empty, it reports the real ones. */
    struct shuffle_cut_blockers blockers;
};

struct tap *tap(uint64_t node);
struct seen *seen(uint64_t node);

/* Returns a world whose nodes have not started yet, which replaces the previous world. */
struct world *tap_open(size_t nodes, uint64_t seed, bool has_disks);
int tap_close(void **unused);

#define TAP_TEST(name) TEST_WITH(name, NULL, tap_close)

/* --- clusters --- */

/* Returns the options that the node will use from its next start. */
static inline struct checkpoint_options *settings(struct world *w, uint64_t node)
{
    return &world_node_at(w, node)->settings.checkpoint;
}

/* Sets the clock of a running node, and returns its core. Call `settle` after changing the core. */
static inline struct checkpoint *core(struct world *w, uint64_t node)
{
    world_set_clock(w, world_node_at(w, node));
    return &world_node(w, node)->checkpoint;
}

/* Returns the time on the node's own clock. */
static inline uint64_t now_us(struct world *w, uint64_t node)
{
    return w->now_us + world_node_at(w, node)->clock_us;
}

static inline void settle(struct world *w, uint64_t node)
{
    world_settle(w, world_node_at(w, node));
}

static inline bool is_converged(struct world *w, uint64_t unused)
{
    return world_agrees(w, unused) && world_converged(w, unused);
}

/* Runs until the nodes that are up are active, and know that of each other. */
static inline struct world *converge(struct world *w)
{
    world_run(w, 500);
    assert_true(world_within(w, is_converged, 0, 30000));
    return w;
}

static inline struct world *cluster(size_t nodes)
{
    return converge(tap_open(nodes, 1, false));
}

static inline struct world *cluster_with_disks(size_t nodes)
{
    return converge(tap_open(nodes, 1, true));
}

/* Loses all datagrams, so that keys cannot replace a lost frame. */
static inline void stop_gossip(struct world *w)
{
    world_set_links(w, &(struct world_link){.delay_us = TAP_HOP_MS * 1000, .loss = 1.0});
}

/* --- the state of a core --- */

static inline const struct checkpoint_entry *latest(struct world *w, uint64_t node)
{
    assert_true(core(w, node)->history.count > 0);
    return checkpoint_history_at(&core(w, node)->history, 0);
}

/* The latest attempt of node 1 has failed because of this member alone. */
static inline void expect_missing(struct world *w, uint64_t member)
{
    assert_int_equal(latest(w, 1)->missing_count, 1);
    assert_int_equal(latest(w, 1)->missing[0], member);
}

static inline void expect_leader(struct world *w, uint64_t leader, uint64_t first, uint64_t last)
{
    for (uint64_t node = first; node <= last; node++) {
        assert_int_equal(core(w, node)->leader, leader);
    }
}

/* Conditions for `await`. */

static inline bool has_acked(struct world *w, uint64_t node)
{
    return core(w, node)->participant.state == PARTICIPANT_ACKED;
}

static inline bool is_storing(struct world *w, uint64_t node)
{
    return core(w, node)->lead.state == LEADER_STORING;
}

static inline bool is_leader(struct world *w, uint64_t node)
{
    return core(w, node)->leader == node;
}

/* Runs to the first millisecond in which the condition holds. */
static inline void await(struct world *w, world_condition *holds, uint64_t node)
{
    for (int ms = 0; !holds(w, node); ms++) {
        assert_true(ms < 10000);
        world_run(w, 1);
    }
}

/* --- requests --- */

/* A program at the node requests a checkpoint, and the answer arrives within `ms`. */
static inline const struct seen_answer *request(struct world *w, uint64_t node, uint64_t ms)
{
    size_t before = seen(node)->answers_count;

    (void)world_barrier(w, node);
    for (uint64_t i = 0; i < ms && seen(node)->answers_count == before; i++) {
        world_run(w, 1);
    }
    assert_true(seen(node)->answers_count > before);
    return &seen(node)->answers[before];
}

/* Requests a checkpoint, asserts that it commits, and returns its epoch. */
static inline uint64_t expect_commit(struct world *w, uint64_t node, uint64_t ms)
{
    const struct seen_answer *answer = request(w, node, ms);

    assert_string_equal(answer->reason, "");
    assert_int_equal(answer->outcome, SHUFFLE_OUTCOME_COMMITTED);
    return answer->epoch;
}

/* Requests a checkpoint, and asserts that it aborts for this reason. */
static inline void expect_abort(struct world *w, uint64_t node, uint64_t ms, const char *reason)
{
    const struct seen_answer *answer = request(w, node, ms);

    assert_string_equal(answer->reason, reason);
    assert_int_equal(answer->outcome, SHUFFLE_OUTCOME_ABORTED);
}

/* Requests a checkpoint, and asserts that the request is refused for this reason. */
static inline void expect_refusal(struct world *w, uint64_t node, uint64_t ms, const char *reason)
{
    const struct seen_answer *answer = request(w, node, ms);

    assert_string_equal(answer->reason, reason);
    assert_true(answer->is_refused);
}

/* After 15 s without faults, a checkpoint commits with all nodes. */
static inline void expect_recovery(struct world *w)
{
    world_run(w, 15000);
    (void)expect_commit(w, w->options.nodes, 5000);
    assert_int_equal(latest(w, w->options.nodes)->members_count, w->options.nodes);
}

/* Returns three nodes, of which node 2 leads because node 1 has returned to joining. Node 1 becomes
 * active again in 500 ms. */
static inline struct world *cluster_with_joining_node_1(void)
{
    struct world *w = cluster_with_disks(3);

    node_return_to_joining(world_node(w, 1));
    settle(w, 1);
    world_run(w, 1000);
    expect_leader(w, 2, 1, 3);
    return w;
}
