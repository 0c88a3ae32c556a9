#include "node/daemon/advertise_posix.h"

#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/addr_posix.h"

/* --- routes and addresses --- */

/* Returns true for fe80::/10, whose addresses need a scope id. */
static bool is_scoped(const struct addr *host)
{
    return host->family == ADDR_IPV6 && host->octets[0] == 0xfe && (host->octets[1] & 0xc0) == 0x80;
}

/* Finds the local address that the routing table selects for `target`, by connecting a UDP socket,
 * which sends nothing. A loopback result for a remote target is rejected, because the system may
 * return ::1 while an IPv6 address is not ready yet. */
static bool local_address_towards(const struct addr *target, struct addr *host)
{
    struct sockaddr_storage sa;
    socklen_t size = addr_posix_to_sockaddr(target, &sa);
    int fd = socket(sa.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool ok;

    if (fd < 0) {
        return false;
    }
    ok = connect(fd, (struct sockaddr *)&sa, size) == 0 && addr_posix_of_socket(fd, false, host) &&
         !addr_is_wildcard(host) && !is_scoped(host) &&
         (!addr_is_loopback(host) || addr_is_loopback(target));
    (void)close(fd);
    return ok;
}

/* An address can be bound only if the machine has it. Other errors say nothing
 * about the address. */
bool advertise_is_local_address(const struct addr *addr)
{
    struct addr host = *addr;
    struct sockaddr_storage sa;
    socklen_t size;
    bool is_gone;
    int fd;

    host.port = 0;
    size = addr_posix_to_sockaddr(&host, &sa);
    fd = socket(sa.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return true;
    }
    is_gone = bind(fd, (struct sockaddr *)&sa, size) != 0 && errno == EADDRNOTAVAIL;
    (void)close(fd);
    return !is_gone;
}

/* --- candidates --- */

enum advertise_rank advertise_rank(const struct addr *host, enum advertise_rank source_rank)
{
    if (addr_is_loopback(host)) {
        return ADVERTISE_LOOPBACK;
    }
    if (host->family == ADDR_IPV4 && host->octets[0] == 169 && host->octets[1] == 254) {
        return ADVERTISE_LINK_LOCAL;
    }
    return source_rank;
}

/* Replaces `best` if the candidate has a better rank. The earlier candidate wins a tie. */
static void consider(
        struct advertise_choice *best, const struct addr *host, enum advertise_rank source_rank)
{
    enum advertise_rank rank = advertise_rank(host, source_rank);

    if (best->host.family == ADDR_NONE || rank < best->rank) {
        best->host = *host;
        best->host.port = 0;
        best->rank = rank;
    }
}

/* Returns true if the socket can reach the target's address family. A socket on [::] also serves
 * IPv4. */
static bool is_served(const struct addr *bind, const struct addr *target)
{
    return target->family == bind->family || bind->family == ADDR_IPV6;
}

/* Returns true if the seed is this node. It must have our port, and its host must be either
 * `host`, the local address of the route to it, or a loopback address, to which a machine's own
 * name often resolves. */
static bool is_own_seed_via(
        const struct addr *seed, const struct addr *bind, const struct addr *host)
{
    return seed->port == bind->port && (addr_is_loopback(seed) || addr_same_host(seed, host));
}

/* Returns true if the seed is this node. The route to an address of this machine starts at that
 * address. Trying to bind would prove less, because the system may allow binding to any address. */
static bool is_own_seed(const struct addr *seed, const struct addr *bind)
{
    struct addr host;

    if (!addr_is_wildcard(bind)) {
        return addr_equal(seed, bind);
    }
    return local_address_towards(seed, &host) && is_own_seed_via(seed, bind, &host);
}

/* A seed's name may also resolve to addresses of a family that the socket does not serve. Those
 * addresses are ignored. */
bool advertise_has_other_seeds(const struct addr *bind, const struct addr *advertised,
        const struct addr *seeds, size_t seed_count)
{
    size_t ours = 0;

    for (size_t i = 0; i < seed_count; i++) {
        if (!is_served(bind, &seeds[i])) {
            continue;
        }
        if (!addr_equal(&seeds[i], advertised) && !is_own_seed(&seeds[i], bind)) {
            return true;
        }
        ours++;
    }
    return ours == 0;
}

bool advertise_has_own_seed(const struct addr *bind, const struct addr *seeds, size_t seed_count)
{
    for (size_t i = 0; i < seed_count; i++) {
        if (is_own_seed(&seeds[i], bind) ||
                (!addr_is_loopback(bind) && addr_is_loopback(&seeds[i]) &&
                        seeds[i].port == bind->port)) {
            return true;
        }
    }
    return false;
}

/* The machine's other addresses are kept, because they can move to another machine. */
size_t advertise_remove_own_seeds(const struct addr *bind, struct addr *seeds, size_t seed_count)
{
    size_t kept = 0;

    for (size_t i = 0; i < seed_count; i++) {
        if (!addr_is_loopback(&seeds[i]) || !is_own_seed(&seeds[i], bind)) {
            seeds[kept++] = seeds[i];
        }
    }
    return kept;
}

/* Considers the local address of the route to each target, with the rank `source_rank`. */
static void consider_targets(struct advertise_choice *best, const struct addr *bind,
        const struct addr *targets, size_t count, enum advertise_rank source_rank)
{
    struct addr host;

    for (size_t i = 0; i < count; i++) {
        if (is_served(bind, &targets[i]) && local_address_towards(&targets[i], &host)) {
            consider(best, &host,
                    is_own_seed_via(&targets[i], bind, &host) ? ADVERTISE_ROUTE : source_rank);
        }
    }
}

static bool is_candidate(
        const struct ifaddrs *interface, const struct addr *bind, struct addr *host)
{
    return interface->ifa_addr != NULL && (interface->ifa_flags & IFF_UP) != 0 &&
           (interface->ifa_flags & IFF_RUNNING) != 0 &&
           (interface->ifa_flags & IFF_LOOPBACK) == 0 &&
           addr_posix_from_sockaddr(interface->ifa_addr, host) && is_served(bind, host);
}

static void consider_interfaces(struct advertise_choice *best, const struct addr *bind)
{
    struct ifaddrs *all;
    struct addr host;

    if (getifaddrs(&all) != 0) {
        return;
    }
    for (struct ifaddrs *i = all; i != NULL; i = i->ifa_next) {
        if (!is_candidate(i, bind, &host)) {
            continue;
        }
        if (advertise_is_local_address(&host)) {
            consider(best, &host, ADVERTISE_INTERFACE);
        } else {
            best->pending = host;
            best->pending.port = bind->port;
        }
    }
    freeifaddrs(all);
}

struct advertise_choice advertise_auto(
        const struct addr *bind, const struct addr *seeds, size_t seed_count)
{
    static const struct addr documentation_addrs[] = {
            {9, ADDR_IPV6, {0x20, 0x01, 0x0d, 0xb8, [15] = 1}}, {9, ADDR_IPV4, {192, 0, 2, 1}}};
    const struct addr loopback = addr_ipv4(127, 0, 0, 1, 0);
    struct advertise_choice best = {.host = *bind, .rank = ADVERTISE_SEED};

    best.host.port = 0;
    if (!addr_is_wildcard(bind)) {
        return best;
    }
    best = (struct advertise_choice){.rank = ADVERTISE_LOOPBACK};
    consider_targets(&best, bind, seeds, seed_count, ADVERTISE_SEED);
    if (best.rank > ADVERTISE_SEED) {
        consider_targets(&best, bind, documentation_addrs, 2, ADVERTISE_ROUTE);
    }
    if (best.rank > ADVERTISE_ROUTE) {
        consider_interfaces(&best, bind);
    }
    consider(&best, &loopback, ADVERTISE_LOOPBACK);
    return best;
}

/* --- peers --- */

/* Finds the local address of the route to a peer on another machine. A peer on this machine is
 * ignored, because it can reach the node at any of its addresses. */
static bool address_towards_peer(
        const struct addr *bind, const struct addr *peer, struct addr *host)
{
    return is_served(bind, peer) && local_address_towards(peer, host) &&
           !addr_same_host(peer, host) && advertise_rank(host, ADVERTISE_SEED) == ADVERTISE_SEED;
}

static size_t count_host(const struct addr *hosts, size_t count, const struct addr *host)
{
    size_t same = 0;

    for (size_t i = 0; i < count; i++) {
        same += addr_same_host(&hosts[i], host) ? 1 : 0;
    }
    return same;
}

bool advertise_towards_peers(const struct addr *bind, const struct addr *advertised,
        const struct addr *peers, size_t peer_count, struct addr *best)
{
    struct addr hosts[GOSSIP_REACH_PEERS] = {{.family = ADDR_NONE}};
    size_t count = 0;
    size_t most;

    for (size_t i = 0; i < peer_count && i < GOSSIP_REACH_PEERS; i++) {
        count += address_towards_peer(bind, &peers[i], &hosts[count]) ? 1 : 0;
    }
    *best = *advertised;
    most = 2 * count_host(hosts, count, advertised);
    for (size_t i = 0; i < count; i++) {
        if (count_host(hosts, count, &hosts[i]) > most) {
            most = count_host(hosts, count, &hosts[i]);
            *best = hosts[i];
        }
    }
    best->port = advertised->port;
    return count > 0;
}
