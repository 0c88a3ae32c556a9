/* The messages of the commit protocol (commit/commit.h), and their encoding as JSON:
 *
 *   {"step":"prepare","round":"3","by":"1","epoch":"7",…}
 *
 * Most messages consist of a *value*, which is a proposal for one epoch, or of a *state*, which is
 * everything that the sender stores on disk. docs/internals/agreement.md, "Commits", defines the
 * fields.
 *
 * The wire format has fewer steps than there are kinds of message. A state request is a
 * "refuse" without an attempt, and all EPOCH_WANT kinds are a "want", told apart by the fields that
 * are set. Only epoch_message.c knows this. Messages borrow their lists and texts. */
#pragma once

#include "shuffle/control/control_json.h"

/* --- parts --- */

/* A Paxos ballot. Terms are ordered by round, and then by the leader's id. The round is 0 if there
 * is no term. */
struct epoch_term {
    uint64_t round;
    uint64_t leader;
};

/* Who decides the next epoch. commit/tables/roster.h describes the fields. */
struct epoch_roster {
    uint64_t history;
    uint64_t former_history;
    uint64_t epoch;
    const struct control_node *voters;
    size_t voters_count;
    const struct control_node *leaving;
    size_t leaving_count;
};

/* A Paxos value: a proposal for one epoch. */
struct epoch_value {
    /* The term in which the value is proposed. It changes when a new leader completes the value. */
    struct epoch_term term;
    uint64_t epoch;
    /* These three fields identify the cut (commit_cut_id). */
    uint64_t proposer;
    uint64_t generation;
    uint64_t attempt;
    /* The epoch commits records. Otherwise it changes only placements, tables or the roster. */
    bool has_cut;
    /* The epoch has no cut, and moves the names that it evicts into the archive, except for
     * disposable ones (commit/tables/archive.h). */
    bool archives_names;
    /* Replaces `archives_names` if the epoch stores a beginning in the archive, or condenses a
     * name. */
    bool extends_archive;
    /* The stages that the cut leaves out, each with the reason. */
    const struct stage_reason *skipped_stages;
    size_t skipped_stages_count;
    /* Unless this list is empty, the cut also leaves out all stages that are not in it. */
    const struct bytes *only_stages;
    size_t only_stages_count;
    /* The placements that change. */
    const struct shuffle_cut_placement *placements;
    size_t placements_count;
    /* The source names and partitions that change. Only ACCEPT and DECIDED carry them. */
    const struct shuffle_name *names;
    size_t names_count;
    const struct shuffle_partition *partitions;
    size_t partitions_count;
    /* The node whose disk alone holds the decisions, or 0 (commit/policy/keeper.h). */
    uint64_t keeper;
    struct epoch_roster roster;
};

/* The decided state of a node, and the state of its acceptor. */
struct epoch_state {
    /* The state has no placements, names, unfinished sources or partitions, and only the last range
     * of its log. It must never be loaded or stored (commit/learner/catch_up.h). */
    bool is_abridged;
    struct epoch_term promised;
    /* The text of the ACCEPT that the node has accepted. It is empty if there is none. */
    struct bytes accepted;
    /* The node's disk id. A state that Weft 0.3 or earlier has stored has none. */
    uint64_t disk;
    /* The latest decided epoch, and the log as commit/tables/log.h encodes it. */
    uint64_t epoch;
    struct bytes log;
    struct epoch_roster roster;
    /* The keeper, and the epoch since which it has been the keeper. */
    uint64_t keeper;
    uint64_t keeper_epoch;
    const struct shuffle_cut_placement *placements;
    size_t placements_count;
    /* The latest epoch that had a cut. */
    uint64_t cut_epoch;
    /* The stages that the cut of `cut_epoch` skipped, each with the epoch of its own latest cut. */
    const struct control_stage_number *lagging;
    size_t lagging_count;
    /* The source names, and the latest epoch that removed one, or 0. */
    const struct shuffle_name *names;
    size_t names_count;
    uint64_t removal_epoch;
    /* A listing of the archive, or empty if it has no names. An abridged state has a listing only
     * to deliver buckets. */
    struct bytes archive;
    /* In a STATE_REQUEST or a REFUSE: a listing of the buckets that the answer can leave out. */
    struct bytes known_buckets;
    /* The sources that have begun in a job and have not finished. */
    const struct shuffle_name *unfinished;
    size_t unfinished_count;
    /* The latest epoch that emptied `unfinished`, or 0. */
    uint64_t all_finished_epoch;
    /* The entries and the two epochs of struct commit_partition_table. */
    const struct shuffle_partition *partitions;
    size_t partitions_count;
    uint64_t partitions_epoch;
    uint64_t release_epoch;
    /* For each of `partitions`, the epoch up to which a pipe has passed its input on. Trailing
     * zeros are left out. */
    const uint64_t *passed_epochs;
    size_t passed_epochs_count;
};

/* --- from the leader --- */

/* Asks for promises to a term (phase 1 of Paxos). */
struct epoch_elect {
    struct epoch_term term;
    /* The leader's latest decided epoch, and its history. */
    uint64_t epoch;
    uint64_t history;
};

/* Asks the participants to write their parts of a cut. */
struct epoch_prepare_cut {
    struct epoch_value value;
    /* The members of the cut, in ascending order of id. */
    const uint64_t *members;
    size_t members_count;
    /* The time that sinks have to sync their records. */
    uint64_t sink_timeout_ms;
    /* The checksum of the ids of the nodes that have stepped aside, or 0 if there are none. If there
     * are, `absent` lists the nodes that the cut omits for another reason, in ascending order. */
    uint64_t aside_checksum;
    const uint64_t *absent;
    size_t absent_count;
};

/* Adds an id to the checksum of an ascending list. The checksum of an empty list is 0. */
static inline uint64_t epoch_add_to_checksum(uint64_t checksum, uint64_t id)
{
    return checksum * UINT64_C(1099511628211) + id;
}

/* --- answers of members --- */

/* Answers PREPARE_CUT: the sender's sinks have synced all records before the cut. */
struct epoch_written {
    struct epoch_term term;
    uint64_t epoch;
    uint64_t attempt;
    /* The sender's checksum of what its sources have sent and its sinks have received. */
    uint64_t stream_checksum;
    /* The source names that the cut changes, and the partitions that have records in it. */
    const struct shuffle_name *names;
    size_t names_count;
    const struct shuffle_partition *partitions;
    size_t partitions_count;
    /* The milliseconds that the sink of each stage has needed to answer the mark of the cut. */
    const struct control_stage_number *sink_times;
    size_t sink_times_count;
};

/* Answers ACCEPT: the value is on the disk with the id `disk`. */
struct epoch_accepted {
    struct epoch_term term;
    uint64_t epoch;
    uint64_t disk;
};

/* Rejects a PREPARE_CUT or an ACCEPT. The leader can tell the cause from the state. */
struct epoch_refuse {
    struct epoch_state state;
    /* The attempt of the rejected value, which is at least 1. */
    uint64_t attempt;
};

/* A member lists the stages that it cannot cut, or the leader lists all waiting stages. */
struct epoch_blocked {
    struct epoch_term term;
    /* The sender's latest decided epoch. */
    uint64_t epoch;
    /* The attempt of the cut that is running on the member, or 0. */
    uint64_t attempt;
    const struct stage_reason *stages;
    size_t stages_count;
    /* Only the leader lists the members of the next cut, in ascending order of id. */
    const uint64_t *members;
    size_t members_count;
};

/* --- requests of members --- */

/* Asks for a cut. */
struct epoch_want_cut {
    /* The stage that needs it. An empty name stands for all stages with the default interval. */
    struct bytes stage;
    /* The stage's commit interval, or 0 for the default. */
    uint64_t interval_ms;
    /* The interval has not passed yet, so the message only announces it. */
    bool is_deferred;
};

/* Asks the leader to decide an epoch, or to send the state if it is decided already. */
struct epoch_want_outcome {
    uint64_t epoch;
};

/* Asks the leader to grant or remove source names. */
struct epoch_want_names {
    const struct shuffle_name *names;
    size_t names_count;
};

/* Claims or forgets partitions. An entry with a holder is a claim, and any other entry asks to
 * forget the partition, or its whole stage if `count` is 0. */
struct epoch_want_partitions {
    /* The sender's history, and the latest release that it has acted on. */
    uint64_t history;
    uint64_t release_epoch;
    const struct shuffle_partition *partitions;
    size_t partitions_count;
};

/* Reports lost sinks, in the form of placements, so that they are replaced. The leader also sends
 * it to the node of a lost sink that is still attached. */
struct epoch_want_new_sinks {
    const struct shuffle_cut_placement *lost;
    size_t lost_count;
};

/* Asks the leader to remove the absent voters (`weft forget node`). */
struct epoch_want_voter_removal {
    /* These identify the roster against which the sender has checked the command. */
    uint64_t history;
    uint64_t roster_epoch;
    /* The leader may use a forced recovery. */
    bool is_forced;
};

/* A member's request to step aside from cuts or to return to them, or the leader's answer to a
 * return. */
struct epoch_presence {
    /* The term that the member has promised, and its latest decided epoch. */
    struct epoch_term term;
    uint64_t epoch;
    /* These two order the requests of a member. */
    uint64_t generation;
    uint64_t number;
};

/* --- any message --- */

/* The kinds up to EPOCH_WELCOME are the steps of the wire format, in the order in which
 * shuffle/control/codec.c lists their words. */
enum epoch_kind {
    EPOCH_ELECT,
    EPOCH_PREPARE_CUT,
    /* The leader asks the voters to store a value (phase 2 of Paxos). */
    EPOCH_ACCEPT,
    /* The leader announces that a quorum has accepted the value. A cut never changes the roster, so
     * its roster may consist of the history alone. */
    EPOCH_DECIDED,
    /* The leader abandons the running cut. */
    EPOCH_CANCEL,
    /* A member answers ELECT with its state. */
    EPOCH_PROMISE,
    EPOCH_WRITTEN,
    EPOCH_ACCEPTED,
    EPOCH_REFUSE,
    EPOCH_WANT_CUT,
    /* A node sends its state to a node that lags. The state is stored on disk in this form too. */
    EPOCH_STATE,
    EPOCH_BLOCKED,
    /* Any node tests its link to another, which replies at once. Neither message has fields. */
    EPOCH_PROBE,
    EPOCH_PROBE_REPLY,
    /* A member's PROMISE or ACCEPTED is still waiting for its disk. The message has no fields. */
    EPOCH_STORING,
    /* These three use the member `presence` of the union. */
    EPOCH_ASIDE,
    EPOCH_RETURN,
    EPOCH_WELCOME,
    /* A node sends its own state, and asks for the receiver's. This is also how it rejects
     * ELECT. */
    EPOCH_STATE_REQUEST,
    /* The remaining kinds have the step of EPOCH_WANT_CUT. */
    EPOCH_WANT_OUTCOME,
    EPOCH_WANT_NAMES,
    EPOCH_WANT_PARTITIONS,
    EPOCH_WANT_NEW_SINKS,
    EPOCH_WANT_VOTER_REMOVAL,
};

/* Each kind uses the member of the union that has its name. */
struct epoch_message {
    enum epoch_kind kind;
    union {
        /* The requests share one step of the wire format, so their fields must not overlap. */
        struct {
            struct epoch_want_cut want_cut;
            struct epoch_want_outcome want_outcome;
            struct epoch_want_names want_names;
            struct epoch_want_partitions want_partitions;
            struct epoch_want_new_sinks want_new_sinks;
            struct epoch_want_voter_removal want_voter_removal;
            /* Only the codec uses this, to mark a request for the removal of voters. */
            bool removes_voters;
        };
        struct epoch_elect elect;
        struct epoch_prepare_cut prepare_cut;
        struct epoch_value accept;
        struct epoch_value decided;
        struct epoch_value cancel;
        struct epoch_state promise;
        struct epoch_written written;
        struct epoch_accepted accepted;
        struct epoch_refuse refuse;
        struct epoch_state state;
        struct epoch_state state_request;
        struct epoch_blocked blocked;
        struct epoch_presence presence;
    };
};

/* Returns false, and leaves the message empty, if the text is invalid. The message's pointers are
 * valid until the next read with `m`. */
bool epoch_message_read(struct control_memory *m, struct bytes json, struct epoch_message *msg);

/* Writes a text with a terminating NUL. Returns ERR_FULL if it does not fit, or if a list is longer
 * than the reader allows. */
int epoch_message_write(const struct epoch_message *msg, char *text, size_t capacity);
