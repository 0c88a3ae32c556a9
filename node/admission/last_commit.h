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
#pragma once

#include "node/core/state/state.h"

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
