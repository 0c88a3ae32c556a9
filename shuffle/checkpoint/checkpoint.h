/* Checkpoints: two-phase commit of an aligned barrier snapshot.
 *
 * The leader is the live, active node with the lowest id. An attempt has these steps:
 *
 *   leader   Prepare ──────────────► every listed member begins its cut
 *            (KV entry and CONTROL)  (shuffle/tables/cut.h), and acks when the cut
 *            ◄─────────────── acks   is written, or refuses with a reason
 *            decides, stores the decision on disk, then announces it:
 *            Commit or Abort ──────► streams resume, and programs get the outcome
 *
 * Aborts. The list of members is fixed for an attempt. The leader aborts when a member dies,
 * restarts, cannot be reached, refuses, or has not answered within `align_timeout`, and when it
 * stops being the leader. The reason names the members that caused the abort. An outcome never
 * changes.
 *
 * Identity. A leader chooses an epoch above all that it knows, and each triple of leader,
 * generation and epoch has one outcome. Exactly-once commits count their epochs separately. The
 * checkpoint id combines the low half of the epoch with a hash of the leader and its generation,
 * so two leaders that use the same epoch announce different ids. LaminarDB leaders reuse epochs
 * after a failure, so the version of their KV entry serves as the attempt number.
 *
 * Invalid epochs. A record is ignored if its epoch is more than 2^32 above both the highest
 * known epoch and 2^62, so that one wrong number cannot use up all epochs. If such a record is a
 * Prepare from our leader or an ack from a member of our attempt, it still raises the highest
 * known epoch by 2^32. This lets a restarted node catch up with a cluster whose epochs really
 * are that high.
 *
 * What a member guarantees. It never acks an epoch and attempt below the highest that it has
 * acked, and never acks one epoch for two leaders or for two generations of a leader. When it
 * refuses for that reason, it reports the conflicting epoch. With a disk, the guarantee survives
 * restarts: the node reserves 1,024 epochs at a time by storing an upper bound before it acks or
 * announces any of them, and its next generation starts above that bound.
 *
 * Unknown outcomes. A member that has acked cannot determine the outcome alone. If the leader
 * dies, or is still silent 2 s after the deadline, the member reports `unknown` and asks all
 * other nodes until one of them knows the outcome. A member that has not acked knows that
 * nothing was committed.
 *
 * Deadlines. A Prepare states how much time a member has (`left_ms`). After that time, the
 * member refuses and reports what its alignment is waiting for. The leader's own deadline is a
 * little later, so that it can collect these reasons.
 *
 * Suspension. The leader suspends a member that has caused `patience` consecutive checkpoints to
 * fail. Repeated refusals within half of `align_timeout` count as one failure. A member that had
 * timed out is readmitted when it answers a probe; probes are sent with every attempt and every
 * 5 s. A member that had refused, or that others could not reach, would answer a probe even if
 * the fault persists. It is therefore excluded from one checkpoint, and from one more with each
 * further suspension, up to 8. LaminarDB members cannot be probed, and are readmitted after a
 * minute. A member that restarts is readmitted at once.
 *
 * New sinks. To *rotate* a stage is to give it a new placement at a checkpoint. The leader starts a
 * checkpoint by itself when a stage has sinks that its sources do not use yet.
 *
 * Unlisted peers. A member refuses a Prepare that neither lists nor excludes a node with which
 * it has a stream. This does not count as a failure, and the next Prepare normally lists that
 * node. After 15 s the member takes part without it.
 *
 * Partitions. If `expect` is set, a side with at most half of the expected members starts no
 * checkpoint.
 *
 * Process pauses. A node that was paused (by SIGSTOP or the migration of a VM) may have been
 * declared dead. It asks the others, and is fenced until one of them confirms that it is still a
 * member, or until it finds that all of them were paused too. A fenced node acks nothing, does
 * not lead, and delivers nothing to its sinks. If it was declared dead, it rejoins as a new
 * generation.
 *
 * This is a core: it takes calls and returns actions, and has no clock or I/O. Times are
 * microseconds on the caller's monotonic clock; only settings and constants, whose names end in
 * ms, are milliseconds. Memory is bounded by gossip's member limit, CHECKPOINT_HISTORY_MAX and
 * CHECKPOINT_CLIENTS_MAX. */
#pragma once

#include "shuffle/checkpoint/state/state.h"

void checkpoint_init(
        struct checkpoint *c, const struct checkpoint_options *options, uint64_t now_us);
void checkpoint_close(struct checkpoint *c);

/* Reports that the node has rejoined under a higher generation. This ends all its attempts. */
void checkpoint_set_generation(struct checkpoint *c, uint64_t now_us, uint64_t generation);

/* Restores a stored decision. Call it in the order in which the decisions were stored. */
void checkpoint_restore(struct checkpoint *c, const struct checkpoint_decision *decision);

/* --- events that the node reports --- */

/* Reports this node's state. Only an active node leads, but a draining one still takes part. */
void checkpoint_set_node_state(struct checkpoint *c, uint64_t now_us, bool active, bool draining);

/* These report that another member has changed or was removed. */
void checkpoint_member_changed(
        struct checkpoint *c, uint64_t now_us, const struct checkpoint_member *member);
void checkpoint_member_gone(struct checkpoint *c, uint64_t now_us, uint64_t id);

/* Reports that a member will not ack any epoch up to `epoch`, because it may have acked those
 * epochs before it restarted. */
void checkpoint_report_epoch_floor(
        struct checkpoint *c, uint64_t now_us, uint64_t from, uint64_t epoch);

/* Replaces the list of stages that the next attempt gives a new placement. */
void checkpoint_set_stages_to_rotate(
        struct checkpoint *c, uint64_t now_us, const struct bytes *stages, size_t count);

/* Asks the leader to start a checkpoint for sinks that are in no placement yet. `due` identifies
 * that set of sinks, and is 0 if there are none. The first attempt begins within a second and gives
 * members only 0.5 s, because sources are paused meanwhile. While the same sinks are due, further
 * attempts follow at growing intervals, each with more time. An aborted attempt counts as no
 * member's failure, and does not postpone the periodic checkpoint. */
void checkpoint_rotate_soon(struct checkpoint *c, uint64_t now_us, uint64_t due);

/* Replaces the list of this node's sinks: one per stage, numbered from 1. */
void checkpoint_set_sinks(
        struct checkpoint *c, const struct shuffle_member_sink *sinks, size_t count);

/* These handle a member's record. `version` is that of the KV entry that contained the record, or 0
 * if it arrived in a CONTROL frame. Repeated records change nothing. */
void checkpoint_on_announcement(struct checkpoint *c, uint64_t now_us, uint64_t from,
        uint64_t version, const struct control_announcement *announcement);
void checkpoint_on_ack(struct checkpoint *c, uint64_t now_us, uint64_t from, uint64_t version,
        const struct control_ack *ack);
void checkpoint_on_request(struct checkpoint *c, uint64_t now_us, uint64_t from,
        const struct control_request *request);

/* These report that a connection to the peer could not be made, was lost, or is up again. Records
 * that may have been lost with a connection are resent. */
void checkpoint_on_unreachable(
        struct checkpoint *c, uint64_t now_us, uint64_t peer, const char *text);
void checkpoint_on_disconnected(struct checkpoint *c, uint64_t peer);
void checkpoint_on_connected(struct checkpoint *c, uint64_t now_us, uint64_t peer);

/* Reports the progress of the cut. For SHUFFLE_CUT_FAILED, `text` is the reason, and `peer` is the
 * node that caused the failure, or 0. */
void checkpoint_report_cut(struct checkpoint *c, uint64_t now_us, uint64_t cut_id,
        enum shuffle_cut_event event, uint64_t peer, const char *text, uint64_t parked_bytes);

/* Reports what a late cut is waiting for, and refuses the attempt with that reason. Call this when
 * any other call has set `participant.needs_blockers`. */
void checkpoint_report_blockers(
        struct checkpoint *c, uint64_t now_us, const struct shuffle_cut_blockers *blockers);

/* These complete STORE_DECISION and RESERVE_EPOCHS. `error` is NULL, or the system's description of
 * a failure that has left the disk unchanged. */
void checkpoint_decision_stored(struct checkpoint *c, uint64_t now_us, const char *error);
void checkpoint_epochs_reserved(struct checkpoint *c, uint64_t now_us, const char *error);

/* A program requests a checkpoint that begins after this call, and waits for CHECKPOINT_ANSWER.
 * Repeated calls change nothing. checkpoint_cancel_request ends the wait. */
void checkpoint_request(struct checkpoint *c, uint64_t now_us, uint32_t client);
void checkpoint_cancel_request(struct checkpoint *c, uint32_t client);

/* Prepares for a shutdown (SIGTERM). A leader that is not alone first decides the running attempt,
 * and then moves its stages to other nodes with further attempts. Any other node emits DRAINED at
 * once, and asks its leader to move its stages. */
void checkpoint_drain(struct checkpoint *c, uint64_t now_us);

/* Reports that the process was paused for `paused_ms`. UNFENCED or DECLARED_DEAD follows. */
void checkpoint_paused(struct checkpoint *c, uint64_t now_us, uint64_t paused_ms);

/* --- time, actions, state. The node also reads `leader`, `history` and `watermark`. --- */

void checkpoint_tick(struct checkpoint *c, uint64_t now_us);
uint64_t checkpoint_deadline_us(const struct checkpoint *c);
bool checkpoint_next(struct checkpoint *c, struct checkpoint_action *action);

/* Returns a member's entry, in which the leader records its failed checkpoints and its suspension.
 * The entry is empty if the member is unknown. */
const struct checkpoint_peer *checkpoint_health(const struct checkpoint *c, uint64_t id);

/* Asserts the invariants. */
void checkpoint_check(const struct checkpoint *c);
