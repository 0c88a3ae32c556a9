/* Faults that stop commits until an operator acts, described for `weft health` and the log. */
#pragma once

#include "commit/state/state.h"

/* Returns whether gossip shows too few voters, expected nodes or seeds for the next epoch. */
bool commit_trouble_lacks_quorum(const struct commit *c);

enum commit_trouble {
    COMMIT_TROUBLE_NONE,
    /* This node cannot write to its data_dir. */
    COMMIT_TROUBLE_DISK,
    /* Too few of the nodes that decide epochs are live. */
    COMMIT_TROUBLE_MAJORITY,
    /* A live node belongs to another history. */
    COMMIT_TROUBLE_HISTORY,
    /* This node needs the leader and cannot reach it, or leads and cannot reach enough voters. */
    COMMIT_TROUBLE_LINK,
};

/* Describes which nodes are missing for a quorum, and what the operator can do. Returns the
 * first node that the sentence names, or 0. */
uint64_t commit_trouble_explain_quorum(const struct commit *c, struct error *why);

/* Returns what an operator has to repair, and describes it in `why`. A node that has never been
 * needed for a commit has no trouble. */
enum commit_trouble commit_find_trouble(const struct commit *c, struct error *why);

/* Returns the node that the present trouble concerns, or 0 if it concerns none or several. */
uint64_t commit_trouble_find_node(const struct commit *c, enum commit_trouble trouble);

/* Returns whether the archive of names is filling up or excludes a node, and describes that. */
bool commit_find_name_warning(const struct commit *c, struct error *why);
