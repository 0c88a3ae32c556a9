/* One group, as the node of one of its members sees it. shuffle/group/groups.h has the protocol.
 *
 *   attach ─► WAITING ──`size` members wait──► FORMING ──all have greeted──► RUNNING
 *                ▲                                │                           │    │
 *                └───────── a member is lost ─────┘       a member is lost ◄──┘    │ final barrier
 *                                                           (freed)                ▼
 *                                     (freed) ◄── all frames are taken ──────── LINGERING
 *
 * A member does not wait again if another member had already started the run. It fails instead. */
#pragma once

#include "shuffle/group/channel.h"

enum {
    SHUFFLE_GROUPS_MAX = 64, /* The most groups on one node. Further members are refused. */
    /* The latest failed runs are remembered, so that a node that asks is told the first cause. */
    SHUFFLE_FAILED_RUNS_MAX = 32,
    SHUFFLE_GROUP_TEXT_BYTES = 256,
    SHUFFLE_GROUP_EXPLAIN_MS = 1000, /* A shorter wait for other members is not reported. */
    /* The member is sent this much, and then nothing until its queue in the node is empty. */
    SHUFFLE_GROUP_OUTPUT_COST_MAX = 512 << 10,
};

enum shuffle_group_state {
    SHUFFLE_GROUP_WAITING,
    SHUFFLE_GROUP_FORMING,
    SHUFFLE_GROUP_RUNNING,
    SHUFFLE_GROUP_LINGERING,
};

/* The state of a member as monitoring shows it. */
enum shuffle_group_activity {
    SHUFFLE_ACTIVITY_JOINING,
    SHUFFLE_ACTIVITY_RUNNING,
    SHUFFLE_ACTIVITY_WAITING, /* It has waited for another member for SHUFFLE_GROUP_EXPLAIN_MS. */
    SHUFFLE_ACTIVITY_COUNT,
};

/* What this node knows of one member of a run, which may be its own. */
struct shuffle_group_member {
    struct shuffle_channel channel;
    /* The member is no longer needed: it reached the final barrier, and was then lost or left. */
    bool is_gone;
    /* How long nothing has arrived from its node, and how long there has been no link to that node.
     * A pause of this node does not count. */
    uint64_t silent_ms;
    uint64_t unlinked_ms;
    /* The frames that had been taken in both directions at the latest review of a drain. */
    uint64_t reviewed_frames;
    /* What was accepted before the drain: the number of outgoing frames, and the total cost of the
     * incoming frames that the window allowed. */
    uint64_t accepted_frames;
    uint64_t accepted_cost;
};

struct shuffle_group {
    struct shuffle_group *next;
    char name[SHUFFLE_STAGE_MAX + 1];
    uint32_t size;
    enum shuffle_group_state state;
    uint32_t client; /* The member's program, or 0 while the group lingers. */
    uint32_t window; /* The window of each channel. */

    uint64_t launch; /* 0 if the member has stated none. */
    /* Identifies the member while it joins. */
    uint64_t ticket;
    size_t failed_before; /* The node's `failed_count` when the member took its ticket. */
    /* The waiting members are too many, or disagree about the size. */
    bool has_conflict;
    uint64_t given_up_ms; /* When its latest attempt to form a run failed, or 0. */

    uint64_t run; /* While the state is WAITING, this is the latest attempt, or 0. */
    bool has_started; /* Some member is known to have started that run. */
    /* These are valid unless the state is WAITING. `members` is indexed by rank. */
    uint32_t rank;
    struct shuffle_group_member *members;

    uint64_t started_ms; /* When the state became RUNNING. */
    /* The member's latest barrier, and whether it is waiting there. */
    struct shuffle_wire_meet meet;
    bool is_at_barrier;
    bool has_met; /* The member has reached its first barrier. */
    bool is_paused; /* The node does not read from the member. */
    bool is_due; /* The next turn has work to do. */
    size_t output_cost; /* What the member was sent since its queue was last empty. */
    uint32_t turn; /* The rank whose records are delivered first. */

    /* While the node drains, the group fails at this time. Only last records on a slow link
     * postpone it (shuffle/data_path/network.h). */
    uint64_t drain_until_ms;

    /* Since when the member has been waiting without progress. */
    uint64_t waiting_ms;
    /* The reason that the member was last told. Its text is empty if there is none. */
    struct shuffle_reason wait;
};

struct shuffle_failed_run {
    uint64_t run;
    bool has_started;
    char text[SHUFFLE_GROUP_TEXT_BYTES];
};

struct shuffle_groups {
    /* Supplies the clock, the members of the cluster, the memory and the queue of actions. */
    struct shuffle_streams *streams;
    struct prng prng;
    struct shuffle_group *first;
    struct shuffle_failed_run failed[SHUFFLE_FAILED_RUNS_MAX];
    size_t failed_count; /* The total, so the oldest entry is at this index modulo the limit. */
    uint64_t failures; /* The runs that have failed after the local member had started. */
    uint64_t ticked_ms;
    uint64_t deadline_ms;
    bool is_draining;
};

/* Returns the memory that the node reserves for a group: both windows of each channel, the frames that
 * exceed them, and the frames on their way from and to the member. */
static inline size_t shuffle_group_bytes(uint32_t size, uint32_t window)
{
    return (size_t)size * 2 * (window + SHUFFLE_CHANNEL_COST_MAX) + SHUFFLE_CHANNEL_WINDOW_MAX;
}

/* Returns the member on that node, or NULL. */
struct shuffle_group_member *shuffle_group_find_member(
        const struct shuffle_group *g, uint64_t node);

/* The group must not be lingering. */
enum shuffle_group_activity shuffle_group_activity(const struct shuffle_group *g);
const char *shuffle_group_activity_name(enum shuffle_group_activity activity);

/* Takes a new ticket, and publishes it. */
void shuffle_group_take_ticket(struct shuffle_groups *all, struct shuffle_group *g);

/* Remembers that this node has given up or refused the run. */
const struct shuffle_failed_run *shuffle_group_note_failure(
        struct shuffle_groups *all, uint64_t run, bool has_started, const char *text);

/* Sends GROUP_FAIL, unless `link` is 0. */
void shuffle_group_send_failure(
        struct shuffle_groups *all, uint32_t link, const struct shuffle_failed_run *failed);

/* Tells the node that the run of its member has ended. */
void shuffle_group_report_end(
        struct shuffle_groups *all, const struct shuffle_group *g, bool has_failed);

/* Fails this node's member with that message, and frees the group. No other node is told. */
void shuffle_group_fail_member(struct shuffle_groups *all, struct shuffle_group *g,
        enum shuffle_fail_code code, const char *text);

/* Withdraws the published ticket, and tells the member that its group has formed. */
void shuffle_group_start(struct shuffle_groups *all, struct shuffle_group *g);

/* Tells the member why it is waiting, if the reason has changed. NULL means that the wait is over. */
void shuffle_group_explain(
        struct shuffle_groups *all, struct shuffle_group *g, const struct shuffle_reason *why);

/* Fails this node's member, tells all other members why, and frees the group. The message is
 * "member 1 (node 7) of group ranks " followed by `what`. */
void shuffle_group_fail_own(struct shuffle_groups *all, struct shuffle_group *g, const char *what);

/* Handles the loss of another member. `text` is the whole message. Returns false if the group was
 * freed. */
bool shuffle_group_lose(struct shuffle_groups *all, struct shuffle_group *g,
        struct shuffle_group_member *member, const char *text);

/* Writes a message about the member with that rank, as for shuffle_group_fail_own. */
const char *shuffle_group_blame(const struct shuffle_group *g, uint32_t rank, const char *what,
        char text[static SHUFFLE_GROUP_TEXT_BYTES]);

/* Frees the group without telling anyone. */
void shuffle_group_free(struct shuffle_groups *all, struct shuffle_group *g);

/* --- exchange.c --- */

/* Handles RECORDS or MEET from the member. Returns NULL, or what is wrong with the frame. */
const char *shuffle_exchange_on_member_frame(
        struct shuffle_groups *all, struct shuffle_group *g, uint8_t tag, struct bytes payload);

/* Lets the group linger without its member, which has reached the final barrier. */
void shuffle_exchange_linger(struct shuffle_groups *all, struct shuffle_group *g);

/* Sends and delivers as much as possible. This may free the group. */
void shuffle_exchange_flush(struct shuffle_groups *all, struct shuffle_group *g);

/* If the member waits for others, fills in `why` and returns true. */
bool shuffle_exchange_why_waiting(const struct shuffle_group *g, struct shuffle_reason *why);
