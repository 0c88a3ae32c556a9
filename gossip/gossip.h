/* Gossip core: cluster membership, failure detection and replicated key-value
 * state.
 *
 * Each node owns a small state of versioned keys, and all nodes hold copies of
 * all states. Once per interval a node sends a Syn with its digest to a few
 * random members (gossip/targets.h). The SynAck returns a digest and the
 * entries that the first node lacks; the Ack returns the entries that the
 * second one lacks. This is scuttlebutt reconciliation (van Renesse et al.,
 * 2008) over UDP, compatible with chitchat 0.10 to 0.13 (docs/wire.md, "Gossip:
 * what the messages mean"). Weft nodes send each other the same in small
 * datagrams (gossip/send.h). Digests carry heartbeats, from which the accrual
 * failure detector derives which members are live (gossip/members/phi.h).
 *
 * Life cycle:
 *
 *   gossip_init(&g, &options, now_ms, &err)     heartbeat 1, no keys
 *   gossip_kv_set(&g, key, value, &err)         this node's keys (gossip/kv.h)
 *   gossip_seeds(&g, addrs, count)
 *   gossip_tick(&g, now_ms)                     a round: Syns are due
 *   while (gossip_next(&g, &action)) ...        SEND; ADDED, LIVE, KEY, ...
 *   gossip_receive(&g, now_ms, &from, datagram) a reply is due
 *   gossip_tick at gossip_deadline_ms(&g)
 *   gossip_close(&g)                            sends nothing; peers detect it
 *
 * Fetch all actions after each call. A reply that was not fetched before the
 * next datagram or round is discarded and counted; the protocol tolerates lost
 * datagrams. Events are never lost. They are stored in the members, the latest
 * of each kind: a key that changed twice before it was fetched is reported
 * once.
 *
 * Failure detection. Each round checks all members; between rounds each live
 * member is checked at its own deadline. If a call comes more than
 * `late_intervals` after gossip_deadline_ms, this node was paused. The pause is
 * then taken off the silence of all members, and none is checked for one more
 * interval. PAUSED reports a pause after which other nodes may have declared
 * this node dead, once and before all other actions. That is so if the pause,
 * one interval before it, and GOSSIP_SPREAD_INTERVALS exceed the detector's
 * threshold. Members remember whether this node ever declared them dead
 * (`was_declared_dead`), so that it can answer a member that was
 * paused.
 *
 * Killed processes. The owner reports with gossip_port_closed that a member's system
 * refuses connections. If no node receives a heartbeat from the member either, it is
 * declared dead after one interval (gossip/suspects.h).
 *
 * Removal. A member is removed after `dead_grace_ms` dead. Every
 * GOSSIP_REMOVED_TRY_MS the address of one of the latest removed members is
 * tried. So two partitions that have removed each other reunite without
 * seeds.
 *
 * Passive mode. Until gossip_announce, outgoing Syns carry no entry about this
 * node; they request all members with its name. A joining node uses this to
 * find a duplicate id before other nodes know of it.
 *
 * Identity. Only this node writes its state, so deltas about it are ignored.
 * IDENTITY_CLONED reports that a peer knows versions that we never wrote: another
 * node has exactly our identity. gossip_change_identity gives this node another
 * one; for its peers it is then a new member with the same keys.
 *
 * Seeds. A seed in another cluster is reported by FOREIGN, once. Otherwise a
 * mistyped cluster name would look like a seed that is down.
 *
 * Protocol versions. Syns are sent in V0 or V1 (gossip/versions.h). UNANSWERED
 * reports an address that does not answer V1.
 *
 * Memory is bounded by the options:
 *
 * - `members_max`: further members are not added, and counted. In a full table,
 *   unconfirmed members are removed early.
 * - `node_state_max_bytes`: entries of this node, counted as in kv/state.h;
 *   then ERR_FULL. GOSSIP_OWN_ROOM_BYTES more are reserved for
 *   gossip_kv_publish.
 * - `remote_max_bytes`: names and keys of all other members. Of a delta that
 *   exceeds it the first entries are applied; the rest is counted.
 *
 * A member takes about 4.5 KiB more, mostly for its heartbeat intervals, and
 * its address 0.2 KiB. The decoder reserves 11 MiB and touches little of it.
 * Per datagram, only new members and entries are allocated, and what the C library
 * needs for sorting.
 *
 * Not thread-safe. Times are monotonic milliseconds. */
#pragma once

#include "base/error.h"
#include "gossip/delta.h"
#include "gossip/members/failure_detector.h"
#include "gossip/members/members.h"
#include "gossip/members/removed.h"
#include "gossip/reach.h"
#include "gossip/receive.h"
#include "gossip/send.h"
#include "gossip/suspects.h"
#include "gossip/targets.h"
#include "gossip/versions.h"
#include "gossip/wire/counters.h"
#include "gossip/wire/decode.h"
#include "gossip/wire/encode.h"

enum {
    GOSSIP_OWN_ROOM_BYTES = 256 << 10, /* reserved for gossip_kv_publish */
    GOSSIP_SEEDS_MAX = 64, /* further ones are ignored */
    GOSSIP_REMOVED_MAX = 5000, /* removed members remembered */
    GOSSIP_REMOVED_TRIED = 64, /* the latest ones, whose addresses are tried */
    GOSSIP_REMOVED_TRY_MS = 30000, /* between two attempts */
    /* garbage collections per tombstone_grace, at most */
    GOSSIP_COLLECTIONS = 16,
    GOSSIP_UNCONFIRMED_INTERVALS = 8, /* in a full table, without a heartbeat */
    GOSSIP_SPREAD_INTERVALS = 2, /* until all nodes have a new heartbeat */
};

struct gossip_options {
    struct bytes cluster; /* 1 to GOSSIP_CLUSTER_MAX_BYTES; copied */
    struct gossip_id self; /* copied */
    uint64_t interval_ms;
    enum gossip_protocol protocol;
    size_t fanout; /* live members per round, 1 to GOSSIP_FANOUT_MAX */
    struct gossip_phi_options phi;
    uint64_t dead_grace_ms;
    uint64_t tombstone_grace_ms;
    uint64_t late_intervals; /* 0: never detect a pause */
    size_t members_max; /* without this node */
    size_t value_max_bytes; /* of this node's keys; at most 65,000 */
    size_t node_state_max_bytes;
    size_t remote_max_bytes;
    bool is_passive; /* until gossip_announce */
    bool is_plain; /* chitchat's messages only: no trailers, no spans */
    uint64_t seed; /* of all random choices */
};

struct gossip {
    struct gossip_options options;
    uint8_t cluster[GOSSIP_CLUSTER_MAX_BYTES];
    uint64_t cluster_hash;
    struct gossip_members members; /* with this node */
    struct gossip_member *self;
    struct budget own_budget;
    struct budget remote_budget; /* `remote_max_bytes` */
    struct gossip_removed removed;
    struct gossip_versions versions;
    struct gossip_decoder decoder;
    struct gossip_encoder encoder;
    struct gossip_ranking ranking;
    struct gossip_targets targets;
    size_t digest_rotation; /* index of the member with which the next digest that has
            no room for all begins */
    struct gossip_receiving receiving;
    struct gossip_sending sending;
    struct gossip_reach reach;
    struct gossip_suspects suspects;
    struct gossip_counters counters;
    struct prng chance;

    struct addr seeds[GOSSIP_SEEDS_MAX];
    size_t seed_count;

    /* Pending reports; 0 or ADDR_NONE: nothing. */
    uint64_t pause_ms;
    struct addr unanswered;
    struct addr foreign;
    struct addr too_large;

    uint64_t started_ms; /* with this identity */
    uint64_t next_round_ms;
    uint64_t next_removed_addr_ms;
    uint64_t next_collection_ms;
};

/* The defaults of the settings for this interval. The caller sets `cluster`,
 * `self` and `seed`. */
struct gossip_options gossip_options_default(uint64_t interval_ms);

/* Returns 0, ERR_FULL without memory, or ERR_INVALID if no peer can send to our
 * own address. Asserts the options' bounds. The first round is due at once. The
 * struct must not move until close. */
int gossip_init(
        struct gossip *g, const struct gossip_options *options, uint64_t now_ms, struct error *err);

/* May be called twice, and after a failed init. */
void gossip_close(struct gossip *g);

void gossip_receive(
        struct gossip *g, uint64_t now_ms, const struct addr *from, struct bytes datagram);

/* Does what is due at `now_ms`. */
void gossip_tick(struct gossip *g, uint64_t now_ms);

/* Only detects a pause, so that PAUSED can be fetched before other events of
 * the same moment are handled. Takes two comparisons. */
void gossip_update_clock(struct gossip *g, uint64_t now_ms);

/* This node was paused while its monotonic clock stood still. */
void gossip_paused(struct gossip *g, uint64_t pause_ms);

/* The time of the next gossip_tick. */
uint64_t gossip_deadline_ms(const struct gossip *g);

/* The next action; false when there is none. */
bool gossip_next(struct gossip *g, struct gossip_action *action);

/* The member's system refuses connections to a port that is open as long as the process
 * runs. */
void gossip_port_closed(struct gossip *g, uint64_t now_ms, const struct gossip_id *id);

/* Ends passive mode; a round is due at once. */
void gossip_announce(struct gossip *g, uint64_t now_ms);

/* Gives this node another generation or address; the keys stay. False, without
 * effect, if a member has that identity. A round is due at once. */
bool gossip_change_identity(struct gossip *g, uint64_t generation, const struct addr *addr);

/* Replaces the seeds. Our own address among them has no effect. */
void gossip_seeds(struct gossip *g, const struct addr *addrs, size_t count);

/* Live members without this node. */
size_t gossip_live_count(const struct gossip *g);

/* True if live members answer this node, but do not reach it at the address that it
 * advertises (gossip/reach.h). */
bool gossip_is_unreached(const struct gossip *g);

/* Asserts the invariants. */
void gossip_check(const struct gossip *g);
