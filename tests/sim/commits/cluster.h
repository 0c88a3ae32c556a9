/* The fixture of tests with exactly-once stages: nodes with disks, whose sinks, files and epochs
 * are checked throughout (recv.h). */
#pragma once

#include "commit/state/leadership.h"
#include "tests/cmocka.h"
#include "tests/sim/commits/commits.h"
#include "tests/sim/expect.h"

struct cluster {
    /* The test sets these before it creates the cluster. */
    struct node_options settings;
    struct world *w;
    struct recvs all;
    /* The sinks to which a test refers later. */
    struct world_recv *workers[2];
};

/* Creates nodes that have not started yet. The network is quick unless `options` has a link. */
static inline void cluster_create(struct cluster *c, struct world_options options)
{
    if (options.link.delay_us == 0) {
        options.link = (struct world_link){.delay_us = 200, .jitter_us = 300};
    }
    options.has_disk = true;
    options.node_template = &c->settings;
    c->w = world_open(&options);
    recvs_open(&c->all, c->w);
}

/* Creates the nodes, and runs until they agree on their members. */
static inline void cluster_open(struct cluster *c, struct world_options options)
{
    cluster_create(c, options);
    assert_true(world_within(c->w, world_agrees, 0, 10000));
}

static inline void cluster_close(struct cluster *c)
{
    if (c->w != NULL) {
        world_free(c->w);
        recvs_close(&c->all);
    }
    c->w = NULL;
}

/* Gives the sinks time to publish their files, checks those files, and closes the cluster. */
static inline void cluster_finish(struct cluster *c, uint64_t ms)
{
    world_run(c->w, ms);
    recvs_check_end(&c->all);
    cluster_close(c);
}

static inline int cluster_set_up(void **state)
{
    *state = xcalloc(1, sizeof(struct cluster));
    return 0;
}

static inline int cluster_tear_down(void **state)
{
    cluster_close(*state);
    free(*state);
    return 0;
}

static inline const struct commit *commit_at(struct world *w, uint64_t node)
{
    return &world_node(w, node)->commit;
}

static inline uint64_t epoch_at(struct world *w, uint64_t node)
{
    return commit_head(commit_at(w, node));
}

static inline uint64_t leader_at(struct world *w, uint64_t node)
{
    return commit_leadership_find_leader(commit_at(w, node));
}
