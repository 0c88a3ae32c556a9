/* Formats the node's state as JSON, in answer to requests from commands and scripts.
 *
 * The names and types of the fields are stable, and are documented in docs/internals/requests.md.
 * Ids, generations and versions are written as strings of digits, because they use all 64 bits. An
 * absent value is written as null. Each function returns a string that the caller frees. */
#pragma once

#include "node/core/state/state.h"

/* Lists the newest generation of each node, in order of node id. Members that have no node id come
 * last. */
char *report_members(const struct node *n);

/* Describes one member, in the same form as report_members. */
char *report_member(const struct node *n, const struct gossip_member *m);

/* Describes the whole node, for `weft info`. */
char *report_info(const struct node *n);

/* Returns the result of the health check, for `weft health`, and stores its verdict. The check
 * includes the local peer of `stage`, unless that name is empty. */
char *report_health(const struct node *n, struct bytes stage, bool *is_healthy);

/* Lists the node's stages, in the same form as report_info. */
char *report_stages(const struct node *n);

/* Describes the outcome of a checkpoint that `weft barrier` requested. */
char *report_barrier(const struct checkpoint_entry *entry);

/* Lists the recent checkpoints, newest first. */
char *report_checkpoints(const struct node *n);

/* Describes one checkpoint, in the same form as report_checkpoints. */
char *report_checkpoint(const struct node *n, const struct checkpoint_entry *entry);

struct json_object;

/* Adds the fields that `weft info` shows about checkpoints. */
void report_add_checkpoint(struct json_object *object, const struct node *n);

/* Describes a named source, in the same form as report_info. */
char *report_source_name(const struct shuffle_name *name);
char *report_forgotten_names(struct bytes stage, size_t count);

/* Lists the voters that a `forget_node` request has removed, and the voters that remain. */
char *report_forgotten_nodes(const struct node *n, const struct local_forget *forget);

/* Reports the owner of a key. `partition` is NULL for a stage without partitions, and `node` is 0
 * while nobody holds the key. */
char *report_owner(const struct node *n, struct bytes stage,
        const struct shuffle_partition *partition, uint64_t node);

/* Reports the result of `forget_partition` or `forget_stage`. */
char *report_forgotten_partitions(const struct commit_partition_forget *forget);

/* Returns {"error": SENTENCE}. */
char *report_error(const char *sentence);

/* Returns {"state": NAME}. */
char *report_state(enum node_state state);

/* Reports the outcome of an epoch of an exactly-once stage, and `last` if it names a cut. */
char *report_epoch_outcome(const struct node *n, enum shuffle_outcome_code outcome,
        const struct node_last_commit *last);

/* Reports how many sources have finished sending to this node's sink of the stage. If the sink
 * counts named sources, they are left out, because a sink that replaces it learns of them by
 * itself. */
char *report_ended_sources(const struct node *n, struct bytes stage);

/* A KV entry, or the deletion of one. */
struct report_kv_entry {
    uint64_t node; /* The id of the entry's owner, or 0 if the owner has no node id. */
    struct bytes key;
    bool has_value; /* False if the entry was deleted. */
    struct bytes value;
    uint64_t version; /* 0 if the version is unknown. */
};

char *report_kv_entry(const struct report_kv_entry *key);

/* Lists the cluster keys, and for each key the nodes that use it, hold it or lack it. */
char *report_keyring(const struct node *n);

struct node_key_order;

/* Lists the nodes that have yet to carry out an order to change the cluster keys. */
char *report_key_order(const struct node *n, const struct node_key_order *order);

/* Lists the KV entries that the request selects, of all members if `owner` is NULL. */
char *report_kv_entries(
        const struct node *n, const struct gossip_member *owner, const struct request *r);

/* Lists how many records a source has sent to each node, and how many were acknowledged. */
char *report_source_summary(const struct shuffle_summary_row *rows, size_t count);

/* Describes the leader, for an event. `id` is 0 if there is none. */
char *report_leader(uint64_t id);
