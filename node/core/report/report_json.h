/* Reports of the node as JSON, for commands and scripts.
 *
 * Names and types of the fields are stable (docs/requests.md). Ids, generations and
 * versions are strings of digits, since they use all 64 bits; absent values are
 * null. Each function returns a text that the caller frees with report_free. */
#pragma once

#include "node/core/state/state.h"

/* The newest generation of each node, by ascending node id; members without a node
 * id come last. */
char *report_members(const struct node *n);

/* One row of report_members. */
char *report_member(const struct node *n, const struct gossip_member *m);

char *report_info(const struct node *n);

char *report_health(const struct node *n);

/* The stages of `info`. */
char *report_stages(const struct node *n);

/* The outcome of a requested checkpoint. */
char *report_barrier(const struct checkpoint_entry *entry);

/* The log of checkpoints, the latest first. */
char *report_checkpoints(const struct node *n);

/* One entry of report_checkpoints. */
char *report_checkpoint(const struct node *n, const struct checkpoint_entry *entry);

/* An entry of the table of source names, as `info` lists it. */
char *report_source_name(const struct shuffle_name *name);

/* What `forget_node` has done, and the voters after it. */
char *report_forgotten_nodes(const struct node *n, const struct local_forget *forget);

/* {"error": sentence} */
char *report_error(const char *sentence);

char *report_state(enum node_state state);

/* The outcome of an epoch of an exactly-once stage. */
char *report_epoch_outcome(const struct node *n, enum shuffle_outcome_code outcome);

/* The sources that have ended for the sink of a stage, and that its next sink would not count. */
char *report_ended_sources(const struct node *n, struct bytes stage);

struct report_kv_entry {
    uint64_t node; /* 0 = the owner has no node id */
    struct bytes key;
    bool has_value; /* otherwise the key was deleted */
    struct bytes value;
    uint64_t version; /* 0 = unknown */
};

char *report_kv_entry(const struct report_kv_entry *key);

/* The cluster's keys that this node has, and the nodes that use, hold or lack each. */
char *report_keyring(const struct node *n);

struct node_key_order;

/* The nodes that have yet to carry out an order to change the cluster keys. */
char *report_key_order(const struct node *n, const struct node_key_order *order);

/* Selects the keys to list. */
struct report_kv_filter {
    struct bytes prefix;
    const struct gossip_member *owner; /* NULL = all members */
    bool dead; /* also keys of members that are not live */
};

char *report_kv_entries(const struct node *n, const struct report_kv_filter *filter);

/* The result of each stream of a source. */
char *report_source_summary(const struct shuffle_summary_row *rows, size_t count);

void report_free(char *report);
