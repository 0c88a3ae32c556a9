/* Commits: decides the epochs of committing stages.
 *
 * A committing sink (`weft recv --commit-to`) shows records only when they are committed.
 * For its stages all nodes agree on a sequence of epochs. Each epoch is a cut through
 * these stages, a new placement of them, or both. Sources keep their records until an
 * epoch with them is decided, and send them to other sinks if their sink is lost before.
 *
 *   leader   elect ───────► promise       once, when the leader changes
 *            prepare ─────► written       cut: all sinks have synced what is before it
 *            accept ──────► accepted      stored on disk
 *            decided ─────►               sinks show the records, sources drop them
 *
 * The leader is the live, active node with the lowest id that can lead: its disk works, and
 * it reaches other nodes. The protocol is multi-decree Paxos (Lamport, 2001) with one decree
 * an epoch: a member answers only the highest term (round and leader) that it has seen, and a
 * new leader first completes what any promise says was accepted. A cut is proposed only when
 * every member has written its part, and the sum of what sources have sent equals the sum of
 * what sinks have received.
 *
 * One outcome. A former leader may have accepted a cut that no other node knows. The first
 * epoch that a new leader proposes has no cut: once it is decided, that cut never can be.
 * So members may report an unfinished cut as aborted when the next one begins.
 *
 * Quorum. The decided state lists the *voters*, and a majority of them decides the next epoch
 * (node/commit/roster.h, quorum.c). An epoch without a cut may replace the whole list. Whoever
 * decides, completes or learns such an epoch loses its term, so promises are never counted against
 * another list than the one that they were collected for. The leader maintains the list by itself
 * (voters.c), and need not be on it. Clusters with nodes of earlier releases follow the rule of
 * those releases (keeper.c).
 *
 * Participants. Every live node that has a disk and belongs to this node's history (history.c) takes
 * part in elections and cuts, and holds the whole state, whether or not it votes.
 *
 * What cannot take part is left out (node/commit/blocked.c). A member that does not answer
 * within a second is asked again once it has shown a sign of life. A stage that a member
 * reports as blocked, or that has a sink on a silent member, stays out of the cuts until that
 * is over; its records belong to a later epoch. A stage with slow sinks is cut less often.
 * Members of version 0.2 cannot leave out a stage: while one is live, all stages are cut.
 *
 * Lost sinks. When a source reports that a sink of its placement is lost, an epoch without
 * a cut places the stage on the remaining sinks, or on new ones if none remains. New sinks,
 * and sinks of nodes that leave, change the placement together with a cut: then no key has
 * two owners in an epoch.
 *
 * Catching up. Every node keeps the whole log (node/commit/log.h). A node that lacks
 * decided epochs gets them with the state; if one of them had a cut of a stage without this
 * node, its sources and sinks of that stage end, for others have taken their place.
 *
 * Names. Epochs also maintain the table of source names, with the committed record count and
 * position of each (node/commit/names.c).
 *
 * Only nodes with a `data_dir` take part. A stage is placed for the first time only when
 * every live node is one of them.
 *
 * A core: calls in, actions out, no clock. Messages to this node are sent like those to
 * others. Times are milliseconds. */
#pragma once

#include "base/error.h"
#include "node/commit/state.h"

/* Why a source name has left the table. */
enum commit_removal {
    COMMIT_FORGOTTEN, /* by `weft forget source` */
    COMMIT_EVICTED, /* to make room for another name */
    COMMIT_REMOVED_MEANWHILE, /* in an epoch that this node has missed */
};

enum commit_action_type {
    COMMIT_SEND, /* peer, text: a CONTROL frame; the peer may be this node */
    COMMIT_STORE, /* text: replace the stored state, then call commit_stored */
    COMMIT_CUT, /* record: PREPARE_CUT; answer with commit_written */
    COMMIT_DECIDED, /* cut, epoch, outcome: of this node's part, unless cut is 0; record:
            with new placements, or NULL */
    COMMIT_MISSED, /* end this node's sources and sinks of committing stages; record:
            BLOCKED, with those that go on */
    COMMIT_DISCARDED, /* this node has discarded its history: no placement is in force */
    COMMIT_MEMBERS, /* record: BLOCKED, with those of the next cut */
    COMMIT_NAMED, /* record: a source has a name from now on; the second one had it before */
    COMMIT_NAME_REMOVED, /* removal; record: the last entry of the name */
    COMMIT_LOG, /* text */
};

struct commit_action {
    enum commit_action_type type;
    uint64_t peer;
    uint64_t cut;
    uint64_t epoch;
    enum shuffle_outcome_code outcome;
    enum commit_removal removal;
    const char *text; /* this and the next are valid until the next call */
    /* without log, accepted value and reason */
    const struct control_commit *record;
};

/* ERR_INVALID: `stored` is not a state. ERR_FULL: no memory. `members` is borrowed. */
int commit_init(struct commit *c, const struct commit_options *options,
        const struct shuffle_members *members, struct error *err);
void commit_close(struct commit *c);

/* The node continues under a higher generation. */
void commit_generation(struct commit *c, uint64_t generation);

/* This node, as the others see it. */
static inline struct shuffle_member *commit_self(const struct commit *c)
{
    return &c->own.items->facts;
}

/* Returns whether the disk holds this node's whole state, so that a crash would lose nothing. */
static inline bool commit_is_durable(const struct commit *c)
{
    return !c->disk.is_dirty && !c->disk.is_storing;
}

/* Returns whether this node has won an election, but no value of its own is decided yet. */
static inline bool commit_term_is_new(const struct commit *c)
{
    return c->lead.tenure == COMMIT_ELECTED || c->lead.tenure == COMMIT_OPENING;
}

/* --- what the node reports --- */

void commit_state(struct commit *c, uint64_t now_ms, bool active, bool draining);

/* Replaces the list of this node's committing sinks. */
void commit_sinks(
        struct commit *c, uint64_t now_ms, const struct shuffle_member_sink *sinks, size_t count);

/* That member of the table has changed, or is gone. */
void commit_member_changed(struct commit *c, uint64_t now_ms, uint64_t id);

/* A CONTROL frame, also one from this node. False: not a record. */
bool commit_receive(struct commit *c, uint64_t now_ms, uint64_t from, struct control_memory *memory,
        struct bytes text);

/* The cut's part on this node is on disk. `names` are those of present sources, with their
 * records before the cut. */
void commit_written(struct commit *c, uint64_t now_ms, uint64_t cut, uint64_t stream_checksum,
        const struct shuffle_names *names);

/* The cut has failed here, since these stages cannot be cut now. */
void commit_not_written(
        struct commit *c, uint64_t now_ms, uint64_t cut, const struct shuffle_waits *blocked);

/* The same list without a cut: repeat it while it has any, and when it changes. */
void commit_blocked(struct commit *c, uint64_t now_ms, const struct shuffle_waits *blocked);

/* COMMIT_STORE is done; `error` is NULL or the system's. */
void commit_stored(struct commit *c, uint64_t now_ms, const char *error);

/* Asks the leader for an epoch. `sink`: a sink of the stage that a local source has lost,
 * or NULL. Repeat it while it is needed. */
void commit_want(
        struct commit *c, uint64_t now_ms, struct bytes stage, const struct shuffle_sink_id *sink);

/* Asks for a name for a source of this node, and writes why it has to wait. Repeat it until
 * COMMIT_NAMED. */
void commit_want_name(struct commit *c, uint64_t now_ms, const struct shuffle_name *wanted,
        char why[static SHUFFLE_WAIT_BYTES]);

/* Asks the leader to remove the name of a source; only `stage` and `name` are used. `since` is
 * the latest decided epoch at the first call. Repeat the call until COMMIT_NAME_REMOVED, or until
 * it returns an error because the name does not exist, is in use or cannot be removed. */
int commit_forget_name(struct commit *c, uint64_t now_ms, const struct shuffle_name *name,
        uint64_t since, struct error *err);

/* The arguments of `weft forget node`, and what commit_forget_begin notes about it. */
struct commit_forget {
    uint64_t ids[CONTROL_VOTERS_MAX];
    size_t count;
    bool is_forced;
    /* Only this history may be replaced by force. */
    uint64_t history;
    /* There was no majority when the command began. */
    bool is_recovery;
};

/* Checks the command, and sets `history` and `is_recovery`. ERR_INVALID: a node is running, or the
 * majority is lost and the command does not allow a recovery. */
int commit_forget_begin(const struct commit *c, struct commit_forget *forget, struct error *err);

/* Asks the leader to give up the nodes. Repeat the call several times a second, until it fails or
 * sets `is_done`. */
int commit_forget_continue(struct commit *c, uint64_t now_ms, const struct commit_forget *forget,
        bool *is_done, struct error *err);

/* The number of the stage's named sources that have ended after the epoch `since`. */
uint64_t commit_names_ended(const struct commit *c, struct bytes stage, uint64_t since);

/* Asks for epochs up to that one, whose outcome a program needs. */
void commit_want_outcome(struct commit *c, uint64_t now_ms, uint64_t epoch);

/* --- time, actions, state --- */

void commit_tick(struct commit *c, uint64_t now_ms);
uint64_t commit_deadline_ms(const struct commit *c);
bool commit_next(struct commit *c, struct commit_action *action);

/* True if this node should not leave yet: another one has to take over what it decides. */
bool commit_delays_shutdown(const struct commit *c);

/* Returns whether gossip shows that voter as live, with the listed disk id. */
bool commit_quorum_is_present(const struct commit *c, const struct control_node *voter);

/* Returns whether the cluster still follows the rule of earlier releases and cannot switch to
 * voters yet. `why` may be NULL. */
bool commit_keeper_rule_is_required(const struct commit *c, struct error *why);

enum commit_trouble {
    COMMIT_TROUBLE_NONE,
    COMMIT_TROUBLE_DISK, /* this node cannot write to its data_dir */
    COMMIT_TROUBLE_MAJORITY, /* too few of the deciding nodes are live */
    COMMIT_TROUBLE_HISTORY, /* a live node belongs to another history */
};

/* Returns what an operator has to repair, and describes it in `why`. A node that has never been
 * needed for a commit has no trouble. */
enum commit_trouble commit_find_trouble(const struct commit *c, struct error *why);

#define commit_must_stay commit_delays_shutdown /* former name */
#define commit_keeper_must_remain commit_keeper_rule_is_required /* former name */

/* Asserts the invariants. */
void commit_check(const struct commit *c);
