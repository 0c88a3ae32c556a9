/* Histories: which nodes belong to the same sequence of epochs.
 *
 * A node never takes state or proposals from outside its history. It changes to another history in
 * only three cases:
 *
 *   - It has none, and the other log extends its own. This is how new and emptied nodes join.
 *   - A forced recovery has replaced its history, and the other log extends its own.
 *   - It knows of no cut that the other log lacks, so it has nothing to lose, and discards its
 *     state. If that is true of both sides, the history with the lower id wins. A node never
 *     returns to a history that a forced recovery has replaced.
 *
 * Otherwise both histories continue separately, each with its own leader. That happens when
 * unconnected nodes start with different seeds, or when enough empty nodes start while all nodes
 * with the state are down. Nodes publish their history in gossip, so each side can ignore the
 * other. */
#pragma once

#include "commit/state/state.h"

/* Gives this node a new disk id. */
void commit_history_renew_disk_id(struct commit *c);

/* Returns whether gossip shows that the member belongs to another history. */
bool commit_history_is_foreign(const struct commit *c, const struct shuffle_member *facts);

/* How another node's state relates to this node's:
 *
 *   its history   its log                                   standing   what this node does
 *   the same      has the same latest epoch                 SAME       confirms its placements
 *   the same      has more epochs                           AHEAD      adopts the state
 *   the same      has fewer epochs                          BEHIND     sends its state, if asked
 *   the same      is no shorter, but contradicts this log   DIVERGED   separates from the others
 *   none          any, while this node has a history        BEHIND     sends its state, if asked
 *   another       any                                       FOREIGN    joins it, if it may
 *
 * Two nodes without a history count as having the same one, and are compared by epoch alone. Logs
 * of one history contradict each other only after a backup was restored, or a forced recovery was
 * interrupted. Merging them would report two cuts of one epoch as committed. */
enum commit_standing {
    COMMIT_STANDING_SAME,
    COMMIT_STANDING_AHEAD,
    COMMIT_STANDING_BEHIND,
    COMMIT_STANDING_DIVERGED,
    COMMIT_STANDING_FOREIGN,
};

enum commit_standing commit_history_classify(
        const struct commit *c, const struct epoch_state *state);

/* Returns whether the state shows that another leader has decided later epochs in this node's
 * history, whether or not this node can adopt them. */
bool commit_history_is_overtaken(const struct commit *c, const struct epoch_state *state);

/* If this node can still join any history, returns a member, live or not, that has one. Otherwise
 * returns 0. */
uint64_t commit_history_find_holder(const struct commit *c);

/* Returns whether this node knows of no history, and may not found one yet because it is still
 * listening for nodes that have one (node/core/cluster/joining.h). */
bool commit_history_is_listening(const struct commit *c);

/* Returns the history to which the proposer belonged when it proposed the value. This differs from
 * `value->roster.history` only if the value starts a new history. */
uint64_t commit_history_of_proposer(const struct epoch_value *value);

/* Returns whether the member is live, and has a history that is not the one in this node's
 * roster. */
bool commit_history_is_other(const struct commit *c, const struct shuffle_member_entry *entry);
