/* Declarations that the files of the checkpoint core share.
 *
 * Every public call changes the state and ends with checkpoint_tick, which performs all work that
 * is due. The functions below never call checkpoint_tick. */
#pragma once

#include <inttypes.h>

#include "node/checkpoint/checkpoint.h"

static inline uint64_t checkpoint_us(uint64_t ms)
{
    return ms * 1000;
}

/* Returns whether this node can be a member of an attempt. */
static inline bool checkpoint_takes_part(const struct checkpoint *c)
{
    return c->active || c->draining;
}

/* --- outgoing.c: actions, and the highest known epoch --- */

void checkpoint_emit(struct checkpoint *c, struct checkpoint_action action);
void checkpoint_log(struct checkpoint *c, bool is_warning, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* These encode a record into `c->text`. The record must fit. */
void checkpoint_encode_announcement(
        struct checkpoint *c, const struct control_announcement *announcement);
void checkpoint_encode_ack(struct checkpoint *c, const struct control_ack *ack);

/* Sends a CONTROL frame. */
void checkpoint_send(
        struct checkpoint *c, uint64_t peer, enum shuffle_control_kind kind, const char *text);
void checkpoint_send_request(
        struct checkpoint *c, uint64_t peer, const struct control_request *request);
void checkpoint_send_all(struct checkpoint *c, const struct control_request *request);

/* Publishes `c->text`, and sends it to the members of our attempt and to the nodes that
 * requested it. */
void checkpoint_announce(struct checkpoint *c);

/* Frees `*copy`, and replaces it with a copy of `text`. */
void checkpoint_copy_text(char **copy, const char *text);
void checkpoint_keep_record(struct checkpoint_record *record, const char *text,
        const struct control_announcement *announcement);

/* Raises the highest known epoch to `epoch`, or returns false if that is invalid (see
 * checkpoint.h). If `may_raise_partly` is set, an invalid epoch still raises the highest known
 * epoch to the highest valid value. */
bool checkpoint_note_epoch(
        struct checkpoint *c, uint64_t epoch, uint64_t from, bool may_raise_partly);

void checkpoint_raise_watermark(struct checkpoint *c, const struct control_watermark *watermark);

/* Returns the attempt's entry in the history, or NULL. */
struct checkpoint_entry *checkpoint_entry_of(
        struct checkpoint *c, const struct control_announcement *attempt);

/* --- peers.c: members, leader election, suspension --- */

/* Returns the member with that id, or NULL. */
struct checkpoint_peer *checkpoint_find_peer(const struct checkpoint *c, uint64_t id);

/* Returns whether the next attempt lists the member. */
bool checkpoint_is_eligible(const struct checkpoint_peer *peer);

/* Lists this node and all members that pass `is_listed` in ascending order of id, and returns their
 * number. */
size_t checkpoint_list_members(const struct checkpoint *c,
        bool (*is_listed)(const struct checkpoint_peer *peer), uint64_t *ids,
        uint64_t *generations);

/* Returns whether fewer members are present than `expect` requires, and if so explains that in
 * `reason`. */
bool checkpoint_is_minority(
        const struct checkpoint *c, char reason[static CHECKPOINT_REASON_BYTES]);

/* Returns whether this node is the leader and is not fenced. */
bool checkpoint_leads(const struct checkpoint *c);

/* Returns the node that would lead without this one, or 0. */
uint64_t checkpoint_successor(const struct checkpoint *c);
void checkpoint_elect_leader(struct checkpoint *c, uint64_t now_us);

/* Notes that the member has caused a checkpoint to fail, and returns whether that suspends it. */
bool checkpoint_count_failure(
        struct checkpoint *c, uint64_t now_us, uint64_t id, uint64_t epoch, bool has_timed_out);
void checkpoint_reset_failures(struct checkpoint *c, uint64_t id);

/* Ends a suspension, unless the member is still excluded from further checkpoints. */
void checkpoint_readmit(struct checkpoint *c, struct checkpoint_peer *peer);
bool checkpoint_has_suspended(const struct checkpoint *c);
void checkpoint_probe(struct checkpoint *c, uint64_t now_us);

/* Describes how that generation of the member has ended, for example "is dead". Returns NULL while
 * it is live. */
const char *checkpoint_describe_loss(const struct checkpoint *c, uint64_t id, uint64_t generation);

/* --- checkpoint_leader.c: the leader's side of an attempt --- */

/* Begins an attempt, or refuses all requests for one. */
void checkpoint_leader_begin(struct checkpoint *c, uint64_t now_us);

/* Sends our latest outcomes and the running Prepare again. */
void checkpoint_leader_resend(struct checkpoint *c, const struct checkpoint_peer *peer);

/* Counts a member's reply to our attempt, which must be waiting and must list that member. Only the
 * first reply counts. The attempt commits when all members have acked. */
void checkpoint_leader_on_reply(
        struct checkpoint *c, uint64_t now_us, uint64_t id, const struct control_ack *ack);
void checkpoint_leader_member_changed(struct checkpoint *c, uint64_t now_us, uint64_t id);
void checkpoint_leader_tick(struct checkpoint *c, uint64_t now_us);
uint64_t checkpoint_leader_due(const struct checkpoint *c);

/* Aborts our attempt; `failed` are the members that caused it. */
void checkpoint_leader_abort(struct checkpoint *c, uint64_t now_us, const uint64_t *failed,
        size_t failed_count, const char *format, ...) __attribute__((format(printf, 5, 6)));

/* --- receive.c: Prepare, Commit and Abort of other leaders, and outcomes --- */

/* Handles an announcement of another node. checkpoint_on_announcement describes `version`. */
void checkpoint_receive(struct checkpoint *c, uint64_t now_us, uint64_t from, uint64_t version,
        const struct control_announcement *announcement);

/* Records an outcome. One that contradicts a known outcome is only counted and logged. */
void checkpoint_outcome_apply(struct checkpoint *c, uint64_t now_us, uint64_t from,
        const struct control_announcement *outcome);

/* Asks all other nodes for the outcomes that this node does not know. */
void checkpoint_request_unknown_outcomes(struct checkpoint *c, uint64_t now_us);
bool checkpoint_has_unknown_outcome(const struct checkpoint *c);

/* Sends the requested outcome to `from`. Sends nothing if this node does not know it. */
void checkpoint_answer_outcome_request(
        struct checkpoint *c, uint64_t from, const struct control_request *request);

/* --- participant.c: this node's part in an attempt --- */

/* Begins the cut; if the attempt does not list this node, only waits for its outcome. */
void checkpoint_participant_begin(
        struct checkpoint *c, uint64_t now_us, const struct control_announcement *prepare);

/* Copies the reason for an outcome, and the members that caused it, into the entry. */
void checkpoint_entry_set_reason(
        struct checkpoint_entry *entry, const struct control_announcement *announcement);

/* Ends this node's part in the running attempt, and reports the outcome to the streams and to the
 * waiting programs. */
void checkpoint_participant_end(struct checkpoint *c, uint64_t now_us,
        enum shuffle_outcome_code code, const struct control_announcement *announcement);

/* Records the outcome of an attempt that had ended as unknown. `cut_id` is the number by which the
 * streams identify it. */
void checkpoint_participant_end_late(struct checkpoint *c, uint64_t now_us,
        struct checkpoint_entry *entry, uint64_t cut_id, enum shuffle_outcome_code code,
        const struct control_announcement *announcement);

/* Stops waiting for the outcome. `failed` is the member that caused it, or 0. */
void checkpoint_participant_give_up(struct checkpoint *c, uint64_t now_us, uint64_t failed,
        const char *format, ...) __attribute__((format(printf, 4, 5)));

/* Sends the ack again, if that node leads the running attempt. */
void checkpoint_participant_resend(struct checkpoint *c, uint64_t leader);

/* In the state READY, acks once the node is not fenced and the epoch is reserved. Refuses if the
 * reservation has failed. */
void checkpoint_participant_reply(struct checkpoint *c, uint64_t now_us);
void checkpoint_participant_member_changed(struct checkpoint *c, uint64_t now_us, uint64_t id);
void checkpoint_participant_tick(struct checkpoint *c, uint64_t now_us);
uint64_t checkpoint_participant_due(const struct checkpoint *c);

/* --- reservation.c: epochs reserved on disk --- */

bool checkpoint_reservation_covers(const struct checkpoint *c, uint64_t epoch);
void checkpoint_reservation_tick(struct checkpoint *c, uint64_t now_us);
uint64_t checkpoint_reservation_due(const struct checkpoint *c);

/* Explains why the epoch is not reserved. */
void checkpoint_reservation_explain(
        const struct checkpoint *c, uint64_t epoch, char reason[static CHECKPOINT_REASON_BYTES]);

/* Returns when requests are refused for lack of a reservation, or UINT64_MAX if the next epoch is
 * reserved. */
uint64_t checkpoint_reservation_refuse_us(const struct checkpoint *c);

/* --- requests.c: programs and members that want a checkpoint; draining --- */

bool checkpoint_is_requested(const struct checkpoint *c);

/* Returns whether a checkpoint is requested or the periodic one is due. */
bool checkpoint_is_wanted(const struct checkpoint *c, uint64_t now_us);

/* Refuses all waiting requests, because no attempt can begin. */
void checkpoint_requests_refuse(struct checkpoint *c, const char *reason);

/* Binds our requests up to `token` to the attempt that serves them. If this node has no part in
 * that attempt (`is_joined` is false), the requests are sent again instead. */
void checkpoint_requests_bind(
        struct checkpoint *c, uint64_t now_us, uint64_t token, bool is_joined);

/* Answers the requests that were bound to the attempt that has just ended. */
void checkpoint_requests_answer(struct checkpoint *c, uint64_t now_us,
        const struct checkpoint_entry *entry, const struct control_announcement *outcome);
void checkpoint_requests_tick(struct checkpoint *c, uint64_t now_us);
uint64_t checkpoint_requests_due(const struct checkpoint *c);

/* Returns whether our next attempt has to move this node's stages to other nodes. */
bool checkpoint_drain_is_wanted(const struct checkpoint *c);

/* One checkpoint can move only a limited number of stages, so a draining node moves them in
 * batches, in the order of their names. Call this when a checkpoint for the current batch is
 * committed. It loads the next batch, and returns false if no stage is left. */
bool checkpoint_drain_next_batch(struct checkpoint *c, const struct control_announcement *commit);
void checkpoint_drain_ended(struct checkpoint *c, bool is_committed);
void checkpoint_drain_tick(struct checkpoint *c, uint64_t now_us);

/* --- rotation.c: checkpoints that give new sinks their keys --- */

/* Returns when the next checkpoint for new sinks is due, or UINT64_MAX. */
uint64_t checkpoint_rotation_due(const struct checkpoint *c);

/* Returns the time that members get for their part. `most` is the time in an ordinary
 * checkpoint. */
uint64_t checkpoint_rotation_left_ms(const struct checkpoint *c, uint64_t usual_ms);

/* Schedules the next attempt after an attempt has ended or could not begin. */
void checkpoint_rotation_ended(struct checkpoint *c, uint64_t now_us, bool is_committed);

/* --- laminar.c: LaminarDB servers as the leader, and as members --- */

/* Handles the KV entry `control:barrier` of a LaminarDB server. */
void checkpoint_laminar_announced(struct checkpoint *c, uint64_t now_us, uint64_t from,
        uint64_t version, const struct control_announcement *announcement);

/* Deletes our published ack. */
void checkpoint_laminar_withdraw(struct checkpoint *c);

/* Returns whether a LaminarDB ack, which names no leader, is for our attempt. */
bool checkpoint_laminar_acks(const struct checkpoint *c, const struct checkpoint_peer *peer,
        uint64_t version, const struct control_ack *ack);

/* Ends the suspension of a LaminarDB member after a minute, because it cannot answer probes. */
void checkpoint_laminar_readmit(
        struct checkpoint *c, uint64_t now_us, struct checkpoint_peer *peer);

/* --- pause.c: process pauses --- */

void checkpoint_pause_tick(struct checkpoint *c, uint64_t now_us);

/* Handles a member's answer to the question whether it has declared this node dead. */
void checkpoint_pause_on_answer(
        struct checkpoint *c, uint64_t now_us, const struct control_request *request);

/* Answers a member that was paused and asks whether this node has declared it dead. */
void checkpoint_pause_on_question(struct checkpoint *c, uint64_t now_us,
        struct checkpoint_peer *peer, const struct control_request *request);
