/* Gossip core: cluster membership, failure detection and replicated key-value state.
 *
 * Each node owns a small set of versioned KV entries, and replicates those of every other node.
 * Once per interval, in a *round*, a node sends a Syn to a few random members (gossip/targets.h).
 * The Syn contains a *digest*, which lists the highest version that the node has of each member's
 * entries. The receiver replies with a SynAck, which contains its own digest and the entries that
 * the initiator lacks. The initiator answers with an Ack, which contains the entries that the
 * receiver lacks. This is scuttlebutt reconciliation (van Renesse et al., 2008) over UDP,
 * compatible with chitchat 0.10 to 0.13 (docs/internals/gossip.md, "Gossip: what the messages
 * mean").
 * Weft nodes divide these messages into small datagrams (gossip/send.h). Digests also carry
 * heartbeats. An accrual failure detector uses them to decide which members are live
 * (gossip/members/phi.h).
 *
 * Life cycle:
 *
 *   gossip_init(&g, &options, now_ms, &err)      start with no entries
 *   gossip_kv_set(&g, key, value, &err)          write an entry (gossip/kv.h)
 *   gossip_seeds(&g, addrs, count)               set the addresses to join through
 *   gossip_tick(&g, now_ms)                      call at gossip_deadline_ms(&g)
 *   gossip_receive(&g, now_ms, &from, datagram)  call for each datagram
 *   while (gossip_next(&g, &action)) ...         fetch datagrams to send, and events
 *   gossip_close(&g)                             stop without notifying the peers
 *
 * Fetch all actions after each call. If a reply is still waiting to be fetched when the next
 * datagram arrives or the next round starts, the reply is discarded. This is safe because the
 * protocol tolerates lost datagrams. Events are never lost, but they are coalesced. For example,
 * two changes to one entry may be reported as one.
 *
 * Urgent changes. gossip_early_start sends this node's changes to the peers that need them,
 * without waiting for the next round (gossip/early_rounds.h).
 *
 * Pauses. If a call arrives more than `late_intervals` after gossip_deadline_ms, this node assumes
 * that it was paused. It subtracts the pause from every member's silence, and suspends failure
 * detection for one interval. If the pause was long enough for other nodes to declare this node
 * dead, GOSSIP_PAUSED is reported before all other actions.
 *
 * Killed processes. The caller invokes gossip_port_closed when a member's host refuses a
 * connection. That member is declared dead unless some node receives its heartbeat within about one
 * interval (gossip/suspects.h).
 *
 * Removal. A member is removed once it has been dead for `dead_grace_ms`. Every
 * GOSSIP_REMOVED_RETRY_MS, this node sends a Syn to the address of a recently removed member. This
 * lets a cluster reunite without seeds after a long partition. A seed's address is contacted only
 * while it is in the list of seeds, because it may pass to another cluster once its name is gone.
 *
 * Passive mode. Until gossip_announce is called, outgoing Syns do not mention this node. Instead
 * they ask the peer for all members that have the same name as this node. A joining node can thus
 * check for a duplicate of its id while the cluster cannot see it yet.
 *
 * Identity. Only this node writes its own state, so it ignores any of its own entries that a peer
 * sends. If a peer knows versions that this node never wrote, another node has exactly the same
 * identity, and GOSSIP_IDENTITY_CLONED is reported. After gossip_change_identity, peers see this
 * node as a new member with the same entries.
 *
 * Seeds. If a seed belongs to another cluster, GOSSIP_FOREIGN is reported once. Without this event,
 * a mistyped cluster name would look like a seed that is down.
 *
 * Protocol versions. Syns are sent in V0 or V1 (gossip/versions.h). GOSSIP_UNANSWERED reports an
 * address that does not reply to V1.
 *
 * Memory is bounded by the options:
 *
 * - `members_max` limits the member table. When the table is full, new members are rejected, and
 *   members whose heartbeat has never risen are removed early.
 * - `node_state_max_bytes` limits this node's own entries, measured as in kv/state.h. A write that
 *   would exceed it returns ERR_FULL. Another GOSSIP_PUBLISH_RESERVE_BYTES are reserved for
 *   gossip_kv_publish.
 * - `remote_max_bytes` limits the names and entries of all other members. Received entries that
 *   would exceed it are rejected.
 *
 * When `members_max` or `remote_max_bytes` is reached, old generations of restarted nodes are
 * evicted to make room for current ones (gossip/room.h).
 *
 * In addition, each member uses about 4.5 KiB, mostly for its heartbeat intervals, and each address
 * uses 0.2 KiB. The decoder reserves 11 MiB but touches little of it. While a datagram is handled,
 * memory is allocated only for new members and entries, for deferred or fragmented messages, and
 * inside qsort.
 *
 * Not thread-safe. Times are monotonic milliseconds. */
#pragma once

#include "base/error.h"
#include "gossip/delta.h"
#include "gossip/early_rounds.h"
#include "gossip/members/failure_detector.h"
#include "gossip/members/members.h"
#include "gossip/members/removed.h"
#include "gossip/reachability.h"
#include "gossip/receive.h"
#include "gossip/room.h"
#include "gossip/send.h"
#include "gossip/suspects.h"
#include "gossip/targets.h"
#include "gossip/versions.h"
#include "gossip/wire/counters.h"
#include "gossip/wire/decode.h"
#include "gossip/wire/encode.h"

enum {
    /* Extra memory that only gossip_kv_publish may use. */
    GOSSIP_PUBLISH_RESERVE_BYTES = 256 << 10,
    GOSSIP_SEEDS_MAX = 64, /* Additional seeds are ignored. */
    GOSSIP_REMOVED_MAX = 5000, /* How many removed members are remembered. */
    /* This node tries to contact the addresses of this many recently removed members. */
    GOSSIP_REMOVED_RETRY_COUNT = 64,
    GOSSIP_REMOVED_RETRY_MS = 30000, /* The time between Syns to removed members. */
    /* The maximum number of garbage collections within one `tombstone_grace_ms`. */
    GOSSIP_COLLECTIONS_PER_GRACE = 16,
    /* If the member table is full, a member whose heartbeat has never risen is removed after this
     * many intervals. */
    GOSSIP_UNCONFIRMED_INTERVALS = 8,
    /* The number of intervals that a new heartbeat needs to reach every node. */
    GOSSIP_SPREAD_INTERVALS = 2,
};

struct gossip_options {
    /* The cluster's name, 1 to GOSSIP_CLUSTER_MAX_BYTES bytes long. gossip_init copies it. */
    struct bytes cluster;
    struct gossip_id self; /* This node's identity. gossip_init copies it. */
    uint64_t interval_ms;
    enum gossip_protocol protocol;
    /* How many live members to contact in each round, from 1 to GOSSIP_FANOUT_MAX. */
    size_t fanout;
    struct gossip_phi_options phi;
    /* How long a dead member is kept before it is removed. */
    uint64_t dead_grace_ms;
    /* How long a tombstone is kept before it is garbage-collected. */
    uint64_t tombstone_grace_ms;
    /* This node assumes that it was paused if it misses a deadline by more than this many
     * intervals. 0 disables the detection. */
    uint64_t late_intervals;
    size_t members_max; /* The maximum number of members, excluding this node. */
    size_t value_max_bytes; /* The largest value that this node may write. At most 65,000. */
    size_t node_state_max_bytes;
    size_t remote_max_bytes;
    /* A grace period after startup, during which this node does not tell any peer that the two are
     * in sync (gossip/early_rounds.h). */
    uint64_t confirm_after_ms;
    /* The system has chosen this node's port, so no member of an earlier run is looking for it. */
    bool has_new_address;
    bool is_passive; /* Start in passive mode: digests omit this node until gossip_announce. */
    /* Disables Weft's extensions, so that the node behaves like chitchat. It then does not divide
     * messages, append trailers or run early rounds. It declares members live only during a round,
     * and writes no tombstone when a TTL ends. */
    bool is_plain;
    uint64_t seed; /* The seed for all random choices. */
};

struct gossip {
    struct gossip_options options;
    uint8_t cluster[GOSSIP_CLUSTER_MAX_BYTES];
    uint64_t cluster_hash;
    struct gossip_members members; /* Includes this node. */
    struct gossip_member *self;
    struct budget own_budget;
    struct budget remote_budget; /* Limited to `remote_max_bytes`. */
    struct gossip_removed removed;
    uint64_t full_until_ms[GOSSIP_LIMIT_COUNT]; /* Each limit counts as reached until then. */
    struct gossip_versions versions;
    struct gossip_decoder decoder;
    struct gossip_encoder encoder;
    struct gossip_ranking ranking;
    struct gossip_targets targets;
    /* If a digest cannot list all members, it starts at this index of the member table. */
    size_t digest_rotation;
    struct gossip_receiving receiving;
    struct gossip_sending sending;
    struct gossip_reach reach;
    struct gossip_suspects suspects;
    struct gossip_early early;
    struct gossip_counters counters;
    struct prng prng;

    struct addr seeds[GOSSIP_SEEDS_MAX];
    size_t seed_count;

    /* Events that gossip_next has yet to report. 0 or ADDR_NONE means that none is pending. */
    uint64_t pause_ms; /* For GOSSIP_PAUSED. */
    struct addr unanswered; /* For GOSSIP_UNANSWERED. */
    struct addr foreign; /* For GOSSIP_FOREIGN. */
    struct addr too_large; /* For GOSSIP_TOO_LARGE. */

    uint64_t started_ms; /* When this node started to use its current identity. */
    uint64_t next_round_ms;
    /* The time at which regular rounds resume after gossip_announce has inserted an extra round. */
    uint64_t resumed_round_ms;
    uint64_t next_removed_addr_ms;
    uint64_t next_collection_ms;
};

/* Returns the default options for a gossip interval. The caller must still set `cluster`, `self`
 * and `seed`. */
struct gossip_options gossip_options_default(uint64_t interval_ms);

/* Returns ERR_INVALID if this node's address is not a valid destination for datagrams. The options
 * must be within their bounds. The first round is due immediately. The struct must not be moved
 * until gossip_close. */
int gossip_init(
        struct gossip *g, const struct gossip_options *options, uint64_t now_ms, struct error *err);

/* Frees all memory. It is safe to call this twice, or after gossip_init has failed. */
void gossip_close(struct gossip *g);

/* Handles a received datagram. The reply and any events are then available from gossip_next. */
void gossip_receive(
        struct gossip *g, uint64_t now_ms, const struct addr *from, struct bytes datagram);

/* Tells the reachability check (gossip/reachability.h) of a fresh datagram that has arrived but
 * must not be applied. A peer of release 0.16 never learns the token (gossip/sealing.h) for an
 * address from which this node does not answer, so only such datagrams arrive there from it. */
void gossip_note_arrival(struct gossip *g, uint64_t now_ms, struct bytes datagram);

/* Does the work that is due at `now_ms`: gossip rounds, failure detection, and probes of suspected
 * members (gossip/suspects.h). */
void gossip_tick(struct gossip *g, uint64_t now_ms);

/* Advances the clock and detects a pause, without doing other work. This lets the caller fetch
 * GOSSIP_PAUSED before it handles any other input. It is cheap enough to call often. */
void gossip_update_clock(struct gossip *g, uint64_t now_ms);

/* Reports a pause that the monotonic clock did not measure, such as a suspend of the machine. */
void gossip_paused(struct gossip *g, uint64_t pause_ms);

/* Returns the time at which gossip_tick must next be called. */
uint64_t gossip_deadline_ms(const struct gossip *g);

/* Fetches the next datagram to send or event to handle. Returns false if there is none. */
bool gossip_next(struct gossip *g, struct gossip_action *action);

/* Reports evidence that the member's process was killed: its host refused a connection to a port
 * that the process keeps open for as long as it runs. */
void gossip_port_closed(struct gossip *g, uint64_t now_ms, const struct gossip_id *id);

/* Ends passive mode, so that digests include this node, and schedules an extra round immediately.
 * The regular rounds keep their schedule. If the schedule restarted here, nodes that join together
 * would run their rounds in lockstep, and a write could travel only one hop per interval. */
void gossip_announce(struct gossip *g, uint64_t now_ms);

/* Changes this node's generation or address, and schedules a round immediately. The KV entries are
 * preserved. Returns false and changes nothing if a member already has that identity. */
bool gossip_change_identity(struct gossip *g, uint64_t generation, const struct addr *addr);

/* Replaces the list of seeds. This node's own address is ignored if it is in the list. */
void gossip_seeds(struct gossip *g, const struct addr *addrs, size_t count);

/* Returns the number of live members, excluding this node. */
size_t gossip_live_count(const struct gossip *g);

/* True if live members reply to this node, but cannot reach it at the address that it advertises
 * (gossip/reachability.h). */
bool gossip_is_unreachable(const struct gossip *g);

void gossip_check(const struct gossip *g);
