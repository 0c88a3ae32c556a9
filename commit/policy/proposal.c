#include "commit/policy/proposal.h"

#include <assert.h>
#include <stdlib.h>

#include "commit/policy/blocked.h"
#include "commit/policy/keeper.h"
#include "commit/policy/name_plan.h"
#include "commit/policy/partition_plan.h"
#include "commit/policy/placement_plan.h"
#include "commit/policy/schedule.h"
#include "commit/policy/voters.h"
#include "shuffle/exactly_once/tables/unfinished.h"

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
        return commit_agenda_has(c, COMMIT_DUE_STAGES) && commit_schedule_has_due_stage(c);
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

/* True if the stage's latest sinks belong to a counted job, even if they have crashed since. */
static bool has_counted_job(const struct commit *c, struct bytes stage)
{
    const struct commit_placement *placement = commit_find_placement(c, stage);

    for (size_t i = 0; placement != NULL && i < shuffle_wire_sinks_count(&placement->sinks); i++) {
        if ((shuffle_wire_sink_at(&placement->sinks, i).number & SHUFFLE_SINK_COUNTS_SOURCES) !=
                0) {
            return true;
        }
    }
    return false;
}

/* Adds a note for each source that begins in a job with the grant of its name, so that the job
 * waits for that source even if it is lost before its first cut. */
static void note_grants(const struct commit *c, struct shuffle_names *changes)
{
    size_t count = changes->count;

    for (size_t i = 0; i < count && changes->count < CONTROL_NAMES_MAX; i++) {
        const struct shuffle_name *name = &changes->items[i];

        if (!name->is_removed && name->node != 0 && name->ended == 0 &&
                has_counted_job(c, name->stage)) {
            const struct shuffle_source_id source = {.node = name->node,
                    .generation = name->generation,
                    .number = (uint32_t)name->number};
            char text[SHUFFLE_NOTE_NAME_BYTES];
            const struct shuffle_name note = shuffle_unfinished_note(name->stage, &source, text);

            shuffle_names_set(changes, &note);
        }
    }
}

static struct shuffle_names plan_names(struct commit *c)
{
    struct shuffle_names changes = commit_name_plan_make(c);

    note_grants(c, &changes);
    return changes;
}

/* Prepares the next epoch. An epoch that grants or removes names or partitions has no cut. */
static enum commit_proposal propose(
        struct commit *c, uint64_t now_ms, const struct commit_plan *plan)
{
    struct shuffle_names names = plan_names(c);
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

    commit_name_plan_mark_archiving(c, &value);
    if (has_cut) {
        commit_schedule_choose_resting_stages(c, plan);
        value.only_stages = only;
        value.only_stages_count = commit_schedule_list_stages(c, &skipped, only);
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

    if (commit_agenda_has(c, COMMIT_DUE_PLAN)) {
        commit_placement_plan_drop_avoided(c, now_ms);
    }
    commit_blocked_update(c, now_ms);
    commit_schedule_update_rests(c, now_ms);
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
