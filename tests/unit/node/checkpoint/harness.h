/* Several checkpoint cores connected in memory, in virtual time.
 *
 * The harness stands for everything around a core: CONTROL frames, gossip keys, a
 * failure detector, streams whose cuts take as long as a test says, and a disk. It
 * can lose, delay, repeat and reorder frames, pause a node between any two of its
 * actions, and restart it as a new generation. After each step it asserts:
 *
 *   - (leader, generation, epoch) has one outcome, whichever node reports it
 *   - no generation acks an epoch for two leaders, or for two generations of one;
 *     nor does a later generation with the same disk
 *   - every listed member acked what is committed
 *   - no attempt runs for longer than `align_timeout` + 2 s
 *   - each core's own invariants (checkpoint_check) */
#pragma once

#include "tests/unit/node/checkpoint/effects.h"

/* --- nodes --- */

/* Adds an active node that no other node knows yet. */
static inline size_t h_add(struct harness *h, uint64_t id)
{
    size_t i = h->nodes_count++;
    struct h_node *n = calloc(1, sizeof(*n));

    assert_true(h->nodes_count <= H_NODES_MAX);
    assert_non_null(n);
    h->nodes[i] = n;
    n->id = id;
    n->generation = 1000 + id;
    n->is_up = true;
    n->is_active = true;
    n->cut_us = 300;
    n->store_us = 500;
    n->reserve_us = 500;
    n->options = checkpoint_defaults();
    n->options.align_timeout_ms = H_ALIGN_MS;
    return i;
}

static inline void h_boot(struct harness *h, size_t i)
{
    struct h_node *n = h->nodes[i];

    n->options.id = n->id;
    n->options.generation = n->generation;
    if (n->options.first_generation == 0) {
        n->options.first_generation = n->generation;
    }
    if (n->reserved > 0) {
        n->options.epoch_floor = n->reserved;
    }
    checkpoint_init(&n->cp, &n->options, h->now_us);
    for (size_t k = 0; k < n->disk_count; k++) {
        checkpoint_restore(&n->cp, &n->disk[k]);
    }
    checkpoint_state(&n->cp, h->now_us, n->is_active, n->is_draining);
    h_drain(h, i);
}

/* All nodes learn of each other at once. */
static inline void h_gossip_all(struct harness *h)
{
    for (size_t i = 0; i < h->nodes_count; i++) {
        for (size_t j = 0; j < h->nodes_count; j++) {
            if (i != j && h_runs(h->nodes[i]) && h_runs(h->nodes[j])) {
                h_gossip(h, i, j);
            }
        }
    }
}

static inline void h_init(struct harness *h, uint64_t seed)
{
    *h = (struct harness){.now_us = 1000000, .is_watched = true};
    h->round_us = h->now_us + H_ROUND_US;
    prng_init(&h->prng, seed);
    control_memory_init(&h->memory);
    h->messages = calloc(H_MESSAGES_MAX, sizeof(*h->messages));
    h->outcomes = calloc(H_FACTS_MAX, sizeof(*h->outcomes));
    h->acks = calloc(H_FACTS_MAX, sizeof(*h->acks));
    h->prepares = calloc(H_FACTS_MAX, sizeof(*h->prepares));
    assert_non_null(h->messages);
    assert_non_null(h->outcomes);
    assert_non_null(h->acks);
    assert_non_null(h->prepares);
}

/* Nodes 1, 2, … that the test can change before h_boot_all. */
static inline void h_create(struct harness *h, size_t count)
{
    h_init(h, 1);
    for (size_t i = 0; i < count; i++) {
        h_add(h, i + 1);
    }
}

static inline void h_boot_all(struct harness *h)
{
    for (size_t i = 0; i < h->nodes_count; i++) {
        h_boot(h, i);
    }
    h_gossip_all(h);
}

/* `count` active nodes 1, 2, … that know each other. */
static inline void h_start(struct harness *h, size_t count)
{
    h_create(h, count);
    h_boot_all(h);
}

/* Nodes 1 and 2. The leader has a disk, which takes that long for a decision. */
static inline void h_start_with_disk(struct harness *h, uint64_t store_us)
{
    h_create(h, 2);
    h->nodes[0]->options.has_disk = true;
    h->nodes[0]->store_us = store_us;
    h_boot_all(h);
}

static inline void h_close(struct harness *h)
{
    for (size_t i = 0; i < h->nodes_count; i++) {
        if (h->nodes[i]->is_up) {
            checkpoint_close(&h->nodes[i]->cp);
        }
        free(h->nodes[i]);
    }
    while (h->messages_count > 0) {
        free(h->messages[--h->messages_count].text);
    }
    control_memory_close(&h->memory);
    free(h->messages);
    free(h->outcomes);
    free(h->acks);
    free(h->prepares);
}

/* Tests get a harness to start as `*state`; it is closed afterwards. */
static inline int h_set_up(void **state)
{
    *state = calloc(1, sizeof(struct harness));
    return *state == NULL ? -1 : 0;
}

static inline int h_tear_down(void **state)
{
    h_close(*state);
    free(*state);
    return 0;
}

#define H_TEST(name) TEST_WITH(name, h_set_up, h_tear_down)

static inline void h_kill(struct harness *h, size_t i)
{
    struct h_node *n = h->nodes[i];

    checkpoint_close(&n->cp);
    n->is_up = false;
    n->is_active = false;
    n->is_draining = false;
    n->run++;
    n->paused_until_us = 0;
    n->pause_after = 0;
}

/* The disk is lost; the next generation has a new one. */
static inline void h_wipe(struct harness *h, size_t i)
{
    assert_false(h->nodes[i]->is_up);
    h->nodes[i]->disk_count = 0;
    h->nodes[i]->reserved = 0;
    h->nodes[i]->options.epoch_floor = 0;
    h->nodes[i]->options.first_generation = 0;
    h->nodes[i]->disks++;
}

/* A new generation with the same disk. */
static inline void h_restart(struct harness *h, size_t i)
{
    struct h_node *n = h->nodes[i];

    assert_false(n->is_up);
    n->generation += 10;
    n->is_up = true;
    n->is_active = true;
    memset(n->views, 0, sizeof(n->views));
    n->barrier = (struct h_slot){.version = 0};
    n->ack = (struct h_slot){.version = 0};
    n->versions = 0;
    h_boot(h, i);
}

/* Disconnects two groups of nodes; bit i of the mask is node i. */
static inline void h_split(struct harness *h, unsigned mask)
{
    for (size_t i = 0; i < H_NODES_MAX; i++) {
        for (size_t j = 0; j < H_NODES_MAX; j++) {
            h->cut_off[i][j] = ((mask >> i) & 1) != ((mask >> j) & 1);
        }
    }
}

/* Ends all faults, and restarts the nodes that are down. */
static inline void h_heal(struct harness *h)
{
    h_split(h, 0);
    h->lose = 0;
    h->repeat = 0;
    h->delay_us = 0;
    for (size_t i = 0; i < h->nodes_count; i++) {
        struct h_node *n = h->nodes[i];

        n->pause_after = 0;
        n->slow_us = 0;
        n->cut_us = 300;
        n->is_stuck = false;
        n->cut_fails_with = NULL;
        n->store_us = 500;
        n->store_fails_with = NULL;
        n->reserve_us = 500;
        n->reserve_fails_with = NULL;
        if (n->is_draining && n->is_up) {
            h_kill(h, i); /* it has left */
        }
        if (!n->is_up) {
            h_restart(h, i);
        }
    }
}

/* --- time --- */

static inline void h_receive(struct harness *h, struct h_message *m)
{
    struct h_node *n = h->nodes[m->to];
    struct control_announcement a;
    struct control_ack ack;
    struct control_request request;
    struct bytes text = bytes_text(m->text == NULL ? "" : m->text);

    switch (m->type) {
    case H_UNREACHABLE:
        checkpoint_unreachable(
                &n->cp, h->now_us, m->from_id, "connection refused");
        return;
    case H_EVENT:
        checkpoint_cut(&n->cp, h->now_us, m->cut, m->event, n->cut_fails_at,
                n->cut_fails_with, 4096);
        return;
    case H_STORED:
        checkpoint_decision_stored(&n->cp, h->now_us, n->store_fails_with);
        return;
    case H_RESERVED:
        checkpoint_epochs_reserved(&n->cp, h->now_us, n->reserve_fails_with);
        return;
    case H_CONTROL:
        break;
    }
    switch (m->kind) {
    case SHUFFLE_CONTROL_ANNOUNCEMENT:
        assert_true(control_read_announcement(&h->memory, text, &a));
        checkpoint_announced(&n->cp, h->now_us, m->from_id, 0, &a);
        break;
    case SHUFFLE_CONTROL_ACK:
        assert_true(control_read_ack(&h->memory, text, &ack));
        checkpoint_acked(&n->cp, h->now_us, m->from_id, 0, &ack);
        break;
    case SHUFFLE_CONTROL_REQUEST:
        assert_true(control_read_request(&h->memory, text, &request));
        checkpoint_requested(&n->cp, h->now_us, m->from_id, &request);
        break;
    case SHUFFLE_CONTROL_KEYS:
    case SHUFFLE_CONTROL_COMMIT:
    case SHUFFLE_CONTROL_ASK_INFO:
    case SHUFFLE_CONTROL_INFO:
    case SHUFFLE_CONTROL_PLACING:
        break; /* not about checkpoints */
    }
}

static inline void h_deliver(struct harness *h, struct h_message m)
{
    struct h_node *n = h->nodes[m.to];

    if (n->is_up && n->run == m.to_run && n->paused_until_us > h->now_us) {
        m.due_us = n->paused_until_us;
        h_push(h, m);
        return;
    }
    if (n->is_up && n->run == m.to_run &&
            (m.from == m.to || !h->cut_off[m.from][m.to])) {
        h_receive(h, &m);
        h_drain(h, m.to);
    }
    free(m.text);
}

static inline void h_resume(struct harness *h, size_t i)
{
    struct h_node *n = h->nodes[i];
    uint64_t away_us = h->now_us - n->paused_at_us;

    n->paused_until_us = 0;
    n->resumed_us = h->now_us;
    for (size_t j = 0; j < h->nodes_count; j++) {
        n->views[j].heard_us += away_us; /* only this node was paused */
    }
    if (away_us > 3 * H_ROUND_US) {
        checkpoint_paused(&n->cp, h->now_us, away_us / H_MS);
    }
    h_drain(h, i);
}

static inline uint64_t h_next_us(const struct harness *h)
{
    uint64_t next_us = h->round_us;

    if (h->messages_count > 0 && h->messages[0].due_us < next_us) {
        next_us = h->messages[0].due_us;
    }
    for (size_t i = 0; i < h->nodes_count; i++) {
        const struct h_node *n = h->nodes[i];
        uint64_t due_us = n->paused_until_us;

        if (h_runs(n)) {
            due_us = checkpoint_deadline_us(&n->cp);
        }
        if (n->is_up && due_us < next_us) {
            next_us = due_us;
        }
    }
    return next_us > h->now_us ? next_us : h->now_us;
}

/* Performs all that is due at the next time at which anything is. */
static inline void h_step(struct harness *h)
{
    h->now_us = h_next_us(h);
    for (size_t i = 0; i < h->nodes_count; i++) {
        struct h_node *n = h->nodes[i];

        if (n->is_up && n->paused_until_us != 0 &&
                n->paused_until_us <= h->now_us) {
            h_resume(h, i);
        }
        if (h_runs(n) && checkpoint_deadline_us(&n->cp) <= h->now_us) {
            checkpoint_tick(&n->cp, h->now_us);
            h_drain(h, i);
            assert_true(
                    !h_runs(n) || checkpoint_deadline_us(&n->cp) > h->now_us);
        }
    }
    while (h->messages_count > 0 && h->messages[0].due_us <= h->now_us) {
        h_deliver(h, h_pop(h));
    }
    if (h->round_us <= h->now_us) {
        h->round_us += H_ROUND_US;
        h_round(h);
    }
}

static inline void h_run(struct harness *h, uint64_t ms)
{
    uint64_t end_us = h->now_us + ms * H_MS;

    while (h_next_us(h) <= end_us) {
        h_step(h);
    }
    h->now_us = end_us;
}

/* A program at node i requests a checkpoint, and waits up to `ms` for the answer. */
static inline const struct h_answer *h_request(
        struct harness *h, size_t i, uint64_t ms)
{
    struct h_node *n = h->nodes[i];
    size_t before = n->answers_count;
    uint64_t end_us = h->now_us + ms * H_MS;

    checkpoint_request(&n->cp, h->now_us, (uint32_t)(100 + before));
    h_drain(h, i);
    while (n->answers_count == before && h_next_us(h) <= end_us) {
        h_step(h);
    }
    return n->answers_count > before ? &n->answers[before] : NULL;
}

static inline const struct checkpoint_entry *h_latest(
        const struct harness *h, size_t i)
{
    assert_true(h->nodes[i]->cp.history.count > 0);
    return checkpoint_history_at(&h->nodes[i]->cp.history, 0);
}

/* Three nodes. Node 1 is not active yet, so node 2 leads, with a disk that takes that long. */
static inline void h_start_under_node_2(struct harness *h, uint64_t store_us)
{
    h_create(h, 3);
    h->nodes[0]->is_active = false;
    h->nodes[1]->options.has_disk = true;
    h->nodes[1]->store_us = store_us;
    h_boot_all(h);
    h_run(h, 10);
}

/* As h_request; the checkpoint commits. */
static inline const struct h_answer *h_commit(
        struct harness *h, size_t i, uint64_t ms)
{
    const struct h_answer *answer = h_request(h, i, ms);

    assert_non_null(answer);
    assert_int_equal(answer->outcome, SHUFFLE_OUTCOME_COMMITTED);
    return answer;
}

/* As h_request; it aborts for this reason. */
static inline void h_abort(
        struct harness *h, size_t i, uint64_t ms, const char *reason)
{
    const struct h_answer *answer = h_request(h, i, ms);

    assert_non_null(answer);
    assert_int_equal(answer->outcome, SHUFFLE_OUTCOME_ABORTED);
    assert_string_equal(answer->reason, reason);
}

/* As h_request; no attempt begins, for this reason. */
static inline void h_refuse(
        struct harness *h, size_t i, uint64_t ms, const char *reason)
{
    const struct h_answer *answer = h_request(h, i, ms);

    assert_non_null(answer);
    assert_true(answer->is_refused);
    assert_string_equal(answer->reason, reason);
}

/* The latest attempt of the first node has failed because of this member alone. */
static inline void h_assert_missing(const struct harness *h, uint64_t id)
{
    assert_int_equal(h_latest(h, 0)->missing_count, 1);
    assert_int_equal(h_latest(h, 0)->missing[0], id);
}

/* By the first node. */
static inline bool h_is_suspended(const struct harness *h, uint64_t id)
{
    return checkpoint_health(&h->nodes[0]->cp, id).is_suspended;
}

/* --- members without a core: the test sends their records --- */

/* Reports such a member to node i. */
static inline void h_member_changed(
        struct harness *h, size_t i, struct checkpoint_member facts)
{
    checkpoint_member_changed(&h->nodes[i]->cp, h->now_us, &facts);
    h_drain(h, i);
}

static inline struct checkpoint_member h_member(uint64_t id)
{
    return (struct checkpoint_member){.id = id,
            .generation = 1000 + id,
            .live = true,
            .active = true,
            .speaks_weft = true};
}

/* The only node with a core has the id `own`, and knows this member. */
static inline void h_start_beside(
        struct harness *h, uint64_t own, struct checkpoint_member member)
{
    h_init(h, 1);
    h_boot(h, h_add(h, own));
    h_member_changed(h, 0, member);
}

static inline void h_requested(struct harness *h, size_t i, uint64_t from,
        const struct control_request *request)
{
    checkpoint_requested(&h->nodes[i]->cp, h->now_us, from, request);
    h_drain(h, i);
}

/* A LaminarDB node. */
static inline struct checkpoint_member h_laminar(uint64_t id)
{
    struct checkpoint_member facts = h_member(id);

    facts.speaks_weft = false;
    return facts;
}

/* An ack to the attempt that node i leads. */
static inline struct control_ack h_make_ack(const struct harness *h, size_t i)
{
    const struct control_announcement *attempt = &h->nodes[i]->cp.lead.attempt;

    return (struct control_ack){.epoch = attempt->epoch,
            .ok = true,
            .is_weft = true,
            .checkpoint_id = attempt->checkpoint_id,
            .leader = attempt->leader,
            .attempt = attempt->attempt};
}

static inline void h_ack(struct harness *h, size_t i, uint64_t from,
        uint64_t version, struct control_ack ack)
{
    checkpoint_acked(&h->nodes[i]->cp, h->now_us, from, version, &ack);
    h_drain(h, i);
}

static inline void h_announce(struct harness *h, size_t i, uint64_t from,
        uint64_t version, struct control_announcement a)
{
    checkpoint_announced(&h->nodes[i]->cp, h->now_us, from, version, &a);
    h_drain(h, i);
}

/* Node 1 leads members 2 to `last`, which have no core, and has begun an attempt. */
static inline void h_start_solo(struct harness *h, uint64_t last)
{
    h_start(h, 1);
    h->is_watched = false;
    for (uint64_t id = 2; id <= last; id++) {
        h_member_changed(h, 0, h_member(id));
    }
    checkpoint_request(&h->nodes[0]->cp, h->now_us, 1);
    h_drain(h, 0);
}

/* A Prepare of `leader` for itself and node i; the epoch is also the attempt. */
struct h_made_prepare {
    struct control_announcement a;
    uint64_t members[2];
    uint64_t generations[2];
};

static inline void h_make_prepare(const struct harness *h, size_t i,
        uint64_t leader, uint64_t epoch, struct h_made_prepare *prepare)
{
    const struct h_node *n = h->nodes[i];
    size_t ours = leader < n->id ? 1 : 0;

    prepare->members[ours] = n->id;
    prepare->generations[ours] = n->generation;
    prepare->members[1 - ours] = leader;
    prepare->generations[1 - ours] = 1000 + leader;
    prepare->a = (struct control_announcement){.epoch = epoch,
            .checkpoint_id =
                    checkpoint_attempt_id(leader, 1000 + leader, epoch),
            .phase = CONTROL_PREPARE,
            .is_weft = true,
            .leader = leader,
            .generation = 1000 + leader,
            .attempt = epoch,
            .members = prepare->members,
            .generations = prepare->generations,
            .members_count = 2,
            .left_ms = H_ALIGN_MS - 250};
}

static inline struct control_announcement h_outcome_of(
        const struct h_made_prepare *prepare, enum control_phase phase)
{
    struct control_announcement a = prepare->a;

    a.phase = phase;
    a.members_count = 0;
    a.reason = bytes_text(phase == CONTROL_ABORT ? "it was not to be" : "");
    return a;
}

/* Node 1 receives this Prepare from its leader. */
static inline void h_prepare(struct harness *h, uint64_t leader, uint64_t epoch,
        struct h_made_prepare *prepare)
{
    h_make_prepare(h, 0, leader, epoch, prepare);
    h_announce(h, 0, leader, 0, prepare->a);
}

/* The outcome follows, from the same leader. */
static inline void h_decide(struct harness *h,
        const struct h_made_prepare *prepare, enum control_phase phase)
{
    h_announce(h, 0, prepare->a.leader, 0, h_outcome_of(prepare, phase));
}

static inline void h_leave(struct harness *h, size_t i)
{
    checkpoint_drain(&h->nodes[i]->cp, h->now_us);
    h_drain(h, i);
}

/* A program at node i requests a checkpoint. */
static inline void h_begin(struct harness *h, size_t i)
{
    checkpoint_request(&h->nodes[i]->cp, h->now_us, 1);
    h_drain(h, i);
}

/* After 15 s without faults a checkpoint commits on all members. */
static inline void h_assert_recovers(struct harness *h, size_t members)
{
    size_t last = h->nodes_count - 1;

    h_run(h, 15000);
    for (size_t i = 0; i < h->nodes_count; i++) {
        h->nodes[i]->pause_after = 0;
    }
    h_commit(h, last, 5000);
    assert_int_equal(h_latest(h, last)->members_count, members);
}
