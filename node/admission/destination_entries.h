/* The KV entries in which nodes gossip and store the destinations of stages.
 *
 * An assignment is a replicated register: assignments have a total order, and every node keeps the
 * greatest assignment that it has seen. The other entries describe the programs of one node.
 * docs/internals/queries.md has the formats. */
#pragma once

#include "node/core/state/state.h"

/* What the entries of the other members say about a stage. */
struct node_remote_use {
    enum node_workers workers; /* The workers of the assigned tables, on live nodes. */
    bool is_needed; /* A live node objects to a release, or has not heard of the assignment. */
    bool is_at_location; /* A live node has a running worker at the assigned location. */
    bool was_in_use; /* A node that is dead or has left was still using the stage. */
    /* Some member, whether this node or another and whether live or dead, has noted that this
     * generation of the destination is contested. */
    bool is_contested;
};

/* Returns the stage that a KV entry is about, or no bytes if the entry has another subject. */
struct bytes node_destination_stage_of(struct bytes key);

/* Returns true for the entries that the node must store whenever it changes them. */
bool node_destination_is_persistent(struct bytes key);

/* Returns the greatest of `own` and the assignments of all other members, whether live or dead. */
struct stage_assignment node_merge_assignments(
        const struct node *n, struct bytes stage, struct stage_assignment own);

struct node_remote_use node_read_remote_use(const struct node *n, const struct node_destination *d);

/* Notes in a persistent entry whether this generation of the destination is contested, and
 * publishes the location of this node's running workers, which is 0 if there are none. */
void node_publish_observations(
        struct node *n, const struct node_destination *d, bool is_contested, uint64_t location);

/* Updates this node's other entries for one stage. `workers` and `is_needed` describe local
 * programs. */
void node_publish_destination(struct node *n, const struct node_destination *d,
        enum node_workers workers, bool is_needed);

/* Notes in a persistent entry whether a released destination still expects its workers. */
void node_publish_expectation(struct node *n, const struct node_destination *d);

/* Deletes the entries of a released destination that leaves the table. */
void node_withdraw_destination(struct node *n, const struct node_destination *d);

/* Sets the assignment and `expects_workers` to what an earlier run has stored. `listed` is the
 * stage's item in NODE_DESTINATIONS_KEY without the name, and may be empty. */
void node_load_destination(const struct node *n, struct node_destination *d, struct bytes listed);

/* The last commit that a stage's PostgreSQL workers have stored, by which a worker that starts
 * notices that its database was restored.
 *
 * This is a replicated register in which the higher epoch wins. A worker tells its node of each
 * commit, and every node stores and gossips the greatest value that it has seen. The value may lag,
 * but it never names a commit that a database has not held, so a correct database is never refused.
 * Values of another commit history are ignored, unless the current history contains their commit.
 *
 * The register outlasts a release of the destination, because workers usually stop for a
 * restore. */

/* Returns the greatest value of all members and of `d`, which may be NULL. Its epoch is 0 if there
 * is none. */
struct node_last_commit node_read_last_commit(
        const struct node *n, struct bytes stage, const struct node_destination *d);

/* Notes a committed cut that is in a worker's database. `database` is the worker's own text for
 * that database. The call is ignored if the text is too long. */
void node_note_last_commit(struct node *n, struct node_destination *d, uint64_t epoch, uint64_t cut,
        struct bytes database);

/* Supersedes the commits so far with a value that names no database. */
void node_forget_last_commit(struct node *n, struct node_destination *d);

/* Stores and gossips the greatest value. Call this regularly, and when a worker has left. */
void node_publish_last_commit(struct node *n, struct node_destination *d);
