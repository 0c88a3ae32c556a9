/* Faults of streams and their checkpoints, and what must hold after them, for the random tests
 * and the fuzz target. */
#pragma once

#include "shuffle/checkpoint/participant/participant.h"
#include "node/core/node_internal.h"
#include "tests/choices.h"
#include "tests/sim/streams/cluster.h"

enum {
    FAULTS_STAGES = 2,
    FAULTS_DELAY_US = 300000, /* maximum of a link */
    FAULTS_HEAL_MS = 40000,
};

typedef void fault(struct choices c);

static inline const char *stage_name(uint64_t index)
{
    return index == 0 ? "words" : "lines";
}

static inline uint64_t any_node(struct choices c)
{
    return 1 + choose(c, world->options.nodes);
}

static inline bool is_active(uint64_t node)
{
    const struct node *n = world_node(world, node);

    return n != NULL && n->state == NODE_ACTIVE && !n->is_stopping;
}

/* Runs, and checks each cut that is committed meanwhile. */
static inline void run_and_check(uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i += SCRIPT_STEP_MS) {
        cluster_run(SCRIPT_STEP_MS);
        for (struct tap_attempt *a = streams_tap.attempts; a != NULL; a = a->next) {
            if (a->code == SHUFFLE_OUTCOME_COMMITTED && !a->is_checked) {
                cluster_run(1); /* sources read their MARKs */
                cluster_check_cut(a);
            }
        }
    }
}

/* --- programs --- */

/* NULL: there is none. */
static inline struct script *any_script(struct choices c)
{
    struct script *s = scripts;
    uint64_t count = 0;

    for (const struct script *i = scripts; i != NULL; i = i->next) {
        count++;
    }
    for (uint64_t i = count > 0 ? choose(c, count) : 0; i > 0; i--) {
        s = s->next;
    }
    return s;
}

static inline size_t any_pace(struct choices c)
{
    static const size_t paces[] = {0, 1, 7, 100, 1000, SIZE_MAX};

    return paces[choose(c, 6)];
}

static inline bool has_sink(uint64_t node, const char *stage)
{
    for (const struct script *s = scripts; s != NULL; s = s->next) {
        if (s->is_sink && script_is_attached(s) &&
                (node == ALL_NODES || s->program->node == node) &&
                strcmp(s->program->stage, stage) == 0) {
            return true;
        }
    }
    return false;
}

static inline struct script *add_direct_source(
        uint64_t node, const char *stage, uint64_t to, uint64_t records)
{
    char id[24];
    struct script *s;

    (void)snprintf(id, sizeof(id), "%" PRIu64, to);
    s = script_direct_source(node, stage, "", id);
    s->total = records;
    s->to_node = to;
    return s;
}

/* Attaches a sink that waits for so many `sources`, or a source of so many `records`. A quarter of
 * the sources are direct. */
static inline void add_program(struct choices c, uint32_t sources, uint64_t records)
{
    uint64_t node = any_node(c);
    const char *stage = stage_name(choose(c, FAULTS_STAGES));
    bool is_sink = choose(c, 2) == 1;
    struct script *s;

    if (!is_active(node) || (is_sink && has_sink(node, stage))) {
        return;
    }
    if (is_sink) {
        s = script_sink(node, stage, sources);
    } else {
        uint32_t sinks = 1 + (uint32_t)choose(c, 2);
        uint64_t to = 1 + records / 4 % world->options.nodes;

        s = records % 4 == 3 ? add_direct_source(node, stage, to, records)
                             : script_source(node, stage, sinks, records);
        s->record_bytes = 20 + choose(c, 300);
    }
    s->pace = any_pace(c);
}

static inline void end_program(struct choices c)
{
    struct script *s = any_script(c);

    if (s == NULL || !script_is_attached(s)) {
        return;
    }
    if (choose(c, 2) == 1 && s->state >= 0 && byte_queue_size(&s->program->to_node) == 0 &&
            !s->program->is_cut_off) {
        script_cancel(s);
    } else {
        script_leave(s);
    }
}

static inline void change_pace(struct choices c)
{
    struct script *s = any_script(c);

    if (s != NULL) {
        s->pace = any_pace(c);
    }
}

/* --- links, nodes and checkpoints --- */

/* A delay makes Prepare and outcomes reach the nodes at different times. */
static inline void disturb_link(struct choices c)
{
    uint64_t from = any_node(c);
    uint64_t to = 1 + (from + choose(c, world->options.nodes - 1)) % world->options.nodes;
    struct world_link link = *world_link_of(world, from, to);

    switch (choose(c, 4)) {
    case 0: /* with what is in flight */
        world_set_tcp_cut(world, from, to, true);
        run_and_check(choose(c, 5) * SCRIPT_STEP_MS);
        cluster_break(from, to);
        break;
    case 1:
        world_set_tcp_cut(world, from, to, !world_is_tcp_cut_between(world, from, to));
        break;
    case 2:
        cluster_refuse(from, to, link.refused == 0.0);
        break;
    default:
        link.delay_us = 100 + choose(c, FAULTS_DELAY_US);
        world_set_link(world, from, to, &link);
    }
}

/* A node drains, or dies with or without its host. If one is down, it may start again. */
static inline void disturb_node(struct choices c)
{
    uint64_t node = any_node(c);
    uint64_t how = choose(c, 6);

    for (uint64_t id = 1; id <= world->options.nodes; id++) {
        if (world_is_down(world, id)) {
            if (how % 2 == 0) {
                world_restart(world, id, false);
            }
            return;
        }
    }
    if (how == 0) {
        cluster_drain(node);
    } else if (how == 1) {
        world_apply(world, node, WORLD_STOP);
    } else if (how < 4) {
        world_apply(world, node, how == 2 ? WORLD_KILL : WORLD_LOSE);
    }
}

/* Half of the checkpoints rotate a stage, whether or not its placement is stale. */
static inline void request_checkpoint(struct choices c)
{
    uint64_t node = any_node(c);
    uint64_t stage = choose(c, 2 * FAULTS_STAGES);

    streams_tap.rotate = stage < FAULTS_STAGES ? stage_name(stage) : NULL;
    cluster_update_members();
    if (is_active(node)) {
        (void)world_barrier(world, node);
    }
}

/* A participant stops waiting for the outcome, which is unknown to it if it has acked. Its
 * sources may then use an old placement, so the owners of keys are not checked. */
static inline void give_up_checkpoint(struct choices c)
{
    struct node *n = world_node(world, any_node(c));

    if (n != NULL && n->checkpoint.participant.attempt.leader != n->options.id) {
        world->was_split = true;
        n = cluster_core(n->options.id);
        checkpoint_participant_give_up(&n->checkpoint, node_now_us(n), 0, "the test gives up");
        cluster_settle();
    }
}

/* --- the end --- */

/* Nodes that are down or leave start again, and each stage gets a sink. */
static inline void end_faults(void)
{
    world_end_faults(world);
    streams_tap.rotate = NULL;
    run_and_check(SCRIPT_STEP_MS); /* signals arrive */
    for (uint64_t id = 1; id <= world->options.nodes; id++) {
        if (!is_active(id) && !world_is_down(world, id)) {
            world_apply(world, id, WORLD_KILL);
        }
        if (world_is_down(world, id)) {
            world_restart(world, id, false);
        }
    }
    assert_true(world_within(world, world_agrees, 0, FAULTS_HEAL_MS));
    for (struct script *s = scripts; s != NULL; s = s->next) {
        s->pace = SIZE_MAX;
    }
    for (size_t i = 0; i < FAULTS_STAGES; i++) {
        if (!has_sink(ALL_NODES, stage_name(i))) {
            (void)script_sink(1, stage_name(i), 0);
        }
    }
}

/* Only sources that lack the sinks that they want still wait. */
static inline bool have_sources_ended(void)
{
    for (const struct script *s = scripts; s != NULL; s = s->next) {
        if (!s->is_sink && script_is_attached(s) &&
                (s->sent > 0 || s->state != SHUFFLE_STATE_WAITING)) {
            return false;
        }
    }
    return true;
}

/* The node's last report is true, whatever has happened. */
static inline void check_report(const struct script *source)
{
    struct shuffle_summary_row sum = script_summary(source);
    uint64_t delivered = source->program->delivered;

    if (source->is_done) {
        assert_int_equal(source->fails, 0);
        assert_int_equal(delivered, source->total);
        assert_int_equal(sum.confirmed, source->total);
    } else if (source->fails > 0) {
        assert_true(sum.records <= source->read && sum.confirmed <= delivered);
        assert_int_equal(source->fail_taken, sum.confirmed);
    }
    assert_true(delivered <= source->read);
    for (const struct script *s = scripts; source->to_node != 0 && s != NULL; s = s->next) {
        assert_true(s->program->node == source->to_node || script_records_from(s, source) == 0);
    }
}

/* No node has a stream, or memory for one. */
static inline bool is_idle(struct world *w, uint64_t unused)
{
    (void)unused;
    for (uint64_t id = 1; id <= w->options.nodes; id++) {
        const struct shuffle_streams *st = cluster_streams(id);

        if (st->sources != NULL || st->instreams_count > 0 ||
                shuffle_streams_count_parked_bytes(st) > 0 ||
                node_queued_bytes(world_node(w, id)) > 0) {
            return false;
        }
    }
    return true;
}

/* Heals the cluster, and checks that all streams end with true reports. A stream that its
 * source has withdrawn while the link was down ends only when it expires. */
static inline void expect_recovery(void)
{
    uint64_t ms = 0;

    end_faults();
    do {
        assert_true(ms < FAULTS_HEAL_MS);
        run_and_check(500);
        ms += 500;
    } while (!have_sources_ended());
    for (struct script *s = scripts; s != NULL; s = s->next) {
        if (!s->is_sink) {
            check_report(s);
            script_leave(s);
        }
    }
    assert_true(world_within(
            world, is_idle, 0, 3 * cluster_streams(1)->options.connect_timeout_ms + 1300));
    run_and_check(SCRIPT_STEP_MS);
}
