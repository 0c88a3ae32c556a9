/* The leader's side: elections, cuts, and what the next epoch decides. */
#include "node/commit/internal.h"

#include <stdlib.h>
#include <string.h>

enum {
    REPEAT_MS = 1000, /* messages without an answer */
    RETRY_MS = 100, /* after an epoch that was not decided */
    ROUND_RANDOM_BITS = 24,
};

/* The state begins: its participants are asked. */
static void enter_state(
        struct commit *c, uint64_t now_ms, enum commit_state state, bool with_silent)
{
    commit_set_asked(c, now_ms, with_silent);
    c->lead.state = state;
    c->lead.begun_ms = now_ms;
    if (c->watch_ms == UINT64_MAX) {
        c->watch_ms = now_ms + REPEAT_MS;
    }
}

void commit_lead_close(struct commit_lead *lead)
{
    free(lead->asked);
    free(lead->value.text);
    shuffle_names_clear(&lead->names);
    *lead = (struct commit_lead){.state = COMMIT_FOLLOWING};
}

/* Sends to the participants that have not answered. The message, or its answer, may be lost with
 * a connection, so it is repeated. */
static void ask_unanswered(struct commit *c, uint64_t now_ms, const struct control_commit *r)
{
    for (size_t i = 0; i < c->lead.asked_count; i++) {
        if (!c->lead.asked[i].has_answered) {
            commit_send(c, c->lead.asked[i].id, r);
        }
    }
    c->lead.repeat_ms = now_ms + REPEAT_MS;
}

/* --- elections --- */

void commit_lead_step_down(struct commit *c)
{
    uint64_t attempts = c->lead.attempts;

    commit_lead_close(&c->lead);
    c->lead.attempts = attempts;
    c->must_plan = true;
    c->must_review = true;
}

void commit_lead_superseded(struct commit *c, uint64_t round)
{
    if (c->seen_round < round) {
        c->seen_round = round;
    }
    if (c->lead.state != COMMIT_FOLLOWING) {
        commit_lead_step_down(c);
    }
}

struct control_commit commit_lead_elect_record(const struct commit *c)
{
    return (struct control_commit){.step = CONTROL_ELECT,
            .round = c->lead.term.round,
            .by = c->lead.term.leader,
            .epoch = commit_log_head(&c->log),
            .history = c->roster.history};
}

static void send_elect(struct commit *c, uint64_t now_ms)
{
    const struct control_commit elect = commit_lead_elect_record(c);

    ask_unanswered(c, now_ms, &elect);
}

/* A node that has lost its disk does not know which rounds it has used. The random low bits keep
 * it from proposing a second value under the same term. */
static uint64_t next_round(const struct commit *c)
{
    const uint64_t random_bits = (UINT64_C(1) << ROUND_RANDOM_BITS) - 1;
    uint64_t highest = c->seen_round > c->promised.round ? c->seen_round : c->promised.round;

    return (highest | random_bits) + 1 + (c->options.seed & random_bits);
}

static void begin_election(struct commit *c, uint64_t now_ms)
{
    commit_lead_step_down(c);
    c->must_review = false; /* The end of the election reviews the roster. */
    c->seen_round = next_round(c);
    c->lead.term = (struct commit_term){c->seen_round, c->options.id};
    c->lead.is_forced = commit_forget_needs_force(c);
    enter_state(c, now_ms, COMMIT_ELECTING, true);
    send_elect(c, now_ms);
}

/* --- deciding --- */

static void decide_epoch(struct commit *c, uint64_t now_ms)
{
    struct control_commit r = commit_read_value(c, &c->lead.value);

    r.step = CONTROL_DECIDED;
    c->lead.is_new = c->lead.is_new && !c->lead.is_own;
    c->lead.state = COMMIT_LEADING;
    c->lead.begin_ms = now_ms;
    if (r.has_cut) {
        commit_blocked_decided(c, now_ms);
        commit_remove_lost(c, now_ms);
    }
    commit_set_asked(c, now_ms, true);
    for (size_t i = 0; i < c->lead.asked_count; i++) {
        if (c->lead.asked[i].id != c->options.id) {
            commit_send(c, c->lead.asked[i].id, &r);
        }
    }
    commit_apply(c, now_ms, &r);
}

static void send_accept(struct commit *c, uint64_t now_ms)
{
    const struct control_commit r = commit_read_value(c, &c->lead.value);

    for (size_t i = 0; i < c->lead.asked_count; i++) {
        const struct commit_participant *asked = &c->lead.asked[i];

        if (!asked->has_answered && commit_quorum_asks(c, asked->id)) {
            commit_send(c, asked->id, &r);
        }
    }
    c->lead.repeat_ms = now_ms + REPEAT_MS;
}

static void begin_accepting(struct commit *c, uint64_t now_ms)
{
    enter_state(c, now_ms, COMMIT_ACCEPTING, true);
    send_accept(c, now_ms);
}

/* A value that any promise reports may be decided already: it has to be completed, under
 * the new term. */
static void end_election(struct commit *c, uint64_t now_ms)
{
    struct commit_accepted *value = &c->lead.value;

    /* Enough voters may have returned since a recovery was requested. */
    c->lead.is_forced = c->lead.is_forced && !commit_quorum_is_regular(c);
    c->lead.change = commit_voters_choose(c, &c->lead.roster);
    c->lead.state = COMMIT_LEADING;
    c->lead.is_new = true;
    c->lead.is_own = false;
    if (value->text != NULL && value->epoch == commit_log_head(&c->log) + 1) {
        struct control_commit r = commit_read_value(c, value);

        /* A forced recovery only rescues records. Completing a change of the voters could restore
         * a majority, and continue a history that the absent voters may have continued too. */
        if (c->lead.is_forced && !r.has_cut) {
            return;
        }
        r.round = c->lead.term.round;
        r.by = c->lead.term.leader;
        (void)commit_copy_value(c, value, &r);
        begin_accepting(c, now_ms);
    }
}

/* Keeps the value with the latest epoch, and of these the one with the highest term. Values that
 * were proposed in another history are ignored. */
static void note_accepted(struct commit *c, struct bytes text)
{
    struct commit_accepted *best = &c->lead.value;
    struct control_commit r;

    if (text.size == 0 || !control_read_commit(&c->memory, text, &r) || r.step != CONTROL_ACCEPT ||
            commit_history_of_proposer(&r) != c->roster.history) {
        return;
    }
    if (best->text == NULL || r.epoch > best->epoch ||
            (r.epoch == best->epoch && commit_compare_terms(commit_term_of(&r), best->term) > 0)) {
        (void)commit_copy_value(c, best, &r);
    }
}

static bool is_foreign(const struct commit *c, const struct control_commit *state)
{
    return state->history != 0 && state->history != c->roster.history;
}

static void on_promise(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    /* The sender may have changed to another history while it was storing its promise. */
    if (c->lead.state != COMMIT_ELECTING || is_foreign(c, r) ||
            !commit_count_answer(&c->lead, from, r->disk)) {
        return;
    }
    commit_catch_up(c, now_ms, r);
    if (c->lead.state != COMMIT_ELECTING) {
        return; /* The promise has shown other deciders. */
    }
    note_accepted(c, r->accepted);
    if (commit_quorum_is_reached(c)) {
        end_election(c, now_ms);
    }
}

/* --- the next epoch --- */

/* The next attempt begins after `pause_ms`. */
static void cancel(struct commit *c, uint64_t now_ms, uint64_t pause_ms)
{
    struct control_commit r = commit_read_value(c, &c->lead.value);

    assert(c->lead.state == COMMIT_CUTTING);
    r.step = CONTROL_CANCEL;
    for (size_t i = 0; i < c->lead.asked_count; i++) {
        commit_send(c, c->lead.asked[i].id, &r);
    }
    c->lead.state = COMMIT_LEADING;
    c->lead.begin_ms = now_ms + pause_ms;
    c->is_wanted = true;
}

static void send_prepare(struct commit *c, uint64_t now_ms)
{
    struct control_commit r = commit_read_value(c, &c->lead.value);
    size_t count = c->lead.asked_count;
    uint64_t *ids = shuffle_allocated(calloc(count, sizeof(*ids)));

    for (size_t i = 0; i < count; i++) {
        ids[i] = c->lead.asked[i].id;
    }
    r.step = CONTROL_PREPARE_CUT;
    r.members = ids;
    r.members_count = count;
    r.wait_ms = commit_can_split(c) ? c->lead.wait_ms : 0;
    ask_unanswered(c, now_ms, &r);
    free(ids);
}

static void begin_cut(struct commit *c, uint64_t now_ms)
{
    enter_state(c, now_ms, COMMIT_CUTTING, false);
    c->lead.wait_ms = commit_blocked_wait_ms(c);
    c->lead.difference = 0;
    shuffle_names_clear(&c->lead.names);
    c->lead.deadline_ms = now_ms + c->options.align_timeout_ms;
    c->is_wanted = false;
    c->must_count = false;
    send_prepare(c, now_ms);
}

static bool is_outcome_wanted(const struct commit *c)
{
    return c->wanted_epoch == commit_log_head(&c->log) + 1;
}

/* Finds the next placements. False: there is no reason for an epoch. */
static bool is_needed(struct commit *c, struct commit_plan *plan)
{
    commit_plan(c, plan);
    c->must_plan = plan->count > 0 || c->lead.change != COMMIT_KEEPS_ROSTER ||
                   !commit_roster_is_confirmed(c) || commit_keeper_must_change(c, plan);
    return c->must_plan || c->is_wanted || c->requested.count > 0 || is_outcome_wanted(c);
}

/* The first epoch of a term has no cut, and one without a stage to cut has none either. */
static bool must_cut(const struct commit *c, const struct commit_plan *plan)
{
    return !c->lead.is_new &&
           (plan->count > 0 ? plan->has_cut
                            : c->is_wanted && (c->must_count || commit_blocked_leaves_any(c)));
}

/* Completes the value with its roster and keeper, and makes it the one to decide. Returns false if
 * it is too long. */
static bool set_value(struct commit *c, const struct commit_plan *plan, struct control_commit value)
{
    struct commit_roster *next = &c->roster;

    if (c->lead.change != COMMIT_KEEPS_ROSTER) {
        assert(!value.has_cut);
        next = &c->lead.roster;
        next->epoch = value.epoch;
    }
    if (c->lead.change == COMMIT_FOUNDS_HISTORY) {
        next->former = c->roster.history;
        next->history = commit_cut_number(value.leader, value.generation, value.attempt);
    }
    commit_roster_write(next, &value);
    value.keeper = commit_keeper_choose(c, plan, next);
    return commit_copy_value(c, &c->lead.value, &value);
}

/* Proposes the next epoch. */
static void propose(struct commit *c, uint64_t now_ms, const struct commit_plan *plan)
{
    struct shuffle_names names = commit_names_plan(c);
    bool has_cut = names.count == 0 && must_cut(c, plan);
    bool is_useful =
            has_cut || c->must_plan || c->lead.is_new || names.count > 0 || is_outcome_wanted(c);
    const struct control_commit r = {.step = CONTROL_ACCEPT,
            .round = c->lead.term.round,
            .by = c->lead.term.leader,
            .epoch = commit_log_head(&c->log) + 1,
            .leader = c->options.id,
            .generation = c->options.generation,
            .attempt = c->lead.attempts + 1,
            .has_cut = has_cut,
            .places = plan->places,
            .places_count = has_cut == plan->has_cut ? plan->count : 0,
            .without = c->without.items,
            .without_count = has_cut ? c->without.count : 0,
            .names = names.items,
            .names_count = names.count};
    bool has_value = is_useful && set_value(c, plan, r);

    shuffle_names_clear(&names);
    if (!is_useful) {
        c->is_wanted = false; /* no stage can be cut */
        return;
    }
    if (!has_value) {
        c->lead.begin_ms = now_ms + REPEAT_MS; /* too many sinks for a record */
        return;
    }
    c->lead.attempts++;
    c->lead.is_own = true;
    c->lead.change = COMMIT_KEEPS_ROSTER;
    if (has_cut) {
        begin_cut(c, now_ms);
    } else {
        c->is_wanted = c->is_wanted && (c->lead.is_new || r.names_count > 0);
        begin_accepting(c, now_ms);
    }
}

/* The roster changes only in the first epoch of a term. A change that the last election has chosen
 * is proposed before the roster is reviewed again. */
static bool needs_other_roster(struct commit *c)
{
    if (!c->must_review || c->lead.change != COMMIT_KEEPS_ROSTER) {
        return false;
    }
    c->must_review = false;
    return commit_forget_needs_force(c) || commit_voters_are_outdated(c);
}

/* The first epoch of a leader needs an election. */
static void begin_epoch(struct commit *c, uint64_t now_ms)
{
    struct commit_plan plan;

    commit_blocked_update(c, now_ms);
    if (needs_other_roster(c)) {
        begin_election(c, now_ms);
        return;
    }
    if (is_needed(c, &plan)) {
        if (c->lead.state == COMMIT_FOLLOWING) {
            begin_election(c, now_ms);
        } else {
            propose(c, now_ms, &plan);
        }
    }
    free(plan.memory);
}

/* --- answers --- */

static bool is_current(const struct commit *c, const struct control_commit *r)
{
    return commit_compare_terms(commit_term_of(r), c->lead.term) == 0 &&
           r->epoch == commit_log_head(&c->log) + 1;
}

/* A difference: some records are on the way, or were lost with their sink. */
static void on_written(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    struct commit_lead *lead = &c->lead;

    if (lead->state != COMMIT_CUTTING || !is_current(c, r) || r->attempt != lead->attempts ||
            !commit_count_answer(lead, from, 0)) {
        return;
    }
    lead->difference += r->difference;
    commit_names_collect(c, r);
    if (lead->answers < lead->asked_count) {
        return;
    }
    if (lead->difference == 0 && commit_names_complete(c)) {
        begin_accepting(c, now_ms);
    } else {
        cancel(c, now_ms, RETRY_MS);
    }
}

static void on_accepted(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    if (c->lead.state == COMMIT_ACCEPTING && is_current(c, r) &&
            commit_count_answer(&c->lead, from, r->disk) && commit_quorum_is_reached(c)) {
        decide_epoch(c, now_ms);
    }
}

/* Returns whether the sender of a refusal could learn something from this node's state. A refusal
 * without an attempt is a request for it. */
static bool lacks_state(const struct commit *c, const struct control_commit *r)
{
    uint64_t head = commit_log_head(&c->log);

    return (c->roster.history != 0 && r->history != c->roster.history) || r->epoch < head ||
           (r->epoch == head && r->attempt == 0);
}

/* The member has a higher term, more epochs, fewer epochs or another history; or it could not write
 * its part of the cut. */
static void on_refuse(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    uint64_t head = commit_log_head(&c->log);
    bool is_same_history = r->history == c->roster.history;
    const struct shuffle_member_entry *entry = commit_find_node(c, from);

    if (lacks_state(c, r)) {
        commit_send_state(c, from, CONTROL_STATE, 0, "");
    }
    if (c->lead.state == COMMIT_FOLLOWING) {
        return;
    }
    if (c->lead.state == COMMIT_CUTTING && r->attempt == c->lead.attempts) {
        if (!commit_can_split(c)) {
            /* a stage may need them: all are asked again */
            c->silent_count = 0;
        }
        cancel(c, now_ms, RETRY_MS);
    }
    if (is_foreign(c, r)) {
        commit_catch_up(c, now_ms, r);
    } else if ((is_same_history && r->epoch > head) ||
               commit_compare_terms(commit_term_of(r), c->lead.term) > 0) {
        commit_lead_superseded(c, r->round);
        commit_catch_up(c, now_ms, r);
    } else if (c->lead.state == COMMIT_ACCEPTING && r->epoch < head && entry != NULL &&
               commit_is_participant(c, entry) && commit_quorum_asks(c, from)) {
        /* It can accept the value once it has the state. */
        const struct control_commit value = commit_read_value(c, &c->lead.value);

        commit_send(c, from, &value);
    }
}

/* A cut answers the requests that a member sent before it wrote its part. */
static bool is_coming(const struct commit *c, uint64_t from)
{
    const struct commit_participant *asked = commit_find_asked(&c->lead, from);

    return c->lead.state == COMMIT_CUTTING && asked != NULL && !asked->has_answered;
}

static void on_want(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    if (r->forgets) {
        commit_forget_request(c, now_ms, from, r);
        return;
    }
    commit_names_request(c, from, r);
    c->is_wanted |= r->places_count == 0 && r->names_count == 0 && !is_coming(c, from);
    if (r->epoch > c->wanted_epoch) {
        c->wanted_epoch = r->epoch;
    }
    if (r->epoch != 0 && r->epoch <= commit_log_head(&c->log)) {
        /* it lacks that one */
        commit_send_state(c, from, CONTROL_STATE, 0, "");
    }
    for (size_t i = 0; i < r->places_count; i++) {
        const struct shuffle_cut_placement *lost = &r->places[i];

        for (size_t k = 0; k < shuffle_wire_sinks_count(&lost->sinks); k++) {
            struct shuffle_sink_id sink = shuffle_wire_sink_at(&lost->sinks, k);

            commit_add_lost(c, now_ms, lost->stage, &sink);
        }
    }
}

/* The cut is tried again at once, without these stages. */
static void on_blocked(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    if (commit_blocked_report(c, now_ms, from, r)) {
        cancel(c, now_ms, 0);
    }
}

void commit_lead_receive(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    switch (r->step) {
    case CONTROL_PROMISE:
        if (commit_compare_terms(commit_term_of(r), c->lead.term) == 0) {
            commit_blocked_answered(c, now_ms, from);
            on_promise(c, now_ms, from, r);
        }
        break;
    case CONTROL_WRITTEN:
        on_written(c, now_ms, from, r);
        break;
    case CONTROL_ACCEPTED:
        on_accepted(c, now_ms, from, r);
        break;
    case CONTROL_REFUSE:
        on_refuse(c, now_ms, from, r);
        break;
    case CONTROL_BLOCKED:
        on_blocked(c, now_ms, from, r);
        break;
    case CONTROL_WANT:
        on_want(c, now_ms, from, r);
        break;
    case CONTROL_ELECT:
    case CONTROL_PREPARE_CUT:
    case CONTROL_ACCEPT:
    case CONTROL_DECIDED:
    case CONTROL_CANCEL:
    case CONTROL_STATE:
        break; /* for members */
    }
}

/* --- members and time --- */

static bool is_gone(const struct commit *c, const struct commit_participant *asked)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(c->members, asked->id);

    return asked->id != c->options.id && (entry == NULL || !commit_is_participant(c, entry) ||
                                                 entry->facts.generation != asked->generation);
}

void commit_lead_members_changed(struct commit *c, uint64_t now_ms)
{
    if (c->lead.state == COMMIT_ACCEPTING && commit_keeper_is_vacant(c) &&
            commit_quorum_is_reached(c)) {
        decide_epoch(c, now_ms); /* the others know it by gossip */
    }
    for (size_t i = 0; c->lead.state == COMMIT_CUTTING && i < c->lead.asked_count; i++) {
        if (is_gone(c, &c->lead.asked[i])) {
            cancel(c, now_ms, RETRY_MS);
        }
    }
}

static bool is_busy(const struct commit *c)
{
    return c->is_wanted || c->must_plan || c->must_review || c->requested.count > 0 ||
           is_outcome_wanted(c);
}

/* Asks again, also nodes that have come back since. Answers stay valid: what they report
 * is on disk. */
static void repeat(struct commit *c, uint64_t now_ms)
{
    struct commit_participant *before = c->lead.asked;
    size_t count = c->lead.asked_count;
    bool is_electing = c->lead.state == COMMIT_ELECTING;

    if (commit_quorum_needs_all(c)) {
        (void)commit_blocked_find_silent(c, now_ms, false);
    }
    c->lead.asked = NULL;
    commit_set_asked(c, now_ms, true);
    for (size_t i = 0; i < count; i++) {
        const struct shuffle_member_entry *entry = commit_find_node(c, before[i].id);

        /* A node that has returned with another disk has not answered with that disk yet. */
        if (before[i].has_answered && entry != NULL && entry->facts.epochs.disk == before[i].disk) {
            (void)commit_count_answer(&c->lead, before[i].id, before[i].disk);
        }
    }
    free(before);
    if (commit_quorum_is_reached(c)) { /* without members that are dead, or silent */
        if (is_electing) {
            end_election(c, now_ms);
        } else {
            decide_epoch(c, now_ms);
        }
    } else if (is_electing) {
        send_elect(c, now_ms);
    } else {
        send_accept(c, now_ms);
    }
}

/* A cut goes on without members that do not answer. */
static void repeat_cut(struct commit *c, uint64_t now_ms)
{
    if (commit_blocked_find_silent(c, now_ms, false)) {
        commit_blocked_update(c, now_ms);
        cancel(c, now_ms, 0);
    } else {
        send_prepare(c, now_ms);
    }
}

void commit_lead_tick(struct commit *c, uint64_t now_ms)
{
    struct commit_lead *lead = &c->lead;

    if (commit_leader(c) != c->options.id) {
        if (lead->state == COMMIT_CUTTING) {
            cancel(c, now_ms, RETRY_MS);
        }
        if (lead->state != COMMIT_FOLLOWING) {
            commit_lead_step_down(c);
        }
        commit_blocked_reset(c);
        return;
    }
    commit_blocked_tick(c, now_ms);
    if (now_ms >= c->forgetting_until_ms) {
        c->forgetting = COMMIT_FORGETS_NOTHING;
    }
    switch (lead->state) {
    case COMMIT_ELECTING:
    case COMMIT_ACCEPTING:
        if (!lead->is_forced && commit_forget_needs_force(c)) {
            begin_election(c, now_ms);
        } else if (now_ms >= lead->repeat_ms) {
            repeat(c, now_ms);
        }
        break;
    case COMMIT_FOLLOWING:
    case COMMIT_LEADING:
        if (is_busy(c) && now_ms >= lead->begin_ms) {
            begin_epoch(c, now_ms);
        }
        break;
    case COMMIT_CUTTING:
        if (now_ms >= lead->deadline_ms) {
            (void)commit_blocked_find_silent(c, now_ms, true);
            cancel(c, now_ms, RETRY_MS);
        } else if (now_ms >= lead->repeat_ms) {
            repeat_cut(c, now_ms);
        }
        break;
    }
}

static uint64_t next_step_ms(const struct commit *c)
{
    switch (c->lead.state) {
    case COMMIT_FOLLOWING:
        break;
    case COMMIT_ELECTING:
    case COMMIT_ACCEPTING:
        return c->lead.repeat_ms;
    case COMMIT_LEADING:
        return is_busy(c) ? c->lead.begin_ms : UINT64_MAX;
    case COMMIT_CUTTING:
        return c->lead.repeat_ms < c->lead.deadline_ms ? c->lead.repeat_ms : c->lead.deadline_ms;
    }
    return UINT64_MAX;
}

uint64_t commit_lead_deadline_ms(const struct commit *c)
{
    uint64_t step_ms = next_step_ms(c);

    return c->watch_ms < step_ms ? c->watch_ms : step_ms;
}
