/* Scenario files: the input of `weft sim`, whose format is described in
 * docs/internals/simulation.md.
 *
 *     scenario_read(&s, &conf, "racks.ini", NULL, &report);
 *     scenario_apply_flags(&s, sets, sets_count);
 *
 * A scenario is an INI file with the syntax of weft.ini. A name must be defined above the lines
 * that use it. `conf` holds the settings of the operator, or the defaults. The scenario overrides
 * these, and the flags (`section.key=value`) override the scenario. Settings that have no effect in
 * a simulation are reset to their defaults. All errors go to the report as `FILE:LINE: message`. */
#pragma once

#include "conf/conf.h"
#include "conf/ini.h"
#include "sim/world.h"

enum {
    SCENARIO_NODES_MAX = 1024,
    SCENARIO_NAME_BYTES = 33, /* The size of a group's name. */
    SCENARIO_GROUPS_MAX = 65, /* This includes the predefined group `all`. */
    SCENARIO_STAGES_MAX = 16,
    SCENARIO_EVENTS_MAX = 512,
    SCENARIO_RUNS_MAX = 10000,
    SCENARIO_WRITES_MAX = 4000000, /* The limit on writes of KV entries in one run. */
    SCENARIO_RECORDS_MAX = 4000000, /* The limit on the records of all sources in one run. */
    SCENARIO_LINK_PROPERTIES = 12, /* The number of properties of a link. */
};

/* A set of nodes, by number. */
struct scenario_nodes {
    bool has[SCENARIO_NODES_MAX + 1];
};

struct scenario_group {
    char name[SCENARIO_NAME_BYTES];
    struct scenario_nodes nodes;
};

struct scenario_stage {
    char name[WORLD_STAGE_BYTES];
    struct scenario_nodes sources;
    struct scenario_nodes sinks;
    uint64_t pace_us; /* The time between two records of a source. */
    uint64_t record_bytes;
};

enum scenario_verb {
    /* Events that apply to links. */
    SCENARIO_CUT,
    SCENARIO_JOIN,
    SCENARIO_CHANGE, /* Changes properties of the links. */
    SCENARIO_RESET,
    /* Events that apply to nodes. */
    SCENARIO_FAULT,
    SCENARIO_RESTART,
    SCENARIO_REPLACE,
    SCENARIO_CLOCK,
    SCENARIO_CHURN,
    SCENARIO_BARRIER,
};

/* An event of the scenario. A [link] section is stored as a SCENARIO_CHANGE at time 0. */
struct scenario_event {
    unsigned line;
    uint64_t at_ms;
    enum scenario_verb verb;
    enum world_fault fault; /* The fault that SCENARIO_FAULT applies. */
    /* The event's text without its time. It is empty for a section. */
    char text[CONF_LINE_MAX + 1];
    struct scenario_nodes nodes;
    /* An event for links applies between `nodes` and `others`. */
    struct scenario_nodes others;
    bool is_one_way;
    struct world_link link;
    unsigned lines
            /* The line that set each link property, or 0 if it is unchanged. */
            [SCENARIO_LINK_PROPERTIES];
    int64_t clock_ms; /* The clock step of SCENARIO_CLOCK. */
    double share; /* The rate of SCENARIO_CHURN, in deaths per minute and node. */
    uint64_t for_ms; /* How long SCENARIO_CHURN lasts. */
};

/* The scalar settings. SCENARIO_KEYS and later ones belong to [load], the others to [scenario]. */
enum scenario_scalar {
    SCENARIO_NODES,
    SCENARIO_DURATION,
    SCENARIO_RUNS,
    SCENARIO_SEED,
    SCENARIO_DATA_DIR,
    SCENARIO_KEYS,
    SCENARIO_VALUE,
    SCENARIO_EVERY,
    SCENARIO_SCALARS,
};

struct scenario {
    uint64_t nodes;
    uint64_t duration_ms;
    uint64_t runs;
    uint64_t seed; /* Valid only if lines[SCENARIO_SEED] is not 0. */
    int has_disk; /* Nodes have a data_dir. The parser of settings stores yes or no as an int. */
    bool shows_nodes; /* A run prints the nodes' state at its end. */
    uint64_t keys; /* The number of KV entries that each node writes. */
    uint64_t value_bytes;
    uint64_t every_ms; /* The interval between two writes of the same entry. */
    /* The line that set each scalar, or 0 if it has its default. */
    unsigned lines[SCENARIO_SCALARS];

    struct scenario_group groups[SCENARIO_GROUPS_MAX];
    size_t groups_count;
    struct scenario_stage stages[SCENARIO_STAGES_MAX];
    size_t stages_count;
    struct scenario_event events[SCENARIO_EVENTS_MAX];
    size_t events_count;

    struct conf *conf; /* The nodes' settings; `conf->file` is the scenario's file. */

    /* These fields are only used while the file is being read. */
    struct conf_report *report;
    size_t section;
};

/* Parses a scenario from `text`, or reads `file` if `text` is NULL. Then call scenario_apply_flags,
 * which applies the --set flags and checks the resulting settings. */
void scenario_read(struct scenario *s, struct conf *conf, const char *file,
        const struct bytes *text, struct conf_report *report);
void scenario_apply_flags(const struct scenario *s, const char *const sets[], size_t sets_count);

/* Parses a list of numbers, ranges and groups, as in 1-6,rack-b. */
int scenario_parse_nodes(const struct scenario *s, const char *text, struct scenario_nodes *nodes,
        struct error *err);
size_t scenario_count_nodes(const struct scenario_nodes *nodes);

/* Returns true if the event applies to the link from one node to the other. */
bool scenario_affects_link(const struct scenario_event *event, uint64_t from, uint64_t to);
/* Copies the link properties that the event sets into `link`. */
void scenario_apply(const struct scenario_event *event, struct world_link *link);
