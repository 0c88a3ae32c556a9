/* The advertised addresses of a running process, which follow the addresses of its machine.
 * advertise_posix.h selects the candidates. */
#include "node/daemon/process_uv.h"

#include "conf/table.h"
#include "conf/value.h"
#include "node/monitor/health/health.h"

enum {
    ADDRESS_CHECK_MS = 1000,
    /* A lost address is kept this long before a worse address replaces it. */
    ADDRESS_LOST_MS = 10000,
    /* For this many gossip intervals, a peer's answer is evidence that an address works. */
    ANSWER_INTERVALS = 20,
};

struct advertise_choice process_gossip_address(const struct process *p)
{
    const struct addr *setting = &p->conf->gossip.advertise;
    const struct addr *bound = &p->udp.bound;
    struct addr seeds[SEEDS_ADDRS_MAX];
    struct advertise_choice choice = {.host = *setting, .rank = ADVERTISE_SEED};

    if (setting->family == ADDR_NONE) {
        choice = advertise_auto(bound, seeds, seeds_uv_addrs(&p->seeds, seeds));
    }
    if (choice.host.port == 0) {
        choice.host.port = bound->port;
    }
    return choice;
}

/* Returns true if the address belongs to this machine, but has a family that the socket does not
 * serve. Another machine's address may lead to a port forwarder, which can change the family. */
static bool is_unserved(const struct addr *bound, const struct addr *addr)
{
    bool serves_both = bound->family == ADDR_IPV6 && addr_is_wildcard(bound);

    return !serves_both && addr_unmap(bound).family != addr_unmap(addr).family &&
           advertise_is_local_address(addr);
}

/* Returns the host to advertise for a shuffle socket that is bound to a wildcard. */
static struct addr choose_shuffle_host(const struct process *p, const struct addr *gossip_addr)
{
    struct addr seeds[SEEDS_ADDRS_MAX];

    if (!is_unserved(&p->shuffle_bound, gossip_addr)) {
        return *gossip_addr;
    }
    if (addr_is_loopback(gossip_addr)) {
        return addr_ipv4(127, 0, 0, 1, 0);
    }
    return advertise_auto(&p->shuffle_bound, seeds, seeds_uv_addrs(&p->seeds, seeds)).host;
}

struct addr process_shuffle_address(const struct process *p, const struct addr *gossip_addr)
{
    struct addr addr = p->conf->shuffle.advertise;

    if (addr.family == ADDR_NONE) {
        addr = p->shuffle_bound;
    }
    if (addr_is_wildcard(&addr)) {
        addr = choose_shuffle_host(p, gossip_addr);
        addr.port = 0;
    }
    if (addr.port == 0) {
        addr.port = p->shuffle_bound.port;
    }
    return addr;
}

/* Returns true if other machines can reach this machine only over IPv6. */
static bool has_only_ipv6(void)
{
    return advertise_auto(&(struct addr){.family = ADDR_IPV4}, NULL, 0).rank >=
                   ADVERTISE_LINK_LOCAL &&
           advertise_auto(&(struct addr){.family = ADDR_IPV6}, NULL, 0).rank < ADVERTISE_LINK_LOCAL;
}

/* Returns true, after a warning, if a socket on 0.0.0.0 is useless on this machine. */
static bool warn_of_ipv4_bind(struct process *p, const char *setting, const struct addr *bound)
{
    if (bound->family != ADDR_IPV4 || !addr_is_wildcard(bound) || !has_only_ipv6()) {
        return false;
    }
    log_line(&p->log, LOG_WARN,
            "%s is 0.0.0.0:%u, which accepts only IPv4, but other machines can reach this machine "
            "only over IPv6; bind to [::]:%u",
            setting, bound->port, bound->port);
    return true;
}

static void warn_of_unserved(
        struct process *p, const char *section, const struct addr *bound, const struct addr *addr)
{
    char texts[2][ADDR_TEXT_BYTES];

    if (is_unserved(bound, addr)) {
        log_line(&p->log, LOG_WARN,
                "%s.advertise is %s, but %s.bind is %s, which does not accept that address family; "
                "bind to [::]:%u",
                section, addr_format(addr, texts[0]), section, addr_format(bound, texts[1]),
                bound->port);
    }
}

void process_log_address(struct process *p)
{
    const struct advertise_choice *choice = &p->advertised;
    bool has_pending = choice->pending.family != ADDR_NONE;
    char gossip[ADDR_TEXT_BYTES];
    char shuffle[ADDR_TEXT_BYTES];
    char pending[ADDR_TEXT_BYTES];

    warn_of_unserved(p, "gossip", &p->udp.bound, &p->node.options.gossip_addr);
    warn_of_unserved(p, "shuffle", &p->shuffle_bound, &p->node.shuffle_addr);
    (void)warn_of_ipv4_bind(p, "shuffle.bind", &p->shuffle_bound);
    if (warn_of_ipv4_bind(p, "gossip.bind", &p->udp.bound)) {
        return;
    }
    (void)addr_format(&p->node.options.gossip_addr, gossip);
    (void)addr_format(&p->node.shuffle_addr, shuffle);
    if (choice->rank < ADVERTISE_LINK_LOCAL) {
        log_line(&p->log, LOG_INFO, "others reach this node at %s UDP and %s TCP", gossip, shuffle);
        return;
    }
    log_line(&p->log, LOG_WARN,
            "advertising %s UDP and %s TCP, which are reachable only from this %s; waiting for a "
            "better address, because %s %s",
            gossip, shuffle, choice->rank == ADVERTISE_LOOPBACK ? "machine" : "link",
            has_pending ? addr_format(&choice->pending, pending) : "no connected interface",
            has_pending ? "is not ready yet" : "has one");
}

/* Switches to another advertised address. The generation only changes if a datagram has already
 * been sent. The node is drained first, so that it learns of a suspension of the machine before
 * it learns of the new address. */
static void change_address(struct process *p, const struct advertise_choice *choice)
{
    struct addr shuffle_addr = process_shuffle_address(p, &choice->host);
    uint64_t now_ms;

    p->advertised = *choice;
    p->address_lost_ms = 0;
    if (addr_equal(&choice->host, &p->node.options.gossip_addr) &&
            addr_equal(&shuffle_addr, &p->node.shuffle_addr)) {
        return;
    }
    process_drain(p);
    now_ms = uv_now(&p->loop);
    if (p->udp.counters.sent == 0) {
        node_set_address(&p->node, now_ms, &choice->host, &shuffle_addr);
    } else {
        node_address_changed(&p->node, now_ms, &choice->host, &shuffle_addr);
    }
    process_drain(p);
    process_log_address(p);
}

/* Returns true if `choice` should replace the lost address, which may yet come back. An address
 * of the same or a better rank replaces it immediately. After ADDRESS_LOST_MS, any address that
 * other machines can reach does. */
static bool replaces_lost_address(const struct process *p, const struct advertise_choice *choice)
{
    return choice->rank <= p->advertised.rank ||
           (choice->rank < ADVERTISE_LINK_LOCAL && p->address_lost_ms != 0 &&
                   uv_now(&p->loop) >= p->address_lost_ms + ADDRESS_LOST_MS);
}

static void on_address_lost(struct process *p)
{
    struct advertise_choice choice = process_gossip_address(p);
    char text[ADDR_TEXT_BYTES];

    if (replaces_lost_address(p, &choice)) {
        change_address(p, &choice);
    } else if (p->address_lost_ms == 0) {
        p->address_lost_ms = uv_now(&p->loop);
        log_line(&p->log, LOG_WARN,
                "this machine no longer has the advertised address %s; waiting for a new address",
                addr_format(&p->node.options.gossip_addr, text));
    }
}

/* Switches to the local address through which the peers that have recently answered are reached. */
static void learn_address(struct process *p)
{
    uint64_t recent_ms = ANSWER_INTERVALS * p->conf->gossip.interval_ms;
    struct advertise_choice choice = {.rank = ADVERTISE_SEED};
    struct addr peers[GOSSIP_REACH_PEERS];
    uint64_t now_ms = uv_now(&p->loop);
    size_t count = gossip_reach_peers(
            &p->node.gossip.reach, now_ms > recent_ms ? now_ms - recent_ms : 0, peers);

    if (advertise_towards_peers(
                &p->udp.bound, &p->node.options.gossip_addr, peers, count, &choice.host)) {
        change_address(p, &choice);
    }
}

static void check_gossip_address(struct process *p)
{
    struct advertise_choice choice;

    if (!advertise_is_local_address(&p->node.options.gossip_addr)) {
        on_address_lost(p);
        return;
    }
    if (p->address_lost_ms != 0) {
        p->address_lost_ms = 0;
        process_log_address(p);
    }
    learn_address(p);
    if (p->advertised.rank != ADVERTISE_SEED) {
        choice = process_gossip_address(p);
        if (choice.rank < p->advertised.rank) {
            change_address(p, &choice);
        }
    }
}

static bool selects_gossip_host(const struct process *p)
{
    return p->conf->gossip.advertise.family == ADDR_NONE && addr_is_wildcard(&p->udp.bound);
}

/* Returns true if the node has selected an IPv4 host for the shuffle alone. */
static bool selects_shuffle_host(const struct process *p)
{
    return p->conf->shuffle.advertise.family == ADDR_NONE && addr_is_wildcard(&p->shuffle_bound) &&
           !addr_same_host(&p->node.shuffle_addr, &p->node.options.gossip_addr);
}

/* Replaces a shuffle address that is lost or local, as soon as there is a usable address. */
static void check_shuffle_address(struct process *p)
{
    const struct addr *current = &p->node.shuffle_addr;
    struct advertise_choice unchanged = p->advertised;
    struct addr host;

    if (advertise_rank(current, ADVERTISE_SEED) == ADVERTISE_SEED &&
            advertise_is_local_address(current)) {
        return;
    }
    host = choose_shuffle_host(p, &unchanged.host);
    if (advertise_rank(&host, ADVERTISE_SEED) == ADVERTISE_SEED) {
        change_address(p, &unchanged);
    }
}

/* Checks the advertised addresses periodically, at the cost of a few system calls for each of up
 * to GOSSIP_REACH_PEERS peers. */
static void on_check_address(uv_timer_t *timer)
{
    struct process *p = timer->data;

    if (p->phase != RUNNING || p->is_stopping) {
        return;
    }
    if (selects_gossip_host(p)) {
        check_gossip_address(p);
    }
    if (selects_shuffle_host(p) && p->address_lost_ms == 0) {
        check_shuffle_address(p);
    }
}

void process_watch_address(struct process *p)
{
    if (selects_gossip_host(p) || selects_shuffle_host(p)) {
        uv_timer_start(&p->retry, on_check_address, ADDRESS_CHECK_MS, ADDRESS_CHECK_MS);
    }
}

/* --- seeds --- */

/* A socket on [::] serves both address families, and one on loopback only this machine. */
static bool can_reach(const struct addr *bound, const struct addr *seed)
{
    if (bound->family != seed->family) {
        return bound->family == ADDR_IPV6 && addr_is_wildcard(bound);
    }
    return !addr_is_loopback(bound) || advertise_is_local_address(seed);
}

void process_check_seeds(struct process *p)
{
    const struct addr *bound = &p->udp.bound;
    char own[ADDR_TEXT_BYTES];
    char seed[ADDR_TEXT_BYTES];

    for (size_t i = 0; i < p->seeds.name_count; i++) {
        const struct seeds_uv_name *name = &p->seeds.names[i];
        bool is_unreachable = name->addr_count > 0;

        for (size_t k = 0; k < name->addr_count; k++) {
            is_unreachable = is_unreachable && !can_reach(bound, &name->addrs[k]);
        }
        if (is_unreachable && !p->is_seed_unreachable[i]) {
            log_line(&p->log, LOG_WARN,
                    "gossip.bind: \"%s\" is %s address, from which the seed \"%s\" at %s cannot be "
                    "reached; bind to %s:%u",
                    addr_format(bound, own),
                    addr_is_loopback(bound)      ? "a loopback"
                    : bound->family == ADDR_IPV4 ? "an IPv4"
                                                 : "an IPv6",
                    name->seed->host, addr_format(name->addrs, seed),
                    name->addrs[0].family == ADDR_IPV4 ? "0.0.0.0" : "[::]", bound->port);
        }
        p->is_seed_unreachable[i] = is_unreachable;
    }
}

/* Nodes usually have the same ports, so such a seed probably names another node's shuffle port. */
static bool has_shuffle_port(struct process *p, const struct seeds_uv_name *name)
{
    return name->addr_count > 0 && name->addrs[0].port == p->node.shuffle_addr.port &&
           name->addrs[0].port != p->node.options.gossip_addr.port;
}

void process_log_silent_seeds(struct process *p)
{
    for (size_t i = 0; node_seeds_never_answered(&p->node) && i < p->seeds.name_count; i++) {
        const struct seeds_uv_name *name = &p->seeds.names[i];
        char seed[CONF_VALUE_BYTES];
        char addr[ADDR_TEXT_BYTES];

        if (advertise_has_other_seeds(
                    &p->udp.bound, &p->advertised.host, name->addrs, name->addr_count)) {
            (void)conf_value_format(p->conf, conf_find("cluster", "seed"), i, seed);
            log_line(&p->log, LOG_WARN, "seed \"%s\" has not answered; %s %s%s", seed,
                    name->addr_count == 0 ? "its name" : "tried UDP to",
                    name->addr_count == 0 ? "does not resolve" : addr_format(name->addrs, addr),
                    has_shuffle_port(p, name)
                            ? "; that is the number of this node's shuffle port, but a seed needs "
                              "the gossip port"
                            : "");
        }
    }
}
