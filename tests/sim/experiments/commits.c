/* Committing stages (P14): sources, sinks, nodes, hosts, connections and disks fail at
 * random. The simulator checks each file and outcome meanwhile. */
#include "tests/sim/commits/commits.h"
#include "tests/sim/experiments/experiment.h"

enum {
    ALIGN_MS = 3000,
    STORE_US = 20000,
};

static void run(struct trial *t, uint32_t expect)
{
    struct node_options settings = commits_settings(expect, ALIGN_MS);
    struct commits c;
    struct world *w = trial_settled(
            t, &(struct world_options){.link = {.delay_us = 200,
                                               .jitter_us = 300,
                                               .loss = trial_row(t)->loss},
                       .has_disk = true,
                       .store_us = STORE_US,
                       .like = &settings});

    commits_begin(&c, w);
    commits_run(&c, trial_row(t)->ms);
    commits_end(&c);
    trial_heal(t, w);
    recvs_check_end(&c.all);
    world_free(w);
    recvs_close(&c.all);
}

static void run_with_majority(struct trial *t)
{
    run(t, (uint32_t)trial_row(t)->nodes);
}

static void run_with_keeper(struct trial *t)
{
    run(t, 0);
}

static const struct experiment_row rows[] = {
        {"20 s of faults", 3, 0, 20000, 0, 20, false},
        {"20 s of faults", 5, 0.1, 20000, 0, 20, false},
        {"a minute of faults", 7, 0, 60000, 0, 10, false},
};

const struct experiment commit_experiments[] = {
        {.name = "files",
                .promise = "P14",
                .claim = "with `expect`, each record of a stage with "
                         "--commit-to is in one file, in order",
                .run = run_with_majority,
                EXPERIMENT_ROWS(rows)},
        {.name = "files-keeper",
                .promise = "P14",
                .claim = "without `expect` too, but the nodes wait for a "
                         "leader that is lost",
                .run = run_with_keeper,
                EXPERIMENT_ROWS(rows)},
        {.name = NULL},
};
