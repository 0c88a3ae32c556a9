/* Admission control for sinks: a stage that has PostgreSQL workers gives records only to workers of
 * the same tables. Those tables are the stage's *destination*.
 *
 *              a worker starts                       new tables at the same location, while no
 *   released ─────────────────► held ──► held        worker of the former tables runs
 *       ▲                        │
 *       └────────────────────────┘ `weft forget stage`, or the stage is completely unused
 *
 * The location follows the running workers, for example after a failover. A destination that has
 * kept out a sink of another kind or location is *contested*, and never counts as unused.
 *
 * Every node stores and gossips the destination (destination_entries.h). Each release, move or
 * replacement raises its generation, and the higher generation wins. While a destination is held,
 * a node evicts its other sinks of the stage, and makes new ones wait. A waiting sink is never
 * announced, so no placement of either delivery mode can contain it. docs/internals/commits.md has
 * the details.
 *
 * The table holds NODE_REPORTS_MAX stages. When it is full, a new stage replaces a released one, or
 * else has no destination. */
#pragma once

#include "node/admission/destination_entries.h"

/* Returns the stage's destination, or NULL. A released destination is returned until the stage is
 * forgotten or gets another sink, because its workers will probably return. */
const struct node_destination *node_find_destination(const struct node *n, struct bytes stage);

/* Returns true if the client may attach now, and otherwise explains why it must wait. The first
 * worker of a stage sets the destination, which may evict the stage's sink. */
bool node_admit_program(struct node *n, uint32_t client, const struct shuffle_wire_attach *attach,
        struct shuffle_reason *why);

/* Handles the disconnection of any client. */
void node_dismiss_program(struct node *n, uint32_t client);

/* Handles a report, after node_workers_read_report. */
void node_destinations_read_report(struct node *n, const struct request *r);

/* Applies what a request `outcome` says about its stage, and returns the stage's last commit
 * (destination_entries.h). */
struct node_last_commit node_exchange_last_commit(
        struct node *n, const struct request *r, enum shuffle_outcome_code outcome);

/* Call this on every tick, and at `destinations.due_ms` unless that is 0. Returns true if a
 * destination has changed, so that the waiting sinks should try again. */
bool node_check_destinations(struct node *n);

/* These functions handle a changed KV entry of another node, and a member that has become live. */
void node_destinations_read_entry(struct node *n, const struct kv_entry *entry);
void node_destinations_read_member(struct node *n, const struct gossip_member *m);

/* Releases the stage's destination and forgets its last commit, unless one of its workers is
 * running. The caller has made sure that this node is not cut off. */
void node_forget_destination(struct node *n, struct bytes stage);

/* Fills the table from this node's persistent KV entries, after they have been restored. */
void node_restore_destinations(struct node *n);
