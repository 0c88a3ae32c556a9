/* Faults of the checkpoint cores of harness.h, for the random test and the fuzz target. */
#pragma once

#include "tests/choices.h"
#include "tests/unit/node/checkpoint/harness.h"

static inline struct bytes fault_stage(struct choices c)
{
    static const char *const stages[] = {"words", "lines", "pairs"};

    return bytes_text(stages[choose(c, 3)]);
}

/* Nodes 10, 20, … that know each other, and make periodic checkpoints. */
static inline void fault_start(
        struct harness *h, struct choices c, size_t count)
{
    bool has_disk = choose(c, 2) == 0;

    for (size_t i = 0; i < count; i++) {
        h_add(h, 10 * (i + 1));
        h->nodes[i]->options.interval_ms = 100 + choose(c, 1000);
        h->nodes[i]->options.has_disk = has_disk;
    }
    h_boot_all(h);
}

static inline void fault_kill_or_restart(
        struct harness *h, struct choices c, size_t i)
{
    if (h->nodes[i]->is_up) {
        h_kill(h, i);
        if (choose(c, 4) == 0) {
            h_wipe(h, i);
        }
    } else {
        h_restart(h, i);
    }
}

static inline void fault_pause(struct harness *h, struct choices c, size_t i)
{
    struct h_node *n = h->nodes[i];

    if (!h_runs(n)) {
        return;
    }
    n->pause_after = 1 + (unsigned)choose(c, 12);
    n->pause_us =
            choose(c, 3) == 0 ? choose(c, 8000 * H_MS) : choose(c, 800 * H_MS);
}

static inline void fault_change_streams(
        struct harness *h, struct choices c, size_t i)
{
    struct h_node *n = h->nodes[i];
    struct bytes some[2] = {fault_stage(c), fault_stage(c)};
    struct shuffle_member_sink sink = {
            .stage = some[0], .number = 1 + choose(c, 9)};

    n->cut_us = choose(c, 4) == 0 ? choose(c, 3000 * H_MS) : choose(c, 5000);
    n->is_stuck = choose(c, 8) == 0;
    n->cut_fails_with = choose(c, 8) == 0 ? "a stream was lost" : NULL;
    n->cut_fails_at = 0;
    n->blockers = "a barrier";
    n->blocking[0] = h->nodes[choose(c, h->nodes_count)]->id;
    n->blocking_count = (size_t)choose(c, 2);
    n->store_us = choose(c, 20 * H_MS);
    n->store_fails_with = choose(c, 8) == 0 ? "no space left" : NULL;
    n->reserve_us = choose(c, 20 * H_MS);
    n->reserve_fails_with = choose(c, 8) == 0 ? "no space left" : NULL;
    if (h_runs(n)) {
        checkpoint_sinks(&n->cp, &sink, 1);
        checkpoint_rotate(&n->cp, h->now_us, some, (size_t)choose(c, 3));
        h_drain(h, i);
    }
}

static inline void fault_request(struct harness *h, struct choices c, size_t i)
{
    struct h_node *n = h->nodes[i];

    if (h_runs(n) && n->answers_count < H_ANSWERS_MAX / 2 &&
            n->cp.clients_count < 8) {
        checkpoint_request(&n->cp, h->now_us, (uint32_t)choose(c, 20));
        h_drain(h, i);
    }
}

static inline void fault_drain(struct harness *h, size_t i)
{
    if (h_runs(h->nodes[i])) {
        checkpoint_drain(&h->nodes[i]->cp, h->now_us);
        h_drain(h, i);
    }
}

static inline void fault_cut_off(struct harness *h, struct choices c)
{
    if (choose(c, 2) == 0) {
        h_split(h, (unsigned)choose(c, 1u << h->nodes_count));
    } else {
        size_t a = choose(c, h->nodes_count);
        size_t b = choose(c, h->nodes_count);

        h->cut_off[a][b] = !h->cut_off[a][b];
    }
}

static inline void fault_change_network(struct harness *h, struct choices c)
{
    h->lose = choose(c, 2) == 0 ? 0 : (unsigned)choose(c, 200);
    h->repeat = choose(c, 2) == 0 ? 0 : (unsigned)choose(c, 300);
    h->delay_us = choose(c, 2) == 0 ? 0 : choose(c, 400 * H_MS);
}

static inline void fault_any(struct harness *h, struct choices c)
{
    size_t i = choose(c, h->nodes_count);

    switch (choose(c, 12)) {
    case 0:
    case 1:
        fault_kill_or_restart(h, c, i);
        break;
    case 2:
    case 3:
    case 4:
        fault_pause(h, c, i);
        break;
    case 5:
    case 6:
        fault_change_streams(h, c, i);
        break;
    case 7:
    case 8:
        fault_request(h, c, i);
        break;
    case 9:
        fault_cut_off(h, c);
        break;
    case 10:
        fault_change_network(h, c);
        break;
    case 11:
        if (choose(c, 3) == 0) {
            fault_drain(h, i);
        }
        h->nodes[i]->slow_us = choose(c, 2) * choose(c, 1000 * H_MS);
        break;
    }
}

/* All faults stop, and a checkpoint commits with all members. */
static inline void fault_end(struct harness *h)
{
    uint64_t leader;

    h_heal(h);
    h_run(h, 30000);
    leader = checkpoint_leader(&h->nodes[0]->cp);
    for (size_t i = 0; i < h->nodes_count; i++) {
        const struct h_node *n = h->nodes[i];
        const struct checkpoint_entry *latest = h_latest(h, i);

        if (latest->is_running) {
            latest = checkpoint_history_at(&n->cp.history, 1);
        }
        assert_int_equal(checkpoint_leader(&n->cp), leader);
        assert_int_equal(latest->outcome, SHUFFLE_OUTCOME_COMMITTED);
        assert_int_equal(latest->leader, leader);
        assert_int_equal(latest->members_count, h->nodes_count);
        assert_int_equal(n->cp.contradictions, 0);
        assert_int_equal(n->cp.clients_count, 0);
    }
}
