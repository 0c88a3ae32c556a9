/* Address autodetection: selects the address that this node advertises.
 *
 * It is used when `advertise = auto` is combined with a wildcard bind address. The candidates are,
 * in order of preference:
 *
 *   1. the local address of a UDP connect to each seed
 *   2. the same to 2001:db8::1 and 192.0.2.1 (documentation addresses, RFC 3849 and
 *      5737): connecting sends nothing, it only asks the routing table
 *   3. the addresses of interfaces that are up and have a carrier
 *   4. 127.0.0.1, so that a machine without a network can run nodes
 *
 * An address that cannot be bound is skipped. A new IPv6 address cannot be bound for a second or
 * two, until duplicate address detection has finished. IPv6 link-local addresses are skipped, since
 * they need a scope id. Deprecated addresses work until the system removes them and are ranked like
 * any other address.
 *
 * The first node of a cluster has no seed to guide this choice. Once peers have answered,
 * advertise_towards_peers corrects the choice from the routes to them.
 *
 * Addresses appear, change and disappear at any time, so the caller searches again
 * while the current one has a low rank or is gone (advertise_is_local_address). */
#pragma once

#include "base/addr.h"
#include "gossip/reachability.h"

/* Ranks of candidate addresses, from best to worst. */
enum advertise_rank {
    ADVERTISE_SEED, /* The bound address, or the local address of the route to a seed. */
    /* The local address of a route to other hosts, or to a seed that is this node. */
    ADVERTISE_ROUTE,
    ADVERTISE_INTERFACE, /* The address of a network interface. */
    ADVERTISE_LINK_LOCAL, /* Any address in 169.254.0.0/16, however it was found. */
    ADVERTISE_LOOPBACK, /* An address that is reachable only from this machine. */
};

/* The selected address. `pending` is an interface address that is not ready yet, with the port of
 * `bind`, or ADDR_NONE. Interfaces are examined only if neither the seeds nor the routes yield an
 * address. */
struct advertise_choice {
    struct addr host; /* Its port is 0. */
    enum advertise_rank rank;
    struct addr pending;
};

/* Returns `source_rank`, the rank of the method that found the address, unless the address is
 * link-local or loopback and so has a worse rank. */
enum advertise_rank advertise_rank(const struct addr *host, enum advertise_rank source_rank);

/* Selects the host to advertise for a socket that is bound to `bind`. `seeds` are the resolved
 * addresses of the seeds. */
struct advertise_choice advertise_auto(
        const struct addr *bind, const struct addr *seeds, size_t seed_count);

/* Returns true unless all seeds are this node itself, which is bound to `bind` and advertises
 * `advertised`. */
bool advertise_has_other_seeds(const struct addr *bind, const struct addr *advertised,
        const struct addr *seeds, size_t seed_count);

/* Returns true if one of the seeds stands for this node. That includes a loopback address with its
 * port if the node is bound elsewhere, because a machine's own name may resolve to 127.0.1.1. */
bool advertise_has_own_seed(const struct addr *bind, const struct addr *seeds, size_t seed_count);

/* Removes the seeds that lead back to this node through loopback, and returns how many remain.
 * Debian resolves a machine's own name to 127.0.1.1, and a node would otherwise wait for that seed
 * to answer. */
size_t advertise_remove_own_seeds(const struct addr *bind, struct addr *seeds, size_t seed_count);

/* Sets `best` to the address to advertise, judging by the routes to at most GOSSIP_REACH_PEERS
 * peers that have answered. `advertised` is kept unless more than twice as many peers are
 * reached from another address. Returns false if no peer is on another machine, because the
 * routes then reveal nothing. */
bool advertise_towards_peers(const struct addr *bind, const struct addr *advertised,
        const struct addr *peers, size_t peer_count, struct addr *best);

/* Returns true if this machine has the address and can use it. The port is ignored. */
bool advertise_is_local_address(const struct addr *addr);
