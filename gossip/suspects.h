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
 * A running node raises its heartbeat and replies as soon as it receives a Syn, so each step is an
 * independent probe. A step counts only if this node ran it on time. If other members are live, one
 * of them must have replied within the last two steps, so that a node that has lost its own network
 * does not declare others dead. A suspect that can send but not receive sends only one Syn per
 * interval; the extra step allows for jitter in that Syn.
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
 * A suspect that replies to this node is cleared. A suspect is left to the ordinary failure
 * detector if a newer generation of it appears, or if there is no verdict after
 * GOSSIP_SUSPECT_STEPS_MAX steps.
 *
 * At most GOSSIP_SUSPECTS_MAX members can be suspects at a time. Any further members are left to
 * the failure detector. */
#pragma once

#include "gossip/members/members.h"
#include "gossip/wire/message.h"

enum {
    GOSSIP_SUSPECTS_MAX = 8,
    GOSSIP_SUSPECT_STEPS = 5, /* The number of probe steps per gossip interval. */
    /* The shortest step, which leaves time for replies when the interval is short. */
    GOSSIP_SUSPECT_STEP_MIN_MS = 50,
    /* A suspect is reported as GOSSIP_SUSPECTED after this many steps without a new heartbeat,
     * unless it has already refused a connection since its latest heartbeat. */
    GOSSIP_SUSPECT_ASK_STEPS = 2,
    GOSSIP_SUSPECT_STEPS_MAX = 40,
    GOSSIP_SUSPECT_WITNESSES = 2, /* How many other members are asked in each step. */
};

/* The evidence against a suspect. A suspect can be declared dead only in the state REFUSED.
 *
 *           connection refused               new heartbeat
 *   ASKED ──────────────────────► REFUSED ──────────────────────► HEARD_SINCE
 *                                    ▲       connection refused        │
 *                                    └─────────────────────────────────┘ */
enum gossip_suspicion {
    GOSSIP_SUSPECT_ASKED, /* Another node asked about it; this node has no evidence of its own. */
    GOSSIP_SUSPECT_REFUSED, /* It refused a connection after its latest heartbeat. */
    GOSSIP_SUSPECT_HEARD_SINCE, /* It refused a connection, but its heartbeat has risen since. */
};

struct gossip_suspect {
    struct gossip_member *member;
    uint64_t heartbeat; /* The highest heartbeat of the suspect that this node has received. */
    enum gossip_suspicion suspicion;
    bool has_new_heartbeat; /* A new heartbeat has arrived during the current step. */
    /* Another member's reply has listed the suspect during the current step. */
    bool has_witness_reply;
    unsigned steps;
    unsigned silent_steps; /* The number of consecutive steps without a new heartbeat. */
    /* The number of consecutive steps in which no other member replied. */
    unsigned unanswered_steps;
};

struct gossip_suspects {
    struct gossip_suspect list[GOSSIP_SUSPECTS_MAX];
    size_t count;
    uint64_t next_step_ms; /* DEADLINE_NEVER if there are no suspects. */
};

struct gossip;

void gossip_suspects_init(struct gossip_suspects *s);

/* Handles another node's question about the member with this name, by starting to probe it. */
void gossip_suspects_asked(struct gossip *g, struct bytes name, const struct addr *from);

/* Updates the evidence about each suspect. Call this after applying a message's digest. */
void gossip_suspects_message(
        struct gossip *g, const struct gossip_message *m, const struct addr *from);

/* Restarts the count of silent steps after this node was paused. */
void gossip_suspects_restart(struct gossip *g);

/* Runs the next probe step if it is due. */
void gossip_suspects_tick(struct gossip *g);

/* Forgets a member. Call this before removing it from the member table. */
void gossip_suspects_remove(struct gossip *g, const struct gossip_member *member);

/* Asserts the invariants. */
void gossip_suspects_check(const struct gossip *g);
