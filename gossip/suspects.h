/* Fast detection of killed processes.
 *
 * When a process is killed, its system closes its connections and refuses new ones at
 * once, long before its silence exceeds the threshold of the failure detector. A closed
 * port alone proves nothing: a firewall or a proxy may have refused the connection, or the
 * node has closed only that port. Therefore the member becomes a *suspect*, and is declared
 * dead only if no node receives a heartbeat from it either:
 *
 *   node 1                      node 2                    suspect 3
 *   connection refused
 *     Syn ───────────────────────────────────────────────►
 *     Syn(wanted: node-3) ─────► Syn ────────────────────►
 *                      ◄─────── SynAck(heartbeat of 3)
 *   … every GOSSIP_SUSPECT_STEPS-th part of an interval
 *   no new heartbeat for an interval and a step: dead
 *
 * A Syn raises the heartbeat of a node that runs, and it answers at once, so each step is a
 * test of its own. A step counts only if this node was not late itself. While other
 * members are live, one of them must have answered in the last two steps. So a node that
 * has lost its own network declares no other node dead. A suspect that receives nothing
 * sends only one Syn in each interval; the extra step allows for its jitter.
 *
 * The port must have been closed since the latest heartbeat. Otherwise a node that is
 * paused after a firewall has let it through again would be declared dead.
 *
 * A node that is asked about a member sends it a Syn. If there is no answer for
 * GOSSIP_SUSPECT_ASK_STEPS, it reports SUSPECTED, and the owner tries to connect. If that
 * is refused too, this node asks others in turn. So nodes without a connection to the
 * killed process detect its death as fast, each with its own evidence.
 *
 * A suspect that answers this node is no longer one. If a newer generation of it is known,
 * or nothing is decided in GOSSIP_SUSPECT_STEPS_MAX, it is left to the failure detector.
 *
 * At most GOSSIP_SUSPECTS_MAX members are suspects; others are left to the failure
 * detector. */
#pragma once

#include "gossip/members/members.h"
#include "gossip/wire/message.h"

enum {
    GOSSIP_SUSPECTS_MAX = 8,
    GOSSIP_SUSPECT_STEPS = 5, /* per interval */
    /* with a short interval: answers take time */
    GOSSIP_SUSPECT_STEP_MIN_MS = 50,
    GOSSIP_SUSPECT_ASK_STEPS = 2,
    GOSSIP_SUSPECT_STEPS_MAX = 40,
    GOSSIP_SUSPECT_WITNESSES = 2, /* members asked per step */
};

struct gossip_suspect {
    struct gossip_member *member;
    uint64_t heartbeat; /* the highest one that this node has received */
    bool is_port_closed; /* a connection was refused since that heartbeat arrived */
    bool was_port_closed; /* at any time; otherwise another node has asked about it */
    bool has_risen; /* a new heartbeat arrived in this step */
    bool has_answer; /* another member listed it in this step */
    unsigned steps;
    unsigned silent_steps; /* the latest ones, without a new heartbeat */
    /* the latest ones, without an answer of another member */
    unsigned unanswered_steps;
};

struct gossip_suspects {
    struct gossip_suspect list[GOSSIP_SUSPECTS_MAX];
    size_t count;
    uint64_t next_step_ms; /* UINT64_MAX without a suspect */
};

struct gossip;

void gossip_suspects_init(struct gossip_suspects *s);

/* Another node asks for the members of this name. */
void gossip_suspects_asked(struct gossip *g, struct bytes name, const struct addr *from);

/* The digest of this message was applied. */
void gossip_suspects_message(
        struct gossip *g, const struct gossip_message *m, const struct addr *from);

/* This node was paused: all steps begin again. */
void gossip_suspects_restart(struct gossip *g);

/* Does what is due. */
void gossip_suspects_tick(struct gossip *g);

/* The member is removed from the table. */
void gossip_suspects_remove(struct gossip *g, const struct gossip_member *member);

/* Asserts the invariants. */
void gossip_suspects_check(const struct gossip *g);
