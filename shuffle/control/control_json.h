/* Encoding and decoding of control messages: the JSON texts that nodes exchange about
 * checkpoints and placements. epoch_message.h has the messages about commits. Checkpoints use two
 * KV entries:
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
 * The messages about the placement of an at-most-once stage (shuffle/placement/placement.h) are
 * of another kind:
 *
 *   {"step":"sink","stage":"words","ballot":"7","generation":"1767225600000",
 *    "number":"3","place":{"words":{"epoch":"5","sinks":[…]}}}
 *
 * Nodes also publish these KV entries about their stages:
 *
 *   weft:sinks         {"lines":"4","words":"3"}       stage and sink number
 *   weft:commits       the same for committing sinks; published by nodes that commit
 *   weft:place:STAGE   {"epoch":"0","sinks":[["1","1767225600000","3"]]}
 *                                       of each sink: node, generation, number
 *
 * All numbers are exact to 64 bits. LaminarDB's fields and a few others, such as `left_ms`, are
 * JSON numbers. The remaining numbers are strings of digits. `term` and `round` are reserved and
 * written as 0. docs/internals/agreement.md, "Control messages", defines every field and which
 * texts are accepted. */
#pragma once

#include "base/actions.h"
#include "base/bytes.h"
#include "base/error.h"
#include "shuffle/exactly_once/tables/name_list.h"
#include "shuffle/exactly_once/tables/partition_list.h"
#include "shuffle/tables/cut.h"
#include "shuffle/tables/member_table.h"
#include "shuffle/tables/stage_reasons.h"

enum {
    /* The most stages, source names, partitions, voters and leaving nodes that one message can
     * list. */
    CONTROL_STAGES_MAX = 256,
    CONTROL_NAMES_MAX = 1024,
    CONTROL_PARTITIONS_MAX = 1024,
    CONTROL_VOTERS_MAX = 5,
    CONTROL_LEAVING_MAX = 256,

    /* The maximum number of lists in one message. */
    CONTROL_LISTS_MAX = 9,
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

/* An entry of a list that has a number for each stage. The list says what the number means. */
struct control_stage_number {
    struct bytes stage;
    uint64_t number;
};

/* A node in a roster (commit/tables/roster.h). */
struct control_node {
    uint64_t id;
    /* A voter has a disk id, and a node that is leaving has a generation. */
    union {
        uint64_t disk;
        uint64_t generation;
    };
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
 * most twice its size for texts and a few times its size for lists. A zeroed struct is empty. */
struct control_memory {
    struct control_buffer {
        uint8_t *bytes;
        size_t capacity;
    } texts, lists[CONTROL_LISTS_MAX];
    size_t texts_bytes;
    size_t lists_count;
};

void control_memory_close(struct control_memory *m);

/* These copy a list, with everything that it points to, into the memory of a queue. */
const struct bytes *control_copy_stages(
        struct actions *q, const struct bytes *stages, size_t count);
const struct shuffle_cut_placement *control_copy_placements(
        struct actions *q, const struct shuffle_cut_placement *placements, size_t count);

/* The readers return false, and leave the message empty, if the text is invalid. A message's
 * pointers are valid until the next read with `m`. If a Weft field is missing, repeated or invalid,
 * the message is treated as LaminarDB's: `is_weft` is false, and no Weft field is set. */
bool control_read_announcement(
        struct control_memory *m, struct bytes json, struct control_announcement *a);
bool control_read_ack(struct control_memory *m, struct bytes json, struct control_ack *ack);
bool control_read_request(
        struct control_memory *m, struct bytes json, struct control_request *request);
bool control_read_placing(
        struct control_memory *m, struct bytes json, struct control_placing *placing);
bool control_read_sinks(struct control_memory *m, struct bytes json,
        const struct shuffle_member_sink **sinks, size_t *count);
bool control_read_placement(
        struct control_memory *m, struct bytes json, struct shuffle_wire_sinks *place);

/* The writers produce a text with a terminating NUL, or return ERR_FULL if it does not fit or if a
 * list is longer than the readers allow. Unless `is_weft` is set, only LaminarDB's fields are
 * written. Bytes that are not UTF-8 become U+FFFD. */
int control_write_announcement(const struct control_announcement *a, char *text, size_t capacity);
int control_write_ack(const struct control_ack *ack, char *text, size_t capacity);
int control_write_request(const struct control_request *request, char *text, size_t capacity);
int control_write_placing(const struct control_placing *placing, char *text, size_t capacity);
int control_write_sinks(
        const struct shuffle_member_sink *sinks, size_t count, char *text, size_t capacity);
int control_write_placement(const struct shuffle_wire_sinks *place, char *text, size_t capacity);
