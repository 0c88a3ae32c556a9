/* State of a run, shared by its observers. */
#pragma once

#include "node/sim/internal.h"
#include "node/sim/scenario/run.h"

enum {
    RUN_NODES_BYTES = 96, /* room for the text of a set of nodes */
};

struct run_node {
    uint64_t active_ms; /* when it became active; 0: it is not active */
    uint64_t returns_ms; /* when churn restarts it; 0: never */
    uint64_t leader; /* the leader that it follows */
    uint64_t history_us; /* time of the latest processed entry of its checkpoint history */
    uint64_t died_ms; /* when it died; 0 once all nodes have noticed */
    bool has_left; /* it left gracefully, so declaring it dead is not reported */
    uint64_t interrupted_ms; /* the latest time that it was down or paused */
};

struct run_declaration {
    uint64_t at_ms;
    uint64_t by;
};

/* The nodes that declared one node dead, recently. */
struct run_declared {
    struct scenario_nodes by;
    struct run_declaration first;
    struct run_declaration last;
};

struct run_members {
    struct run_declared *declared; /* by number of the dead node */
    uint64_t declared_ms; /* time of the latest unreported declaration; 0: none */
    size_t false_deaths; /* false declarations that have been reported */
    bool agree;
    bool have_agreed; /* at least once */
    bool have_changed; /* the members have changed since the latest observation */
    uint64_t healed_ms; /* when the network was healed; 0: there is nothing to measure */
    uint64_t leaders_ms; /* when the leaders changed; 0: the change has been reported */
    char leaders[SCENARIO_TEXT_BYTES]; /* the latest report */
};

struct run_checkpoints {
    size_t commits;
    /* Time of the latest commit, or else of the first agreement on the members, or else 0. */
    uint64_t commit_ms;
    uint64_t worst_ms;
    size_t aborted; /* checkpoints aborted since the latest commit */
    char reason[SCENARIO_TEXT_BYTES]; /* the reason for the latest reported abort */
};

/* The writes of one node, across all its KV entries. */
struct run_writes {
    uint64_t *times_ms;
    size_t count;
    uint64_t due; /* writes that were due so far */
};

struct run_keys {
    struct run_writes *writes; /* by node number; NULL if the scenario writes no KV entries */
    /* For each pair of observer and owner, the number of the latest write that the observer has
     * seen. */
    uint32_t *seen;
    char *value;
    uint64_t worst_ms;
    uint64_t worst_node;
    uint64_t worst_owner;
    uint64_t worst_at_ms;
};

struct run_program {
    const struct scenario_stage *stage;
    uint64_t node;
    bool is_sink;
    bool is_running;
    size_t program;
    uint64_t life; /* its node's `life` when the program started */
    uint64_t next_ms; /* earliest restart */
};

/* Sources of a stage that failed recently. */
struct run_failures {
    struct scenario_nodes nodes;
    size_t count;
    uint64_t lost;
    uint64_t last_ms;
    char text[SCENARIO_TEXT_BYTES]; /* the message of the first failure */
};

struct run_records {
    struct run_program *programs;
    size_t programs_count;
    struct run_failures failures[SCENARIO_STAGES_MAX];
    uint64_t confirmed;
    uint64_t lost;
    uint64_t unreported;
};

struct run {
    const struct world_options *options;
    const struct scenario *scenario;
    FILE *out; /* receives the result */
    struct world *world;
    uint64_t nodes_count;
    struct run_node *nodes; /* by number */
    uint64_t event_ms; /* time of the latest event */
    const struct scenario_event *churn; /* NULL: none */
    uint64_t up_ms; /* total uptime of all nodes */
    struct run_members members;
    struct run_checkpoints checkpoints;
    struct run_keys keys;
    struct run_records records;
};

static inline uint64_t run_now_ms(const struct run *r)
{
    return world_now_ms(r->world);
}

/* A group of related reports ends after three gossip intervals without another. */
static inline bool run_is_quiet(const struct run *r, uint64_t since_ms)
{
    return run_now_ms(r) >= since_ms + 3 * r->world->interval_ms;
}

static inline bool run_is_running(const struct run *r, uint64_t node)
{
    return r->world->nodes[node]->is_up && !r->world->nodes[node]->is_paused;
}

/* --- result.c --- */

void run_add_sample(struct run *r, enum scenario_measure measure, uint64_t value);
void run_report(struct run *r, uint64_t at_ms, const char *kind, const char *format, ...)
        __attribute__((format(printf, 4, 5)));
/* "node 3" or "nodes 1-6,9". Returns `text`. */
const char *run_nodes_text(const struct scenario_nodes *nodes, char text[static RUN_NODES_BYTES]);

/* Each observer has functions for an event of gossip, for every 20 ms, and for the end of
 * the scenario. */

/* --- members.c: members, leaders and checkpoints --- */

void run_members_on_gossip(struct run *r, uint64_t node, const struct gossip_action *event);
void run_members_observe(struct run *r);
void run_members_end(struct run *r);
/* Called when links have been cut. */
void run_members_cut(struct run *r);
void run_checkpoints_observe(struct run *r);
void run_checkpoints_end(struct run *r);

/* --- load.c: KV entries and records --- */

void run_load_open(struct run *r);
void run_load_close(struct run *r);
void run_load_on_gossip(struct run *r, uint64_t node, const struct gossip_action *event);
void run_load_observe(struct run *r);
/* Ends all sources and counts their records. */
void run_load_end(struct run *r);
/* Called when a node has been restarted. */
void run_load_restarted(struct run *r, uint64_t node);
