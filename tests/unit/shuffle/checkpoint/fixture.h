/* One checkpoint core in virtual time, without a network. The test reports the other
 * members and sends their records. Cuts and writes to the disk end after a time that the
 * test sets. Tests of several nodes are in tests/sim/checkpoint.
 *
 * After each call the fixture asserts:
 *
 *   - the core's own invariants (checkpoint_check)
 *   - published records are valid, and a cut has one outcome
 *   - no attempt of a Weft leader runs for longer than `align_timeout` + 2 s */
#pragma once

#include "tests/unit/shuffle/checkpoint/seen.h"

enum {
    F_MS = 1000, /* in microseconds */
    F_ALIGN_MS = 2000,
    F_OUTCOMES_MAX = 256, /* that are compared */
};

struct fixture {
    struct checkpoint cp;
    struct checkpoint_options options;
    struct seen seen;
    struct control_memory memory;
    uint64_t now_us;
    bool is_active; /* at f_boot */
    bool has_invalid_records; /* only the core's own invariants hold */

    uint64_t cut_us; /* duration of a cut */
    bool is_stuck; /* cuts never end */
    const char *cut_error; /* with which cuts fail, or NULL */
    struct shuffle_cut_blockers blockers; /* of a late cut */
    uint64_t store_us; /* duration of the write of a decision */
    const char *store_error;
    uint64_t reserve_us; /* duration of the write of a reservation */
    const char *reserve_error;
    uint64_t reserved; /* the bound on the disk */

    /* When the running cut and writes end; UINT64_MAX: none runs. */
    uint64_t cut_due_us;
    uint64_t store_due_us;
    uint64_t reserve_due_us;
    struct shuffle_cut_outcome outcomes[F_OUTCOMES_MAX]; /* without lists */
    size_t outcomes_count;
};

/* --- actions --- */

static inline void f_check_outcome(struct fixture *f, const struct shuffle_cut_outcome *outcome)
{
    if (outcome->code == SHUFFLE_OUTCOME_UNKNOWN || f->has_invalid_records) {
        return;
    }
    for (size_t i = 0; i < f->outcomes_count; i++) {
        assert_true(
                f->outcomes[i].cut_id != outcome->cut_id || f->outcomes[i].code == outcome->code);
    }
    assert_true(f->outcomes_count < F_OUTCOMES_MAX);
    f->outcomes[f->outcomes_count++] = *outcome;
}

/* The node continues as its next generation. */
static inline void f_rejoin(struct fixture *f)
{
    checkpoint_set_generation(&f->cp, f->now_us, ++f->options.generation);
}

static inline void f_perform(struct fixture *f, const struct checkpoint_action *action)
{
    struct control_announcement a;
    struct control_ack ack;

    if (action->type == CHECKPOINT_PUBLISH) {
        assert_true(control_read_announcement(&f->memory, bytes_text(action->text), &a));
        assert_true(a.is_weft);
    } else if (action->type == CHECKPOINT_PUBLISH_ACK) {
        assert_true(action->text[0] == '\0' ||
                    control_read_ack(&f->memory, bytes_text(action->text), &ack));
    } else if (action->type == CHECKPOINT_CUT) {
        f->cut_due_us = f->is_stuck ? UINT64_MAX : f->now_us + f->cut_us;
    } else if (action->type == CHECKPOINT_OUTCOME) {
        f_check_outcome(f, &action->outcome);
    } else if (action->type == CHECKPOINT_STORE_DECISION) {
        f->store_due_us = f->now_us + f->store_us;
    } else if (action->type == CHECKPOINT_RESERVE_EPOCHS) {
        assert_true(f->options.has_disk);
        f->reserve_due_us = f->now_us + f->reserve_us;
        f->reserved = f->reserve_error == NULL ? action->epoch : f->reserved;
    } else if (action->type == CHECKPOINT_DRAINED) {
        checkpoint_set_node_state(&f->cp, f->now_us, false, true);
    } else if (action->type == CHECKPOINT_DECLARED_DEAD) {
        f_rejoin(f);
    }
}

static inline const struct checkpoint_entry *f_latest(const struct fixture *f)
{
    assert_true(f->cp.history.count > 0);
    return checkpoint_history_at(&f->cp.history, 0);
}

/* Call after each call into the core. */
static inline void f_drain(struct fixture *f)
{
    struct checkpoint_action action;

    for (;;) {
        if (f->cp.participant.needs_blockers) {
            checkpoint_report_blockers(&f->cp, f->now_us, &f->blockers);
        }
        if (!checkpoint_next(&f->cp, &action)) {
            break;
        }
        seen_add(&f->seen, &action, f->now_us);
        f_perform(f, &action);
    }
    checkpoint_check(&f->cp);
    if (!f->has_invalid_records && checkpoint_is_running(&f->cp) &&
            f->cp.participant.attempt.is_weft) {
        assert_true(f->now_us - f_latest(f)->prepared_us <=
                    (f->options.align_timeout_ms + 2000) * F_MS);
    }
}

/* --- time --- */

static inline uint64_t f_next_us(const struct fixture *f)
{
    const uint64_t due_us[] = {f->cut_due_us, f->store_due_us, f->reserve_due_us};
    uint64_t next_us = checkpoint_deadline_us(&f->cp);

    for (size_t i = 0; i < 3; i++) {
        next_us = due_us[i] < next_us ? due_us[i] : next_us;
    }
    return next_us > f->now_us ? next_us : f->now_us;
}

static inline void f_end_cut(struct fixture *f)
{
    const uint64_t cut = f->seen.order.cut_id;
    const enum shuffle_cut_event events[] = {SHUFFLE_CUT_MARKED, SHUFFLE_CUT_ALIGNED,
            f->cut_error == NULL ? SHUFFLE_CUT_WRITTEN : SHUFFLE_CUT_FAILED};

    f->cut_due_us = UINT64_MAX;
    for (size_t i = 0; i < 3; i++) {
        checkpoint_report_cut(&f->cp, f->now_us, cut, events[i], 0, f->cut_error, 4096);
        f_drain(f);
    }
}

/* Advances to the next event, and performs it. */
static inline void f_step(struct fixture *f)
{
    f->now_us = f_next_us(f);
    if (checkpoint_deadline_us(&f->cp) <= f->now_us) {
        checkpoint_tick(&f->cp, f->now_us);
        f_drain(f);
        assert_true(checkpoint_deadline_us(&f->cp) > f->now_us);
    } else if (f->cut_due_us <= f->now_us) {
        f_end_cut(f);
    } else if (f->store_due_us <= f->now_us) {
        f->store_due_us = UINT64_MAX;
        checkpoint_decision_stored(&f->cp, f->now_us, f->store_error);
    } else {
        f->reserve_due_us = UINT64_MAX;
        checkpoint_epochs_reserved(&f->cp, f->now_us, f->reserve_error);
    }
    f_drain(f);
}

static inline void f_run(struct fixture *f, uint64_t ms)
{
    uint64_t end_us = f->now_us + ms * F_MS;

    while (f_next_us(f) <= end_us) {
        f_step(f);
    }
    f->now_us = end_us;
}

/* --- members --- */

static inline struct checkpoint_member f_member(uint64_t id)
{
    return (struct checkpoint_member){
            .id = id, .generation = 1000 + id, .live = true, .active = true, .speaks_weft = true};
}

/* A LaminarDB node. */
static inline struct checkpoint_member f_laminar(uint64_t id)
{
    struct checkpoint_member facts = f_member(id);

    facts.speaks_weft = false;
    return facts;
}

static inline void f_member_changed(struct fixture *f, struct checkpoint_member facts)
{
    checkpoint_member_changed(&f->cp, f->now_us, &facts);
    f_drain(f);
}

static inline bool f_is_suspended(const struct fixture *f, uint64_t id)
{
    return checkpoint_health(&f->cp, id)->is_suspended;
}

/* --- records --- */

static inline void f_announce(
        struct fixture *f, uint64_t from, uint64_t version, struct control_announcement a)
{
    checkpoint_on_announcement(&f->cp, f->now_us, from, version, &a);
    f_drain(f);
}

static inline void f_ack(struct fixture *f, uint64_t from, uint64_t version, struct control_ack ack)
{
    checkpoint_on_ack(&f->cp, f->now_us, from, version, &ack);
    f_drain(f);
}

static inline void f_requested(
        struct fixture *f, uint64_t from, const struct control_request *request)
{
    checkpoint_on_request(&f->cp, f->now_us, from, request);
    f_drain(f);
}

/* An ack to the attempt that the core leads. */
static inline struct control_ack f_make_ack(const struct fixture *f)
{
    const struct control_announcement *attempt = &f->cp.lead.attempt;

    return (struct control_ack){.epoch = attempt->epoch,
            .ok = true,
            .is_weft = true,
            .checkpoint_id = attempt->checkpoint_id,
            .leader = attempt->leader,
            .attempt = attempt->attempt};
}

/* A Prepare of `leader` for itself and the core; the epoch is also the attempt. */
struct f_made_prepare {
    struct control_announcement a;
    uint64_t members[2];
    uint64_t generations[2];
};

static inline void f_make_prepare(
        const struct fixture *f, uint64_t leader, uint64_t epoch, struct f_made_prepare *prepare)
{
    size_t ours = leader < f->options.id ? 1 : 0;

    prepare->members[ours] = f->options.id;
    prepare->generations[ours] = f->options.generation;
    prepare->members[1 - ours] = leader;
    prepare->generations[1 - ours] = 1000 + leader;
    prepare->a = (struct control_announcement){.epoch = epoch,
            .checkpoint_id = checkpoint_attempt_id(leader, 1000 + leader, epoch),
            .phase = CHECKPOINT_PREPARE,
            .is_weft = true,
            .leader = leader,
            .generation = 1000 + leader,
            .attempt = epoch,
            .members = prepare->members,
            .generations = prepare->generations,
            .members_count = 2,
            .left_ms = F_ALIGN_MS - 250};
}

static inline struct control_announcement f_outcome_of(
        const struct f_made_prepare *prepare, enum checkpoint_phase phase)
{
    struct control_announcement a = prepare->a;

    a.phase = phase;
    a.members_count = 0;
    a.reason = bytes_text(phase == CHECKPOINT_ABORT ? "it was not to be" : "");
    return a;
}

/* The core receives this Prepare from its leader. */
static inline void f_prepare(
        struct fixture *f, uint64_t leader, uint64_t epoch, struct f_made_prepare *prepare)
{
    f_make_prepare(f, leader, epoch, prepare);
    f_announce(f, leader, 0, prepare->a);
}

/* The outcome follows, from the same leader. */
static inline void f_decide(
        struct fixture *f, const struct f_made_prepare *prepare, enum checkpoint_phase phase)
{
    f_announce(f, prepare->a.leader, 0, f_outcome_of(prepare, phase));
}

/* --- requests --- */

/* A program requests a checkpoint. */
static inline void f_begin(struct fixture *f)
{
    checkpoint_request(&f->cp, f->now_us, 1);
    f_drain(f);
}

/* The same, and the answer arrives within `ms`. */
static inline const struct seen_answer *f_request(struct fixture *f, uint64_t ms)
{
    size_t before = f->seen.answers_count;

    f_begin(f);
    f_run(f, ms);
    assert_int_equal(f->seen.answers_count, before + 1);
    return &f->seen.answers[before];
}

/* As f_request; no attempt begins, for this reason. */
static inline void f_refuse(struct fixture *f, uint64_t ms, const char *reason)
{
    const struct seen_answer *answer = f_request(f, ms);

    assert_true(answer->is_refused);
    assert_string_equal(answer->reason, reason);
}

/* The latest attempt has failed because of this member alone. */
static inline void f_assert_missing(const struct fixture *f, uint64_t id)
{
    assert_int_equal(f_latest(f)->missing_count, 1);
    assert_int_equal(f_latest(f)->missing[0], id);
}

/* --- start and end --- */

/* `f` is zeroed, or has a core, which is closed. */
static inline void f_close(struct fixture *f)
{
    if (f->cp.options.id != 0) {
        checkpoint_close(&f->cp);
        control_memory_close(&f->memory);
    }
    memset(f, 0, sizeof(*f));
}

/* An active node, which the test can change before f_boot. It replaces the previous one. */
static inline void f_create(struct fixture *f, uint64_t id)
{
    f_close(f);
    f->options = (struct checkpoint_options){.align_timeout_ms = 8000, .patience = 2};
    f->options.id = id;
    f->options.generation = 1000 + id;
    f->options.first_generation = 1000 + id;
    f->options.align_timeout_ms = F_ALIGN_MS;
    f->now_us = 1000000;
    f->is_active = true;
    f->cut_us = 300;
    f->store_us = 500;
    f->reserve_us = 500;
    f->cut_due_us = UINT64_MAX;
    f->store_due_us = UINT64_MAX;
    f->reserve_due_us = UINT64_MAX;
}

static inline void f_boot(struct fixture *f)
{
    f->memory = (struct control_memory){.lists_count = 0};
    checkpoint_init(&f->cp, &f->options, f->now_us);
    checkpoint_set_node_state(&f->cp, f->now_us, f->is_active, false);
    f_drain(f);
}

static inline void f_start(struct fixture *f, uint64_t id)
{
    f_create(f, id);
    f_boot(f);
}

static inline void f_start_beside(struct fixture *f, uint64_t id, struct checkpoint_member member)
{
    f_start(f, id);
    f_member_changed(f, member);
}

/* Node 1 leads members 2 to `last`, and has begun an attempt. */
static inline void f_start_leading(struct fixture *f, uint64_t last)
{
    f_start(f, 1);
    for (uint64_t id = 2; id <= last; id++) {
        f_member_changed(f, f_member(id));
    }
    f_begin(f);
}

static inline int f_set_up(void **state)
{
    *state = calloc(1, sizeof(struct fixture));
    return *state == NULL ? -1 : 0;
}

static inline int f_tear_down(void **state)
{
    f_close(*state);
    free(*state);
    return 0;
}

#define F_TEST(name) TEST_WITH(name, f_set_up, f_tear_down)
