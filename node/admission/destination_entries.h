/* The KV entries in which nodes gossip and store the destinations of stages.
 *
 * A claim is a replicated register: claims have a total order, and every node keeps the greatest
 * claim that it has seen. The other entries describe the programs of one node. Release 0.6 knows
 * only the entries about workers and NODE_DESTINATIONS_KEY. docs/internals/queries.md has the
 * formats. */
#pragma once

#include "node/core/state/state.h"

/* What the entries of the other members say about a stage. */
struct node_remote_use {
    enum node_workers workers; /* The workers of the claimed tables, on live nodes. */
    bool is_needed; /* A live node objects to a release, or has no means to object. */
    bool is_at_location; /* A live node has a running worker at the claimed location. */
    bool was_in_use; /* A node that is dead or has left was still using the stage. */
};

/* Returns the stage that a KV entry is about, or no bytes if the entry has another subject. */
struct bytes node_destination_stage_of(struct bytes key);

/* Returns true for the entries that the node must store whenever it changes them. */
bool node_destination_is_persistent(struct bytes key);

/* Returns true if the member has gossiped claims since it started, which release 0.6 never does. */
bool node_member_knows_claims(const struct gossip_member *m);

/* Returns the greatest of `own` and the claims of all other members, whether live or dead. */
struct stage_claim node_merge_claims(
        const struct node *n, struct bytes stage, struct stage_claim own);

struct node_remote_use node_read_remote_use(const struct node *n, const struct node_destination *d);

/* Returns true if any member, whether this node or another and whether live or dead, has noted that
 * this generation of the destination is contested. */
bool node_is_destination_contested(const struct node *n, const struct node_destination *d);

/* Notes in a persistent entry whether this generation of the destination is contested. */
void node_publish_contest(struct node *n, const struct node_destination *d, bool is_contested);

/* Publishes the location of this node's running workers, which is 0 if there are none. */
void node_publish_location(struct node *n, const struct node_destination *d, uint64_t location);

/* Updates this node's other entries for one stage. `workers` and `is_needed` describe local programs. */
void node_publish_destination(struct node *n, const struct node_destination *d,
        enum node_workers workers, bool is_needed);

/* Deletes the claim of a released destination that leaves the table. */
void node_withdraw_destination(struct node *n, const struct node_destination *d);

/* Updates NODE_DESTINATIONS_KEY. */
void node_list_destinations(struct node *n);

/* Returns the claim that an earlier run has stored. `listed` is the stage's item in
 * NODE_DESTINATIONS_KEY without the name, and may be empty. */
struct stage_claim node_stored_claim(const struct node *n, struct bytes stage, struct bytes listed);
