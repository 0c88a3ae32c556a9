/* Admission control for jobs that list their sources: a stage runs one list at a time.
 *
 * A node with the sink of an unfinished job gossips a *bid* for its stage, with the hash of the
 * list and the epoch that first placed the sink. Among the bids of live nodes, the earliest epoch
 * has the turn, and the lower hash breaks a tie. A sink with another list waits before it attaches,
 * so it is never announced. If it has attached before its node knew of the better bid, it is
 * evicted.
 *
 * Gossip is enough for this, because turns only ensure progress. Each sink refuses the names that
 * it does not list (shuffle/exactly_once/job.h), so two lists in one placement would keep each
 * other's sources waiting, but would not receive their records. */
#pragma once

#include "node/core/state/state.h"

/* Returns true if the client may attach now, and otherwise explains for which job it must wait.
 * Call this after node_admit_program. */
bool node_admit_job(struct node *n, uint32_t client, const struct shuffle_wire_attach *attach,
        struct shuffle_reason *why);

/* Updates this node's bids and served lists, and evicts the sinks that have lost their turn. Call
 * this on every tick. Returns true if the waiting sinks should try again. */
bool node_check_job_turns(struct node *n);

/* Handles a changed KV entry of another node. */
void node_job_turns_read_entry(struct node *n, const struct kv_entry *entry);

/* Returns the title of the job that has the turn at the stage, or no bytes if none is known. `node`
 * is a struct node. The result is valid until a KV entry changes. */
struct bytes node_find_job_title(const void *node, const char *stage);

/* Returns true if another node has recently served the list with that id, and no earlier process of
 * this node has (shuffle/exactly_once/served_lists.h). `node` is a struct node. */
bool node_was_list_served_elsewhere(const void *node, uint64_t id);
