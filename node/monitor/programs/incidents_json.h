/* Replication of the table of incidents (incidents.h), as a JSON array in NODE_INCIDENTS_KEY.
 * docs/internals/queries.md specifies its fields. */
#pragma once

#include "node/monitor/programs/incidents.h"

enum {
    NODE_INCIDENTS_ENTRY_BYTES = 4096,
};

/* Merges the table of another node. Call this whenever its NODE_INCIDENTS_KEY changes. */
void node_merge_incidents(struct node *n, const struct gossip_member *m);

/* Adds the new local losses, and updates NODE_INCIDENTS_KEY. */
void node_publish_incidents(struct node *n);
