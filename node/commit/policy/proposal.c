#include "node/commit/policy/proposal.h"

#include <assert.h>
#include <stdlib.h>

#include "base/deadline.h"
#include "base/macros.h"
#include "node/commit/policy/blocked.h"
#include "node/commit/policy/keeper.h"
#include "node/commit/policy/name_plan.h"
#include "node/commit/policy/partition_plan.h"
#include "node/commit/policy/placement_plan.h"
#include "node/commit/policy/voters.h"
#include "node/commit/state/participants.h"
#include "node/commit/state/stages.h"
#include "node/commit/state/state.h"

enum {
    REST_FACTOR = 4,
    /* A stage counts as much quicker if the slow stage needs QUICKER_FACTOR times as long, plus
     * NOISE_MS, which covers the scheduling delays of a busy machine. */
    QUICKER_FACTOR = 4,
    NOISE_MS = 20,
    /* A stage is active if it was requested at most this long before the slow stage's latest
     * cut, and until it has requested nothing for QUIET_MS. */
    ACTIVE_MS = 1000,
    QUIET_MS = 2000,
    THROTTLED_MS = 500, /* A sink that needs this long is throttled by its node. */
    YIELD_MS = 50,
};

/* --- fair scheduling --- */

static uint64_t typical_ms(const struct commit_stage_pace *pace)
{
    const uint64_t *ms = pace->recent_ms;

    return MAX(MIN(ms[0], ms[1]), MIN(MAX(ms[0], ms[1]), ms[2]));
}

void commit_proposal_on_written(struct commit *c, const struct epoch_written *written)
{
    for (size_t i = 0; i < written->sink_times_count; i++) {
        const struct shuffle_sink_time *time = &written->sink_times[i];
        struct commit_placement *p = commit_find_mutable_placement(c, time->stage);

        if (p != NULL) {
            p->pace.running_ms =
                    MAX(p->pace.running_ms, MIN(time->ms, c->options.align_timeout_ms));
        }
    }
}

void commit_proposal_on_decided(struct commit *c, uint64_t now_ms, const struct epoch_value *value)
{
    for (size_t i = 0; i < c->decided.placements_count; i++) {
        struct commit_placement *p = &c->decided.placements[i];

        if (!p->demand.is_resting && !commit_skips_stage(value, bytes_text(p->stage))) {
            p->pace.recent_ms[p->pace.cuts++ % COUNT_OF(p->pace.recent_ms)] = p->pace.running_ms;
            p->pace.decided_ms = now_ms;
            p->pace.rest_until_ms =
                    now_ms + REST_FACTOR * MIN(p->pace.running_ms, typical_ms(&p->pace));
            p->pace.cut_ms = now_ms - MIN(now_ms, p->pace.running_ms);
        }
    }
}

/* Returns until when a much quicker stage counts as active, or 0 if there is no such stage. */
static uint64_t quicker_stage_active_until_ms(
        const struct commit *c, const struct commit_stage_pace *slow)
{
    uint64_t until_ms = 0;

    for (size_t i = 0; typical_ms(slow) >= NOISE_MS && i < c->decided.placements_count; i++) {
        const struct commit_stage_pace *other = &c->decided.placements[i].pace;

        if (other->requested_ms != 0 && other->requested_ms + ACTIVE_MS >= slow->cut_ms &&
                QUICKER_FACTOR * typical_ms(other) + NOISE_MS <= typical_ms(slow)) {
            until_ms = MAX(until_ms, MAX(other->requested_ms, slow->decided_ms) + QUIET_MS);
        }
    }
    return until_ms;
}

/* A throttled sink blocks the cut that directly follows its commit (shuffle/cut/pace.h). Its stage
 * skips that cut, which would otherwise be aborted each time for another throttled stage. */
static uint64_t end_of_rest(const struct commit *c, const struct commit_stage_pace *pace)
{
    uint64_t active_until_ms = quicker_stage_active_until_ms(c, pace);

    if (active_until_ms != 0) {
        return MIN(pace->rest_until_ms, active_until_ms);
    }
    return typical_ms(pace) >= THROTTLED_MS ? pace->decided_ms + YIELD_MS : 0;
}

/* Sets `must_rest` of each stage for the next cut, and the agenda's `rest_ends_ms`. */
static void update_rests(struct commit *c, uint64_t now_ms)
{
    bool may_rest = c->supports_intervals &&
                    commit_participants_count(c, true) == commit_participants_count(c, false);

    c->agenda.rest_ends_ms = DEADLINE_NEVER;
    for (size_t i = 0; i < c->decided.placements_count; i++) {
        struct commit_placement *p = &c->decided.placements[i];
        uint64_t ends_ms = now_ms < p->pace.rest_until_ms ? end_of_rest(c, &p->pace) : 0;

        p->pace.must_rest = may_rest && now_ms < ends_ms;
        if (p->pace.must_rest && p->demand.is_due) {
            c->agenda.rest_ends_ms = MIN(c->agenda.rest_ends_ms, ends_ms);
        }
    }
}

/* --- reasons for an epoch --- */

static bool is_outcome_wanted(const struct commit *c)
{
    return c->agenda.wanted_epoch == commit_head(c) + 1;
}

static bool is_cut_wanted(const struct commit *c)
{
    return commit_agenda_has(c, COMMIT_DUE_CUT) || commit_agenda_has(c, COMMIT_DUE_STAGES);
}

bool commit_proposal_is_due(const struct commit *c)
{
    return is_cut_wanted(c) || commit_agenda_has(c, COMMIT_DUE_PLAN) ||
           commit_agenda_has(c, COMMIT_DUE_ROSTER) || c->requested_names.count > 0 ||
           is_outcome_wanted(c);
}

/* Plans the next placements and holders, and returns whether there is any reason for an epoch. */
static bool plan_next_epoch(struct commit *c, struct commit_plan *plan)
{
    /* Planning visits every sink, so it is omitted if nothing but records has changed. */
    if (c->agenda.due == COMMIT_DUE_STAGES && c->decided.roster.history != 0 &&
            c->lead.term_progress == COMMIT_ESTABLISHED) {
        *plan = (struct commit_plan){.has_sinks = true};
        return true;
    }
    commit_placement_plan_make(c, plan);
    plan->partitions = commit_partition_plan_make(c);
    if (plan->count > 0 || plan->partitions.count > 0 || c->lead.change != COMMIT_KEEPS_ROSTER ||
            !commit_roster_is_confirmed(c) || commit_keeper_must_change(c, plan)) {
        commit_agenda_add(c, COMMIT_DUE_PLAN);
    } else {
        commit_agenda_remove(c, COMMIT_DUE_PLAN);
    }
    return commit_agenda_has(c, COMMIT_DUE_PLAN) || is_cut_wanted(c) ||
           c->requested_names.count > 0 || is_outcome_wanted(c);
}

/* --- resting stages --- */

static bool has_due_stage(const struct commit *c)
{
    for (size_t i = 0; i < c->decided.placements_count; i++) {
        struct bytes stage = bytes_text(c->decided.placements[i].stage);

        if (c->decided.placements[i].demand.is_due && !c->decided.placements[i].pace.must_rest &&
                stage_reasons_find(&c->blocked.skipped_stages, stage) == NULL) {
            return true;
        }
    }
    return false;
}

/* Decides which stages rest during the next cut. A stage that gets a new placement must be cut. */
static void choose_resting_stages(struct commit *c, const struct commit_plan *plan)
{
    c->lead.is_cut_selective =
            c->supports_intervals && !commit_agenda_has(c, COMMIT_DUE_CUT) && plan->count == 0;
    for (size_t i = 0; i < c->decided.placements_count; i++) {
        struct commit_placement *p = &c->decided.placements[i];
        bool is_needed =
                p->demand.is_due || (!c->lead.is_cut_selective && !p->demand.has_long_interval);

        p->demand.is_resting = c->supports_intervals && (!is_needed || p->pace.must_rest);
    }
    for (size_t i = 0; i < plan->count; i++) {
        struct commit_placement *p = commit_find_mutable_placement(c, plan->placements[i].stage);

        if (p != NULL) {
            p->demand.is_resting = false;
        }
    }
}

/* Lists the blocked stages in `skipped`. A selective cut lists its own stages in `only`, so that
 * idle stages do not lengthen it, and any other cut adds the resting stages to `skipped`. Returns
 * the length of `only`. */
static size_t list_stages(const struct commit *c, struct stage_reasons *skipped,
        struct bytes only[static COMMIT_STAGES_MAX])
{
    bool lists_own_stages = c->lead.is_cut_selective && c->supports_selection;
    size_t count = 0;

    stage_reasons_set(skipped, c->blocked.skipped_stages.items, c->blocked.skipped_stages.count);
    for (size_t i = 0; i < c->decided.placements_count; i++) {
        const struct commit_placement *p = &c->decided.placements[i];

        if (lists_own_stages && !p->demand.is_resting) {
            only[count++] = bytes_text(p->stage);
        } else if (!lists_own_stages && p->demand.is_resting) {
            stage_reasons_copy(skipped, &(struct stage_reason){.stage = bytes_text(p->stage),
                                                .code = SHUFFLE_WAIT_RESTING});
        }
    }
    assert(count > 0 || !lists_own_stages);
    commit_stages_trim(c, skipped);
    return count;
}

/* --- proposals --- */

/* Returns whether the next epoch has a cut. The first epoch of a term never does. After that, if
 * placements change, the plan says whether the change needs a cut. Otherwise there is a cut if one
 * was requested and it has a stage to commit or source names to update. */
static bool must_cut(const struct commit *c, const struct commit_plan *plan)
{
    if (commit_term_is_new(c)) {
        return false;
    }
    if (plan->count > 0) {
        return plan->has_cut;
    }
    if (!commit_agenda_has(c, COMMIT_DUE_CUT)) {
        return commit_agenda_has(c, COMMIT_DUE_STAGES) && has_due_stage(c);
    }
    return commit_agenda_has(c, COMMIT_DUE_NAME_COUNTS) || commit_blocked_has_stage_to_cut(c);
}

/* Completes the value with its roster and keeper, and makes it the one to decide. Returns false if
 * it is too long. */
static bool set_value(struct commit *c, const struct commit_plan *plan, struct epoch_value value)
{
    struct commit_roster *next = &c->decided.roster;

    assert(c->lead.phase == COMMIT_PHASE_IDLE);
    if (c->lead.change != COMMIT_KEEPS_ROSTER) {
        assert(c->lead.term_progress == COMMIT_ELECTED && !value.has_cut);
        next = &c->lead.roster;
        next->epoch = value.epoch;
    }
    if (c->lead.change == COMMIT_STARTS_HISTORY) {
        next->former_history = c->decided.roster.history;
        next->history = commit_cut_id_of(&value);
    }
    commit_roster_write(next, &value.roster);
    value.keeper = commit_keeper_choose(c, plan, next);
    return commit_value_set(c, &c->lead.value, &value);
}

/* Prepares the next epoch. An epoch that grants or removes names or partitions has no cut. */
static enum commit_proposal propose(
        struct commit *c, uint64_t now_ms, const struct commit_plan *plan)
{
    struct shuffle_names names = commit_name_plan_make(c);
    bool changes_tables = names.count > 0 || plan->partitions.count > 0;
    bool has_cut = !changes_tables && must_cut(c, plan);
    bool is_useful = has_cut || commit_agenda_has(c, COMMIT_DUE_PLAN) || commit_term_is_new(c) ||
                     changes_tables || is_outcome_wanted(c);
    struct stage_reasons skipped = {.items = NULL};
    struct epoch_value value = {.term = c->lead.term,
            .epoch = commit_head(c) + 1,
            .proposer = c->options.id,
            .generation = c->options.generation,
            .attempt = c->lead.attempts + 1,
            .has_cut = has_cut,
            .placements = plan->placements,
            /* The plan is valid only for the kind of epoch that it was made for, with or without a
             * cut. If this epoch is of the other kind, the placements wait for a later one. */
            .placements_count = has_cut == plan->has_cut ? plan->count : 0,
            .names = names.items,
            .names_count = names.count,
            .partitions = plan->partitions.items,
            .partitions_count = plan->partitions.count};
    struct bytes only[COMMIT_STAGES_MAX];
    bool has_value;

    if (has_cut) {
        choose_resting_stages(c, plan);
        value.only_stages = only;
        value.only_stages_count = list_stages(c, &skipped, only);
        value.skipped_stages = skipped.items;
        value.skipped_stages_count = skipped.count;
    }
    has_value = is_useful && set_value(c, plan, value);
    stage_reasons_clear(&skipped);
    shuffle_names_clear(&names);
    if (!is_useful) {
        /* A cut was wanted, but every stage is skipped. */
        commit_agenda_remove(c, COMMIT_DUE_CUT);
        commit_agenda_remove(c, COMMIT_DUE_STAGES);
        return COMMIT_PROPOSE_NOTHING;
    }
    if (!has_value) {
        /* The value does not fit into a message. It may later, when there are fewer sinks. */
        c->lead.next_proposal_ms = now_ms + COMMIT_RETRANSMIT_MS;
        return COMMIT_PROPOSE_NOTHING;
    }
    c->lead.attempts++;
    if (c->lead.term_progress == COMMIT_ELECTED) {
        c->lead.term_progress = COMMIT_OPENING;
    }
    c->lead.change = COMMIT_KEEPS_ROSTER;
    if (has_cut) {
        return COMMIT_PROPOSE_CUT;
    }
    /* A wanted cut stays due if this epoch had to precede it. */
    if (!commit_term_is_new(c) && !changes_tables) {
        commit_agenda_remove(c, COMMIT_DUE_CUT);
    }
    return COMMIT_PROPOSE_VALUE;
}

/* Reviews the roster if that is due, and returns whether it has to change. A change needs a new
 * election, because the roster changes only in the first epoch of a term. A change that the last
 * election has chosen is proposed before the roster is reviewed again. */
static bool review_roster(struct commit *c)
{
    if (!commit_agenda_has(c, COMMIT_DUE_ROSTER) || c->lead.change != COMMIT_KEEPS_ROSTER) {
        return false;
    }
    commit_agenda_remove(c, COMMIT_DUE_ROSTER);
    return commit_voters_need_force(c) || commit_voters_are_outdated(c);
}

enum commit_proposal commit_proposal_choose(struct commit *c, uint64_t now_ms)
{
    enum commit_proposal proposal = COMMIT_PROPOSE_NOTHING;
    struct commit_plan plan;

    commit_blocked_update(c, now_ms);
    update_rests(c, now_ms);
    if (review_roster(c)) {
        return COMMIT_PROPOSE_ELECTION;
    }
    if (plan_next_epoch(c, &plan)) {
        proposal = c->lead.phase == COMMIT_PHASE_FOLLOWING ? COMMIT_PROPOSE_ELECTION
                                                           : propose(c, now_ms, &plan);
    }
    /* The requests outlast the election that they have caused. Otherwise they are now proposed, or
     * cannot be granted at present. */
    if (proposal != COMMIT_PROPOSE_ELECTION) {
        shuffle_partitions_clear(&c->requested_partitions);
    }
    shuffle_partitions_clear(&plan.partitions);
    free(plan.memory);
    return proposal;
}
