/* Incidents: the recent crashes of peers and their lost messages, as a replicated table.
 *
 * The node of a crashed peer often leaves, and gossip forgets it when another takes its address.
 * Every node therefore merges the others' tables into its own, and publishes the rows of the stages
 * that it uses in NODE_INCIDENTS_KEY. Only the origin of a row changes it, and the later version
 * wins. A row expires NODE_INCIDENT_MS after its latest change, and a full table drops its oldest
 * row. Times are Unix times, so clocks that differ show an incident for longer or shorter. */
#pragma once

#include "node/core/state/state.h"

enum {
    NODE_INCIDENTS_MAX = 128,
    NODE_INCIDENTS_ENTRY_BYTES = 4096,
    NODE_INCIDENT_MS = 15 * 60 * 1000,
    NODE_INCIDENT_NAME_BYTES = 65, /* A longer name is left out. */
};

struct node_incident {
    /* The first five fields identify the row. */
    uint64_t origin; /* The node whose peer has crashed, or has sent the lost messages. */
    uint64_t run; /* Tells the runs of that node apart. */
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t node; /* The receiver of the lost messages, or the origin of a crash. */
    bool is_crash;
    char name[NODE_INCIDENT_NAME_BYTES]; /* The name of `node`, which may be empty. */
    uint64_t count; /* The number of crashes or lost messages. */
    uint64_t unix_ms;
};

/* Adds the new local incidents, and updates NODE_INCIDENTS_KEY. */
void node_publish_incidents(struct node *n);

/* Call this on every tick. Once a second, it merges, expires and publishes the rows. */
void node_check_incidents(struct node *n);

uint64_t node_incident_age_ms(const struct node *n, const struct node_incident *incident);

/* True if both rows are crashes in one stage, on nodes with the same name or id. A container
 * returns with a new id, but keeps its name. */
bool node_incidents_are_repeated(const struct node_incident *a, const struct node_incident *b);

/* Returns the newest row that repeats this crash, which may be the row itself. */
const struct node_incident *node_latest_crash(
        const struct node *n, const struct node_incident *crash);

void node_incidents_close(struct node *n);
