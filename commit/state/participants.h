/* The nodes that take part in commits, and the answers that a leader collects from them. */
#pragma once

#include "commit/state/state.h"

/* Whether a phase also asks the members that are silent or have stepped aside. */
enum commit_audience {
    COMMIT_ASKS_PRESENT,
    COMMIT_ASKS_ALL,
};

/* Returns whether the node is left out of commits because it cannot read the extended archive of
 * names. It was down when the archive was extended, and as a leader it would accept the rerun of a
 * source whose name has been condensed to a fingerprint. */
bool commit_participants_is_too_old(const struct commit *c, const struct shuffle_member *facts);

/* Returns whether all nodes that can commit are able to keep an extended archive of names. */
bool commit_participants_can_extend_archive(const struct commit *c);

/* Returns whether the node is live, has a disk, and can belong to this node's history. Once there
 * is a history, that excludes nodes whose record has not arrived yet. */
bool commit_participants_can_commit(
        const struct commit *c, const struct shuffle_member_entry *entry);

/* Returns whether the node can commit, and is active or leaving. */
bool commit_participants_include(const struct commit *c, const struct shuffle_member_entry *entry);

/* Like commit_participants_include, for an id that may be unknown. */
bool commit_participants_include_id(const struct commit *c, uint64_t id);

/* Like commit_participants_include_id, but false if the node has another generation. */
bool commit_participants_include_run(const struct commit *c, uint64_t id, uint64_t generation);

/* Counts the participants, including this node. */
size_t commit_participants_count(const struct commit *c, bool only_active);

/* Iterates over all nodes, including this one, in ascending order of id. `i` runs from 0 to
 * `members->count` inclusive. */
const struct shuffle_member_entry *commit_participants_node_at(const struct commit *c, size_t i);

/* Returns the entry of a node, which may be this one, or NULL. */
const struct shuffle_member_entry *commit_participants_find_node(
        const struct commit *c, uint64_t id);

/* Returns the record of a node, which is empty if the node is unknown. */
const struct control_epochs *commit_participants_record(const struct commit *c, uint64_t id);

/* Returns whether another node is known to be running without a data directory. */
bool commit_participants_is_diskless(const struct commit *c, uint64_t id);

/* Returns whether the member has stopped answering this leader. */
bool commit_participants_is_silent(const struct commit *c, uint64_t id);

/* Returns the leader's entry for a member that has stepped aside or returned, or NULL. */
struct commit_idler *commit_participants_find_idler(const struct commit *c, uint64_t id);

/* Returns whether this leader omits the member from cuts because it is idle. */
bool commit_participants_is_aside(const struct commit *c, const struct shuffle_member_entry *entry);

/* Returns whether the node of the name's source is live and has not restarted since. */
bool commit_participants_hold_name(const struct commit *c, const struct shuffle_name *name);

/* Lists the participants of the next phase in `c->lead`, and clears their answers. */
void commit_participants_rebuild(struct commit *c, uint64_t now_ms, enum commit_audience audience);

/* Returns the participant of the current phase with that id, or NULL. */
struct commit_participant *commit_participants_find(const struct commit_lead *lead, uint64_t id);

/* Counts the first answer of a participant that was asked, and returns false for any other. */
bool commit_participants_count_answer(struct commit_lead *lead, uint64_t from, uint64_t disk);
