/* Declarations that the files of the commit core share. */
#pragma once

#include <assert.h>
#include <inttypes.h>

#include "base/deadline.h"
#include "node/commit/commit.h"
#include "node/control/compat.h"

enum {
    /* The interval at which a member tells the leader that it is still writing its part of a
     * cut. */
    COMMIT_KEEPALIVE_MS = 400,
    /* The interval at which the leader resends unanswered messages. */
    COMMIT_RETRANSMIT_MS = 1000,
    /* The pause after a cut that has failed. */
    COMMIT_CUT_RETRY_MS = 100,
    /* To evict a source name, the leader sends its entry with `removed` set and with this epoch in
     * `ended`. Weft 0.3 ignores `removed` and evicts the name that ended earliest. Epoch 1 never has
     * a cut, so no source really ends that early, and Weft 0.3 evicts the intended name. */
    COMMIT_EVICTED_EPOCH = 1,
    /* The number of epochs for which a request to forget a source name waits for the name to be
     * released. If the name is still held after that, its source is considered to be running. */
    COMMIT_FORGET_EPOCHS = 4,
};

static inline struct commit_term commit_term_of(const struct control_commit *msg)
{
    return (struct commit_term){.round = msg->round, .leader = msg->term_leader};
}

/* Returns a negative number if `a` is lower than `b`, 0 if they are equal, and otherwise a positive
 * number. */
static inline int commit_compare_terms(struct commit_term a, struct commit_term b)
{
    if (a.round != b.round) {
        return a.round < b.round ? -1 : 1;
    }
    return a.leader < b.leader ? -1 : a.leader > b.leader;
}

/* Returns whether the message's cut skips that stage. */
static inline bool commit_skips_stage(const struct control_commit *msg, struct bytes stage)
{
    for (size_t i = 0; i < msg->skipped_stages_count; i++) {
        if (bytes_equal(msg->skipped_stages[i].stage, stage)) {
            return true;
        }
    }
    return false;
}

/* Returns whether an epoch has followed the latest change of the roster. */
static inline bool commit_roster_is_confirmed(const struct commit *c)
{
    return c->roster.history == 0 || c->roster.epoch < commit_log_head(&c->log);
}

static inline void commit_agenda_add(struct commit *c, enum commit_due reason)
{
    c->agenda.due |= (unsigned)reason;
}

static inline void commit_agenda_remove(struct commit *c, enum commit_due reason)
{
    c->agenda.due &= ~(unsigned)reason;
}

static inline bool commit_agenda_has(const struct commit *c, enum commit_due reason)
{
    return (c->agenda.due & (unsigned)reason) != 0;
}

/* --- message.c: actions and messages --- */

/* Sends a request to the leader, if there is one, and starts to wait for its answer. */
void commit_message_ask_leader(
        struct commit *c, uint64_t now_ms, const struct control_commit *want);

/* Tells the peer that the sink is lost. */
void commit_message_send_lost_sink(
        struct commit *c, uint64_t peer, struct bytes stage, const struct shuffle_sink_id *sink);

/* Like commit_message_ask_leader, for the report that a sink is lost. */
void commit_message_report_lost_sink(
        struct commit *c, uint64_t now_ms, struct bytes stage, const struct shuffle_sink_id *sink);

/* Queues an action, and copies everything that it points to. */
void commit_message_emit_action(struct commit *c, struct commit_action action);

/* Sends a message, unless it is too long. */
void commit_message_send(struct commit *c, uint64_t peer, const struct control_commit *msg);

/* Tells this node's streams which members take part in the next cut. */
void commit_message_emit_members(struct commit *c, const struct control_commit *msg);

/* Encodes this node's state as a STATE into `c->text`. Returns false if it is too long. */
bool commit_message_encode_state(struct commit *c);

/* Sends this node's state in a STATE, PROMISE or REFUSE. */
void commit_message_send_state(struct commit *c, uint64_t peer, enum control_step step,
        uint64_t attempt, const char *reason);

/* Requests the peer's state. On the wire this is a REFUSE without an attempt. The peer answers
 * unless it has fewer epochs than this node. */
void commit_message_request_state(struct commit *c, uint64_t peer);

/* Replaces `value` with a copy of `msg`. Returns false, and keeps the old value, if `msg` is too
 * long or is not a message that other nodes would accept. */
bool commit_message_copy_value(
        struct commit *c, struct commit_value *value, const struct control_commit *msg);

void commit_message_free_value(struct commit_value *value);

/* Decodes a value. The result is valid until the next message is read with `c->memory`. */
struct control_commit commit_message_read_value(struct commit *c, const struct commit_value *value);

/* --- disk.c: storing the state --- */

/* Notes that the state has changed, and stores it as soon as possible. */
void commit_disk_mark_dirty(struct commit *c, uint64_t now_ms);

/* Completes the running write. Returns the answer that may now be sent, whose `to` is 0 if there is
 * none. */
struct commit_answer commit_disk_end_write(struct commit *c, uint64_t now_ms, const char *error);

void commit_disk_tick(struct commit *c, uint64_t now_ms);
uint64_t commit_disk_deadline_ms(const struct commit *c);

/* Sends PROMISE, WRITTEN or ACCEPTED once the current state is on disk. The answer replaces any
 * that is still waiting, which belongs to a lower term or an earlier phase. */
void commit_disk_answer_when_stored(
        struct commit *c, uint64_t now_ms, uint64_t to, enum control_step answer);

/* Begins to write the state to disk, if it has changed and no write is running. */
void commit_disk_begin_write(struct commit *c, uint64_t now_ms);

/* --- local_cut.c: this node's part in a cut --- */

/* Begins this node's part in the cut of a PREPARE_CUT. The cut must be for the next epoch, and this
 * node must have promised its term. */
void commit_local_cut_begin(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *prepare);

/* Sends a keepalive if one is due, to tell the leader that this node is still writing its part. */
void commit_local_cut_keep_alive(struct commit *c, uint64_t now_ms);

/* Sends WRITTEN to the leader, if this node's part of the running cut is complete. */
void commit_local_cut_send_written(struct commit *c);

/* Ends this node's part in the cut, and returns the action that reports the outcome. The caller
 * emits it. */
struct commit_action commit_local_cut_end(struct commit *c, enum shuffle_outcome_code outcome);

/* Tells the leader when this node's sinks are held up by a failing disk, and when they no longer
 * are. */
void commit_local_cut_report_disk(struct commit *c, uint64_t now_ms);

/* Ends this node's part in the running cut, if there is one. */
void commit_local_cut_cancel(struct commit *c, enum shuffle_outcome_code outcome);

/* Reports the stages that cannot be cut on this node. The message also serves as a keepalive. */
void commit_local_cut_send_blocked(struct commit *c, uint64_t to);

/* --- decided.c: the Paxos learner --- */

/* Passes the placements to the streams, if they were held back as possibly stale. */
void commit_decided_confirm_placements(struct commit *c);

/* Replaces all placements with the placements in a stored or received state. */
void commit_decided_replace_placements(struct commit *c, const struct control_commit *state);

/* Applies a decided value, which must be for the epoch after the latest one in the log. */
void commit_decided_apply(struct commit *c, uint64_t now_ms, const struct control_commit *value);

/* Adopts another node's state if it contains epochs that this node lacks. */
void commit_decided_catch_up(struct commit *c, uint64_t now_ms, const struct control_commit *state);

/* --- leader.c: the leader's event handlers --- */

/* Handles a message that members send to a leader. */
void commit_leader_receive(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *msg);
void commit_leader_on_members_changed(struct commit *c, uint64_t now_ms);
void commit_leader_tick(struct commit *c, uint64_t now_ms);
uint64_t commit_leader_deadline_ms(const struct commit *c);

/* --- proposal.c: when to propose an epoch, and what it contains --- */

/* What the leader should do next. */
enum commit_proposal {
    COMMIT_PROPOSE_NOTHING,
    /* An epoch is needed but this node has no term yet, or the voters must change. */
    COMMIT_PROPOSE_ELECTION,
    /* `lead.value` is the next epoch, and its cut has to be written first. */
    COMMIT_PROPOSE_CUT,
    /* `lead.value` is the next epoch. It has no cut, so the voters can accept it at once. */
    COMMIT_PROPOSE_VALUE,
};

/* Chooses the next epoch, if there is a reason for one. This node must be the leader, with no phase
 * running, and must then begin the phase that the result asks for. */
enum commit_proposal commit_proposal_choose(struct commit *c, uint64_t now_ms);

/* Handles a member's request for an epoch, a source name, a partition or the removal of voters. */
void commit_proposal_on_want(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *want);

/* Makes the next cut include the stage, even if its commit interval has not passed. */
void commit_proposal_include_stage(struct commit *c, struct bytes stage);

/* Returns whether there may be a reason for another epoch. */
bool commit_proposal_is_due(const struct commit *c);

/* --- phases.c: election, cut and acceptance --- */

/* Begins a term above all that this node has seen, and asks for promises (phase 1 of Paxos). */
void commit_phases_begin_election(struct commit *c, uint64_t now_ms);

/* Asks the voters to accept `lead.value` (phase 2 of Paxos). The leader must be elected. If it has
 * just run a cut, all participants must have written it, with a checksum of 0. */
void commit_phases_begin_accepting(struct commit *c, uint64_t now_ms);

/* Asks the participants to write the cut of `lead.value`. The leader must be COMMIT_ESTABLISHED. */
void commit_phases_begin_cut(struct commit *c, uint64_t now_ms);

/* Cancels the running cut. The next attempt begins after `pause_ms`. */
void commit_phases_cancel_cut(struct commit *c, uint64_t now_ms, uint64_t pause_ms);

/* These count an answer, and end the phase when it is complete. Late answers are ignored. */
void commit_phases_on_promise(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *promise);

void commit_phases_on_written(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *written);

void commit_phases_on_accepted(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *accepted);

/* Resends ELECT or ACCEPT, or ends the phase if the missing answers are no longer needed. */
void commit_phases_retransmit(struct commit *c, uint64_t now_ms);

/* Resends PREPARE_CUT, or cancels the cut if a participant has become silent. */
void commit_phases_retransmit_cut(struct commit *c, uint64_t now_ms);

/* Announces and applies `lead.value`. A quorum must have accepted it. */
void commit_phases_decide(struct commit *c, uint64_t now_ms);

void commit_phases_close(struct commit_lead *lead);

/* Steps down because another leader is ahead, and remembers its round for the next election. */
void commit_phases_yield(struct commit *c, uint64_t round);

/* Returns the ELECT of this node's term. */
struct control_commit commit_phases_make_elect_message(const struct commit *c);

/* Ends this node's term, if it has one. Its next epoch needs a new election. */
void commit_phases_step_down(struct commit *c);

/* --- participants.c: the members that a leader asks --- */

/* Returns the leader according to this node's view of the members, or 0 if there is none. */
uint64_t commit_participants_find_leader(const struct commit *c);

/* Iterates over all nodes, including this one, in ascending order of id. `i` runs from 0 to
 * `members->count` inclusive. */
const struct shuffle_member_entry *commit_participants_node_at(const struct commit *c, size_t i);
const struct shuffle_member_entry *commit_participants_find_node(
        const struct commit *c, uint64_t id);

/* Returns whether the node is live, has a disk, and can belong to this node's history. Once there
 * is a history, that excludes nodes of earlier releases. */
bool commit_participants_can_commit(
        const struct commit *c, const struct shuffle_member_entry *entry);

/* Returns whether the node can commit, and is active or leaving. */
bool commit_participants_include(const struct commit *c, const struct shuffle_member_entry *entry);

/* Counts the participants, including this node. */
size_t commit_participants_count(const struct commit *c, bool only_active);

/* Returns whether the releases of all participants allow a cut to skip stages. */
bool commit_participants_can_skip_stages(const struct commit *c);

/* Returns a participant whose release lacks that feature (node/control/compat.h), or 0. */
uint64_t commit_participants_find_without_feature(
        const struct commit *c, bool (*has_feature)(const struct shuffle_member *));

/* Whether a phase also asks the members that have stopped answering the leader. */
enum commit_audience {
    COMMIT_WITHOUT_SILENT,
    COMMIT_WITH_SILENT,
};

/* Lists the participants of the next phase in `c->lead`, and clears their answers. */
void commit_participants_rebuild(struct commit *c, uint64_t now_ms, enum commit_audience audience);

struct commit_participant *commit_participants_find(const struct commit_lead *lead, uint64_t id);

/* Counts the first answer of a participant that was asked, and returns false for any other. */
bool commit_participants_count_answer(struct commit_lead *lead, uint64_t from, uint64_t disk);

/* --- quorum.c: whose answers are needed --- */

/* Returns whether the answers so far are enough to end the election or to decide the epoch. */
bool commit_quorum_is_reached(const struct commit *c);

/* Returns whether the current answers form a quorum even without a forced recovery. */
bool commit_quorum_holds_without_force(const struct commit *c);

/* Returns whether the current phase needs an answer from every participant that is not silent, in
 * addition to a quorum. */
bool commit_quorum_needs_all(const struct commit *c);

/* Returns whether that participant is asked to accept a value. */
bool commit_quorum_must_ask(const struct commit *c, uint64_t id);

/* Counts the voters that have answered with their listed disk id. */
size_t commit_quorum_count_votes(const struct commit *c);

/* Counts the voters that gossip shows as present. */
size_t commit_quorum_count_present(const struct commit *c);

/* Returns whether the nodes that gossip shows as present could form a quorum. */
bool commit_quorum_is_possible(const struct commit *c);

/* --- voters.c: the leader's policy for the roster --- */

/* Chooses the next roster, except for the fields that depend on the epoch that carries it. */
enum commit_change commit_voters_choose(const struct commit *c, struct commit_roster *next);

/* Returns whether an election would change the roster, as far as gossip can tell. */
bool commit_voters_are_outdated(const struct commit *c);

/* Returns whether this node, which is shutting down, has to wait for the leader to release it. */
bool commit_voters_need_node(const struct commit *c);

/* --- history.c: joining a history, and keeping two of them apart --- */

/* Gives this node a new disk id. */
void commit_history_renew_disk_id(struct commit *c);

/* Notes that a forced recovery is replacing this node's history. */
void commit_history_note_recovery(struct commit *c, uint64_t now_ms);

/* Returns whether gossip shows that the member belongs to another history. */
bool commit_history_is_foreign(const struct commit *c, const struct shuffle_member *facts);

/* Returns whether a received state belongs to another history. */
bool commit_history_is_foreign_state(const struct commit *c, const struct control_commit *state);

/* If this node can still join any history, returns a member, live or not, that has one. Otherwise
 * returns 0. */
uint64_t commit_history_find_holder(const struct commit *c);

/* Returns the history to which the proposer belonged when it proposed the value. This differs from
 * `value->history` only if the value starts a new history. */
uint64_t commit_history_of_proposer(const struct control_commit *value);

/* Prepares this node to join the history of `state`, and returns false if it must not. On success
 * this node's log is a prefix of the state's log, possibly because it was discarded, and the caller
 * must adopt the state. */
bool commit_history_join(struct commit *c, const struct control_commit *state);

/* Returns whether a state of this node's own history contradicts its log. If so, the node is
 * separated from the others from now on, as if it belonged to another history. */
bool commit_history_separate_if_diverged(struct commit *c, const struct control_commit *state);

void commit_history_on_member_changed(
        struct commit *c, uint64_t now_ms, const struct shuffle_member_entry *entry);
void commit_history_tick(struct commit *c, uint64_t now_ms);

/* --- forget.c: removing voters that will not return --- */

/* Notes, at the leader, that a WANT asks for the removal of voters. */
void commit_forget_on_request(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *want);

/* Returns whether a forced recovery is requested and necessary. */
bool commit_forget_needs_force(const struct commit *c);

/* Drops the request, because it has expired or the roster has changed. */
void commit_forget_cancel(struct commit *c);

/* --- trouble.c: faults that need an operator --- */

/* Describes which nodes are missing for a quorum, and what the operator can do. */
void commit_trouble_explain_quorum(const struct commit *c, struct error *why);

/* --- keeper.c: the rule of earlier releases --- */

/* Returns whether the current answers satisfy the keeper rule. The caller checks `expect`. */
bool commit_keeper_agrees(const struct commit *c);

/* Returns whether the rule needs a keeper, and there is none. */
bool commit_keeper_is_vacant(const struct commit *c);

/* Returns whether the rule needs a keeper that is not live. */
bool commit_keeper_is_absent(const struct commit *c);

struct commit_plan;

/* Returns whether the keeper is leaving, or no stage needs it any more. */
bool commit_keeper_must_change(const struct commit *c, const struct commit_plan *plan);

/* Returns the keeper of a value with that roster. */
uint64_t commit_keeper_choose(
        const struct commit *c, const struct commit_plan *plan, const struct commit_roster *next);

/* Returns a member of an earlier release that has a disk, or 0. */
uint64_t commit_keeper_find_outdated(const struct commit *c, bool only_live);

/* Adopts the keeper that a member publishes, if it is from a later epoch. Returns whether it has,
 * in which case the state must be stored. */
bool commit_keeper_learn(struct commit *c, const struct shuffle_member *member);
void commit_keeper_publish(struct commit *c);

/* --- blocked.c: blocked stages and silent members --- */

void commit_blocked_close(struct commit *c);

/* Forgets all reports and silent members, because another node leads. */
void commit_blocked_reset(struct commit *c);

/* Makes sure that the reports and the silent members are checked within a second. */
void commit_blocked_schedule_check(struct commit *c, uint64_t now_ms);

/* Gives all silent members another chance in the next cut. */
void commit_blocked_clear_silent(struct commit *c);

/* Notes that a cut with this node's part was decided, which proves that it is not isolated. */
void commit_blocked_note_connected(struct commit *c);

/* Notes that the member has answered this leader, and so is no longer silent. */
void commit_blocked_on_answer(struct commit *c, uint64_t now_ms, uint64_t from);

/* Marks the participants as silent that have neither answered nor sent a keepalive for a second,
 * and returns whether there were any new ones. Nodes of Weft 0.2 send no keepalives, so they are
 * marked only if `with_old_releases` is set. */
bool commit_blocked_mark_silent(struct commit *c, uint64_t now_ms, bool with_old_releases);
bool commit_blocked_is_silent(const struct commit *c, uint64_t id);

/* Notes the stages that a member reports as blocked. Returns whether the running cut includes one
 * of them, and must therefore be cancelled. */
bool commit_blocked_on_report(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *msg);

/* Recomputes the stages that the next cut skips. */
void commit_blocked_update(struct commit *c, uint64_t now_ms);

/* Returns the time that sinks get for their part of the next cut. If the cut includes only one
 * stage, no other stage has to wait for it, so its sinks get the maximum. */
uint64_t commit_blocked_sink_timeout_ms(const struct commit *c);

/* Returns whether any admitted stage is not skipped. */
bool commit_blocked_has_stage_to_cut(const struct commit *c);

/* Call this when a cut is decided. If the cut was quick, its stages no longer count as slow. */
void commit_blocked_on_decided(struct commit *c, uint64_t now_ms);

/* Reports the waiting stages to the members and probes the silent members, once a second. */
void commit_blocked_tick(struct commit *c, uint64_t now_ms);

/* --- name_requests.c: granting and removing source names --- */

/* Notes, at the leader, the source names that a WANT asks to grant or remove. */
void commit_name_requests_add(struct commit *c, uint64_t from, const struct control_commit *want);

/* Turns the noted requests into the changes of the next epoch. The caller frees the list. */
struct shuffle_names commit_name_requests_plan(struct commit *c);

/* --- names.c: the table of source names --- */

/* Returns the table's entry with the same stage and name, or NULL. */
const struct shuffle_name *commit_names_find(
        const struct commit *c, const struct shuffle_name *name);

/* Returns whether the node of the name's source is live and has not restarted since. */
bool commit_names_is_held(const struct commit *c, const struct shuffle_name *name);

/* Lists in `c->local_cut.named_sources` the entries that this node's sources change in the running cut. */
void commit_names_list_changes(struct commit *c, const struct shuffle_names *present);

/* Collects, at the leader, the changed names that a WRITTEN reports. */
void commit_names_collect(struct commit *c, const struct control_commit *written);

/* Adds the collected names to the leader's value. Returns false if they do not fit, or if a
 * participant's release does not support names. */
bool commit_names_add_to_value(struct commit *c);

/* Applies the changes of a decided epoch. */
void commit_names_apply(struct commit *c, const struct control_commit *value);

/* Replaces the table with the names in a stored or received state. `head` is the latest epoch that
 * this node knew before. */
void commit_names_replace(struct commit *c, const struct control_commit *state, uint64_t head);

/* Empties the table, because this node leaves its history. */
void commit_names_discard(struct commit *c);

/* --- partitions.c: granting, releasing and forgetting partitions --- */

/* What keeps a claim from being granted. */
struct commit_obstacle {
    enum {
        COMMIT_OBSTACLE_NONE,
        COMMIT_OBSTACLE_HELD,
        COMMIT_OBSTACLE_OTHER_COUNT,
        COMMIT_OBSTACLE_TABLE_FULL,
        COMMIT_OBSTACLE_UNPARTITIONED_SINK,
        COMMIT_OBSTACLE_OUTDATED_NODE,
        COMMIT_OBSTACLE_UNABLE_NODE,
        COMMIT_OBSTACLE_NO_HISTORY,
    } kind;
    /* The node that causes it, or 0. */
    uint64_t node;
};

/* Checks a claim against `table`, which is the decided table or a draft of the next one. */
struct commit_obstacle commit_partitions_find_obstacle(const struct commit *c,
        const struct commit_partition_table *table, const struct shuffle_partition *claim);

/* Returns whether the entry's sink is lost, or its node is dead, has left or has restarted. */
bool commit_partitions_is_holder_gone(
        const struct commit *c, const struct shuffle_partition *entry);

/* Notes, at the leader, the partitions that a WANT claims or asks to forget. */
void commit_partitions_on_want(struct commit *c, uint64_t from, const struct control_commit *want);

/* Returns the entries that the next epoch should change. The caller frees the list. */
struct shuffle_partitions commit_partitions_plan(const struct commit *c);

/* Returns whether any stage is partitioned once these changes are applied. */
bool commit_partitions_remain_after(
        const struct commit *c, const struct shuffle_partitions *changes);

/* Collects, at the leader, the partitions that a WRITTEN reports. */
void commit_partitions_collect(struct commit *c, const struct control_commit *written);

/* Adds the collected partitions to the leader's value. Returns false if they do not fit, or if a
 * sink has written to a partition that it does not hold. */
bool commit_partitions_add_to_value(struct commit *c);

/* Passes the table to the streams. This must precede the placements that depend on it. */
void commit_partitions_install(struct commit *c);

/* Applies a decided epoch, and installs the table if its holders may have changed. */
void commit_partitions_apply(struct commit *c, const struct control_commit *value);

/* Replaces the table with the table of a newer state, without installing it. */
void commit_partitions_replace(struct commit *c, const struct control_commit *state);

/* Empties the table, because this node leaves its history. */
void commit_partitions_discard(struct commit *c);

/* If gossip shows that this node has missed a change of the table, requests the state of a member
 * that has it and returns true. */
bool commit_partitions_request_newer_table(struct commit *c);

/* --- partition_requests.c: this node's claims --- */

/* Repeats the claims that are not granted and the releases that are not decided, if that is due. */
void commit_partition_requests_tick(struct commit *c, uint64_t now_ms);

/* --- waiting.c: explaining to users why stages wait --- */

enum commit_wait_reason {
    COMMIT_WAIT_NONE,
    COMMIT_WAIT_DISK_FAILING,
    COMMIT_WAIT_NODE_SILENT,
    COMMIT_WAIT_LEADER_SILENT,
    COMMIT_WAIT_SINK_SILENT,
    COMMIT_WAIT_NODE_UNABLE,
    COMMIT_WAIT_NAMES_UNSUPPORTED,
    COMMIT_WAIT_PARTITIONS_UNSUPPORTED,
};

/* A wait for one node. A missing quorum needs longer advice, which trouble.c composes. */
struct commit_wait {
    enum commit_wait_reason reason;
    uint64_t node;
};

/* Writes the text that users see. The reason must not be COMMIT_WAIT_NONE. */
void commit_waiting_describe(struct commit_wait wait, char text[static STAGE_REASON_BYTES]);

/* Adds the stage to `waits`, with that text. */
void commit_waiting_add(struct stage_reasons *waits, struct bytes stage, struct commit_wait wait);

/* Rebuilds `c->waiting`. commit_waiting_tick does so four times a second. */
void commit_waiting_update(struct commit *c, uint64_t now_ms);
void commit_waiting_tick(struct commit *c, uint64_t now_ms);

/* Notes the waiting stages that the leader has listed in a BLOCKED. */
void commit_waiting_on_report(struct commit *c, uint64_t now_ms, const struct control_commit *msg);

/* Writes why no stage can commit. Returns false if this node knows of no such reason. */
bool commit_waiting_explain(
        const struct commit *c, uint64_t now_ms, char text[static STAGE_REASON_BYTES]);

/* --- stages.c: the stages that take part in commits --- */

/* Lists the admitted stages (node/commit/state/stages.h), and returns their number. */
size_t commit_stages_list(const struct commit *c, struct bytes names[static COMMIT_STAGES_MAX]);

/* --- placement.c: which sinks own a stage --- */

/* The placements that the next epoch changes, and whether that needs a cut. */
struct commit_plan {
    struct shuffle_cut_placement placements[COMMIT_STAGES_MAX];
    size_t count;
    bool has_cut;
    /* Some node has a committing sink. */
    bool has_sinks;
    /* Holds the packed sinks of `placements`. The caller frees it. */
    uint8_t *memory;
    /* The entries of the partition table that the next epoch changes (proposal.c). */
    struct shuffle_partitions partitions;
};

/* Computes the changes of placement that the next epoch should make. */
void commit_placement_plan(struct commit *c, struct commit_plan *plan);

/* Returns the current placement of the stage, or NULL. */
const struct commit_placement *commit_placement_find(const struct commit *c, struct bytes stage);
struct commit_placement *commit_placement_find_mutable(struct commit *c, struct bytes stage);

/* Puts new placements into force. */
void commit_placement_set(
        struct commit *c, const struct shuffle_cut_placement *placements, size_t count);
void commit_placement_clear(struct commit *c);

/* Notes that a sink is lost, because a source has reported it or its node is silent. The call is
 * ignored unless the sink is placed, holds a partition or belongs to this node. */
void commit_placement_add_lost(
        struct commit *c, uint64_t now_ms, struct bytes stage, const struct shuffle_sink_id *sink);

bool commit_placement_is_sink_lost(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink);

/* Call this when a cut is decided. It forgets the lost sinks that have been replaced for some time
 * and whose nodes have accepted the cut. */
void commit_placement_remove_lost(struct commit *c, uint64_t now_ms);

/* Returns whether an admitted stage has no placement. */
bool commit_placement_is_incomplete(const struct commit *c);

/* Returns a live, active node that cannot take part in commits, or 0 if there is none. */
uint64_t commit_placement_find_unable_node(const struct commit *c);
