/* The state of the commit core. commit.h describes the protocol.
 *
 * struct commit is divided into parts, and most parts name the file that is responsible for them.
 * All layers of commit/ share the whole struct. Code outside them reads some fields directly,
 * mainly the decided state, `lost` and `waiting`, and makes changes through commit.h. Times are
 * monotonic milliseconds. */
#pragma once

#include "base/actions.h"
#include "base/error.h"
#include "commit/tables/decided.h"
#include "commit/tables/journal.h"
#include "commit/wire/epoch_message.h"
#include "shuffle/control/member_epochs.h"

enum {
    /* The size of the longest message, including its NUL. A CONTROL frame adds a tag and a kind. */
    COMMIT_TEXT_BYTES = SHUFFLE_FRAME_MAX - 1,
    /* The number of lost sinks that are remembered. A report beyond this limit is dropped, which is
     * safe because its sender repeats it. */
    COMMIT_LOST_MAX = 256,
    /* The number of forgotten partitions and stages that a node remembers for waiting commands. */
    COMMIT_FORGOTTEN_MAX = 16,
    /* When the table of source names is full, a name is evicted to make room. Names that users have
     * chosen stay in the table as long as there are at most this many of them. */
    COMMIT_USER_NAMES_KEPT = CONTROL_NAMES_MAX / 2,
    /* The interval at which a member tells the leader that it is still writing its part of a
     * cut, or still storing a promise or an accepted value. */
    COMMIT_KEEPALIVE_MS = 400,
    /* The interval at which the leader resends unanswered messages. */
    COMMIT_RETRANSMIT_MS = 1000,
    /* The pause after a cut that has failed. */
    COMMIT_CUT_RETRY_MS = 100,
    /* The number of epochs for which a request to forget a source name waits for the name to be
     * released. If the name is still held after that, its source is considered to be running. */
    COMMIT_FORGET_EPOCHS = 4,
    /* A node steps aside from cuts when it has not been needed in them for this long. */
    COMMIT_IDLE_MS = 3000,
    COMMIT_SEEDS_MAX = 64,
    COMMIT_MISSING_SEEDS_BYTES = 300,
};

/* A keeper id that no node has. Values that carry a roster use it as their keeper, which ends the
 * keeper rule (commit/policy/keeper.h). */
#define COMMIT_KEEPER_FENCE UINT64_MAX

/* Published as its history by a node whose log contradicts that of the history that it would
 * otherwise belong to. */
#define COMMIT_HISTORY_DIVERGED UINT64_MAX

/* The reason for a wait while a disk is failing. Its argument is the id of that node. */
#define COMMIT_DISK_FAILING_FORMAT                                                                 \
    "waiting for node %" PRIu64 ", which cannot write to its node.data_dir; check that disk"

struct commit_options {
    uint64_t id;
    uint64_t generation;
    uint64_t align_timeout_ms;
    /* The expected number of nodes in the cluster, or 0 if it is unknown. */
    uint32_t expect;
    /* Only `expect` lets this node found a history, because it is not confined to one machine. */
    bool needs_expect;
    /* The most voters that the leader chooses, from 1 to CONTROL_VOTERS_MAX. */
    uint32_t voters_max;
    /* The zone of this node (control_zone_id). */
    uint64_t zone;
    /* A random number that differs at each start. */
    uint64_t seed;
    /* The node has a data_dir. Without one, it takes no part in commits. */
    bool has_disk;
    /* The minimum room for entries in a new journal, or 0 for COMMIT_JOURNAL_ROOM_BYTES. */
    size_t journal_room_bytes;
    /* The time after which an idle node steps aside from cuts, or 0 for COMMIT_IDLE_MS. */
    uint64_t idle_ms;
    struct shuffle_conditions conditions;
    /* The file `commits` that an earlier run has left. Its `data` is NULL if there is none. */
    struct bytes stored;
};

/* A sink that a source or the leader has declared lost. */
struct commit_lost {
    char stage[SHUFFLE_STAGE_MAX + 1];
    struct shuffle_sink_id sink;
    uint64_t since_ms;
};

/* Stages that a member has reported as blocked. */
struct commit_report {
    uint64_t node;
    /* When the report expires, unless the member repeats it. */
    uint64_t until_ms;
    struct stage_reasons blocked;
};

/* A member that has stopped answering the leader. */
struct commit_silent {
    uint64_t id;
    /* When the member is given up. */
    uint64_t lost_ms;
    /* The member has been silent for so long that no better leader is going to take over. */
    bool is_given_up;
};

/* A Paxos value that this node has accepted or proposes. A zeroed struct holds no value. */
struct commit_value {
    struct epoch_value decoded;
    /* The value as an ACCEPT message, in which form a state contains it, or NULL if there is no
     * value. */
    char *text;
    /* Holds the lists of `decoded`. */
    struct control_memory memory;
};

/* The phases of a leader:
 *
 *   FOLLOWING ──an epoch is needed───────────────────► ELECTING
 *   ELECTING  ──a quorum has promised────────────────► IDLE
 *             └─and a promise has an undecided value─► ACCEPTING
 *   IDLE      ──proposes an epoch with a cut─────────► CUTTING
 *             ├─proposes an epoch without a cut──────► ACCEPTING
 *             └─the roster must change───────────────► ELECTING
 *   CUTTING   ──all participants have written────────► ACCEPTING
 *             └─the cut is cancelled─────────────────► IDLE
 *   ACCEPTING ──a quorum has accepted────────────────► IDLE
 *
 * From any phase, a node returns to FOLLOWING when another node leads or has a higher term. */
enum commit_leader_phase {
    COMMIT_PHASE_FOLLOWING,
    COMMIT_PHASE_ELECTING,
    COMMIT_PHASE_IDLE,
    COMMIT_PHASE_CUTTING,
    COMMIT_PHASE_ACCEPTING,
};

/* How far a leader has come in its term:
 *
 *   UNELECTED ──quorum promises──► ELECTED ──proposes──► OPENING ──decided──► ESTABLISHED
 *
 * Only an ESTABLISHED leader may begin a cut, and only an ELECTED one may change the roster. */
enum commit_term_progress {
    COMMIT_UNELECTED,
    /* It has proposed no value of its own, but may be completing a former leader's value. */
    COMMIT_ELECTED,
    /* The first value that it has proposed itself, which has no cut, is being accepted. */
    COMMIT_OPENING,
    /* Its first value is decided, so no unfinished cut of a former leader can be decided any
     * more. */
    COMMIT_ESTABLISHED,
};

/* A node that the leader asks in the current phase. */
struct commit_participant {
    uint64_t id;
    uint64_t generation;
    /* It has answered in this phase. */
    bool has_answered;
    /* The disk id that its answer contained. */
    uint64_t disk;
    /* When it last sent a keepalive in this phase, or else when it was listed. */
    uint64_t heard_ms;
};

/* The latest request of a member to step aside from cuts or to return to them. */
struct commit_idler {
    uint64_t id;
    struct epoch_presence request;
    bool is_aside;
    /* The request is a return that has not been answered yet. */
    bool awaits_welcome;
    /* The node holds a source name, so the latest cut includes it in any case. */
    bool holds_name;
};

/* The encoded decisions that `peers` receive later (messenger.c). */
struct commit_postponed {
    char **texts;
    size_t texts_count;
    uint64_t *peers;
    size_t peers_count;
    uint64_t due_ms;
};

/* The latest large STATE that this node has sent, or NULL, with the hash of its abridged form
 * (messenger.c). */
struct commit_cached_state {
    char *text;
    uint64_t key;
};

/* What the first epoch of a term does to the roster. */
enum commit_change {
    COMMIT_KEEPS_ROSTER,
    COMMIT_CHANGES_ROSTER,
    COMMIT_STARTS_HISTORY,
};

/* What an operator has asked the leader to do about absent voters. */
enum commit_forgetting {
    COMMIT_FORGETS_NOTHING,
    COMMIT_FORGETS_VOTERS,
    COMMIT_FORGETS_BY_FORCE,
};

/* The state of this node's term as the leader. Everything except `attempts` is cleared when it
 * steps down. */
struct commit_lead {
    enum commit_leader_phase phase;
    struct epoch_term term;
    /* The nodes of the current phase, including this one, in ascending order of id. */
    struct commit_participant *participants;
    size_t participants_count;
    /* How many of the participants have answered. */
    size_t answers;
    /* The members that have stepped aside or returned in this term, in ascending order of id
     * (idlers.c). */
    struct commit_idler *idlers;
    size_t idlers_count;
    /* The number of values that this generation has proposed. It identifies the latest cut. */
    uint64_t attempts;
    enum commit_term_progress term_progress;
    /* This term is a forced recovery, in which all responding participants replace the majority. */
    bool is_forced;
    /* What the first epoch of this term does to the roster, and the new roster if it changes. Both
     * are chosen at the end of the election. */
    enum commit_change change;
    struct commit_roster roster;
    /* The sum of the checksums in the WRITTEN answers. Each stream contributes a hash at its source
     * and the negated hash at its sink, so the sum is 0 if everything that was sent has arrived. */
    uint64_t stream_checksum;
    /* The source names whose entries the running cut changes. */
    struct shuffle_names named_sources;
    /* The partitions that have records in the running cut. */
    struct shuffle_partitions written_partitions;
    /* The value to decide. During an election, it is the accepted value with the highest epoch and
     * term that any promise has reported. */
    struct commit_value value;
    /* The latest cut covers only the stages that were requested by name (COMMIT_DUE_STAGES). */
    bool is_cut_selective;
    /* When the current phase began. */
    uint64_t phase_started_ms;
    /* The time that sinks have for their part of the running cut. */
    uint64_t sink_timeout_ms;
    /* When the running cut is cancelled. */
    uint64_t deadline_ms;
    /* When unanswered messages are sent again. */
    uint64_t retransmit_ms;
    /* They have been sent again in this phase, so every node has had a second to answer. */
    bool has_retransmitted;
    /* The earliest time for the next proposal. */
    uint64_t next_proposal_ms;
};

/* Work that is due at the leader. Any file may add a reason, and several can hold at once. */
enum commit_due {
    /* Records are waiting to be committed. Removed when a cut begins or proves to be impossible,
     * and added again if that cut is cancelled. A leader without a term first holds an election
     * for it, so this reason is also used to trigger an election. */
    COMMIT_DUE_CUT = 1 << 0,
    /* The placements or the keeper may have to change, or a roster has to be proposed or confirmed.
     * Removed when planning finds nothing to do. */
    COMMIT_DUE_PLAN = 1 << 1,
    /* The voters may have to change. Removed when they are reviewed. */
    COMMIT_DUE_ROSTER = 1 << 2,
    /* A request for a source name is waiting for the name's current source to end. Only a cut
     * reveals whether it has ended, so the next cut happens even if it includes no stage. Removed
     * when a cut begins. */
    COMMIT_DUE_NAME_COUNTS = 1 << 3,
    /* Like COMMIT_DUE_CUT, but only for the stages that are marked as due. */
    COMMIT_DUE_STAGES = 1 << 4,
};

/* The leader's reasons to begin another epoch. Unlike struct commit_lead, they outlast a term. */
struct commit_agenda {
    /* A set of enum commit_due, accessed through the commit_agenda functions. */
    unsigned due;
    /* The highest epoch whose outcome a member has asked for. It needs no cut. */
    uint64_t wanted_epoch;
};

/* A pending `weft forget node`, as the leader sees it (leader.c). */
struct commit_forget_order {
    enum commit_forgetting mode;
    /* When the order expires, unless the requesting node repeats it. */
    uint64_t until_ms;
};

/* What the leader knows about blocked stages and silent members, and the stages that it skips as a
 * result (blocked.c). */
struct commit_blocked {
    /* The stages that the next cut skips. They are derived from `reports` and `silent`. */
    struct stage_reasons skipped_stages;
    struct commit_report *reports;
    size_t reports_count;
    struct commit_silent *silent;
    size_t silent_count;
    /* The members of the next cut may have changed, and a skipped stage may depend on that. */
    bool must_announce_members;
    /* Most members are silent, so this node is probably isolated (commit_links_is_isolated). */
    bool is_isolated;
    /* When the reports and the silent members are checked again, or DEADLINE_NEVER. */
    uint64_t next_check_ms;
    /* When a member that was silent is considered as a voter again, or DEADLINE_NEVER. */
    uint64_t review_ms;
};

/* The link to a node that this node probes. */
struct commit_link {
    uint64_t id;
    /* The number of probes since the latest reply. Counting stops once the link is broken. */
    unsigned unanswered;
    /* The number of further probes since that reply, for which the measured delay allows. */
    unsigned tolerated;
    bool has_replied;
    /* The link has been broken ever since a time at which this node was in use. */
    bool is_reported;
    /* The round of probes that is being prepared needs the link. */
    bool is_watched;
    /* Until when services avoid the link, and how long it has to work for that to end. Both are 0
     * unless the link has been broken (detours.c). */
    uint64_t avoided_until_ms;
    uint64_t hold_ms;
    /* When the node is next probed, unless it misses a probe. */
    uint64_t next_probe_ms;
};

/* Broken links (links.c), and the probes that find them (probes.c). */
struct commit_links {
    /* The links are in ascending order of id. */
    struct commit_link *items;
    size_t count;
    /* When the next round of probes is due. */
    uint64_t round_ms;
    /* The cut that was running here in the previous round, or 0. */
    uint64_t round_cut_id;
    /* A local source or sink is exchanging records of an exactly-once stage. */
    bool has_streams;
    /* The stages with a stalled stream on this node, each with the node at its other end. */
    struct stage_reasons stalled;
    /* Another participant reports a participant as unreachable. */
    bool has_reports;
    /* Another participant says that it cannot lead, although its disk works. */
    bool has_isolated_member;
    /* Another participant is shutting down. */
    bool has_draining_member;
};

/* The state of a Paxos acceptor. `promised` and `accepted` are stored on disk. */
struct commit_acceptor {
    /* The highest term that this node has answered. It rejects all lower terms. */
    struct epoch_term promised;
    struct commit_value accepted;
    /* When the leader is next told that an answer waits for the disk, or DEADLINE_NEVER. */
    uint64_t keepalive_ms;
};

/* A PROMISE, WRITTEN or ACCEPTED that may be sent only after a write has succeeded. */
struct commit_answer {
    /* The leader to send it to, or 0 if there is no answer. */
    uint64_t to;
    enum epoch_kind kind;
    /* The version of the state that must be stored first. */
    uint64_t version;
};

/* The progress of storing the state. disk.h explains what other nodes may assume. */
struct commit_disk {
    /* Rises with each change of the state that must be written as soon as possible. */
    uint64_t changed_version;
    /* The version in the running write. It equals `stored_version` if no write is running. */
    uint64_t writing_version;
    uint64_t stored_version;
    /* When deferred decisions count as a change, or DEADLINE_NEVER if there are none. */
    uint64_t deferred_ms;
    /* This node had not accepted one of the deferred decisions, so its disk has no trace of it. */
    bool lacks_deferred_value;
    struct commit_journal journal;
    /* The latest write has failed, or the running write is overdue. */
    bool is_failing;
    /* After a failure, the earliest time for the next write. */
    uint64_t retry_ms;
    struct commit_answer answer;
};

/* How long the writes of the state take (disk.c). */
struct commit_disk_speed {
    bool is_slow;
    /* The disk was already slow when the latest write began. */
    bool was_slow;
    /* When the running write began, or DEADLINE_NEVER if no write is running. */
    uint64_t begun_ms;
    /* When the latest write ended, and how long it took. */
    uint64_t ended_ms;
    uint64_t latest_ms;
    /* A slow disk counts as fast again if its writes are fast until this time. */
    uint64_t recovery_ms;
    /* The number of writes that have ended, and their total duration. */
    uint64_t writes;
    uint64_t total_ms;
};

/* This node's part in the latest cut (local_cut.c). */
struct commit_local_cut {
    /* The id of the cut, or 0 if no cut is running here. */
    uint64_t cut_id;
    /* The epoch that the cut becomes if it is decided. */
    uint64_t epoch;
    struct epoch_term term;
    uint64_t attempt;
    /* The node that sent PREPARE_CUT and gets the answer. */
    uint64_t leader;
    /* This node has a sink of a stage that the cut includes. */
    bool has_sinks;
    /* The local sinks have synced all records before the cut. */
    bool is_written;
    /* This node's share of the checksum in struct commit_lead. Valid if is_written is set. */
    uint64_t stream_checksum;
    /* The local source names whose entries the cut changes. commit_local_cut_list_names fills
     * it. */
    struct shuffle_names named_sources;
    /* The local partitions that have records in the cut. Valid if is_written is set. */
    struct shuffle_partitions written_partitions;
    /* How long the local sinks have needed. Valid if is_written is set. */
    struct stage_set timed_stages;
    struct control_stage_number sink_times[COMMIT_STAGES_MAX];
    /* When the leader is next told that this node is still writing, or DEADLINE_NEVER. */
    uint64_t keepalive_ms;
    /* The stages that cannot be cut on this node. The list is also kept between cuts. */
    struct stage_reasons blocked;
    /* When a failing disk is next reported to the leader; 0 if no such report is in force. */
    uint64_t disk_report_ms;
};

/* Whether this node takes part in cuts (presence.c):
 *
 *   PRESENT ──idle for some time──► ASIDE ──needed──► RETURNING ──welcomed──► PRESENT
 */
struct commit_presence {
    enum {
        COMMIT_PRESENT,
        COMMIT_ASIDE,
        COMMIT_RETURNING,
    } state;
    /* The number of the latest request. */
    uint64_t number;
    /* The leader that has answered the latest request to return. */
    uint64_t welcomed_by;
    /* A local program needs commits. */
    bool has_programs;
    /* The latest time at which `has_programs` was set. */
    uint64_t used_ms;
    /* The latest time at which this node was needed in cuts. */
    uint64_t needed_ms;
    /* When the request is next sent, or DEADLINE_NEVER. */
    uint64_t send_ms;
};

/* How a node that has just started finds out whether its state is current. */
struct commit_startup {
    /* The node has been active, so leaders include it in their cuts. Until then epochs may be
     * decided without it, and its streams must wait. */
    bool has_joined;
    /* Other nodes may have decided epochs that this node lacks, so the placements that it knows
     * have not been passed to its streams yet. */
    bool may_be_stale;
    /* The journal was damaged, so this node has taken a new disk id (disk.h). */
    bool has_lost_entries;
    /* How often this node has requested the leader's state. */
    size_t state_requests;
    /* When this node next checks whether it needs the leader's state, or DEADLINE_NEVER. */
    uint64_t request_ms;
    /* A counter that selects which member with a newer partition table is asked for its state. */
    size_t turn;
};

/* What gossip shows of this node's seeds, most of which the first epoch needs (policy/quorum.h). */
struct commit_seeds {
    size_t count;
    /* The node ids of the live seeds. A seed whose id is unknown has a 0. */
    uint64_t live[COMMIT_SEEDS_MAX];
    size_t live_count;
    /* Most seeds have been live for so long that gossip has shown any history that they know. */
    bool are_settled;
    /* The other seeds, each after a space, as far as they fit. */
    char missing[COMMIT_MISSING_SEEDS_BYTES];
};

/* A partition for which a local worker is attached. Its `holder` is the worker's sink. */
struct commit_claim {
    struct shuffle_partition partition;
    uint64_t since_ms;
};

/* This node's claims, whether or not they are granted (partition_claims.c). */
struct commit_claims {
    struct commit_claim *items;
    size_t count;
    /* The number of COMMIT_INSTALL_PARTITIONS that the node has not confirmed yet. Until it has,
     * the list may contain sinks that were released. */
    size_t tables_in_transit;
    /* This node has sent a claim to a leader at some time. */
    bool were_sent;
    /* When the claims are next compared with the table, or DEADLINE_NEVER. */
    uint64_t review_ms;
};

/* The latest partitions and stages that this node has seen forgotten. The table alone cannot tell a
 * command that it has taken effect, because a worker may claim the partition again at once. */
struct commit_forgotten {
    /* A ring of the changes, in which number n is at n modulo COMMIT_FORGOTTEN_MAX. */
    struct shuffle_partition changes[COMMIT_FORGOTTEN_MAX];
    uint64_t count;
    /* How often this node has skipped epochs that may have forgotten something. */
    uint64_t gaps;
};

/* Contact with members that belong to another history (catch_up.c). */
struct commit_histories {
    /* When this node next requests the state of such a member, or DEADLINE_NEVER. */
    uint64_t request_ms;
    /* A counter that selects the member to ask, in round-robin order. */
    size_t turn;
    /* After a forced recovery, gossip shows the other survivors with the former history for a few
     * rounds. Until this time they do not count as foreign. It is 0 afterwards. */
    uint64_t former_until_ms;
};

/* A request for the state of a node that has shown a later epoch. */
struct commit_state_request {
    uint64_t peer;
    /* The request is answered once this node knows that epoch. */
    uint64_t epoch;
    /* When the request was sent, and how long this node waits for the answer. */
    uint64_t sent_ms;
    uint64_t timeout_ms;
};

/* The latest request for each of the two causes (catch_up.c). They are limited separately, because
 * decisions may keep arriving from a node that this node cannot reach. */
struct commit_catch_up {
    struct commit_state_request after_gap;
    struct commit_state_request after_abridged;
};

/* What is needed to explain why stages wait (waiting.c). */
struct commit_diagnosis {
    /* When the list of waiting stages is next rebuilt. */
    uint64_t update_ms;
    /* The waiting stages that the leader has reported, and when that report expires. */
    struct stage_reasons reported;
    uint64_t reported_until_ms;
    /* The partitioned stages that have a source on this node. */
    struct stage_set source_stages;
    /* When a local program last asked for an undecided epoch, or 0 if that is long ago. */
    uint64_t epoch_wanted_ms;
};

struct commit {
    struct commit_options options;
    /* The other nodes. The table is borrowed. */
    const struct shuffle_members *members;
    /* A table that contains only this node, with its committing sinks. */
    struct shuffle_members own;

    /* Code outside the commit core may read the decided state. */
    struct commit_decided decided;

    /* --- Every node --- */

    struct commit_acceptor acceptor;
    struct commit_disk disk;
    struct commit_disk_speed disk_speed;
    struct commit_local_cut local_cut;
    struct commit_presence presence;
    struct commit_startup startup;
    struct commit_seeds seeds;
    struct commit_histories histories;
    struct commit_catch_up catch_up;
    struct commit_claims claims;
    struct commit_forgotten forgotten;
    struct commit_links links;
    /* When this node sent the oldest request that the leader has not answered, or 0. */
    uint64_t unanswered_since_ms;

    /* --- The leader --- */

    struct commit_lead lead;
    struct commit_agenda agenda;
    /* When the rest of a due stage ends, or DEADLINE_NEVER (schedule.c). */
    uint64_t rest_ends_ms;
    struct commit_blocked blocked;
    struct commit_forget_order forgetting;
    struct commit_postponed postponed;
    /* The highest round of any term that this node has begun or has yielded to. */
    uint64_t highest_round;
    /* The source names that the next epoch should grant or remove (name_plan.c). */
    struct shuffle_names requested_names;
    /* The partitions that the next epoch should grant or forget (partition_plan.c). */
    struct shuffle_partitions requested_partitions;
    /* Sinks that must not be placed again (lost_sinks.c). A node that does not lead also learns of
     * its own lost sinks, and detaches them. */
    struct commit_lost lost[COMMIT_LOST_MAX];
    size_t lost_count;

    /* --- Diagnostics --- */

    /* The stages that currently get no epochs, each with the reason. Without a disk, the core does
     * not update this list, and the node does. */
    struct stage_reasons waiting;
    struct commit_diagnosis diagnosis;

    /* --- Buffers --- */

    /* The message that is being encoded, and the log that it contains. */
    char *text;
    char *log_text;
    struct commit_cached_state cached_state;
    struct actions actions;
};

/* Returns the facts about this node that it publishes to the others. Their `epochs` is never NULL. */
static inline struct shuffle_member *commit_self(const struct commit *c)
{
    return &c->own.items->facts;
}

/* Returns the latest decided epoch that this node knows, or 0 if there is none. */
static inline uint64_t commit_head(const struct commit *c)
{
    return commit_log_head(&c->decided.log);
}

/* Returns whether the disk holds this node's whole state, except for deferred decisions. */
static inline bool commit_is_durable(const struct commit *c)
{
    return c->disk.stored_version == c->disk.changed_version;
}

/* Returns whether this node has won an election, but no value of its own is decided yet. */
static inline bool commit_term_is_new(const struct commit *c)
{
    return c->lead.term_progress == COMMIT_ELECTED || c->lead.term_progress == COMMIT_OPENING;
}

/* Returns a negative number if `a` is lower than `b`, 0 if they are equal, and otherwise a positive
 * number. */
static inline int commit_compare_terms(struct epoch_term a, struct epoch_term b)
{
    if (a.round != b.round) {
        return a.round < b.round ? -1 : 1;
    }
    return a.leader < b.leader ? -1 : a.leader > b.leader;
}

/* Returns whether an epoch has followed the latest change of the roster. */
static inline bool commit_roster_is_confirmed(const struct commit *c)
{
    return c->decided.roster.history == 0 || c->decided.roster.epoch < commit_head(c);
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

/* --- lookups in the decided state --- */

/* Returns the current placement of the stage, or NULL. */
const struct commit_placement *commit_find_placement(const struct commit *c, struct bytes stage);

/* Returns whether the stage's current placement contains the sink. */
bool commit_is_placed(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink);

/* Returns the entries of all partitions of the stage, in order, or NULL if it is not partitioned.
 * They are valid until the next call of the core. */
const struct shuffle_partition *commit_find_partitions(const struct commit *c, struct bytes stage);

/* Returns whether the table lists the same holder for the claim's partition. */
bool commit_is_granted(const struct commit *c, const struct shuffle_partition *claim);

/* Returns the placement of an exactly-once stage without partitions, or NULL. */
const struct shuffle_wire_sinks *commit_find_unpartitioned_sinks(
        const struct commit *c, struct bytes stage);

/* Returns the source name's entry with the same stage and name, or NULL. */
const struct shuffle_name *commit_find_name(
        const struct commit *c, const struct shuffle_name *name);

/* Like commit_find_name, but also finds an archived name, for which it sets and returns
 * `archived`. */
const struct shuffle_name *commit_recall_name(
        const struct commit *c, const struct shuffle_name *name, struct shuffle_name *archived);

/* --- Paxos values --- */

/* Replaces `value` with the value in the text of an ACCEPT. Returns false, and keeps the old value,
 * if the text is anything else. */
bool commit_value_parse(struct commit_value *value, struct bytes text);

/* Replaces `value` with a copy of `proposal`, which may point into the old value. Returns false,
 * and keeps the old value, if `proposal` is too long or is not a value that other nodes would
 * accept. */
bool commit_value_set(
        struct commit *c, struct commit_value *value, const struct epoch_value *proposal);

/* Frees the value, which invalidates the lists of any copy of `decoded`. */
void commit_value_clear(struct commit_value *value);
