/* The cluster's view of its stages, as one node assembles it for the request `pipeline`.
 *
 *   monitor_view_new
 *   monitor_summary_read      once for each node that answers     (summary_json.h)
 *   monitor_complete          adds what gossip and epochs know    (gather.h)
 *   monitor_diagnose          for each stage                      (diagnose.h)
 *   monitor_answer            once for each waiting client        (answer_json.h)
 *   monitor_view_free
 *
 * The input comes from other nodes, so all tables and texts are bounded, and sums saturate. A row
 * that does not fit is left out but still counts towards the totals of its stage. A stage that does
 * not fit sets `is_truncated`. */
#pragma once

#include "base/text/format.h"
#include "node/core/state/state.h"
#include "node/monitor/programs/crash_rules.h"
#include "node/monitor/programs/rows_json.h"
#include "shuffle/report.h"

enum {
    MONITOR_STAGES_MAX = 2048,
    MONITOR_GROUPS_MAX = 64,
    /* The limits on the rows of all stages together. A quarter of the sink rows is reserved for
     * sinks with a backlog or an error. */
    MONITOR_NODE_ROWS_MAX = 65536,
    MONITOR_SINK_ROWS_MAX = 32768,
    MONITOR_SOURCE_ROWS_MAX = 8192,
    MONITOR_PEER_ROWS_MAX = 8192,
    MONITOR_TEXT_BYTES = 1024, /* Longer directories, errors and obstacles are cut. */
    MONITOR_CAUSE_BYTES = 2048,
    MONITOR_COMMIT_WAIT_MS = 2000, /* Such a wait is a fault for a commit or a job. */
    MONITOR_LONG_WAIT_MS = 5000, /* A wait of this length is a fault, whatever its reason. */
    MONITOR_SLOW_PERCENT = 50, /* A peer that is awaited for this share of the time is slow. */
};

/* How much is known about the node of a sink. */
enum monitor_presence {
    MONITOR_ANSWERED,
    MONITOR_SILENT, /* The node is live, but has not answered. */
    MONITOR_DEAD,
    MONITOR_LEFT,
};

/* A program that reads a stage, or a partition that lacks such a program. */
struct monitor_sink {
    uint64_t node; /* 0 for a partition that was never held. */
    enum monitor_presence presence;
    struct request_report report;
    uint64_t age_ms; /* The age of the report. Valid only if it contains `records`. */
    bool has_backlog; /* If this is false, the backlog is unknown, although its numbers are set. */
    bool is_database; /* The backlog is shared with the stage's other workers of this kind. */
    bool is_standby; /* The program is waiting to take over from another program. */
    bool is_missing; /* No running program holds the partition. */
    bool is_stale; /* The program has exited or no longer reports. */
};

/* The programs and counters of one stage on one node. */
struct monitor_node {
    uint64_t id;
    uint64_t generation;
    struct shuffle_stage_info counters; /* Only the fields with ROW_SUMMARY are set. */
};

/* The rows of an answer are in this order. The manual defines the states. */
enum monitor_peer_state {
    PEER_UNRESPONSIVE,
    PEER_BLOCKING,
    PEER_CRASHED,
    PEER_SLOW,
    PEER_UNKNOWN,
    PEER_WAITING,
    PEER_RUNNING,
    PEER_LEAVING,
    PEER_GONE,
};

/* The peer of a stage on one node, as that node and its senders report it. */
struct monitor_peer {
    uint64_t node;
    bool is_attached; /* Its own node has reported it, with the fields up to `waits_in`. */
    uint64_t wait; /* An enum shuffle_peer_wait. */
    bool is_leaving;
    uint64_t generation;
    uint64_t records_in; /* This field and the next two are ROW_UNKNOWN unless it is attached. */
    uint64_t records_out;
    uint64_t taken_per_minute;
    bool is_wait_a_stall; /* The stage's fault already says that it waits for more peers. */
    uint64_t silent_ms; /* How long the peer has left its delivered messages unread. */
    uint64_t read_ms; /* How long ago it last read a message of this stage. */
    uint64_t quiet_ms; /* How long ago it last made progress, as peer_states.h defines that. */
    uint64_t awaited; /* See enum shuffle_peer_wait. */
    uint64_t wait_ms;
    uint64_t alignments;
    uint64_t alignment_ms; /* ROW_UNKNOWN until it has aligned. */
    uint64_t process; /* The same for the peers of one process. */
    uint64_t receiver; /* The node for whose credit it is waiting, or 0. */
    const struct monitor_stage *waits_in; /* Another stage in which its process waits, or NULL. */
    bool has_sender;
    uint64_t held_ms; /* The longest present wait of a sender for this peer's credit. */
    uint64_t awaited_percent; /* The largest share of its time that a sender waits for this peer. */
    uint64_t waiting_percent; /* The largest share of its own time that it waits for another. */
    uint64_t lost_messages;
    uint64_t lost_ms; /* The age of the latest loss, or ROW_UNKNOWN. */

    /* monitor_peers_complete sets the remaining fields. */
    enum monitor_peer_state state;
    uint64_t late_ms; /* How long this peer has stalled an alignment, or 0. */
    struct node_crash_total crashed;
    bool has_crashed_last; /* No later run has replaced the run that crashed. */
    bool has_open_crash; /* Its latest crash has stayed open for ten seconds. */
    uint64_t crashed_sender; /* A sender that has crashed and lost messages to this peer, or 0. */
};

/* The reason why a node is waiting for a stage. */
struct monitor_wait {
    uint64_t node; /* 0 if no node is waiting. */
    uint64_t duration_ms;
    struct shuffle_wire_reason reason;
    char text[MONITOR_TEXT_BYTES];
};

/* The verdict on the peers of a stage (peer_states.h). A stall is also the stage's `wait`. */
struct monitor_verdict {
    const struct monitor_peer *named; /* The peer that an operator should look at, or NULL. */
    bool is_failing; /* The named peer has crashed, and that crash is open or part of a loop. */
    const struct monitor_peer *stuck; /* A peer that is unresponsive or blocking, or NULL. */
    uint64_t stuck_ms; /* How long the stall, or the silence of that peer, has lasted. */
    /* How long the cause has stood still, or 0 if that is unknown. A stall that was seen within
     * this time is the present one. */
    uint64_t still_ms;
};

struct monitor_stage {
    char name[SHUFFLE_STAGE_MAX + 1];
    bool is_exactly_once;
    uint32_t partitions; /* 0 if the stage has no fixed partitions. */
    struct shuffle_stage_info total; /* The sums of the counters of all nodes. */
    uint64_t counters_id; /* A checksum of the ids and generations of those nodes. */
    uint64_t last_commit_epoch; /* 0 if it is unknown. */
    uint64_t last_commit_ms;
    struct request_report reported; /* The totals of the known numbers in the sinks' reports. */
    bool has_unknown_backlog;
    bool has_database; /* A worker of the stage keeps its batches in a database. */
    bool has_database_worker; /* Such a worker is running. */
    bool has_unknown_work; /* A running sink does not report how much it processes. */
    bool lacks_workers; /* The stage belongs to PostgreSQL workers, and none has run lately. */
    uint64_t kept_out_node; /* A node whose sink waits because of the stage's destination, or 0. */
    uint64_t slow_sink_node; /* A node whose sink is slow to write to disk, or 0. */
    uint64_t full_node; /* A node whose sink has detached because it is full, or 0. */
    char full_status[MONITOR_TEXT_BYTES]; /* That sink's status, with its directory and limit. */
    struct monitor_wait wait; /* The longest wait. */
    char congestion[SHUFFLE_REASON_BYTES]; /* A wait for a full connection, or empty. */
    char job[SHUFFLE_REASON_BYTES]; /* The sources that a sink's job still needs, if it knows any. */
    struct monitor_node *nodes;
    size_t nodes_count;
    size_t finished_count; /* The nodes whose peer has finished (crash_detector_json.h). */
    struct monitor_sink *sinks;
    size_t sinks_count;
    struct source_row *sources;
    size_t sources_count;
    struct monitor_peer *peers; /* Sorted by node. */
    size_t peers_count;
    struct monitor_verdict verdict;
    /* The smallest ages among the peers, or ROW_UNKNOWN. */
    uint64_t last_read_ms;
    uint64_t last_alignment_ms;
    uint64_t rows_left_out;
};

/* Another node that was live when the view was begun. */
struct monitor_member {
    uint64_t id;
    bool has_answered;
    bool is_congested; /* Its answer was overdue while a connection with it was full. */
};

/* A member of a group, as its node reports it. */
struct monitor_group_member {
    uint64_t node;
    uint64_t rank; /* ROW_UNKNOWN while the member is joining. */
    char barrier[FORMAT_TEXT_BYTES]; /* The id of the latest barrier that it has reached, if any. */
    enum shuffle_group_activity state;
};

/* The members of all runs of a group with one name. */
struct monitor_group {
    char name[SHUFFLE_STAGE_MAX + 1];
    uint64_t size;
    uint64_t running;
    uint64_t joining;
    char wait[SHUFFLE_REASON_BYTES]; /* What one of the members is waiting for, or empty. */
    uint64_t wait_ms; /* How long that member has waited, or 0 if that is unknown. */
    uint64_t crashes; /* The number of recent runs that have failed. */
    uint64_t crashed_ms; /* The age of the latest failure, or ROW_UNKNOWN. */
    const char *cause; /* Why the group is failing, or NULL. */
    /* Sorted by node. Members beyond SHUFFLE_GROUP_SIZE_MAX are only counted. */
    struct monitor_group_member *members;
    size_t members_count;
};

struct monitor_view {
    uint64_t began_ms;
    struct monitor_stage *stages[MONITOR_STAGES_MAX]; /* Sorted by name. */
    size_t stages_count;
    struct monitor_group groups[MONITOR_GROUPS_MAX];
    size_t groups_count;
    size_t node_rows;
    size_t sink_rows;
    size_t source_rows;
    size_t peer_rows;
    bool is_truncated; /* Stages or reports were left out, by this node or by another. */
    struct monitor_member *members; /* Sorted by id. */
    size_t members_count;
};

struct monitor_view *monitor_view_new(uint64_t now_ms);
void monitor_view_free(struct monitor_view *view);

/* Members must be added in ascending order of their ids. */
void monitor_view_add_member(struct monitor_view *view, uint64_t id);

/* Returns the member, or NULL if the view does not contain it. */
struct monitor_member *monitor_view_member(const struct monitor_view *view, uint64_t id);

/* Returns the stage, or NULL if the view does not contain it. */
struct monitor_stage *monitor_view_find(const struct monitor_view *view, struct bytes name);

/* Finds or adds the stage. Returns NULL if the name is invalid or the view is full. */
struct monitor_stage *monitor_view_stage(struct monitor_view *view, struct bytes name);

/* These do the same for groups. */
struct monitor_group *monitor_view_find_group(const struct monitor_view *view, struct bytes name);
struct monitor_group *monitor_view_group(struct monitor_view *view, struct bytes name);

/* Returns the row of a sink that has reported nothing. */
struct monitor_sink monitor_sink_of(uint64_t node, enum monitor_presence presence);

/* These functions add a copy of a row and its texts to the stage, and update its totals. */
void monitor_view_add_node(
        struct monitor_view *view, struct monitor_stage *stage, const struct monitor_node *node);
void monitor_view_add_sink(
        struct monitor_view *view, struct monitor_stage *stage, const struct monitor_sink *sink);
void monitor_view_add_source(
        struct monitor_view *view, struct monitor_stage *stage, const struct source_row *source);

/* Returns the peer on this node, or NULL. */
struct monitor_peer *monitor_find_peer(const struct monitor_stage *stage, uint64_t node);

/* Finds or adds a peer, which is valid until the next call. Returns NULL if the view is full. */
struct monitor_peer *monitor_peer_of(
        struct monitor_view *view, struct monitor_stage *stage, uint64_t node);

/* Returns the source with this name, or NULL. Standbys are skipped. */
struct source_row *monitor_find_source(const struct monitor_stage *stage, struct bytes name);

/* Returns the source that is at fault, or NULL. A crash has precedence over other errors. */
const struct source_row *monitor_find_faulty_source(const struct monitor_stage *stage);

/* Adds the backlog of the stage's database to the totals, once all sinks have been added. The
 * newest report of it replaces the backlog in the rows of the other running workers, and the rows of
 * stopped workers remain only if they add something. `tables` is the stage's destination, or 0. */
void monitor_view_add_database(struct monitor_stage *stage, uint64_t tables);

/* Returns true if the stage stores batches, and their number or a lower bound is known. */
bool monitor_knows_backlog(const struct monitor_stage *stage);

/* Returns the time until the backlog is gone at the present rates, or ROW_UNKNOWN unless a backlog
 * has built up and is shrinking. */
uint64_t monitor_remaining_ms(const struct monitor_stage *stage);

/* Returns true if the sink has a backlog, an error or failed records, or is missing. */
bool monitor_sink_needs_attention(const struct monitor_sink *sink);

/* Returns at most MONITOR_TEXT_BYTES - 1 bytes of the text, without splitting a character. */
struct bytes monitor_cut_text(struct bytes text);

/* Returns true if the reason of a wait names a connection that is missing or stuck. */
bool monitor_is_broken_link(struct shuffle_wire_reason reason);

/* Notes that `node` is waiting for the stage. The stage keeps the longest wait, but prefers the
 * reason that names a broken link, because such a link causes other waits. */
void monitor_view_note_wait(struct monitor_stage *stage, uint64_t node, uint64_t duration_ms,
        struct shuffle_wire_reason reason, struct bytes text);
