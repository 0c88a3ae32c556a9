/* The table of programs: what this node knows about how programs are, and which have crashed.
 *
 * The table has one list of rows for each kind (struct node_programs). Each kind has a bound of its
 * own, so it never evicts another kind, and one file has its rules:
 *
 *   sinks       the latest report of each local sink            sink_reports.h
 *   sources     named sources, and the errors of all sources    source_reports_json.h
 *   failures    the number of failures in each stage            sink_reports.h
 *   runs        the programs that run on other nodes            crash_detector_json.h
 *   incidents   crashes, lost messages and failed groups        incidents_json.h
 *
 * The KV entries whose names begin with `load:` are projections of these lists.
 *
 * Each row is linked to the other rows of its list, and separately to the rows of its stage in
 * that list. Both chains have the same order. An event in one stage therefore visits only the rows
 * of that stage. */
#pragma once

#include "node/core/state/state.h"

enum {
    NODE_SOURCES_MAX = 2 * CONTROL_NAMES_MAX,
    NODE_REMOTE_RUNS_MAX = 4096,
    NODE_INCIDENTS_MAX = 128,
    NODE_PROGRAM_NAME_BYTES = SHUFFLE_STAGE_MAX + 1, /* A longer name of a node is left out. */
};

enum node_incident_kind {
    NODE_INCIDENT_LOSS,
    NODE_INCIDENT_CRASH,
    NODE_INCIDENT_GROUP, /* The failed runs of the group whose name is in `stage`. */
};

/* The state of a row's latest crash, which only rises. crash_rules.h lists the transitions. */
enum node_crash_state {
    NODE_CRASH_OPEN,
    NODE_CRASH_CLOSED,
    NODE_CRASH_REPAIRED, /* A later run has lasted for a minute, or has ended well. */
};

/* How much the log knows about a crash or failure of a source. */
enum node_source_end {
    NODE_SOURCE_END_UNSEEN,
    NODE_SOURCE_END_SUSPECTED,
    NODE_SOURCE_END_LOGGED,
};

struct node_program {
    struct node_program *next;
    struct node_program *previous;
    struct node_program *next_of_stage;
    char stage[SHUFFLE_STAGE_MAX + 1]; /* Empty for a program that has opened no stage. */
    char name[NODE_PROGRAM_NAME_BYTES]; /* The name of a source, or else of `node`. May be empty. */
    uint64_t node; /* The program's node, or the receiver of lost messages. */
    /* Identifies that node's process. For a source, it is the session as in the table of names, or
     * 0 if the source holds no name. For a run or an incident, it is the Unix time of the start. */
    uint64_t generation;
    uint64_t changed_ms; /* The latest report or event. For an incident, it is a Unix time. */
    uint64_t count; /* Failures, crashes or lost messages. It is 0 in a withdrawn incident. */
    uint64_t failing_since_ms; /* When a series of errors began. */
    uint64_t error_logged_ms;
    /* The row owns these texts. The ages are those at `changed_ms`. A source has only `error`. */
    struct request_report report;
    union {
        /* A sink. */
        struct {
            uint64_t key; /* Identifies the report: a hash of its stage, whole path and worker. */
            uint32_t client; /* LOCAL_NO_CLIENT once the program has disconnected. */
            /* A hash of the error that the log last reported, or 0 after the recovery. */
            uint64_t logged_error;
            char status[NODE_REPORT_TEXT_BYTES];
        };
        /* A source. */
        struct {
            uint64_t number; /* With `node` and `generation`, it identifies the name's holder. */
            uint64_t records; /* The records that were committed when the name was granted. */
            bool is_watched; /* It has reported that it is running, and not that it has stopped. */
            uint64_t run; /* The `run` of that report. */
            uint64_t error_kept_ms; /* Until then, a running source keeps its error. */
            enum node_source_end end;
        };
        /* An incident, or a run on another node as the crash that its death would be. */
        struct {
            enum node_incident_kind kind;
            uint64_t origin; /* The reporting node, or 0 if other nodes have seen `node` die. */
            uint64_t settled; /* So many of the crashes belong to a series that is over. */
            uint64_t joined_ms; /* When the first of the crashed peers joined, or 0 if unknown. */
            /* These five fields describe the latest crash, and are 0 until they are known. */
            uint64_t exit_code;
            uint64_t signal;
            uint64_t successor; /* The node with the same id or name on which it ran again. */
            enum node_crash_state state;
            bool is_planned; /* A launcher has stopped the program, or has seen it exit with 0. */
            /* These three fields belong to a run. */
            uint64_t member_generation; /* The generation in gossip that has published the run. */
            uint64_t expiry_ms;
            uint64_t replaced_ms; /* When a new process with its id or name appeared, or 0. */
        };
    };
};

void node_programs_init(struct node *n);
void node_programs_close(struct node *n);

/* Returns the first row of the stage in this list, or NULL. */
struct node_program *node_programs_of(const struct node_program_list *list, struct bytes stage);

/* Adds and returns a copy of the row, which must own no texts yet. Returns NULL if the list is
 * full. */
struct node_program *node_programs_add(
        struct node_program_list *list, struct bytes stage, const struct node_program *row);

/* Removes and frees a row. */
void node_programs_drop(struct node_program_list *list, struct node_program *row);

/* The rule of a kind for whether a row is still needed. It may update the row. */
typedef bool node_program_rule(struct node *n, struct node_program *row);

/* Drops the rows that are no longer current, beginning with the last one. */
void node_programs_expire(
        struct node *n, struct node_program_list *list, node_program_rule *is_current);

/* Replace the row's report or error with a copy. The new value may borrow from the old one. */
void node_program_set_report(struct node_program *row, struct request_report report);
void node_program_set_error(struct node_program *row, const char *error);
