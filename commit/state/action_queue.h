/* The actions that the commit core returns to the node, and the queue in which they wait. */
#pragma once

#include "commit/state/state.h"

enum commit_action_type {
    /* Send `text` as a CONTROL frame to `peer`, which may be this node. */
    COMMIT_SEND,
    /* Perform `write` on the file `commits`, and then call commit_on_stored. */
    COMMIT_STORE,
    /* Begin the cut of `value` among `members`, and give the sinks `sink_timeout_ms`. Report the
     * result with commit_on_cut_written or commit_on_cut_failed. */
    COMMIT_CUT,
    /* This node's part in the cut `cut_id` for `epoch` has ended with `outcome`. Any placements
     * in `value` are now in force. */
    COMMIT_OUTCOME,
    /* No cut of this node has ended. Any placements in `value` are now in force. */
    COMMIT_INSTALL_PLACEMENTS,
    /* This node has missed a cut. End its sources and sinks of all exactly-once stages except for
     * the stages in `spared`. */
    COMMIT_MISSED,
    /* This node has discarded its history, so no placement is in force any more. */
    COMMIT_DISCARDED,
    /* `members` lists the members of the next cut. */
    COMMIT_MEMBERS,
    /* A name has a new holder. `name` is its new entry in the table, and `previous_name` is the
     * entry that it replaces. */
    COMMIT_NAMED,
    /* A name has left the table for the reason in `removal`. `name` is its last entry. */
    COMMIT_NAME_REMOVED,
    /* `partitions` is the whole partition table, whose holders may have changed. Pass it to the
     * streams, and then call commit_on_partitions_installed. */
    COMMIT_INSTALL_PARTITIONS,
    /* End the local sink that is the holder in the single entry of `partitions`, if it is still
     * attached. It has been released, or may have been. */
    COMMIT_SINK_RELEASED,
    /* The single claim in `partitions` is not granted. `reason` is a wait or a refusal. */
    COMMIT_EXPLAIN_CLAIM,
    /* The state could not be stored. Warn the operator with `text`. */
    COMMIT_STORE_FAILED,
};

/* The comment on each type says which fields it sets. Pointers are valid until the next call of the
 * core. */
struct commit_action {
    enum commit_action_type type;
    uint64_t peer;
    uint64_t cut_id;
    uint64_t epoch;
    enum shuffle_outcome_code outcome;
    enum commit_removal removal;
    const char *text;
    struct commit_write write;
    const struct shuffle_reason *reason;
    const struct bytes *spared;
    size_t spared_count;
    const struct shuffle_name *name;
    const struct shuffle_name *previous_name;
    struct shuffle_partitions partitions;
    /* The proposed or decided value, without its names, partitions, voters and leaving nodes. If
     * the placements come from a whole state, no other field is set. */
    struct epoch_value value;
    const uint64_t *members;
    size_t members_count;
    uint64_t sink_timeout_ms;
};

/* Queues an action, and copies everything that it points to. */
void commit_action_queue_push(struct commit *c, struct commit_action action);

/* Tells this node's streams which members take part in the next cut. */
void commit_action_queue_push_members(struct commit *c, const struct epoch_blocked *report);
