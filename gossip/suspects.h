/* Fast detection of killed processes.
 *
 * When a process is killed, the kernel immediately closes its connections and refuses new ones.
 * This happens long before the failure detector's threshold is reached. A refused connection alone
 * proves nothing: a firewall or proxy may have refused it, or the node may have closed only that
 * port. The member therefore becomes a *suspect*. It is probed both directly and through other
 * members, and is declared dead only if no node receives a heartbeat from it:
 *
 *   node 1                      node 2                    suspect 3
 *   connection refused
 *     Syn ───────────────────────────────────────────────►
 *     Syn(wanted: node-3) ─────► Syn ────────────────────►
 *                      ◄─────── SynAck(heartbeat of 3)
 *   ... repeated GOSSIP_SUSPECT_STEPS times per interval ...
 *   declared dead after one interval and one step without a new heartbeat
 *
 * A running node raises its heartbeat and replies as soon as it receives a Syn. Each repetition,
 * called a *step*, is therefore an independent probe. A step that this node runs late, or just
 * after a pause, counts against the suspect only if another member has replied during it. A node
 * that has lost its own network must not declare others dead. So if other members are live, a
 * verdict requires a reply from one of them within the last two steps. The verdict waits one step
 * longer than an interval, to protect a suspect that can send but not receive. Such a suspect's
 * heartbeat arrives only once per interval, and may be slightly late.
 *
 * The connection must have been refused after the suspect's latest heartbeat. Otherwise, an old
 * refusal by a firewall and a later short pause could combine into a false verdict.
 *
 * When a peer asks this node about a suspect, this node starts to probe the suspect too. After
 * GOSSIP_SUSPECT_ASK_STEPS silent steps, it reports GOSSIP_SUSPECTED, and the caller tries to
 * connect to the suspect. If that connection is also refused, this node asks other members in turn.
 * Nodes that had no connection to the killed process thus detect its death just as quickly, each
 * from its own evidence.
 *
 * A member stops being a suspect when it replies to this node, when a newer generation of it
 * appears, or after GOSSIP_SUSPECT_STEPS_MAX steps without a verdict. The ordinary failure detector
 * then takes over.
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
    /* After this many steps without a new heartbeat, GOSSIP_SUSPECTED asks the caller to connect to
     * the suspect. The event is not reported in the state GOSSIP_SUSPECT_REFUSED. */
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
    /* The number of consecutive steps that ended without `has_witness_reply`. */
    unsigned unanswered_steps;
};

struct gossip_suspects {
    struct gossip_suspect list[GOSSIP_SUSPECTS_MAX];
    size_t count;
    uint64_t next_step_ms; /* DEADLINE_NEVER if there are no suspects. */
};

struct gossip;

/* Starts to probe the member with this name, because the peer at `from` has asked about it. */
void gossip_suspects_asked(struct gossip *g, struct bytes name, const struct addr *from);

/* Updates the evidence about each suspect. Call this after applying a message's digest. */
void gossip_suspects_message(
        struct gossip *g, const struct gossip_message *m, const struct addr *from);

/* Runs the next probe step if it is due. */
void gossip_suspects_tick(struct gossip *g);

/* Stops probing a member. Call this before removing it from the member table. */
void gossip_suspects_remove(struct gossip *g, const struct gossip_member *member);

void gossip_suspects_check(const struct gossip *g);
