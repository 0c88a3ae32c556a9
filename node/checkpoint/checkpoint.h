/* Two-phase commit of an aligned barrier snapshot.
 *
 * The leader is the live, active node with the lowest id. One attempt:
 *
 *   leader   Prepare ──────────────► every listed member begins its cut
 *            (KV key and CONTROL)    (shuffle/state/cut.h), and acks when the cut
 *            ◄─────────────── acks   is written, or refuses with a reason
 *            decides, stores the decision on disk, then announces it:
 *            Commit or Abort ──────► streams continue, programs get the outcome
 *
 * Abort. The list of members is fixed for an attempt. The leader aborts when a
 * member dies, restarts, cannot be reached, refuses, or has not answered by
 * `align_timeout`, and when it stops being the leader. The reason names the members
 * that caused it. An outcome never changes.
 *
 * Identity. An epoch is above every epoch that the leader knows; (leader, its
 * generation, epoch) has one outcome. The checkpoint id is the epoch's low half and
 * half a hash of leader and generation, so two leaders that use the same epoch have
 * different ids. LaminarDB leaders reuse epochs after failures: there the version of
 * the leader's key is the attempt number.
 *
 * Invalid epochs. A record whose epoch is more than 2^32 above both the highest
 * known one and 2^62 is ignored, so that one wrong number cannot use up all epochs.
 * Such a Prepare from our leader, or ack from a member of our attempt, still raises
 * the highest known epoch by 2^32. A restarted node thus catches up with a cluster
 * that has gone that far.
 *
 * What a member guarantees. It acks no (epoch, attempt) below the highest one that
 * it acked, and no epoch for two leaders or two generations of one; its refusal
 * says which epoch it holds. With a disk this survives restarts: an upper bound is
 * stored before any epoch below it is acked or announced, 1,024 epochs at a time,
 * and the next generation starts above the bound.
 *
 * Unknown outcomes. A member that has acked cannot decide alone. If the leader dies,
 * or is silent for 2 s after the deadline, the member reports `unknown` and asks all
 * other nodes until one knows the outcome. A member that has not acked knows that
 * nothing was committed.
 *
 * Deadlines. Prepare says how long a member has (`left_ms`). After that the member
 * refuses and names what alignment waits for. The leader's own deadline is a little
 * later, so that it can collect these reasons.
 *
 * Suspension. The leader suspends a member after `patience` consecutive checkpoints
 * failed because of it. Repeated refusals within half of `align_timeout` count
 * once. A member that had timed out is readmitted when it answers a probe; probes
 * go out with every attempt and every 5 s. A member that had refused, or that others
 * could not reach, would answer a probe in any case: it is excluded from one
 * checkpoint, and from one more at each new suspension, up to 8. LaminarDB members
 * cannot be probed and are readmitted after a minute. So is, at once, a new
 * generation.
 *
 * Later sinks. The leader starts a checkpoint by itself when a stage has sinks that its
 * sources do not use yet.
 *
 * Unlisted peers. A member refuses a Prepare that neither lists nor excludes a node
 * it has a stream with. This does not count as a failure; the next Prepare lists
 * that node. After 15 s the member takes part without it.
 *
 * Split clusters. With `expect`, a side with half of the expected members or fewer
 * starts no checkpoint.
 *
 * Process pauses. A node that was paused (SIGSTOP, a migrated VM) may have been
 * declared dead. It asks the others, and is fenced until one of them confirms that it is
 * still a member, or all of them were paused too: it acks nothing, does not lead,
 * and hands nothing to sinks. If it was declared dead, it joins as a new
 * generation.
 *
 * A core: calls in, actions out, no clock. Times are microseconds on the caller's
 * monotonic clock. Memory is bounded by gossip's member limit, by
 * CHECKPOINT_HISTORY_MAX and by CHECKPOINT_CLIENTS_MAX. */
#pragma once

#include "base/actions.h"
#include "node/checkpoint/attempt.h"
#include "node/checkpoint/history.h"

enum {
    CHECKPOINT_CLIENTS_MAX = 64, /* programs that wait for a checkpoint */
    CHECKPOINT_SINKS_MAX = 1024, /* of this node */
    CHECKPOINT_TEXT_BYTES = 60 * 1024, /* one control record, with its NUL */

    CHECKPOINT_RETRY_MS = 1000, /* for requests without an answer */
    /* after the deadline, for the leader's word */
    CHECKPOINT_OUTCOME_MS = 2000,
    CHECKPOINT_DRAIN_MS = 4000, /* for moving our own stages away */
    CHECKPOINT_PROBE_MS = 5000, /* between probes of suspended members */
    CHECKPOINT_UNPROBED_MS = 60000, /* suspension of a LaminarDB member */
    CHECKPOINT_EXCLUDED_MAX = 8, /* checkpoints per suspension */
    CHECKPOINT_LEADERLESS_MS = 10000, /* until requests are refused */
    CHECKPOINT_UNREACHED_MS = 5000, /* the same with an unreachable leader */
    CHECKPOINT_UNLISTED_MS = 15000, /* wait for an unlisted peer to be listed */
    CHECKPOINT_LAMINAR_MS = 30000, /* for the decision of a LaminarDB leader */
    CHECKPOINT_STORE_MS = 1000, /* after the deadline, for storing a decision */

    CHECKPOINT_RESERVED = 1024, /* epochs per reservation */
    CHECKPOINT_RESERVED_LOW = 256, /* left when the next ones are reserved */
};

struct checkpoint_options {
    uint64_t id; /* this node's */
    uint64_t generation;
    uint64_t interval_ms; /* between checkpoints; 0 = on request only */
    uint64_t align_timeout_ms;
    uint32_t patience; /* failures until suspension; 0 = never */
    uint32_t expect; /* members of the whole cluster; 0 = any number commits */
    uint64_t epoch_floor; /* reserved by earlier generations, or 0 */
    bool has_disk; /* there is a disk for decisions and reservations */
    uint64_t first_generation; /* of this node with this disk */
};

/* On request only, 8 s, 2 failures. The caller sets id and generation. */
struct checkpoint_options checkpoint_defaults(void);

/* Another member as gossip knows it. */
struct checkpoint_member {
    uint64_t id;
    uint64_t generation; /* the newest */
    bool live;
    bool active;
    bool draining; /* still acks, but does not lead */
    bool speaks_weft;
    bool declared_dead; /* this generation was, at some time */
};

struct checkpoint_peer {
    struct checkpoint_member facts;
    uint64_t ack_version; /* of its `control:barrier-ack` */

    /* Kept by the leader only. */
    unsigned failures; /* consecutive checkpoints that failed because of it */
    uint64_t failed_us; /* when the latest of them did */
    uint64_t failed[CHECKPOINT_FAILED_MAX]; /* their epochs, latest last */
    size_t failed_count;
    bool is_suspended;
    uint64_t suspended_us;
    unsigned suspensions; /* without a good checkpoint between them */
    unsigned excluded_for; /* checkpoints before it can be readmitted */
    bool has_requested; /* a checkpoint that has not begun */
    uint64_t token; /* of its latest request */
    uint64_t answered_epoch; /* which answers that request */
    bool is_disconnected; /* it may have missed our latest outcome */

    bool named_invalid_epoch; /* which was logged */
    bool was_paused; /* as long as we are fenced ourselves */
};

/* The attempt that this node leads:
 *
 *   IDLE ──Prepare──► WAITING ──all acked──► STORING ──stored──► IDLE
 *                        │                      └── failed, late ──►
 *                        └── refused, failed, late ────────────────►
 *
 * Without a disk STORING takes no time. When the disk is late the outcome is unknown,
 * here too; it is announced when the disk has answered, and no attempt begins
 * before that. */
enum checkpoint_leader_state {
    LEADER_IDLE,
    LEADER_WAITING,
    LEADER_STORING,
};

enum checkpoint_reply {
    REPLY_NONE,
    REPLY_ACK,
    REPLY_REFUSAL,
};

/* An announcement that is sent again when a peer may have missed it. */
struct checkpoint_record {
    char *text; /* NULL: none yet */
    uint64_t leader;
    uint64_t generation;
    uint64_t epoch;
};

struct checkpoint_lead {
    enum checkpoint_leader_state state;
    struct control_announcement attempt;
    uint8_t *replies; /* enum checkpoint_reply, by member */
    uint64_t *sinks; /* number by member and stage; 0 = none */
    size_t acks;
    size_t replied; /* acks and refusals */
    uint64_t gather_us; /* from then on refusals are collected */
    uint64_t deadline_us;
    struct control_watermark watermark; /* the lowest in the acks */
    size_t places_max; /* stages whose placement fits into Commit */
    char reason[CHECKPOINT_REASON_BYTES]; /* of the refusals */
    uint64_t failed_members[CHECKPOINT_NAMED_MAX]; /* named by refusals */
    size_t failed_count;
    bool is_drain; /* it moves our own stages away */
    bool is_automatic; /* no program has requested it */
    uint64_t previous_us; /* when the attempt before it began */
    char *prepare_text;
    struct checkpoint_record outcome; /* our latest Commit or Abort */
    /* The number of consecutive attempts of this node that were aborted. */
    unsigned aborts_in_a_row;
};

/* This node's part in an attempt:
 *
 *   IDLE ──Prepare──► CUTTING ──written──► READY ──► ACKED ──┐
 *     │                  └──── failed, late ───► REFUSED ────┼─ outcome ─► ENDED
 *     └───► WATCHING (not listed; a program waits) ──────────┘
 *
 * READY lasts while the node is fenced or its disk has not reserved the epoch. When the
 * outcome cannot be learned, the attempt ends as unknown if it was acked, else as
 * aborted. */
enum checkpoint_participant_state {
    PARTICIPANT_IDLE,
    PARTICIPANT_WATCHING,
    PARTICIPANT_CUTTING,
    PARTICIPANT_READY,
    PARTICIPANT_ACKED,
    PARTICIPANT_REFUSED,
    PARTICIPANT_ENDED,
};

struct checkpoint_participant {
    enum checkpoint_participant_state state;
    struct control_announcement attempt; /* LaminarDB leader: not `is_weft`, and
            `attempt` is the version of its key */
    uint64_t cut; /* the streams' number for it */
    uint64_t deadline_us; /* for the cut */
    uint64_t end_us; /* for the outcome */
    bool needs_blockers;
    char *ack_text; /* the latest ack or refusal, or NULL */
};

/* The epochs that may be acked and announced. */
struct checkpoint_reservation {
    uint64_t stored; /* the bound on disk; without a disk the highest number */
    uint64_t pending; /* the bound that is being written, or 0 */
    uint64_t since_us; /* when that began, or failed */
    char error[CHECKPOINT_REASON_BYTES]; /* of the latest write, or empty */
};

/* A program that waits for a checkpoint. */
struct checkpoint_client {
    uint32_t client;
    uint64_t token; /* of the request to the leader */
    uint64_t since_us;
    bool is_bound; /* the running attempt answers it */
};

enum checkpoint_drain_state {
    CHECKPOINT_DRAIN_NONE,
    CHECKPOINT_DRAIN_MOVING, /* we lead, and move our stages away first */
    CHECKPOINT_DRAIN_DONE, /* DRAINED was emitted */
};

struct checkpoint_drain {
    enum checkpoint_drain_state state;
    struct checkpoint_stages stages; /* the batch that is being moved */
    uint64_t deadline_us;
    unsigned tries;
    bool is_moved;
};

/* Checkpoints that the leader starts by itself (checkpoint_rotate_soon). */
struct checkpoint_rotation {
    bool is_wanted;
    uint64_t due; /* the sinks that the latest of them was, or will be, for */
    unsigned tries; /* for the same sinks */
    uint64_t next_us;
    uint64_t begun_us; /* when the latest one began; 0 = none has */
};

/* What the core asks its node to do. */
enum checkpoint_action_type {
    CHECKPOINT_PUBLISH, /* text: the value of `control:barrier` */
    CHECKPOINT_PUBLISH_ACK, /* text: `control:barrier-ack`; empty: delete it */
    CHECKPOINT_CONTROL, /* peer, kind, text: send a CONTROL frame */
    CHECKPOINT_CUT, /* order: begin the cut through the streams */
    CHECKPOINT_OUTCOME, /* outcome: pass it to the streams */
    CHECKPOINT_STORE_DECISION, /* decision: then checkpoint_decision_stored */
    CHECKPOINT_RESERVE_EPOCHS, /* epoch: then checkpoint_epochs_reserved */
    CHECKPOINT_ANSWER, /* client; entry, or text: why no checkpoint was started */
    CHECKPOINT_SUSPENDED, /* peer, on: it was suspended, or readmitted */
    CHECKPOINT_DRAINED, /* `draining` may be published now */
    CHECKPOINT_UNFENCED, /* still a member after a pause: continue */
    CHECKPOINT_DECLARED_DEAD, /* join again as a new generation */
    CHECKPOINT_LOG, /* is_warning, text */
};

/* Fields that the type's comment does not name are unset. Pointers are valid until
 * the next call that changes the core. */
struct checkpoint_action {
    enum checkpoint_action_type type;
    uint64_t peer;
    enum shuffle_control_kind kind;
    const char *text;
    struct shuffle_cut_order order;
    struct shuffle_cut_outcome outcome;
    struct checkpoint_decision decision;
    uint64_t epoch;
    uint32_t client;
    bool on;
    bool is_warning;
    const struct checkpoint_entry *entry;
};

/* The write of a decision to disk (leader.c). It can outlast its attempt if the disk is late. */
struct checkpoint_store {
    bool is_running;
    uint64_t begun_us;
};

/* A leader to which this node could not connect (checkpoint.c). */
struct checkpoint_unreached {
    /* Its id, or 0. */
    uint64_t leader;
    char reason[CHECKPOINT_REASON_BYTES];
};

/* A peer that has a stream with this node but was missing from a Prepare (participant.c). */
struct checkpoint_unlisted {
    uint64_t peer;
    /* When it first made a cut fail, or 0 if there is no such peer. */
    uint64_t since_us;
};

/* The periodic requests for outcomes that this node does not know (receive.c). */
struct checkpoint_inquiry {
    uint64_t due_us;
    /* How many of the older unknown outcomes the next round skips, so that all get their turn. */
    size_t offset;
};

/* This node's requests for a checkpoint (requests.c). */
struct checkpoint_requests {
    size_t clients_count;
    /* The extra entry is for this node's own request while it drains. */
    struct checkpoint_client clients[CHECKPOINT_CLIENTS_MAX + 1];
    /* The serial number of the latest request. */
    uint64_t token;
    /* When that request is next sent to the leader. */
    uint64_t due_us;
    /* A refusal has been logged since this node last began an attempt. */
    bool has_logged_refusal;
};

/* This node's sinks, in ascending order of stage (checkpoint.c). `items` point into `names`. */
struct checkpoint_own_sinks {
    size_t count;
    struct shuffle_member_sink items[CHECKPOINT_SINKS_MAX];
    uint8_t names[CHECKPOINT_SINKS_MAX][SHUFFLE_STAGE_MAX];
};

/* Recovery from a pause of the process (pause.c). */
struct checkpoint_pause {
    /* When the node started, or when its latest pause ended. */
    uint64_t running_since_us;
    /* When the pause began, modulo 2^64, because that may be before the clock's zero. */
    uint64_t begun_us;
    /* When the other nodes are next asked whether they have declared this node dead. */
    uint64_t ask_due_us;
    /* One of them has. The node stays fenced until checkpoint_generation is called. */
    bool is_declared_dead;
};

struct checkpoint {
    struct checkpoint_options options;

    /* --- This node --- */

    bool active;
    bool draining;
    /* The node was paused and may have been declared dead, so it neither acks nor leads. */
    bool is_fenced;
    struct checkpoint_pause pause;
    struct checkpoint_drain drain;
    union { /* former name */
        size_t sinks_count; /* former name */
        struct checkpoint_own_sinks sinks;
    }; /* former name */
    union { /* former name */
        size_t clients_count; /* former name */
        struct checkpoint_requests requests;
    }; /* former name */

    /* --- The other members (members.c) --- */

    /* In ascending order of id. */
    struct checkpoint_peer *peers;
    size_t peers_count;
    /* The leader's id. If it is 0, there has been no leader since `leaderless_us`. */
    uint64_t leader;
    uint64_t leaderless_us;
    struct checkpoint_unreached unreached;
    /* When suspended members are next probed. */
    uint64_t probe_due_us;

    /* --- What is known of the cluster's checkpoints --- */

    /* The highest known epoch, and the node that reported it (0 for this node). */
    uint64_t epoch;
    uint64_t epoch_from;
    /* When the latest attempt began. The next periodic one is due `interval_ms` later. */
    uint64_t begun_us;
    /* The latest Commit that contained placements. */
    struct checkpoint_record placement;
    /* The cluster's watermark, which never decreases. */
    struct control_watermark watermark;
    struct checkpoint_inquiry inquiry;
    /* The number of records that were ignored because they cannot be true. */
    uint64_t contradictions;

    /* --- This node as a participant --- */

    struct checkpoint_participant participant;
    /* The highest attempt that this node has acked, without the lists of its Prepare. */
    struct control_announcement held;
    struct checkpoint_reservation reservation;
    struct checkpoint_unlisted unlisted;

    /* --- This node as the leader --- */

    struct checkpoint_lead lead;
    /* The number of attempts that this generation has led. */
    uint64_t attempts;
    struct checkpoint_store store;
    /* The stages whose placement is out of date. */
    struct checkpoint_stages rotate;
    /* The stages that draining members have asked to move. */
    struct checkpoint_stages leaving;
    struct checkpoint_rotation rotation;

    struct actions actions;

    /* --- Large buffers. checkpoint_init does not clear them, so that their pages take no memory
     * until they are used. It asserts at compile time that no other field is among them. --- */

    struct checkpoint_history history;
    /* The record that is being encoded. */
    char text[CHECKPOINT_TEXT_BYTES];
};

void checkpoint_init(
        struct checkpoint *c, const struct checkpoint_options *options, uint64_t now_us);
void checkpoint_close(struct checkpoint *c);

/* The node continues under a higher generation, which ends all its attempts. */
void checkpoint_generation(struct checkpoint *c, uint64_t now_us, uint64_t generation);

/* Restores a stored decision; in the order in which they were stored. */
void checkpoint_restore(struct checkpoint *c, const struct checkpoint_decision *decision);

/* --- what the node reports --- */

/* Only an active node leads; an active or draining one takes part. */
void checkpoint_state(struct checkpoint *c, uint64_t now_us, bool active, bool draining);

/* Another member has changed, or was removed. */
void checkpoint_member_changed(
        struct checkpoint *c, uint64_t now_us, const struct checkpoint_member *member);
void checkpoint_member_gone(struct checkpoint *c, uint64_t now_us, uint64_t id);

/* A member will not ack up to that epoch: its earlier generations may have. */
void checkpoint_epoch_floor(struct checkpoint *c, uint64_t now_us, uint64_t from, uint64_t epoch);

/* Replaces the list of stages that the next attempt gives a new placement. */
void checkpoint_rotate(
        struct checkpoint *c, uint64_t now_us, const struct bytes *stages, size_t count);

/* The leader should start a checkpoint for sinks that are in no placement yet. `due`
 * identifies them; 0: there are none. The first one begins within a second. While the same
 * sinks are due, others follow at growing intervals, with more time each: 0.5 s at first,
 * since sources are not read meanwhile. One that is aborted counts as no member's failure,
 * and does not postpone the next by `interval_ms`. */
void checkpoint_rotate_soon(struct checkpoint *c, uint64_t now_us, uint64_t due);

/* Replaces the list of this node's sinks: one per stage, numbered from 1. */
void checkpoint_sinks(struct checkpoint *c, const struct shuffle_member_sink *sinks, size_t count);

/* A member's record, from its key (`version` is the entry's) or from a CONTROL
 * frame (0). Repeated records change nothing. */
void checkpoint_announced(struct checkpoint *c, uint64_t now_us, uint64_t from, uint64_t version,
        const struct control_announcement *a);
void checkpoint_acked(struct checkpoint *c, uint64_t now_us, uint64_t from, uint64_t version,
        const struct control_ack *ack);
void checkpoint_requested(struct checkpoint *c, uint64_t now_us, uint64_t from,
        const struct control_request *request);

/* A connection to the peer could not be made, was lost, or is up again. What a lost
 * one may have swallowed is sent again. */
void checkpoint_unreachable(struct checkpoint *c, uint64_t now_us, uint64_t peer, const char *text);
void checkpoint_disconnected(struct checkpoint *c, uint64_t peer);
void checkpoint_connected(struct checkpoint *c, uint64_t now_us, uint64_t peer);

/* Progress of the cut. FAILED has `text`, and `peer` if one caused it. */
void checkpoint_cut(struct checkpoint *c, uint64_t now_us, uint64_t checkpoint,
        enum shuffle_cut_event event, uint64_t peer, const char *text, uint64_t parked_bytes);

/* True when the cut is late. Answer with checkpoint_blockers, which says what it
 * waits for; the node refuses then. Ask after every call. */
bool checkpoint_needs_blockers(const struct checkpoint *c);
void checkpoint_blockers(
        struct checkpoint *c, uint64_t now_us, const struct shuffle_cut_blockers *blockers);

/* STORE_DECISION or RESERVE_EPOCHS is done. `error` is NULL, or the system's: then
 * the disk is as it was before. */
void checkpoint_decision_stored(struct checkpoint *c, uint64_t now_us, const char *error);
void checkpoint_epochs_reserved(struct checkpoint *c, uint64_t now_us, const char *error);

/* A program waits for a checkpoint that begins from now on, until ANSWER; repeated
 * calls change nothing. Or it waits no longer. */
void checkpoint_request(struct checkpoint *c, uint64_t now_us, uint32_t client);
void checkpoint_cancel_request(struct checkpoint *c, uint32_t client);

/* The node is to stop (SIGTERM). A leader that is not alone first decides the running
 * attempt and moves its stages away with one more; any other node emits DRAINED at
 * once and asks its leader for that attempt. */
void checkpoint_drain(struct checkpoint *c, uint64_t now_us);

/* The process was paused for so long. Emits UNFENCED or DECLARED_DEAD. */
void checkpoint_paused(struct checkpoint *c, uint64_t now_us, uint64_t paused_ms);

/* --- time, actions, state --- */

void checkpoint_tick(struct checkpoint *c, uint64_t now_us);
uint64_t checkpoint_deadline_us(const struct checkpoint *c);
bool checkpoint_next(struct checkpoint *c, struct checkpoint_action *action);

/* 0 = none. */
uint64_t checkpoint_leader(const struct checkpoint *c);

const struct checkpoint_history *checkpoint_history(const struct checkpoint *c);

/* An attempt without an outcome runs here. */
bool checkpoint_is_running(const struct checkpoint *c);

struct checkpoint_health {
    uint64_t id;
    bool is_suspended;
    const uint64_t *epochs; /* latest consecutive failures, latest last */
    size_t epochs_count;
};
struct checkpoint_health checkpoint_health(const struct checkpoint *c, uint64_t id);

struct control_watermark checkpoint_cluster_watermark(const struct checkpoint *c);

/* Asserts the invariants. */
void checkpoint_check(const struct checkpoint *c);
