/* The sources in the table of programs: which named sources have crashed, and the errors of all.
 *
 * A node cannot tell from a closed connection whether a source was stopped or has crashed. A source
 * therefore reports with the request `source_status` (docs/internals/local.md) that it is
 * running, and later that it has stopped or failed. A source that disappears between the two has
 * crashed. A source that reports nothing never appears to have crashed.
 *
 *   granted ──"running"──► watched ──"stopped", or the end of the input──► no fault
 *                             └──"failed", or its program or node exits──► crashed
 *
 * An entry identifies one holder of a name, as the table of names does. It is dropped as soon as
 * that table shows another holder, or no longer has the name, so all nodes agree on when a crashed
 * source has returned or is forgotten.
 *
 * A node publishes its watched sources in NODE_SOURCES_KEY, and stores that entry on disk. When it
 * dies or leaves, the other nodes adopt those sources as crashed. A crash therefore outlasts both a
 * restart and the loss of the node, provided that its source fits into the entry.
 *
 * The error of a source that holds no name cannot be cleared by its return, so it expires after
 * NODE_REPORT_EXPIRY_MS. The list holds NODE_SOURCES_MAX entries, and ignores further ones. */
#pragma once

#include "node/monitor/programs/rows_json.h"
#include "node/monitor/programs/table.h"

enum {
    NODE_SOURCES_ENTRY_BYTES = 4096,
    /* A source that returns keeps its error until it commits a record or has run for this long, so
     * that a source which fails at every start does not look healthy in between. */
    NODE_SOURCE_RECOVERY_MS = 5000,
    /* A loss is shown for this long, so that an alert can fire. */
    NODE_SOURCE_LOSS_MS = 600000,
};

/* Handles the request `source_status`. The names in the request must be valid. */
void node_store_source_status(struct node *n, const struct request *r);

/* Notes that the name has a new holder, on any node. */
void node_note_source_granted(struct node *n, const struct shuffle_name *name);

/* Returns true if a source of the stage has an error on this node. */
bool node_has_failing_source(const struct node *n, struct bytes stage);

struct json_object;

/* Appends a row for each current entry, and for each standby on this node. The format is in
 * docs/internals/queries.md, "Queries". */
void node_add_source_rows(struct json_object *rows, const struct node *n);

/* Returns the rows that a member has published, or NULL. The caller releases them with
 * json_close. */
struct json_object *node_read_source_rows(const struct gossip_member *m);

/* Adopts the sources in the value of NODE_SOURCES_KEY that an earlier run has stored. */
void node_restore_sources(struct node *n, struct bytes stored);

/* Updates NODE_SOURCES_KEY, which the node stores whenever it changes. */
void node_publish_sources(struct node *n);

/* Expires entries, logs crashes, adopts the sources of absent members, and calls
 * node_publish_sources. Call this once a second. */
void node_check_sources(struct node *n);
