/* Fast detection of killed processes.
 *
 * When a process is killed, its kernel closes its connections and refuses new ones immediately,
 * long before the failure detector's threshold is reached. A refused connection alone proves
 * nothing: a firewall or proxy may have refused it, or the node may have closed only that port. The
 * member therefore becomes a *suspect*. It is probed both directly and through other members, and
 * is declared dead only if no node receives a heartbeat from it:
 *
 *   node 1                      node 2                    suspect 3
 *   connection refused
 *     Syn ───────────────────────────────────────────────►
 *     Syn(wanted: node-3) ─────► Syn ────────────────────►
 *                      ◄─────── SynAck(heartbeat of 3)
 *   ... repeated GOSSIP_SUSPECT_STEPS times per interval ...
 *   declared dead after one interval and one step without a new heartbeat
 *
 * A running node raises its heartbeat and replies as soon as it receives a Syn, so each repetition,
 * called a *step*, is an independent probe. A step counts as silence only if this node ran it on
 * time. If other members are live, one of them must have replied within the last two steps, so that
 * a node that has lost its own network does not declare others dead. The wait is one step longer
 * than an interval to protect a suspect that can send but not receive: its heartbeat arrives only
 * once per interval, and may be slightly late.
 *
 * The connection must have been refused after the suspect's latest heartbeat. Without this rule, a
 * node that was once blocked by a firewall would be declared dead when it later pauses.
 *
 * A node that is asked about a member probes that member too. If no reply arrives within
 * GOSSIP_SUSPECT_ASK_STEPS, the gossip core reports GOSSIP_SUSPECTED, and its caller tries to
 * connect to the member. If that connection is also refused, the node asks other members in turn.
 * Nodes that had no connection to the killed process thus detect its death just as quickly, each
 * from its own evidence.
 *
 * A suspect that replies to this node is cleared. Probing also stops, and the ordinary failure
 * detector takes over, if a newer generation of the suspect appears, or if there is no verdict
 * after GOSSIP_SUSPECT_STEPS_MAX steps.
 *
 * At most GOSSIP_SUSPECTS_MAX members can be suspects at a time. Any further members are left to
 * the failure detector. */
#pragma once

#include "gossip/members/members.h"
#include "gossip/wire/message.h"

enum {
    GOSSIP_SUSPECTS_MAX = 8,
    GOSSIP_SUSPECT_STEPS = 5, /* The number of probe steps per gossip interval. */
    /* The minimum time between probes, so that replies can arrive even if the interval is short. */
    GOSSIP_SUSPECT_STEP_MIN_MS = 50,
    /* After this many probes without a new heartbeat, GOSSIP_SUSPECTED asks the caller to try a
     * connection, unless the suspect has already refused one since its latest heartbeat. */
    GOSSIP_SUSPECT_ASK_STEPS = 2,
    GOSSIP_SUSPECT_STEPS_MAX = 40,
    GOSSIP_SUSPECT_WITNESSES = 2, /* How many other members are asked to probe in each step. */
};

/* The evidence against a suspect. A suspect can be declared dead only in the state REFUSED.
 *
 *           connection refused               new heartbeat
 *   ASKED ──────────────────────► REFUSED ──────────────────────► HEARD_SINCE
 *                                    ▲       connection refused        │
 *                                    └─────────────────────────────────┘ */
enum gossip_suspicion {
    GOSSIP_SUSPECT_ASKED, /* Another node suspects the member; this node has no evidence yet. */
    GOSSIP_SUSPECT_REFUSED, /* The member refused a connection after its latest heartbeat. */
    /* The member's heartbeat has risen since it refused a connection. */
    GOSSIP_SUSPECT_HEARD_SINCE,
};

struct gossip_suspect {
    struct gossip_member *member;
    uint64_t heartbeat; /* The highest heartbeat of the suspect that this node has received. */
    enum gossip_suspicion suspicion;
    bool has_new_heartbeat; /* A new heartbeat has arrived during the current step. */
    /* During the current step, another member has replied with a digest that lists the suspect. */
    bool has_witness_reply;
    unsigned steps;
    unsigned silent_steps; /* The number of consecutive steps without a new heartbeat. */
    /* The number of consecutive steps in which no other member replied about the suspect. */
    unsigned unanswered_steps;
};

struct gossip_suspects {
    struct gossip_suspect list[GOSSIP_SUSPECTS_MAX];
    size_t count;
    uint64_t next_step_ms; /* DEADLINE_NEVER if there are no suspects. */
};

struct gossip;

void gossip_suspects_init(struct gossip_suspects *s);

/* Starts to probe the member with this name, because the peer at `from` has asked about it. */
void gossip_suspects_asked(struct gossip *g, struct bytes name, const struct addr *from);

/* Updates the evidence about each suspect. Call this after applying a message's digest. */
void gossip_suspects_message(
        struct gossip *g, const struct gossip_message *m, const struct addr *from);

/* Restarts the count of silent steps after this node was paused. */
void gossip_suspects_restart(struct gossip *g);

/* Runs the next probe step if it is due. */
void gossip_suspects_tick(struct gossip *g);

/* Stops probing a member. Call this before removing it from the member table. */
void gossip_suspects_remove(struct gossip *g, const struct gossip_member *member);

void gossip_suspects_check(const struct gossip *g);
