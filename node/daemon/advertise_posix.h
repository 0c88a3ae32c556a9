/* Address autodetection: selects the address that this node advertises.
 *
 * Used for `advertise = auto` with a wildcard bind address. Candidates, in this
 * order:
 *
 *   1. the local address of a UDP connect to each seed
 *   2. the same to 2001:db8::1 and 192.0.2.1 (documentation addresses, RFC 3849 and
 *      5737): connecting sends nothing, it only asks the routing table
 *   3. the addresses of interfaces that are up and have a carrier
 *   4. 127.0.0.1, so that a machine without a network can run nodes
 *
 * advertise_rank orders them. An address that cannot be bound is skipped: an IPv6
 * address is in that state for a second or two, until duplicate address detection
 * has ended. IPv6 link-local addresses are skipped, since they need a scope id.
 * Deprecated addresses work until the system removes them and rank like others.
 *
 * The first node of a cluster has no seed to guide this choice. Once peers have answered,
 * advertise_towards_peers corrects the choice from the routes to them.
 *
 * Addresses appear, change and disappear at any time, so the caller searches again
 * while the current one has a low rank or is gone (advertise_is_local_address). */
#pragma once

#include "base/addr.h"
#include "gossip/reach.h"

/* Ranks of candidate addresses, from best to worst. */
enum advertise_rank {
    ADVERTISE_SEED, /* bound address, or local address towards a seed */
    ADVERTISE_ROUTE, /* local address towards other hosts, or towards a seed that is this node */
    ADVERTISE_INTERFACE, /* address of an interface */
    ADVERTISE_LINK_LOCAL, /* 169.254.0.0/16, regardless of its source */
    ADVERTISE_LOOPBACK, /* reachable only on this machine */
};

/* `pending` is an interface's address that is not ready yet, with the port of
 * `bind`; or ADDR_NONE. It is searched only if neither seeds nor routes give an
 * address. */
struct advertise_choice {
    struct addr host; /* port 0 */
    enum advertise_rank rank;
    struct addr pending;
};

/* The rank of an address whose source has the rank `source_rank`. */
enum advertise_rank advertise_rank(const struct addr *host, enum advertise_rank source_rank);

/* The host to advertise for a socket bound to `bind`. `seeds` are resolved
 * addresses. */
struct advertise_choice advertise_auto(
        const struct addr *bind, const struct addr *seeds, size_t seed_count);

/* Returns true unless all seeds are this node itself, which is bound to `bind` and advertises
 * `advertised`. */
bool advertise_has_other_seeds(const struct addr *bind, const struct addr *advertised,
        const struct addr *seeds, size_t seed_count);

/* Sets `best` to the address to advertise, judging by the routes to at most GOSSIP_REACH_PEERS
 * peers that have answered. `advertised` is kept unless more than twice as many peers are
 * reached from another address. Returns false if no peer is on another machine, because the
 * routes then reveal nothing. */
bool advertise_towards_peers(const struct addr *bind, const struct addr *advertised,
        const struct addr *peers, size_t peer_count, struct addr *best);

/* True if this machine has the address and can use it; the port is ignored. */
bool advertise_is_local_address(const struct addr *addr);
