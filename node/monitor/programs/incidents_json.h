/* Incidents: recent crashes, lost messages and failed runs of groups, as a replicated table.
 *
 * The node of a crashed peer often leaves, and gossip forgets it when another takes its address.
 * Every node therefore merges the others' tables into its own, and publishes the rows of the stages
 * that it uses in NODE_INCIDENTS_KEY. The later version of a row wins, and versions with the same
 * time are merged. A row expires NODE_INCIDENT_MS after its latest change, and a full table drops
 * its oldest row. Times are Unix times, so clocks that differ show an incident for longer or
 * shorter. crash_detector_json.h decides what is a crash, and
 * docs/internals/queries.md specifies the entry.
 *
 * The failed runs of a group count as crashes in a single row, whose `origin`, `node` and
 * `first_generation` are 0. crash_rules.h decides which crashes are a fault. */
#pragma once

#include "api/request.h"
#include "node/core/state/state.h"

enum {
    NODE_INCIDENTS_MAX = 128,
    NODE_INCIDENTS_ENTRY_BYTES = 4096,
    NODE_INCIDENT_MS = 15 * 60 * 1000,
    NODE_INCIDENT_NAME_BYTES = 65, /* A longer name is left out. */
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

struct node_incident {
    /* The first five fields identify the row. */
    uint64_t origin; /* The reporting node, or 0 if other nodes have seen `node` die. */
    /* Identifies the node's process, and is the Unix time of its start. JSON calls it "run". */
    uint64_t first_generation;
    char stage[SHUFFLE_STAGE_MAX + 1]; /* Empty for a program that has opened no stage. */
    uint64_t node; /* The receiver of the lost messages, or the node of a crash. */
    enum node_incident_kind kind;
    char name[NODE_INCIDENT_NAME_BYTES]; /* The name of `node`, which may be empty. */
    uint64_t count; /* The number of crashes or lost messages. It is 0 in a withdrawn row. */
    uint64_t settled; /* So many of the crashes belong to a series that is over. */
    uint64_t unix_ms;
    uint64_t joined_ms; /* When the first of the crashed peers joined, or 0 if that is unknown. */

    /* The remaining fields describe the latest crash, and are 0 until they are known. */
    uint64_t exit_code;
    uint64_t signal;
    uint64_t successor; /* The node with the same id or name on which the program ran again. */
    enum node_crash_state state;
    bool is_planned; /* A launcher has stopped the program, or has seen it exit with 0. */
};

/* `on_crash` is called for each new crash, and again when its code or signal becomes known. */
void node_incidents_init(struct node *n, node_crash_listener *on_crash);

/* Follows a step of the wall clock, and dates this node's own rows again after a step forward.
 * The process calls this after node_clock_advanced, and before a tick. */
void node_incidents_set_clock(struct node *n, uint64_t unix_ms);

/* Merges the table of another node. Call this whenever its NODE_INCIDENTS_KEY changes. */
void node_merge_incidents(struct node *n, const struct gossip_member *m);

/* Adds the new local losses, and updates NODE_INCIDENTS_KEY. */
void node_publish_incidents(struct node *n);

void node_expire_incidents(struct node *n);

/* Adds crashes of a local run. With a count of 0, it only adds the code or signal to the latest
 * crash. Here and below, `began_ms` and `ended_ms` are in the node's own time. */
void node_add_crashes(struct node *n, const char *stage, uint64_t began_ms, uint64_t count,
        const struct request_end *end);

/* Counts the failed run of a group, unless another member's node has already done so. */
void node_add_group_failure(struct node *n, struct bytes name, uint64_t began_ms);

/* Adds the death of another node, unless a different witness has already reported it. */
void node_add_remote_crash(struct node *n, const struct node_incident *crash);

/* Fills in the names of a new row. Returns false if the stage is invalid. */
bool node_incident_set_names(struct node_incident *row, struct bytes stage, struct bytes name);

/* These return the Unix time of a time of the node, and the present Unix time. */
uint64_t node_to_unix_ms(const struct node *n, uint64_t node_ms);
uint64_t node_incidents_now_ms(const struct node *n);

uint64_t node_incident_age_ms(const struct node *n, const struct node_incident *incident);

/* True if the row counts crashes of a peer of the stage, and has not been withdrawn. */
bool node_is_peer_crash(const struct node_incident *row, const char *stage);

/* True if both rows count crashes in the same stage, under the same node name or id. */
bool node_are_repeated_crashes(const struct node_incident *a, const struct node_incident *b);

/* Returns the row of the group, or NULL. */
struct node_incident *node_find_group_incident(struct node *n, struct bytes name);

/* Returns the newest crash in the same stage under the same node name or id, which may be the row
 * itself. A container can return with a new id, but keeps its name. */
const struct node_incident *node_latest_crash(
        const struct node *n, const struct node_incident *crash);
