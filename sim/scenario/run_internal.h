/* State of a run, shared by its observers. */
#pragma once

#include "sim/internal.h"
#include "sim/scenario/run.h"

enum {
    RUN_NODES_BYTES = 96, /* Room for the text of a set of nodes. */
};

struct run_node {
    uint64_t active_ms; /* When it became active, or 0 if it is not active. */
    uint64_t returns_ms; /* When churn will restart it, or 0. */
    uint64_t leader; /* The leader that it follows. */
    uint64_t history_us; /* The time of the latest processed entry of its checkpoint history. */
    uint64_t died_ms; /* When it died, or 0 once all nodes have noticed. */
    bool has_left; /* It left gracefully, so declaring it dead is not reported. */
    uint64_t interrupted_ms; /* The latest time that it was down or paused. */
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
    struct run_declared *declared; /* Indexed by the number of the dead node. */
    uint64_t declared_ms; /* The time of the latest unreported declaration, or 0. */
    size_t false_deaths; /* The false declarations that have been reported. */
    bool agree;
    size_t up_count; /* The number of nodes that were up at the latest observation. */
    bool have_agreed; /* The nodes have agreed on the members at least once. */
    bool have_changed; /* The members have changed since the latest observation. */
    uint64_t healed_ms; /* When the network was healed, or 0 if no recovery is being measured. */
    uint64_t leaders_ms; /* When the leaders changed, or 0 once the change has been reported. */
    char leaders[SCENARIO_TEXT_BYTES]; /* The latest report. */
};

struct run_checkpoints {
    size_t commits;
    /* Time of the latest commit, or else of the first agreement on the members, or else 0. */
    uint64_t commit_ms;
    uint64_t worst_ms;
    size_t aborted; /* The checkpoints aborted since the latest commit. */
    char reason[SCENARIO_TEXT_BYTES]; /* The reason for the latest reported abort. */
};

/* The writes of one node, across all its KV entries. */
struct run_writes {
    uint64_t *times_ms;
    size_t count;
    uint64_t due; /* The writes that were due so far. */
};

struct run_keys {
    /* Indexed by node number, or NULL if the scenario writes no KV entries. */
    struct run_writes *writes;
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
    const struct world_program *running; /* NULL while the program waits for its next start. */
    uint64_t life; /* Its node's `life` when the program started. */
    uint64_t next_ms; /* The earliest time at which it may restart. */
};

/* Sources of a stage that failed recently. */
struct run_failures {
    struct scenario_nodes nodes;
    size_t count;
    uint64_t lost;
    uint64_t last_ms;
    char text[SCENARIO_TEXT_BYTES]; /* The message of the first failure. */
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
    const struct scenario *scenario;
    FILE *out; /* Receives the result. */
    struct world *world;
    uint64_t nodes_count;
    struct run_node *nodes; /* Indexed by node number. */
    uint64_t event_ms; /* The time of the latest event. */
    const struct scenario_event *churn; /* The latest churn event, or NULL. */
    uint64_t up_ms; /* The total uptime of all nodes. */
    struct run_members members;
    struct run_checkpoints checkpoints;
    struct run_keys keys;
    struct run_records records;
};

static inline uint64_t run_now_ms(const struct run *r)
{
    return world_now_ms(r->world);
}

/* Returns true if three gossip intervals have passed since `since_ms`. Such a pause ends a group of
 * related reports. */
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
/* Formats a set of nodes, as in "node 3" or "nodes 1-6,9", and returns `text`. */
const char *run_nodes_text(const struct scenario_nodes *nodes, char text[static RUN_NODES_BYTES]);

/* An observer has up to three entry points: _on_gossip handles a gossip event, _observe runs every
 * 20 ms, and _end runs at the end of the scenario. */

/* --- observers.c: members, leaders and checkpoints --- */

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
