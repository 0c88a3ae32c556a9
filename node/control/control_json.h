/* Encoding and decoding of control messages: the JSON texts that nodes exchange about
 * checkpoints, commits and placements. Checkpoints use two KV entries:
 *
 *   control:barrier      announcement (Prepare, Commit, Abort), by the leader
 *   control:barrier-ack  ack or refusal, by each member
 *
 * Weft nodes also send these texts to each other in CONTROL frames, along with a third kind of
 * message, the request. The first fields of each message are exactly those that LaminarDB writes.
 * LaminarDB ignores the fields that Weft adds after them:
 *
 *   {"epoch":5,"checkpoint_id":42,"phase":"Prepare","flags":0,
 *    "min_watermark_ms":null,
 *    "leader":"1","generation":"1767225600000","term":"0","attempt":"7",
 *    "round":"0","members":["1","2"],
 *    "generations":["1767225600000","1767225600001"],"rotate":["words"],
 *    "left_ms":7500,"asked":{"2":"17"},"left_out":["3"]}
 *   {"epoch":5,…,"phase":"Commit",…,"round":"0","place":{"words":
 *    {"epoch":"5","sinks":[["1","1767225600000","3"]]}}}
 *   {"epoch":5,…,"phase":"Abort",…,"round":"0","reason":"…","missing":["2"]}
 *
 *   {"epoch":5,"ok":false,"error":"…","local_watermark_ms":null,
 *    "checkpoint_id":"42","leader":"1","attempt":"7","sinks":{"words":"3"},
 *    "missing":["3"],"outcome":null}
 *
 *   {"why":"drain","stages":["words"],"asked":"17",
 *    "leader":"0","generation":"0","epoch":"0"}
 *
 * The steps of a commit (node/commit/commit.h) are messages of another kind:
 *
 *   {"step":"prepare","round":"3","by":"1","epoch":"7",…}
 *
 * So are the messages about the placement of an at-most-once stage (node/placement/placement.h):
 *
 *   {"step":"sink","stage":"words","ballot":"7","generation":"1767225600000",
 *    "number":"3","place":{"words":{"epoch":"5","sinks":[…]}}}
 *
 * Nodes also publish these KV entries about their stages:
 *
 *   weft:sinks         {"lines":"4","words":"3"}       stage and sink number
 *   weft:commits       the same for committing sinks; published by nodes that commit
 *   weft:epochs        {"keeper":"1","epoch":"12","can_lead":true,"is_waiting":false,
 *                       "can_forget":true,"can_partition":true,"can_pace":true,
 *                       "disk":"5843","history":"9021"}
 *   weft:place:STAGE   {"epoch":"0","sinks":[["1","1767225600000","3"]]}
 *                                       of each sink: node, generation, number
 *
 * All numbers are exact to 64 bits. LaminarDB's fields and a few others, such as `left_ms`, are
 * JSON numbers. The remaining numbers are strings of digits. `term` and `round` are reserved and
 * written as 0. docs/wire.md, "Control messages", defines every field and which texts are
 * accepted. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "shuffle/state/cut.h"
#include "shuffle/state/member_table.h"
#include "shuffle/state/name_list.h"
#include "shuffle/state/partition_list.h"
#include "shuffle/state/stage_reasons.h"

enum {
    /* The most stages, source names, partitions, voters and leaving nodes that one message can
     * list. */
    CONTROL_STAGES_MAX = 256,
    CONTROL_NAMES_MAX = 1024,
    CONTROL_PARTITIONS_MAX = 1024,
    CONTROL_VOTERS_MAX = 5,
    CONTROL_LEAVING_MAX = 256,

    /* The most lists that one message contains. */
    CONTROL_LISTS_MAX = 8,
};

enum checkpoint_phase {
    CHECKPOINT_PREPARE,
    CHECKPOINT_COMMIT,
    CHECKPOINT_ABORT,
};

/* States that an attempt serves the requests of `node` up to the serial number `token`. */
struct control_asked {
    uint64_t node;
    uint64_t token;
};

/* An optional event time in milliseconds, which LaminarDB reports with its checkpoints. */
struct control_watermark {
    bool is_set;
    int64_t ms;
};

/* A leader's Prepare, Commit or Abort. The first five fields are LaminarDB's. */
struct control_announcement {
    uint64_t epoch;
    uint64_t checkpoint_id;
    enum checkpoint_phase phase;
    uint64_t flags;
    struct control_watermark min_watermark;

    /* The message has valid Weft fields. The fields below are set only in that case. */
    bool is_weft;
    /* The leader of the attempt. Other nodes may forward the message. */
    uint64_t leader;
    uint64_t generation;
    /* Numbers the attempts of that generation, starting at 1. */
    uint64_t attempt;
    /* Prepare: the members, including the leader, in ascending order of id. */
    const uint64_t *members;
    /* Prepare: the generation of each member. */
    const uint64_t *generations;
    size_t members_count;
    /* Prepare: the stages that get a new placement. */
    const struct bytes *rotate;
    size_t rotate_count;
    /* Prepare: the time that each member has to complete its cut. */
    uint64_t left_ms;
    /* Prepare: the requests that the attempt serves, in ascending order of node. */
    const struct control_asked *asked;
    size_t asked_count;
    /* Prepare: the suspended members, in ascending order of id. */
    const uint64_t *left_out;
    size_t left_out_count;
    /* Commit: the new placements. */
    const struct shuffle_cut_placement *placements;
    size_t placements_count;
    /* Abort: why the attempt failed, and the members that caused the failure. */
    struct bytes reason;
    const uint64_t *missing;
    size_t missing_count;
};

/* A member's reply to a Prepare. It is an ack if `ok` is set, and otherwise a refusal. */
struct control_ack {
    uint64_t epoch;
    bool ok;
    bool has_error;
    struct bytes error;
    struct control_watermark local_watermark;

    /* The message has valid Weft fields. The fields below are set only in that case. */
    bool is_weft;
    uint64_t checkpoint_id;
    uint64_t leader;
    uint64_t attempt;
    /* The sender's sinks of the stages that get a new placement. */
    const struct shuffle_member_sink *sinks;
    size_t sinks_count;
    /* In a refusal, the members whose mark has not reached the sender. */
    const uint64_t *missing;
    size_t missing_count;
};

/* The kinds of request in the checkpoint protocol. */
enum control_why {
    /* Asks the leader to start a checkpoint. */
    CONTROL_WHY_BARRIER,
    /* Asks the leader to start a checkpoint that moves `stages` away from the sender. */
    CONTROL_WHY_DRAIN,
    /* Asks for the outcome of an attempt. */
    CONTROL_WHY_OUTCOME,
    /* Asks a suspended member whether it can take part again. */
    CONTROL_WHY_PROBE,
    /* Answers PROBE: the sender can take part. */
    CONTROL_WHY_WELL,
    /* The sender was paused, and asks whether the receiver has declared it dead. */
    CONTROL_WHY_AWAKE,
    /* Answers AWAKE: the paused node is still a member. */
    CONTROL_WHY_ALIVE,
    /* Answers AWAKE: the paused node was declared dead, or has a newer generation. */
    CONTROL_WHY_DECLARED_DEAD,
};

struct control_request {
    enum control_why why;
    const struct bytes *stages;
    size_t stages_count;
    /* The serial number of the request. In AWAKE, the milliseconds since the pause began. */
    uint64_t asked;
    /* OUTCOME: the leader of the attempt. */
    uint64_t leader;
    /* OUTCOME: the leader's generation. AWAKE and its answers: the paused node's generation. */
    uint64_t generation;
    uint64_t epoch;
};

/* The messages of the commit protocol (node/commit/commit.h). */
enum control_step {
    /* The leader asks for promises to its term (phase 1 of Paxos). */
    CONTROL_ELECT,
    /* The leader asks the participants to write their parts of a cut. */
    CONTROL_PREPARE_CUT,
    /* The leader asks the voters to store a value (phase 2 of Paxos). */
    CONTROL_ACCEPT,
    /* The leader announces that a quorum has accepted the value. */
    CONTROL_DECIDED,
    /* The leader abandons the running cut. */
    CONTROL_CANCEL,
    /* A member answers ELECT. */
    CONTROL_PROMISE,
    /* A member answers PREPARE_CUT. */
    CONTROL_WRITTEN,
    /* A member answers ACCEPT. */
    CONTROL_ACCEPTED,
    /* A member rejects a leader's request, or requests the receiver's state. */
    CONTROL_REFUSE,
    /* A member asks the leader for an epoch, a source name, a partition or the removal of voters. */
    CONTROL_WANT,
    /* A node sends its state to a node that lags. The state is stored on disk in this form too. */
    CONTROL_STATE,
    /* A member lists the stages that it cannot cut, or the leader lists all waiting stages. */
    CONTROL_BLOCKED,
};

/* The latest epoch whose cut included the stage. */
struct control_stage_epoch {
    struct bytes stage;
    uint64_t epoch;
};

/* A node in a roster (node/commit/tables/roster.h). */
struct control_node {
    uint64_t id;
    /* A voter has a disk id, and a node that is leaving has a generation. */
    union {
        uint64_t disk;
        uint64_t generation;
    };
};

/* A message of the commit protocol. All kinds of message share this struct. Two families of kinds
 * have almost the same fields:
 *
 *   value   A proposal for one epoch: PREPARE_CUT, ACCEPT, DECIDED or CANCEL.
 *   state   Everything that the sender stores on disk: PROMISE, REFUSE or STATE.
 *
 * Every message has the first group of fields below. The table lists what else each kind carries,
 * and all other fields are zero in a message that was received.
 *
 *   ELECT         history
 *   PREPARE_CUT   a value, members, sink_timeout_ms
 *   ACCEPT        a value, names, partitions
 *   DECIDED       a value, names, partitions
 *   CANCEL        a value, reason
 *   PROMISE       a state
 *   STATE         a state
 *   REFUSE        a state, attempt, reason
 *   WRITTEN       attempt, stream_checksum, names, partitions
 *   ACCEPTED      disk
 *   BLOCKED       attempt, blocked_stages, members
 *   WANT          places, names, partitions, release_epoch, history, roster_epoch, forgets_voters,
 *                 is_forced */
struct control_commit {
    /* --- Every message --- */

    enum control_step step;
    /* The round and the leader of a Paxos term. The round is 0 if there is no term. */
    uint64_t round;
    uint64_t term_leader;
    /* The epoch that is being decided. In a state, ELECT or BLOCKED, it is the latest decided
     * epoch. In a WANT, it is the epoch whose outcome the sender needs, or 0. */
    uint64_t epoch;

    /* --- Values --- */

    /* These three fields identify the cut (commit_cut_id). WRITTEN, REFUSE and BLOCKED repeat only
     * the attempt that they answer. */
    uint64_t proposer;
    uint64_t generation;
    uint64_t attempt;
    /* A value lists the stages that the leader has decided to skip, and a BLOCKED lists the stages
     * that its sender cannot cut at present. Each stage comes with the reason. Both lists use the
     * same field on the wire, so they share their storage. */
    union {
        const struct stage_reason *skipped_stages;
        const struct stage_reason *blocked_stages;
    };
    union {
        size_t skipped_stages_count;
        size_t blocked_stages_count;
    };
    /* The epoch commits records. Otherwise it changes only placements, tables or the roster. */
    bool has_cut;

    /* --- Values and states --- */

    /* A value lists the placements that change, and a state lists all placements. A WANT uses the
     * same form to report lost sinks. */
    const struct shuffle_cut_placement *placements;
    size_t placements_count;
    /* ACCEPT, DECIDED and WRITTEN list the source names that change, and a state lists all names. A
     * WANT contains the name that it requests. */
    const struct shuffle_name *names;
    size_t names_count;
    /* ACCEPT and DECIDED list the entries of the partition table that change, and a state lists all
     * entries. WRITTEN lists the partitions that have records in the cut. In a WANT, an entry with
     * a holder is a claim, and any other entry asks to forget the partition, or its whole stage if
     * `count` is 0. */
    const struct shuffle_partition *partitions;
    size_t partitions_count;
    /* The node whose disk alone holds the decisions, or 0 (node/commit/policy/keeper.h). */
    uint64_t keeper;
    /* The remaining fields of this group are the roster (node/commit/tables/roster.h). */
    uint64_t history;
    uint64_t former_history;
    uint64_t roster_epoch;
    const struct control_node *voters;
    size_t voters_count;
    const struct control_node *leaving;
    size_t leaving_count;

    /* --- States --- */

    /* The log of decided epochs, as node/commit/tables/log.h encodes it. */
    struct bytes log;
    /* The ACCEPT message that the sender has accepted. It is empty if there is none. */
    struct bytes accepted;
    /* The epoch since which `keeper` has been the keeper. */
    uint64_t keeper_epoch;
    /* The latest epoch that had a cut. */
    uint64_t cut_epoch;
    /* The stages that the cut of `cut_epoch` skipped, each with the epoch of its own latest cut. */
    const struct control_stage_epoch *lagging;
    size_t lagging_count;
    /* The latest epoch that removed a source name, or 0. */
    uint64_t removal_epoch;
    /* The two epochs of struct commit_partition_table. A WANT carries `release_epoch` too. */
    uint64_t partitions_epoch;
    uint64_t release_epoch;
    /* For each of `partitions`, the epoch up to which a pipe has passed its input on. Trailing zeros
     * are left out. Weft 0.4 and earlier send none. */
    const uint64_t *passed_epochs;
    size_t passed_epochs_count;
    /* The sender's disk id, which ACCEPTED carries too. Weft 0.3 and earlier send none. */
    uint64_t disk;

    /* --- A WANT for one stage --- */

    /* The stage that needs a cut. It is empty in all other requests. */
    struct bytes stage;
    /* The stage's commit interval, or 0 for the default. */
    uint64_t interval_ms;
    /* The interval has not passed yet, so the message only announces it. */
    bool is_deferred;

    /* --- PREPARE_CUT --- */

    /* The members of the cut, in ascending order of id. A BLOCKED from the leader lists the members
     * of the next cut. */
    const uint64_t *members;
    size_t members_count;
    /* The time that sinks have to sync their records, or COMPAT_NO_SINK_TIMEOUT (compat.h). */
    uint64_t sink_timeout_ms;

    /* --- WRITTEN --- */

    /* The sender's checksum of what its sources have sent and its sinks have received. */
    uint64_t stream_checksum;

    /* --- REFUSE and CANCEL --- */

    /* A description of the cause, which may be empty. */
    struct bytes reason;

    /* --- WANT --- */

    /* The sender asks the leader to remove the absent voters (`weft forget node`). */
    bool forgets_voters;
    /* The leader may use a forced recovery to remove them. */
    bool is_forced;
};

/* Messages about the placement of an at-most-once stage. */
enum control_placing_step {
    /* Asks the leader for the placement of the stage. */
    CONTROL_ASK,
    /* Queries a member for its sink of the stage. */
    CONTROL_LIST,
    /* Answers LIST with the member's sink. */
    CONTROL_SINK,
    /* Rejects a LIST, because the member has answered a higher ballot of another node. */
    CONTROL_REJECT,
    /* Answers ASK with the placement. */
    CONTROL_PLACED,
};

struct control_placing {
    enum control_placing_step step;
    struct bytes stage;
    /* LIST and SINK: the ballot of the query. REJECT: the highest ballot that the sender knows. */
    uint64_t ballot;
    /* SINK: the generation of the sender's session. */
    uint64_t generation;
    /* SINK: the number of the sender's sink, or 0 if it has none. ASK: how many sinks to wait
     * for. */
    uint64_t number;
    /* This list has at most one entry. SINK contains the placement that is in force at the sink,
     * and PLACED contains the result. */
    const struct shuffle_cut_placement *placements;
    size_t placements_count;
};

/* Holds the lists and texts of the message that was read last. Each list grows as its elements are
 * read, so no valid message is rejected for lack of room. A message has at most 1 MiB, and needs at
 * most twice its size for texts and a few times its size for lists. */
struct control_memory {
    struct control_buffer {
        uint8_t *bytes;
        size_t capacity;
    } texts, lists[CONTROL_LISTS_MAX];
    size_t texts_bytes;
    size_t lists_count;
};

void control_memory_init(struct control_memory *m);
void control_memory_close(struct control_memory *m);

/* The readers return false, and leave the message empty, if the text is invalid. A message's
 * pointers are valid until the next read with `m`. If a Weft field is missing, repeated or invalid,
 * the message is treated as LaminarDB's: `is_weft` is false, and no Weft field is set. */
bool control_read_announcement(
        struct control_memory *m, struct bytes json, struct control_announcement *a);
bool control_read_ack(struct control_memory *m, struct bytes json, struct control_ack *ack);
bool control_read_request(
        struct control_memory *m, struct bytes json, struct control_request *request);
bool control_read_commit(
        struct control_memory *m, struct bytes json, struct control_commit *commit);
bool control_read_placing(
        struct control_memory *m, struct bytes json, struct control_placing *placing);
bool control_read_sinks(struct control_memory *m, struct bytes json,
        const struct shuffle_member_sink **sinks, size_t *count);
bool control_read_placement(
        struct control_memory *m, struct bytes json, struct shuffle_wire_sinks *place);
bool control_read_epochs(
        struct control_memory *m, struct bytes json, struct shuffle_member_epochs *epochs);

/* The writers produce a text with a terminating NUL, or return ERR_FULL if it does not fit or if a
 * list is longer than the readers allow. Unless `is_weft` is set, only LaminarDB's fields are
 * written. Bytes that are not UTF-8 become U+FFFD. */
int control_write_announcement(const struct control_announcement *a, char *text, size_t capacity);
int control_write_ack(const struct control_ack *ack, char *text, size_t capacity);
int control_write_request(const struct control_request *request, char *text, size_t capacity);
int control_write_commit(const struct control_commit *commit, char *text, size_t capacity);
int control_write_placing(const struct control_placing *placing, char *text, size_t capacity);
int control_write_sinks(
        const struct shuffle_member_sink *sinks, size_t count, char *text, size_t capacity);
int control_write_placement(const struct shuffle_wire_sinks *place, char *text, size_t capacity);
int control_write_epochs(const struct shuffle_member_epochs *epochs, char *text, size_t capacity);
