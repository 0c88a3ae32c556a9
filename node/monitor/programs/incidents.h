/* Incidents: recent crashes, lost messages and failed runs of groups, as a replicated table.
 *
 * The node of a crashed peer often leaves, and gossip forgets it when another takes its address.
 * Every node therefore merges the others' tables into its own, and publishes the rows of the stages
 * that it uses in NODE_INCIDENTS_KEY. The later version of a row wins, and versions with the same
 * time are merged. A row expires NODE_INCIDENT_MS after its latest change, and a full table drops
 * its oldest row. Times are Unix times, so clocks that differ show an incident for longer or
 * shorter. crash_detector_json.h decides what is a crash.
 *
 * A crash is *open* until another peer joins its stage, or the surviving peers prove that they can
 * do without the crashed one. Three crashes in succession are a *loop*, whatever their nodes are
 * called, until a later run succeeds. The failed runs of a group count as crashes in a single row,
 * whose `origin`, `run` and `node` are 0. */
#pragma once

#include "api/request.h"
#include "node/core/state/state.h"

enum {
    NODE_GOOD_RUN_MS = 60000, /* A run of this length ends a crash loop. */
    NODE_INCIDENTS_MAX = 128,
    NODE_INCIDENT_MS = 15 * 60 * 1000,
    NODE_INCIDENT_NAME_BYTES = 65, /* A longer name is left out. */
};

struct node_incident {
    /* The first six fields identify the row. */
    uint64_t origin; /* The reporting node, or 0 if other nodes have seen `node` die. */
    uint64_t run; /* The first generation of the node's process, which is the time of its start. */
    char stage[SHUFFLE_STAGE_MAX + 1]; /* Empty for a program that has opened no stage. */
    uint64_t node; /* The receiver of the lost messages, or the node of a crash. */
    bool is_crash;
    bool is_group; /* `stage` is the name of a group, and `is_crash` is set. */
    char name[NODE_INCIDENT_NAME_BYTES]; /* The name of `node`, which may be empty. */
    uint64_t count; /* The number of crashes or lost messages. It is 0 in a withdrawn row. */
    uint64_t unix_ms;
    uint64_t joined_ms; /* When the first of the crashed peers joined, or 0 if that is unknown. */

    /* The remaining fields describe the latest crash, and are 0 until they are known. */
    uint64_t exit_code;
    uint64_t signal;
    uint64_t successor; /* The node with the same id or name on which the program ran again. */
    bool is_closed;
    bool is_planned; /* A launcher has stopped the program, or has seen it exit with 0. */
    bool is_repaired; /* A later run has lasted for a minute, or has ended well. */
};

/* `on_crash` is called for each new crash, and again when its code or signal becomes known. */
void node_incidents_init(struct node *n, node_crash_listener *on_crash);

/* Adds the row, or merges it with the version that the table already contains. */
void node_store_incident(struct node *n, const struct node_incident *row);

void node_expire_incidents(struct node *n);

/* Adds the messages that the local peer of the stage has lost since the previous call. */
void node_collect_losses(struct node *n, struct shuffle_stage *stage);

/* Adds crashes of a local run. With a count of 0, it only adds the code or signal to the latest
 * crash. Here and below, `began_ms` and `ended_ms` are in the node's own time. */
void node_add_crashes(struct node *n, const char *stage, uint64_t began_ms, uint64_t count,
        const struct request_end *end);

/* Counts the failed run of a group, unless another member's node has already done so. */
void node_add_group_failure(struct node *n, struct bytes name, uint64_t began_ms);

/* Adds the death of another node, unless a different witness has already reported it. */
void node_add_remote_crash(struct node *n, const struct node_incident *crash);

/* These close the crashes that precede a local run. A good run can also repair them. */
void node_note_later_run(struct node *n, const char *stage, uint64_t began_ms, bool is_good);
void node_note_group_run(struct node *n, struct bytes name, uint64_t began_ms, bool is_good);

/* Closes the crashes that the local peer had survived when it ended well. */
void node_note_good_end(struct node *n, const char *stage, uint64_t ended_ms);

/* Closes the latest crash of the local peer, and marks it as planned. */
void node_note_planned_end(struct node *n, const char *stage);

/* Closes the crashes of the stage's peers that are at least `age_ms` old. */
void node_close_crashes(struct node *n, const char *stage, uint64_t age_ms);

/* Fills in the names of a new row. Returns false if the stage is invalid. */
bool node_incident_set_names(struct node_incident *row, struct bytes stage, struct bytes name);

/* Returns the present Unix time. */
uint64_t node_incidents_now_ms(const struct node *n);

uint64_t node_incident_age_ms(const struct node *n, const struct node_incident *incident);

/* Returns the newest crash in the same stage under the same node name or id, which may be the row
 * itself. A container can return with a new id, but keeps its name. */
const struct node_incident *node_latest_crash(
        const struct node *n, const struct node_incident *crash);

/* True if this row of the table ends a series of at least three crashes, and is not repaired. */
bool node_is_crash_loop(const struct node *n, const struct node_incident *crash);

/* True if the crash has stayed open for ten seconds. */
bool node_is_open_crash(const struct node *n, const struct node_incident *crash);

/* True if the row belongs to a group whose latest failure is open, or ends a loop. */
bool node_is_failing_group(const struct node *n, const struct node_incident *row);

struct node_crash_total {
    uint64_t crashes;
    bool is_loop;
};

/* Adds up the rows whose node_latest_crash is `latest`. For any other row, the total is 0. */
struct node_crash_total node_sum_crashes(const struct node *n, const struct node_incident *latest);

void node_incidents_close(struct node *n);
