/* Admission of sinks by a lease: a stage that has PostgreSQL workers gives records only to workers
 * of the same tables. Those tables are the stage's *destination*.
 *
 * A node on which such a worker runs says so in gossip. Every node that sees this holds the
 * destination until NODE_DESTINATION_HOLD_MS after the last worker has gone. Meanwhile it evicts
 * its other sinks of the stage, and makes new ones wait. A waiting sink is never announced, so no
 * placement of either delivery mode can contain it. docs/internals/commits.md has the details.
 *
 * A released destination stays in the table until the stage is forgotten or gets another sink,
 * because the database may still have a backlog. The table holds NODE_REPORTS_MAX stages. When it
 * is full, a new stage replaces a released one, or else has no destination. */
#pragma once

#include "node/core/state/state.h"

#define NODE_DESTINATION_PREFIX "weft:destination:"

/* This persistent entry keeps the table across a restart. Other nodes do not read it. */
#define NODE_DESTINATIONS_KEY "weft:destinations"

enum {
    NODE_DESTINATION_HOLD_MS = 60000,
};

/* Returns the stage's destination, which may be released, or NULL. */
struct node_destination *node_find_destination(const struct node *n, struct bytes stage);

/* Returns true if the client may attach now, and otherwise explains why it must wait. The first
 * worker of a stage sets the destination, which may evict the stage's sink. */
bool node_admit_sink(struct node *n, uint32_t client, const struct shuffle_wire_attach *attach,
        struct shuffle_reason *why);

/* Renews and releases destinations. Call it on every tick. Returns true if NODE_DESTINATIONS_KEY has
 * changed. */
bool node_check_destinations(struct node *n);

/* Returns true if a destination has changed since the previous call, so that the waiting sinks
 * should try again. */
bool node_take_destinations_changed(struct node *n);

/* These functions handle a changed KV entry of another node, and a member that has become live. */
void node_destinations_read_entry(struct node *n, const struct kv_entry *entry);
void node_destinations_read_member(struct node *n, const struct gossip_member *m);

/* Releases the stage's destination, unless one of its workers is running. */
void node_forget_destination(struct node *n, struct bytes stage);

/* Fills the table from the value that an earlier run has saved. */
void node_restore_destinations(struct node *n, struct bytes saved);

void node_destinations_close(struct node *n);
