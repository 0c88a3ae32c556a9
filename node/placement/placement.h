/* One placement for all sources of a plain stage.
 *
 * The node of a source asks the leader, the live, active node with the lowest id. The
 * leader asks every member which sink of the stage it has:
 *
 *   source's node          leader                 every member
 *        ├──── ask ──────────►│                        │
 *        │                    ├──── list ─────────────►│
 *        │                    │◄──── sink ─────────────┤  and the placement in force there
 *        │◄─── placed ────────┤
 *
 * The answer is the placement in force, without the sinks of dead nodes. If there is none,
 * it is all present sinks. Sources that come within a second get the same ones, even if
 * earlier sources have ended: short jobs that start together then share their keys alike.
 *
 * Why this gives a key one owner. A sink node accepts streams of one placement at a time
 * (shuffle/stream/open_accept.h). Two placements can therefore be in force together only
 * if no sink is in both. Each list has a ballot, as in Paxos: a member that has answered a
 * list rejects lower ballots of other nodes, which then repeat theirs. So every member
 * answers two lists in the same order, and the later one has all sinks of the earlier one
 * that still exist.
 *
 * This holds for lists of any node. A node whose leader cannot be reached, or has not
 * answered for a gossip interval, does it itself. The leader only avoids that several
 * nodes compete.
 *
 * A member that does not answer within three intervals is not waited for: its sink is
 * then the one that it publishes. Later lists do not wait for it either, until it answers.
 *
 * Beside a node of an earlier release, which takes no part, a source chooses by what
 * gossip knows.
 *
 * A core: it takes time and messages, and returns actions. It has one request for each stage
 * that a local source has asked about, until the answer arrives. It runs at most
 * PLACEMENT_STAGES_MAX lists at a time; a further request is ignored, and its node repeats it. */
#pragma once

#include "base/actions.h"
#include "base/prng.h"
#include "node/control/control_json.h"

enum {
    PLACEMENT_STAGES_MAX = 256,
    /* different placements in the answers to one list */
    PLACEMENT_FORCES_MAX = 8,
    PLACEMENT_REPEAT_MS = 100, /* of messages without an answer */
    PLACEMENT_KEPT_MS = 1000, /* for which new sinks may have to wait */
};

struct placement_options {
    uint64_t id; /* this node's */
    uint64_t interval_ms; /* of gossip */
    uint64_t seed;
};

/* A local source needs the placement of this stage. */
struct placement_request {
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint32_t want; /* sinks that it waits for */
    uint64_t due_ms; /* when the leader is asked (again) */
    uint64_t alone_ms; /* when this node lists the sinks itself */
};

/* A member's part in a list. */
struct placement_member {
    uint64_t id;
    uint64_t generation; /* of its session */
    uint64_t number; /* of its sink; 0 = none */
    bool has_answered;
    bool is_silent; /* the list does not wait for it */
    bool has_asked; /* it gets the placement */
};

struct placement_in_force {
    struct shuffle_wire_sinks sinks; /* our copy */
    size_t reports; /* of sinks at which it is in force */
};

struct placement_list {
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t want; /* the most sinks that a source waits for */
    uint64_t ballot;
    uint64_t late_ms; /* from then on it waits for no answer */
    uint64_t due_ms; /* when members without an answer are asked (again) */
    struct placement_member *members; /* ascending ids, with this node */
    size_t members_count;
    struct placement_in_force in_force[PLACEMENT_FORCES_MAX];
    size_t in_force_count;
};

/* All present sinks, as they were placed. */
struct placement_kept {
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t until_ms;
    struct bytes packed; /* our copy */
};

/* The highest ballot that was answered, and the highest of any other node. */
struct placement_promise {
    uint64_t ballot;
    uint64_t by;
    uint64_t others_ballot;
    uint64_t others_by;
};

enum placement_action_type {
    PLACEMENT_SEND, /* peer, message */
    PLACEMENT_REPORT, /* peer, message: call placement_report with this node's sink */
    PLACEMENT_PLACED, /* message: `places` has the sinks, or none: there are none now */
    PLACEMENT_FREE, /* message: the sources of this stage choose by themselves */
};

/* What it refers to is valid until the next placement_next. */
struct placement_action {
    enum placement_action_type type;
    uint64_t peer;
    struct control_placing message;
    struct shuffle_cut_placement place; /* that `message` refers to */
};

struct placement {
    struct placement_options options;
    const struct shuffle_members *members; /* the other nodes; borrowed */
    bool is_active; /* this node may lead */
    struct prng prng;
    uint64_t ballot; /* the highest known */
    struct placement_promise promise;
    struct placement_request *requests;
    size_t requests_count;
    struct placement_list *lists;
    size_t lists_count;
    struct placement_kept *kept; /* the oldest first */
    size_t kept_count;
    uint64_t *silent; /* members that did not answer the latest list in time */
    size_t silent_count;
    struct actions actions;
    uint8_t *popped; /* what the latest action refers to */
};

void placement_init(struct placement *p, const struct placement_options *options,
        const struct shuffle_members *members);
void placement_close(struct placement *p);

/* This node is active, or no longer. */
void placement_state(struct placement *p, uint64_t now_ms, bool is_active);

/* A member has changed, or was removed. */
void placement_member_changed(struct placement *p, uint64_t now_ms);

/* A local source needs a placement, and waits for `want` sinks. PLACED or FREE follows, once
 * for all calls until then. */
void placement_request(struct placement *p, uint64_t now_ms, struct bytes stage, uint32_t want);

/* A message of another node. */
void placement_receive(
        struct placement *p, uint64_t now_ms, uint64_t from, const struct control_placing *message);

/* Answers REPORT of that peer and message. `in_force` is empty if no stream is open at the
 * sink. */
void placement_report(struct placement *p, uint64_t peer, const struct control_placing *message,
        const struct shuffle_sink_id *sink, const struct shuffle_wire_sinks *in_force);

/* A connection to the peer could not be made. */
void placement_unreachable(struct placement *p, uint64_t now_ms, uint64_t peer);

void placement_tick(struct placement *p, uint64_t now_ms);
uint64_t placement_deadline_ms(const struct placement *p);
bool placement_next(struct placement *p, uint64_t now_ms, struct placement_action *action);
