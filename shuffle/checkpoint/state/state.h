/* The limits, options, actions and state of the checkpoint core. checkpoint.h describes the
 * protocol. */
#pragma once

#include <inttypes.h>

#include "base/actions.h"
#include "shuffle/checkpoint/state/attempt.h"
#include "shuffle/checkpoint/state/history.h"

enum {
    /* The number of programs that can wait for a checkpoint. Further requests are refused. */
    CHECKPOINT_CLIENTS_MAX = 64,
    /* The number of this node's sinks that checkpoints can place. */
    CHECKPOINT_SINKS_MAX = 1024,
    /* The size of the longest control record, including its NUL. */
    CHECKPOINT_TEXT_BYTES = 60 * 1024,

    /* The interval at which unanswered requests are repeated. */
    CHECKPOINT_RETRY_MS = 1000,
    /* How long after its deadline a member still waits for the leader's outcome. */
    CHECKPOINT_OUTCOME_MS = 2000,
    /* The time that a draining leader has to move its own stages to other nodes. */
    CHECKPOINT_DRAIN_MS = 4000,
    /* The interval between probes of suspended members, and between requests for unknown
     * outcomes. */
    CHECKPOINT_PROBE_MS = 5000,
    /* How long a LaminarDB member stays suspended. */
    CHECKPOINT_UNPROBED_MS = 60000,
    /* The most checkpoints that one suspension excludes a member from. */
    CHECKPOINT_EXCLUDED_MAX = 8,
    /* How long a program's request waits while there is no leader. */
    CHECKPOINT_LEADERLESS_MS = 10000,
    /* How long a program's request waits while the leader cannot be reached. */
    CHECKPOINT_UNREACHED_MS = 5000,
    /* How long a member refuses attempts that do not list one of its peers. */
    CHECKPOINT_UNLISTED_MS = 15000,
    /* The least time that a LaminarDB leader gets for its decision. */
    CHECKPOINT_LAMINAR_MS = 30000,
    /* How long after its deadline the leader still waits for its disk to store the decision. */
    CHECKPOINT_STORE_MS = 1000,

    /* The number of epochs in one reservation. */
    CHECKPOINT_RESERVED = 1024,
    /* The next reservation is made when only this many epochs are left. */
    CHECKPOINT_RESERVED_LOW = 256,
};

struct checkpoint_options {
    /* This node's id and generation. */
    uint64_t id;
    uint64_t generation;
    /* The time between periodic checkpoints, or 0 for checkpoints on request only. */
    uint64_t interval_ms;
    uint64_t align_timeout_ms;
    /* The number of consecutive failures that suspend a member, or 0 to suspend none. */
    uint32_t patience;
    /* The expected number of nodes in the cluster, or 0 if no majority is required. */
    uint32_t expect;
    struct shuffle_conditions conditions;
    /* The highest epoch that earlier generations have reserved, or 0. */
    uint64_t epoch_floor;
    /* The node can store decisions and reservations. */
    bool has_disk;
    /* The first generation of this node that used this disk. */
    uint64_t first_generation;
};

/* What the core asks its node to do. */
enum checkpoint_action_type {
    /* Set the KV entry `control:barrier` to `text`. */
    CHECKPOINT_PUBLISH,
    /* Set the KV entry `control:barrier-ack` to `text`, or delete it if `text` is empty. */
    CHECKPOINT_PUBLISH_ACK,
    /* Send `text` to `peer` in a CONTROL frame of that `kind`. */
    CHECKPOINT_CONTROL,
    /* Have the streams begin the cut in `order`. */
    CHECKPOINT_CUT,
    /* Pass `outcome` to the streams. */
    CHECKPOINT_OUTCOME,
    /* Store `decision`, and then call checkpoint_decision_stored. */
    CHECKPOINT_STORE_DECISION,
    /* Store `epoch` as the new bound, and then call checkpoint_epochs_reserved. */
    CHECKPOINT_RESERVE_EPOCHS,
    /* Answer `client` with `entry`. If that is NULL, `text` explains why no checkpoint began. */
    CHECKPOINT_ANSWER,
    /* `peer` was suspended if `on` is set, and otherwise readmitted. */
    CHECKPOINT_SUSPENDED,
    /* The node may now publish that it is draining. */
    CHECKPOINT_DRAINED,
    /* The node is still a member after its pause, and may resume. */
    CHECKPOINT_UNFENCED,
    /* The node has to rejoin as a new generation. */
    CHECKPOINT_DECLARED_DEAD,
    /* Log `text`, as a warning if `is_warning` is set. */
    CHECKPOINT_LOG,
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

/* What gossip reports about another member. */
struct checkpoint_member {
    uint64_t id;
    /* The newest known generation. */
    uint64_t generation;
    bool live;
    bool active;
    /* A draining member still acks, but does not lead. */
    bool draining;
    /* The member is a Weft node, and not a LaminarDB server. */
    bool speaks_weft;
    /* This generation was declared dead at some time, even if it is live again. */
    bool declared_dead;
};

/* Everything that this node knows about another member. */
struct checkpoint_peer {
    struct checkpoint_member facts;
    /* The version of the member's KV entry `control:barrier-ack`. */
    uint64_t ack_version;

    /* The fields from here to `is_disconnected` matter only at the leader. `failures` counts the
     * consecutive checkpoints that the member has caused to fail. */
    unsigned failures;
    /* When the latest of those checkpoints failed. */
    uint64_t failed_us;
    /* The epochs of the latest failed checkpoints, oldest first. */
    uint64_t failed[CHECKPOINT_FAILED_MAX];
    size_t failed_count;
    bool is_suspended;
    uint64_t suspended_us;
    /* The number of suspensions since the member's last successful checkpoint. */
    unsigned suspensions;
    /* The number of checkpoints that must begin before the member can be readmitted. */
    unsigned checkpoints_to_skip;
    /* The member has requested a checkpoint that has not begun yet. */
    bool has_requested;
    /* The serial number of the member's latest request. */
    uint64_t token;
    /* The epoch of the attempt that served that request. */
    uint64_t served_epoch;
    /* A connection was lost, so the member may have missed our latest outcome. */
    bool is_disconnected;

    /* The member has sent an invalid epoch, and that has been logged. */
    bool has_logged_invalid_epoch;
    /* The member was paused too. Valid only while this node is fenced. */
    bool was_paused;
};

/* The attempt that this node leads:
 *
 *   IDLE ──Prepare──► WAITING ──all acked──► STORING ──stored──► IDLE
 *                        │                      └── failed, late ──►
 *                        └── refused, failed, late ────────────────►
 *
 * A node without a disk skips STORING. If the write takes too long, the attempt ends with an
 * unknown outcome, even on the leader. The real outcome is announced when the write completes, and
 * no new attempt begins until then. */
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
    /* The encoded announcement, or NULL if there is none yet. */
    char *text;
    uint64_t leader;
    uint64_t generation;
    uint64_t epoch;
};

/* The state of the attempt that this node leads, or has led most recently (leader.c). */
struct checkpoint_lead {
    enum checkpoint_leader_state state;
    struct control_announcement attempt;
    /* One enum checkpoint_reply for each member of the attempt. */
    uint8_t *replies;
    /* For each member and each stage to rotate, the number of the member's sink, or 0. */
    uint64_t *sinks;
    size_t acks;
    /* The number of acks and refusals together. */
    size_t replied;
    /* Until this time a refusal aborts at once. Later refusals are collected, for their reasons. */
    uint64_t collect_refusals_us;
    uint64_t deadline_us;
    /* The lowest watermark in the acks. */
    struct control_watermark watermark;
    /* The reasons in the refusals, and the members that they blame. */
    char reason[CHECKPOINT_REASON_BYTES];
    uint64_t failed_members[CHECKPOINT_NAMED_MAX];
    size_t failed_count;
    /* The attempt moves this node's own stages to other nodes. */
    bool is_drain;
    /* The leader has begun the attempt only to place new sinks. */
    bool is_automatic;
    /* When the previous attempt began. */
    uint64_t previous_begun_us;
    char *prepare_text;
    /* This node's latest Commit or Abort. */
    struct checkpoint_record outcome;
    /* The number of consecutive attempts of this node that were aborted. */
    unsigned aborts_in_a_row;
};

/* This node's part in an attempt:
 *
 *   IDLE ──Prepare──► CUTTING ──written──► READY ──► ACKED ──┐
 *     │                  └──── failed, late ───► REFUSED ────┼─ outcome ─► ENDED
 *     └───► WATCHING (not listed; a program waits) ──────────┘
 *
 * READY lasts while the node is fenced or its disk has not reserved the epoch. If this node cannot
 * learn the outcome, it reports an attempt that it has acked as unknown, and any other attempt as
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
    /* A copy of the Prepare. If the leader is a LaminarDB server, `is_weft` is false and the
     * attempt number is the version of its KV entry. */
    struct control_announcement attempt;
    /* The number by which the streams identify the cut. */
    uint64_t cut_id;
    /* When the cut has to be written. */
    uint64_t deadline_us;
    /* When this node stops waiting for the outcome. */
    uint64_t end_us;
    /* The cut is late, and the node must report what it is waiting for. */
    bool needs_blockers;
    /* The latest ack or refusal, kept for resending, or NULL. */
    char *ack_text;
};

/* The epochs that may be acked and announced. */
struct checkpoint_reservation {
    /* The upper bound that is on disk. Without a disk it is UINT64_MAX. */
    uint64_t stored;
    /* The bound that is being written, or 0. */
    uint64_t pending;
    /* When the running write began, or when the latest write failed. */
    uint64_t since_us;
    /* Why the latest write failed; empty if it succeeded. */
    char error[CHECKPOINT_REASON_BYTES];
};

/* A program that waits for a checkpoint. */
struct checkpoint_client {
    uint32_t client;
    /* The serial number of its request to the leader. */
    uint64_t token;
    uint64_t since_us;
    /* The running attempt serves this request. */
    bool is_bound;
};

enum checkpoint_drain_state {
    CHECKPOINT_DRAIN_NONE,
    /* This node leads, and first moves its stages to other nodes. */
    CHECKPOINT_DRAIN_MOVING,
    /* CHECKPOINT_DRAINED has been emitted. */
    CHECKPOINT_DRAIN_DONE,
};

struct checkpoint_drain {
    enum checkpoint_drain_state state;
    /* The batch of stages that is being moved. */
    struct checkpoint_stages stages;
    uint64_t deadline_us;
    /* The number of attempts to move the stages that have ended. */
    unsigned tries;
    /* All stages have been moved to other nodes. */
    bool is_moved;
};

/* Checkpoints that the leader starts by itself (checkpoint_rotate_soon). */
struct checkpoint_rotation {
    bool is_wanted;
    /* Identifies the set of new sinks that the latest or next such checkpoint places. */
    uint64_t due;
    /* The backoff exponent, which grows with each attempt for the same set of sinks. */
    unsigned tries;
    /* When the next attempt may begin. */
    uint64_t next_us;
    /* When this node last began an attempt, or 0 if it never has. */
    uint64_t begun_us;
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

/* The periodic requests for outcomes that this node does not know (participant.c). */
struct checkpoint_inquiry {
    uint64_t due_us;
    /* The number of older unknown outcomes that the next round skips, so that each is eventually
     * requested. */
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
    /* Another node has declared this node dead. This node stays fenced until
     * checkpoint_set_generation is called. */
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
    struct checkpoint_own_sinks sinks;
    struct checkpoint_requests requests;

    /* --- The other members (peers.c) --- */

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
    struct control_announcement highest_acked;
    struct checkpoint_reservation reservation;
    struct checkpoint_unlisted unlisted;

    /* --- This node as the leader --- */

    struct checkpoint_lead lead;
    /* The number of attempts that this generation has led. */
    uint64_t attempts;
    struct checkpoint_store store;
    /* The stages whose placement is out of date, and which the next attempt therefore rotates. */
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

static inline uint64_t checkpoint_us(uint64_t ms)
{
    return ms * 1000;
}

/* Returns whether this node can be a member of an attempt. */
static inline bool checkpoint_takes_part(const struct checkpoint *c)
{
    return c->active || c->draining;
}

/* Returns whether this node takes part in, or watches, an attempt that has no outcome yet. */
static inline bool checkpoint_is_running(const struct checkpoint *c)
{
    return c->participant.state != PARTICIPANT_IDLE && c->participant.state != PARTICIPANT_ENDED;
}
