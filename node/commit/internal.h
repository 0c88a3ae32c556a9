/* Shared by the files of the commit core. */
#pragma once

#include <assert.h>
#include <inttypes.h>

#include "base/deadline.h"
#include "node/commit/commit.h"
#include "node/control/compat.h"

enum {
    COMMIT_KEEPALIVE_MS = 400, /* between signs of life while a cut is written */
    COMMIT_REPEAT_MS = 1000, /* messages without an answer */
    COMMIT_RETRY_MS = 100, /* after an epoch that was not decided */
    /* The value of `ended` in the entry that evicts a name. Weft 0.3 ignores `removed`, and
     * evicts the name that ended first. No source ends in epoch 1, which never has a cut, so
     * those nodes evict the same name. */
    COMMIT_EVICTED_EPOCH = 1,
    /* A name that is still held after this many epochs has a running source. */
    COMMIT_FORGET_EPOCHS = 4,
};

static inline struct commit_term commit_term_of(const struct control_commit *r)
{
    return (struct commit_term){.round = r->round, .leader = r->by};
}

/* Negative if `a` is lower. */
static inline int commit_compare_terms(struct commit_term a, struct commit_term b)
{
    if (a.round != b.round) {
        return a.round < b.round ? -1 : 1;
    }
    return a.leader < b.leader ? -1 : a.leader > b.leader;
}

/* True if the record leaves that stage out of its cut. */
static inline bool commit_leaves_out(const struct control_commit *r, struct bytes stage)
{
    for (size_t i = 0; i < r->without_count; i++) {
        if (bytes_equal(r->without[i].stage, stage)) {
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

/* --- commit.c --- */

/* Sends WANT to the leader. */
void commit_want_record(struct commit *c, uint64_t now_ms, const struct control_commit *want);

/* --- send.c --- */

void commit_emit(struct commit *c, struct commit_action action);

/* Sends a record, unless it is too long. */
void commit_send(struct commit *c, uint64_t peer, const struct control_commit *r);

/* The members of the next cut, for this node's streams. */
void commit_set_members(struct commit *c, const struct control_commit *r);

/* Writes this node's state to `c->text`. False: it is too long. */
bool commit_write_state(
        struct commit *c, enum control_step step, uint64_t attempt, const char *reason);

/* Sends this node's state: as STATE, PROMISE or, with a reason, REFUSE. */
void commit_send_state(struct commit *c, uint64_t peer, enum control_step step, uint64_t attempt,
        const char *reason);

/* Requests the peer's state. On the wire this is a REFUSE without an attempt. The peer answers
 * unless it has fewer epochs than this node. */
void commit_request_state(struct commit *c, uint64_t peer);

/* Replaces the accepted record by a copy of `r`. False: it is too long. */
bool commit_copy_value(
        struct commit *c, struct commit_accepted *value, const struct control_commit *r);

void commit_free_value(struct commit_accepted *value);

/* Reads a stored record; valid until the next call. */
struct control_commit commit_read_value(struct commit *c, const struct commit_accepted *value);

/* --- disk.c: storing the state --- */

/* Notes that the state has changed, and stores it as soon as possible. */
void commit_disk_save(struct commit *c, uint64_t now_ms);

void commit_disk_tick(struct commit *c, uint64_t now_ms);
uint64_t commit_disk_deadline_ms(const struct commit *c);

void commit_disk_answer_when_stored(
        struct commit *c, uint64_t now_ms, uint64_t to, enum control_step answer);

/* Begins to write the state to disk, if it has changed and no write is running. */
void commit_store_state(struct commit *c, uint64_t now_ms);

/* --- part.c: this node's part in a cut --- */

/* Begins this node's part in the cut of a PREPARE_CUT. The cut must be for the next epoch, and this
 * node must have promised its term. */
void commit_part_begin(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r);

/* Tells the leader, when that is due, that this node is still writing its part. */
void commit_part_keep_alive(struct commit *c, uint64_t now_ms);

void commit_part_send_written(struct commit *c);

struct commit_action commit_part_end(struct commit *c, enum shuffle_outcome_code outcome);

void commit_part_report_disk(struct commit *c, uint64_t now_ms);

/* Ends this node's part in the running cut, if there is one. */
void commit_cancel_cut(struct commit *c, enum shuffle_outcome_code outcome);

/* Reports the stages that cannot be cut here, which is also a sign of life. */
void commit_send_blocked(struct commit *c, uint64_t to);

/* --- decided.c --- */

/* The placements of the earlier run are still in force. */
void commit_confirm_places(struct commit *c);

/* Replaces the placements by those of a stored or received state. */
void commit_take_places(struct commit *c, const struct control_commit *r);

/* The next epoch is decided. */
void commit_apply(struct commit *c, uint64_t now_ms, const struct control_commit *r);

/* Takes over decided epochs from another node's state, if that has more. */
void commit_catch_up(struct commit *c, uint64_t now_ms, const struct control_commit *r);

/* --- leader.c --- */

void commit_lead_receive(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r);
void commit_lead_members_changed(struct commit *c, uint64_t now_ms);
void commit_lead_tick(struct commit *c, uint64_t now_ms);
uint64_t commit_lead_deadline_ms(const struct commit *c);

/* --- proposal.c: when to propose an epoch, and what it contains --- */

void commit_proposal_begin(struct commit *c, uint64_t now_ms);

void commit_proposal_on_want(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r);

bool commit_proposal_is_due(const struct commit *c);

/* --- phases.c: election, cut and acceptance --- */

void commit_phase_begin_election(struct commit *c, uint64_t now_ms);

void commit_phase_begin_accepting(struct commit *c, uint64_t now_ms);

void commit_phase_begin_cut(struct commit *c, uint64_t now_ms);

void commit_phase_cancel_cut(struct commit *c, uint64_t now_ms, uint64_t pause_ms);

void commit_phase_on_promise(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r);

void commit_phase_on_written(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r);

void commit_phase_on_accepted(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r);

void commit_phase_repeat(struct commit *c, uint64_t now_ms);

void commit_phase_repeat_cut(struct commit *c, uint64_t now_ms);

void commit_phase_decide(struct commit *c, uint64_t now_ms);

void commit_lead_close(struct commit_lead *lead);

/* Another leader has decided an epoch: this node's term is over. */
void commit_lead_yield(struct commit *c, uint64_t round);

/* Returns the ELECT of this node's term. */
struct control_commit commit_lead_elect_record(const struct commit *c);

/* Ends this node's term, if it has one. Its next epoch needs a new election. */
void commit_lead_step_down(struct commit *c);

/* --- participants.c: the members that a leader asks --- */

/* The node that leads; 0 = none. */
uint64_t commit_leader(const struct commit *c);

/* All nodes by ascending id, this one included: index 0 to `members->count`. */
const struct shuffle_member_entry *commit_node_at(const struct commit *c, size_t i);
const struct shuffle_member_entry *commit_find_node(const struct commit *c, uint64_t id);

/* Returns whether the node is live, has a disk, and can belong to this node's history. Once there
 * is a history, that excludes nodes of earlier releases. */
bool commit_can_commit(const struct commit *c, const struct shuffle_member_entry *entry);

/* Returns whether the node can commit, and is active or leaving. */
bool commit_is_participant(const struct commit *c, const struct shuffle_member_entry *entry);

/* Counts the participants, including this node. */
size_t commit_count_participants(const struct commit *c, bool only_active);

/* True if all live members can leave out stages. */
bool commit_can_skip_stages(const struct commit *c);

/* Returns a participant whose release lacks that feature (node/control/compat.h), or 0. */
uint64_t commit_find_lacking(
        const struct commit *c, bool (*has_feature)(const struct shuffle_member *));

/* The nodes that are asked in the next state. */
void commit_list_participants(struct commit *c, uint64_t now_ms, bool with_silent);

struct commit_participant *commit_find_participant(const struct commit_lead *lead, uint64_t id);

/* Counts the first answer of a participant that was asked, and returns false for any other. */
bool commit_count_answer(struct commit_lead *lead, uint64_t from, uint64_t disk);

/* --- quorum.c: whose answers are needed --- */

/* Returns whether the present answers end the election, or decide the epoch. */
bool commit_quorum_is_reached(const struct commit *c);

/* Returns whether they are a quorum even without a forced recovery. */
bool commit_quorum_is_regular(const struct commit *c);

/* Returns whether the present state also waits for every participant that is not silent. */
bool commit_quorum_needs_all(const struct commit *c);

/* Returns whether that participant is asked to accept a value. */
bool commit_quorum_asks(const struct commit *c, uint64_t id);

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
void commit_history_draw_disk(struct commit *c);

/* Notes that a forced recovery is replacing this node's history. */
void commit_history_note_recovery(struct commit *c, uint64_t now_ms);

bool commit_history_is_foreign(const struct commit *c, const struct shuffle_member *facts);

bool commit_is_foreign_state(const struct commit *c, const struct control_commit *state);

/* If this node can still join any history, returns a member, live or not, that has one. Otherwise
 * returns 0. */
uint64_t commit_history_holder(const struct commit *c);

/* Returns the history of the state that the value continues. It differs from the value's own only
 * if the value founds a history. */
uint64_t commit_history_of_proposer(const struct control_commit *value);

/* Returns whether this node changes to the history of that state. If so, its log is a prefix of the
 * state's log afterwards, and the caller has to adopt the state. */
bool commit_history_join(struct commit *c, const struct control_commit *state);

/* Returns whether a state of this node's own history contradicts its log. The node then keeps apart
 * from the others, as if it had another history. */
bool commit_history_has_diverged(struct commit *c, const struct control_commit *state);

void commit_history_member_changed(
        struct commit *c, uint64_t now_ms, const struct shuffle_member_entry *entry);
void commit_history_tick(struct commit *c, uint64_t now_ms);

/* --- forget.c: giving up nodes --- */

/* At the leader: notes the request in a WANT. */
void commit_forget_request(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *want);

/* Returns whether a forced recovery is requested and necessary. */
bool commit_forget_needs_force(const struct commit *c);

/* Drops the request, because it has expired or the roster has changed. */
void commit_forget_cancel(struct commit *c);

/* --- trouble.c: faults that need an operator --- */

/* Says which nodes are missing for a quorum, and what to do. */
void commit_trouble_explain_quorum(const struct commit *c, struct error *why);

/* --- keeper.c: the rule of earlier releases --- */

/* Returns whether the present answers satisfy that rule, apart from `expect`. */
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

/* Takes a later keeper from what another node publishes. */
void commit_keeper_learn(struct commit *c, uint64_t now_ms, const struct shuffle_member *member);
void commit_keeper_publish(struct commit *c);

/* --- blocked.c: what takes no part in the next cuts --- */

void commit_blocked_close(struct commit *c);

/* Another node leads. */
void commit_blocked_reset(struct commit *c);

/* Makes sure that the exclusions are checked within a second. */
void commit_blocked_watch(struct commit *c, uint64_t now_ms);

/* Gives all silent members another chance in the next cut. */
void commit_blocked_clear_silent(struct commit *c);

/* Notes that a cut with this node's part was decided, which proves that it is not isolated. */
void commit_blocked_note_connected(struct commit *c);

/* The member has answered this leader, so it is not silent. */
void commit_blocked_answered(struct commit *c, uint64_t now_ms, uint64_t from);

/* Participants that have not shown a sign of life for a second are silent from now on; those of
 * version 0.2, which show none, only with `is_all`. True if there are any. */
bool commit_blocked_find_silent(struct commit *c, uint64_t now_ms, bool is_all);
bool commit_is_silent(const struct commit *c, uint64_t id);

/* A member's list. True if it fails the running cut. */
bool commit_blocked_report(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r);

/* Finds the stages that the next cut leaves out. */
void commit_blocked_update(struct commit *c, uint64_t now_ms);

/* The time that sinks have in the next cut. */
uint64_t commit_blocked_wait_ms(const struct commit *c);

/* True if there is a stage to cut. */
bool commit_blocked_has_stage_to_cut(const struct commit *c);

/* A cut has been decided: stages in it that were quick are slow no longer. */
void commit_blocked_decided(struct commit *c, uint64_t now_ms);

/* Once a second: reports waiting stages to the members, and asks silent ones for an answer. */
void commit_blocked_tick(struct commit *c, uint64_t now_ms);

/* --- name_requests.c: granting and removing source names --- */

/* At the leader: notes the requests of a WANT from that node. */
void commit_names_request(struct commit *c, uint64_t from, const struct control_commit *r);

/* Turns the noted requests into the changes of the next epoch. The caller frees the list. */
struct shuffle_names commit_names_plan(struct commit *c);

/* --- names.c: the table of source names --- */

/* The table's entry with the same stage and name, or NULL. */
const struct shuffle_name *commit_names_find(
        const struct commit *c, const struct shuffle_name *name);

/* True if the node of the name's source is live and has not been restarted since. */
bool commit_names_is_held(const struct commit *c, const struct shuffle_name *name);

/* This node's part of a cut: the sources that have names here. */
void commit_names_count(struct commit *c, const struct shuffle_names *present);

/* The leader: takes the counts of a WRITTEN, and adds all to the value. False: that is not
 * possible now. */
void commit_names_collect(struct commit *c, const struct control_commit *r);
bool commit_names_complete(struct commit *c);

/* Applies the changes of a decided epoch. */
void commit_names_apply(struct commit *c, const struct control_commit *r);

/* Replaces the table by the one of a stored or received state. `head` is the latest epoch that
 * this node knew before. */
void commit_names_replace(struct commit *c, const struct control_commit *r, uint64_t head);

/* Empties the table, because this node leaves its history. */
void commit_names_discard(struct commit *c);

/* --- waiting.c: why stages wait, for people --- */

enum commit_wait_reason {
    COMMIT_WAIT_NONE,
    COMMIT_WAIT_DISK_FAILING,
    COMMIT_WAIT_NODE_SILENT,
    COMMIT_WAIT_LEADER_SILENT,
    COMMIT_WAIT_SINK_SILENT,
    COMMIT_WAIT_NODE_UNABLE,
    COMMIT_WAIT_NAMES_UNSUPPORTED,
};

/* A wait for one node. A missing quorum needs longer advice, which trouble.c composes. */
struct commit_wait {
    enum commit_wait_reason reason;
    uint64_t node;
};

/* Writes the text that users see. The reason must not be COMMIT_WAIT_NONE. */
void commit_waiting_describe(struct commit_wait wait, char text[static SHUFFLE_WAIT_BYTES]);

/* Adds the stage to `waits`, with that text. */
void commit_waiting_add(struct shuffle_waits *waits, struct bytes stage, struct commit_wait wait);

/* Rebuilds `c->waiting`. commit_waiting_tick does so four times a second. */
void commit_waiting_update(struct commit *c, uint64_t now_ms);
void commit_waiting_tick(struct commit *c, uint64_t now_ms);

/* Notes the waiting stages that the leader has listed in a BLOCKED. */
void commit_waiting_on_report(struct commit *c, uint64_t now_ms, const struct control_commit *r);

/* Writes why no stage can commit. Returns false if this node knows of no such reason. */
bool commit_waiting_explain(
        const struct commit *c, uint64_t now_ms, char text[static SHUFFLE_WAIT_BYTES]);

/* --- placement.c --- */

/* New placements, and whether they need a cut. */
struct commit_plan {
    struct shuffle_cut_placement places[COMMIT_STAGES_MAX];
    size_t count;
    bool has_cut;
    bool has_sinks; /* some node has a committing sink */
    uint8_t *memory; /* of the sinks; freed by the caller */
};

void commit_plan(struct commit *c, struct commit_plan *plan);

/* The placement in force, or NULL. */
const struct commit_place *commit_find_place(const struct commit *c, struct bytes stage);

/* Puts new placements into force. */
void commit_set_places(struct commit *c, const struct shuffle_cut_placement *places, size_t count);
void commit_clear_places(struct commit *c);

/* A sink is lost: a source has reported it, or its node does not answer. Ignored unless the
 * sink is placed or belongs to this node. */
void commit_add_lost(
        struct commit *c, uint64_t now_ms, struct bytes stage, const struct shuffle_sink_id *sink);

/* Members have taken part in a cut: sinks that they have since may be placed again. */
void commit_remove_lost(struct commit *c, uint64_t now_ms);

/* Stages with a committing sink on a live node. */
size_t commit_list_stages(const struct commit *c, struct bytes names[static COMMIT_STAGES_MAX]);

/* True if one of them is not placed. */
bool commit_lacks_places(const struct commit *c);

/* A live node that cannot commit; 0 = none. */
uint64_t commit_find_unable(const struct commit *c);
