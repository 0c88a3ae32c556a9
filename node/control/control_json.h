/* Control records: the JSON that nodes exchange about checkpoints.
 *
 *   control:barrier      announcement (Prepare, Commit, Abort), by the leader
 *   control:barrier-ack  ack or refusal, by each member
 *
 * These are values of gossip keys. Between Weft nodes CONTROL frames carry the same
 * texts, and a third record, the request. The first fields are LaminarDB's, byte for
 * byte; its readers skip the others:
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
 * The steps of a commit (node/commit/commit.h) are records of another kind:
 *
 *   {"step":"prepare","round":"3","by":"1","epoch":"7",…}
 *
 * So are the messages about the placement of a plain stage (node/placement/placement.h):
 *
 *   {"step":"sink","stage":"words","ballot":"7","generation":"1767225600000",
 *    "number":"3","place":{"words":{"epoch":"5","sinks":[…]}}}
 *
 * What nodes publish about their stages has the same forms:
 *
 *   weft:sinks         {"lines":"4","words":"3"}       stage and sink number
 *   weft:commits       the same for committing sinks; published by nodes that commit
 *   weft:epochs        {"keeper":"1","epoch":"12","can_lead":true,"is_waiting":false,
 *                       "can_forget":true,"disk":"5843","history":"9021"}
 *   weft:place:STAGE   {"epoch":"0","sinks":[["1","1767225600000","3"]]}
 *                                       of each sink: node, generation, number
 *
 * All numbers are exact to 64 bits. LaminarDB's and `left_ms` are JSON numbers, the
 * others strings of digits. `term` and `round` are reserved and written as 0.
 * docs/wire.md, "Control records", defines every field and which texts are accepted. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "shuffle/state/cut.h"
#include "shuffle/state/members.h"
#include "shuffle/state/names.h"
#include "shuffle/state/waits.h"

enum {
    CONTROL_STAGES_MAX = 256, /* in one list */
    CONTROL_NAMES_MAX = 1024, /* source names in one list */
    CONTROL_VOTERS_MAX = 5,
    CONTROL_LEAVING_MAX = 256,
};

enum control_phase {
    CONTROL_PREPARE,
    CONTROL_COMMIT,
    CONTROL_ABORT,
};

/* The attempt answers that node's requests up to `token`. */
struct control_asked {
    uint64_t node;
    uint64_t token;
};

struct control_watermark {
    bool is_set;
    int64_t ms;
};

struct control_announcement {
    uint64_t epoch;
    uint64_t checkpoint_id;
    enum control_phase phase;
    uint64_t flags;
    struct control_watermark min_watermark;

    bool is_weft; /* the record has valid Weft fields; all below are Weft's */
    uint64_t leader; /* of the attempt; other nodes may send the record */
    uint64_t generation;
    uint64_t attempt; /* counts this generation's attempts, from 1 */
    const uint64_t *members; /* Prepare: ascending ids, with the leader's */
    const uint64_t *generations; /* Prepare: of the members, in their order */
    size_t members_count;
    const struct bytes *rotate; /* Prepare: stages that get a new placement */
    size_t rotate_count;
    uint64_t left_ms; /* Prepare: time for a member's cut */
    const struct control_asked *asked; /* Prepare: ascending nodes */
    size_t asked_count;
    const uint64_t *left_out; /* Prepare: suspended members, ascending ids */
    size_t left_out_count;
    const struct shuffle_cut_placement *places; /* Commit: new placements */
    size_t places_count;
    struct bytes reason; /* Abort */
    const uint64_t *missing; /* Abort: members that caused it */
    size_t missing_count;
};

struct control_ack {
    uint64_t epoch;
    bool ok;
    bool has_error;
    struct bytes error;
    struct control_watermark local_watermark;

    bool is_weft;
    uint64_t checkpoint_id;
    uint64_t leader;
    uint64_t attempt;
    const struct shuffle_member_sink *sinks; /* of the stages to rotate */
    size_t sinks_count;
    const uint64_t *missing; /* members whose Barrier or MARK is missing */
    size_t missing_count;
};

enum control_why {
    CONTROL_WHY_BARRIER, /* start a checkpoint */
    CONTROL_WHY_DRAIN, /* the same, and move my sinks of `stages` away */
    CONTROL_WHY_OUTCOME, /* send the outcome of this attempt */
    CONTROL_WHY_PROBE, /* to a suspended member: can you take part? */
    CONTROL_WHY_WELL, /* the answer: yes */
    CONTROL_WHY_AWAKE, /* I was paused: did you declare me dead? */
    CONTROL_WHY_ALIVE, /* the answer: no */
    CONTROL_WHY_DECLARED_DEAD, /* the answer: yes, or a newer generation exists */
};

struct control_request {
    enum control_why why;
    const struct bytes *stages;
    size_t stages_count;
    uint64_t asked; /* the sender's token; AWAKE: ms since the pause began */
    uint64_t leader; /* OUTCOME: of the attempt */
    uint64_t generation; /* OUTCOME: the leader's; AWAKE: the sender's */
    uint64_t epoch;
};

/* One step in deciding an epoch. The comment has the steps that carry a field. */
enum control_step {
    CONTROL_ELECT, /* by a leader */
    CONTROL_PREPARE_CUT,
    CONTROL_ACCEPT,
    CONTROL_DECIDED,
    CONTROL_CANCEL,
    CONTROL_PROMISE, /* by members */
    CONTROL_WRITTEN,
    CONTROL_ACCEPTED,
    CONTROL_REFUSE,
    CONTROL_WANT,
    CONTROL_STATE, /* by either, and on disk */
    CONTROL_BLOCKED, /* by either */
};

/* The latest epoch whose cut included the stage. */
struct control_stage_epoch {
    struct bytes stage;
    uint64_t epoch;
};

/* A node in a roster (node/commit/roster.h). */
struct control_node {
    uint64_t id;
    /* The disk id of a voter, or the generation of a node that is leaving. */
    uint64_t incarnation;
};

struct control_commit {
    enum control_step step;
    uint64_t round; /* of the leader's term; 0 = none */
    uint64_t by; /* the leader of that term */
    /* to decide; in PROMISE, REFUSE and STATE the latest decided one */
    uint64_t epoch;

    /* PREPARE_CUT, ACCEPT, DECIDED, CANCEL: what is to be decided. */
    uint64_t leader; /* with generation and attempt, identifies the cut */
    uint64_t generation;
    uint64_t attempt; /* also in WRITTEN, REFUSE and BLOCKED */
    bool has_cut; /* false: only placements */
    /* node whose disk alone has the decision; 0 = a majority */
    uint64_t keeper;

    /* new placements; in PROMISE, REFUSE and STATE all of them; in WANT lost sinks */
    const struct shuffle_cut_placement *places;
    size_t places_count;
    /* PREPARE_CUT, and BLOCKED by a leader: ascending ids */
    const uint64_t *members;
    size_t members_count;
    uint64_t wait_ms; /* PREPARE_CUT: for sinks; 0: no stage can be left out */
    /* stages that are left out; in BLOCKED those that cannot be cut */
    const struct shuffle_wait *without;
    size_t without_count;
    uint64_t difference; /* WRITTEN: of the records sent and received */
    /* PROMISE, REFUSE, STATE: the first with the keeper */
    uint64_t keeper_epoch;
    uint64_t cut_epoch; /* PROMISE, REFUSE, STATE: the latest with a cut */
    /* the same: stages that this cut left out */
    const struct control_stage_epoch *behind;
    size_t behind_count;
    /* of sources: ACCEPT, DECIDED and WRITTEN have those that change, PROMISE, REFUSE and STATE
     * all, WANT one that is requested */
    const struct shuffle_name *names;
    size_t names_count;
    /* PROMISE, REFUSE, STATE: the latest epoch that removed a name, or 0 */
    uint64_t removal_epoch;
    struct bytes log; /* PROMISE, REFUSE, STATE: node/commit/log.h */
    /* PROMISE, REFUSE, STATE: an ACCEPT record, or empty */
    struct bytes accepted;
    struct bytes reason; /* REFUSE, CANCEL */

    /* Values and states carry the roster (node/commit/roster.h). ELECT carries only the sender's
     * history, and WANT also its `roster_epoch`. */
    uint64_t history;
    uint64_t former;
    uint64_t roster_epoch;
    const struct control_node *voters;
    size_t voters_count;
    const struct control_node *leaving;
    size_t leaving_count;
    /* States and ACCEPTED: the sender's disk id. Weft 0.3 and earlier send none. */
    uint64_t disk;
    /* WANT: remove the absent voters, if necessary by a forced recovery. */
    bool forgets;
    bool is_forced;
};

/* Messages about the placement of a plain stage. */
enum control_placing_step {
    CONTROL_ASK, /* to the leader: place the stage */
    CONTROL_LIST, /* to each member: what sink of the stage do you have? */
    CONTROL_SINK, /* the answer */
    CONTROL_REJECT, /* the answer, if a higher ballot of another node is known */
    CONTROL_PLACED, /* the answer to ASK */
};

struct control_placing {
    enum control_placing_step step;
    struct bytes stage;
    uint64_t ballot; /* LIST and SINK; REJECT: the highest known */
    uint64_t generation; /* SINK: of the sender's session */
    /* SINK: of its sink; 0 = it has none. ASK: sinks to wait for */
    uint64_t number;
    /* up to one: SINK: in force at the sink; PLACED: the answer */
    const struct shuffle_cut_placement *places;
    size_t places_count;
};

/* Holds the lists and texts of the record that was read last. It grows to six times
 * the longest text, which has at most 1 MiB. */
struct control_memory {
    uint8_t *bytes; /* first the arrays, then the texts */
    size_t capacity;
    size_t arrays_used;
    size_t arrays_max; /* where the texts begin */
    size_t texts_used;
};

void control_memory_init(struct control_memory *m);
void control_memory_close(struct control_memory *m);

/* False: not a valid record, or no memory; the record is empty then. Its pointers are
 * valid until the next read with `m`. If a Weft field is missing, repeated or invalid,
 * the record counts as LaminarDB's: `is_weft` is false, and no Weft field is set. */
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
bool control_read_place(
        struct control_memory *m, struct bytes json, struct shuffle_wire_sinks *place);
bool control_read_epochs(
        struct control_memory *m, struct bytes json, struct shuffle_member_epochs *epochs);

/* Write a text with its NUL; ERR_FULL when it does not fit. Without `is_weft` only
 * LaminarDB's fields are written. Bytes that are not UTF-8 become U+FFFD. */
int control_write_announcement(const struct control_announcement *a, char *text, size_t capacity);
int control_write_ack(const struct control_ack *ack, char *text, size_t capacity);
int control_write_request(const struct control_request *request, char *text, size_t capacity);
int control_write_commit(const struct control_commit *commit, char *text, size_t capacity);
int control_write_placing(const struct control_placing *placing, char *text, size_t capacity);
int control_write_sinks(
        const struct shuffle_member_sink *sinks, size_t count, char *text, size_t capacity);
int control_write_place(const struct shuffle_wire_sinks *place, char *text, size_t capacity);
int control_write_epochs(const struct shuffle_member_epochs *epochs, char *text, size_t capacity);
