/* Gossip about backlogs and errors, for the cases in which a node cannot be asked for its reports.
 *
 * Each entry is a JSON array of reports, in the form of the `programs` in `info`. It holds as many
 * as fit into NODE_REPORT_ENTRY_BYTES, and is deleted when there are none, so a healthy cluster
 * gossips no such data.
 *
 * NODE_BACKLOG_KEY lists the oldest backlogs, so that they remain visible if the node dies.
 * NODE_FAULTS_KEY lists the sinks that cannot write to their disks, so that waiting sources on all
 * nodes can report the cause, and the programs that exited with an error.
 *
 * Workers with a database appear in neither entry, because they leave nothing on their node.
 * NODE_DATABASES_KEY lists those that cannot use their database, and is read only for sources. */
#pragma once

#include "node/core/state/state.h"

enum {
    NODE_REPORT_ENTRY_BYTES = 1024,
    NODE_BACKLOG_OLD_MS = 10000, /* Younger backlogs are not published. */
    NODE_BACKLOG_REFRESH_MS = 30000, /* The interval at which an entry's numbers are updated. */
};

struct json_object;

/* Updates this node's entries at once. */
void node_publish_backlog(struct node *n);

/* Updates the entries, and tells the streams about failing sinks. Call it once a second. */
void node_check_backlog(struct node *n);

/* Returns a JSON array of the reports that a member has published, without invalid and forgotten
 * ones. Their ages include the member's silence, and are lower bounds. The caller releases the
 * array with json_close. */
struct json_object *node_read_backlog(const struct node *n, const struct gossip_member *m);

/* Returns true if this node has a stale report of the stage, or any member has published one. */
bool node_knows_stale_report(const struct node *n, struct bytes stage);

/* Returns true if the whole stage has been forgotten since the member was last heard from, or at
 * any time if `m` is NULL. Only the latest NODE_FORGOTTEN_MAX orders count. */
bool node_has_forgotten_stage(
        const struct node *n, const struct gossip_member *m, struct bytes stage);

/* Makes all nodes drop the stale reports of one partition, or of the whole stage if `partition` is
 * ROW_UNKNOWN. */
void node_forget_reports(struct node *n, const char *stage, uint64_t partition);

/* Handles a changed KV entry of another node, which may be an order to forget reports. */
void node_backlog_read_entry(struct node *n, const struct kv_entry *entry);
