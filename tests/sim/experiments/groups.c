/* Groups under random faults (P18). The sample is the longest time that a node of the trial has needed
 * to report a crashed member. */
#include "tests/sim/experiments/experiment.h"
#include "tests/sim/groups/faults.h"

enum {
    FAULTS = 5,
};

static void run_groups(struct trial *t)
{
    struct group_faults f;
    struct world_options options = group_faults_choose(&f, trial_chance(t), trial_row(t)->nodes);

    group_faults_run(&f, trial_world(t, &options), FAULTS);
    trial_measure(t, (double)f.crash_report_ms);
    for (size_t i = 0; i < GROUP_EVENTS; i++) {
        trial_count(t, i, f.counts[i]);
    }
}

static const struct experiment_row rows[] = {
        {"or fewer nodes, 5 faults", 8, 0, 0, GROUP_CRASH_MS, 30, false},
};

const struct experiment group_experiments[] = {
        {.name = "groups",
                .promise = "P18",
                .claim = "each record of a group arrives once and between the right barriers, "
                         "and all members learn of a loss in time",
                .unit = "ms",
                .share = 1,
                .run = run_groups,
                .events = group_event_names,
                .events_count = GROUP_EVENTS,
                EXPERIMENT_ROWS(rows)},
        {.name = NULL},
};
