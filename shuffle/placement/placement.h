/* Agreement on one placement for all sources of an at-most-once stage.
 *
 * The node of a source asks the leader, which is the live, active node with the lowest id. The
 * leader then runs a *query*: it sends LIST to every member, to ask for the member's sink of the
 * stage.
 *
 *   source's node          leader                 every member
 *        ├──── ask ──────────►│                        │
 *        │                    ├──── list ─────────────►│
 *        │                    │◄──── sink ─────────────┤  and the placement in force there
 *        │◄─── placed ────────┤
 *
 * The answer is the placement in force, without the sinks of dead nodes. If there is none, it
 * consists of all current sinks. Sources that arrive within a second get the same sinks, even if
 * earlier sources have ended, so short jobs that start together distribute their keys in the
 * same way.
 *
 * Why each key has one owner. A sink's node accepts the streams of only one placement at a time
 * (shuffle/sources_sinks/open_accept.h), so two placements can be in force together only if they
 * share no sink. Each query has a ballot, as in Paxos: a member that has answered a query rejects
 * lower ballots of other nodes, which then retry. All members therefore answer two queries in the
 * same order, and the later query contains every sink of the earlier one that still exists.
 *
 * This argument holds whichever node runs a query; the leader merely keeps nodes from competing.
 * A node runs the query itself if its leader cannot be reached or has not answered for a gossip
 * interval. On a distant link, many nodes do that although the leader works. A rejected query
 * therefore backs off, and is withdrawn when the leader's answer arrives.
 *
 * A query waits at most three gossip intervals for a member, and then uses the sink that the
 * member publishes in gossip. Later queries do not wait for that member until it has answered
 * again.
 *
 * This is a core: it takes time and messages, and returns actions. It keeps one request for each
 * stage that a local source has asked about, until the answer arrives. It runs at most
 * PLACEMENT_STAGES_MAX queries at a time; a further request is ignored, and its node repeats it. */
#pragma once

#include "base/actions.h"
#include "base/prng.h"
#include "shuffle/control/control_json.h"

enum {
    PLACEMENT_STAGES_MAX = 256,
    /* The most distinct placements that are noted from the answers to one query. */
    PLACEMENT_IN_FORCE_MAX = 8,
    /* The interval at which unanswered messages are resent. */
    PLACEMENT_REPEAT_MS = 100,
    /* How long a placement is reused for further sources. New sinks may have to wait that long. */
    PLACEMENT_REUSE_MS = 1000,
};

struct placement_options {
    /* This node's id. */
    uint64_t id;
    /* The gossip interval. */
    uint64_t interval_ms;
    uint64_t seed;
};

/* A local source needs the placement of this stage. */
struct placement_request {
    char stage[SHUFFLE_STAGE_MAX + 1];
    /* The number of sinks that the source waits for. */
    uint32_t want;
    /* When the request is next sent to the leader. */
    uint64_t due_ms;
    /* When this node stops waiting for the leader and runs the query itself. */
    uint64_t takeover_ms;
};

/* A member's part in a query. */
struct placement_member {
    uint64_t id;
    /* The generation of the member's session. */
    uint64_t generation;
    /* The number of the member's sink, or 0 if it has none. */
    uint64_t number;
    bool has_answered;
    /* The query does not wait for this member. */
    bool is_silent;
    /* The member has requested the placement, and is sent the result. */
    bool wants_result;
};

/* A placement that members have reported as being in force. */
struct placement_in_force {
    /* The packed list belongs to this entry. */
    struct shuffle_wire_sinks sinks;
    /* The number of members that have reported it. */
    size_t reports;
};

/* A running query for the sinks of one stage. */
struct placement_query {
    char stage[SHUFFLE_STAGE_MAX + 1];
    /* The highest number of sinks that any requesting source waits for. */
    uint64_t want;
    /* The ballot is 0 until `begun_ms`, when the members are first asked for it. */
    uint64_t ballot;
    uint64_t begun_ms;
    /* The range of the random delay after the latest rejection. */
    uint64_t back_off_ms;
    /* When the query stops waiting for answers. */
    uint64_t deadline_ms;
    /* When the members that have not answered are next asked. */
    uint64_t due_ms;
    /* In ascending order of id, including this node. */
    struct placement_member *members;
    size_t members_count;
    struct placement_in_force in_force[PLACEMENT_IN_FORCE_MAX];
    size_t in_force_count;
};

/* A recent placement, which is reused until `until_ms`. */
struct placement_recent {
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t until_ms;
    /* The packed sinks, which belong to this entry. */
    struct bytes packed;
};

/* The highest ballot that this node has answered, with the node that sent it. The `other` fields
 * hold the highest answered ballot that came from any other node. */
struct placement_promise {
    uint64_t ballot;
    uint64_t node;
    uint64_t other_ballot;
    uint64_t other_node;
};

enum placement_action_type {
    /* Send `message` to `peer`. */
    PLACEMENT_SEND,
    /* Call placement_report with `peer`, `message` and this node's sink of the stage. */
    PLACEMENT_REPORT,
    /* The stage in `message` is placed. If `message.placements` is empty, it has no sinks to use
     * now. */
    PLACEMENT_PLACED,
};

/* The memory that an action points to is valid until the next call of placement_next. */
struct placement_action {
    enum placement_action_type type;
    uint64_t peer;
    struct control_placing message;
    /* The storage that `message.placements` points to. */
    struct shuffle_cut_placement place;
};

struct placement {
    struct placement_options options;
    /* The other nodes. The table is borrowed. */
    const struct shuffle_members *members;
    /* This node is active, and may therefore lead. */
    bool is_active;
    struct prng prng;
    /* The highest ballot that this node has seen. */
    uint64_t ballot;
    struct placement_promise promise;
    struct placement_request *requests;
    size_t requests_count;
    struct placement_query *queries;
    size_t queries_count;
    /* The placements of the last second, oldest first. */
    struct placement_recent *recent;
    size_t recent_count;
    /* The members that did not answer a query in time. */
    uint64_t *silent;
    size_t silent_count;
    struct actions actions;
    /* The memory that the most recently returned action points to. */
    struct actions popped;
};

void placement_init(struct placement *p, const struct placement_options *options,
        const struct shuffle_members *members);
void placement_close(struct placement *p);

/* Reports whether this node is active, and may therefore lead. */
void placement_set_active(struct placement *p, uint64_t now_ms, bool is_active);

/* Requests a placement for a local source that waits for `want` sinks. A single PLACEMENT_PLACED
 * answers all requests for the stage that were made before it. */
void placement_request(struct placement *p, uint64_t now_ms, struct bytes stage, uint32_t want);

/* Handles a message from another node. */
void placement_receive(
        struct placement *p, uint64_t now_ms, uint64_t from, const struct control_placing *message);

/* Completes PLACEMENT_REPORT. `in_force` is empty if no stream is open at the sink. */
void placement_report(struct placement *p, uint64_t peer, const struct control_placing *message,
        const struct shuffle_sink_id *sink, const struct shuffle_wire_sinks *in_force);

/* Reports that a connection to the peer could not be made. */
void placement_unreachable(struct placement *p, uint64_t now_ms, uint64_t peer);

/* Call this when a deadline has passed, and when a member has changed or was removed. */
void placement_tick(struct placement *p, uint64_t now_ms);
uint64_t placement_deadline_ms(const struct placement *p);
bool placement_next(struct placement *p, uint64_t now_ms, struct placement_action *action);
