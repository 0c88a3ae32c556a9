#include "base/trust_posix.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/addr_posix.h"
#include "base/clock_posix.h"
#include "base/macros.h"
#include "base/users_posix.h"

enum {
    LOOPBACK_INTERFACE = 1, /* It has this index in every network namespace. */
};

static uint64_t now_ms(void)
{
    return clock_now_ms(CLOCK_MONOTONIC);
}

/* --- the owner of a socket --- */

/* Finds the socket that would receive a packet from `own` to `peer`. It may be a dual-stack socket,
 * one that is bound to a wildcard, or a listener. Neither address may be IPv4-mapped. */
static bool find_socket(const struct trust *t, uint8_t protocol, const struct addr *own,
        const struct addr *peer, struct inet_diag_msg *found)
{
    /* The kernel expects the addresses of TCP and of UDP in opposite orders. */
    const struct addr *source = protocol == IPPROTO_TCP ? peer : own;
    const struct addr *destination = protocol == IPPROTO_TCP ? own : peer;
    size_t size = peer->family == ADDR_IPV4 ? 4 : 16;
    struct {
        struct nlmsghdr header;
        struct inet_diag_req_v2 body;
    } request = {.header = {.nlmsg_len = sizeof(request),
                         .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                         .nlmsg_flags = NLM_F_REQUEST},
            .body = {.sdiag_family = peer->family == ADDR_IPV4 ? AF_INET : AF_INET6,
                    .sdiag_protocol = protocol,
                    .idiag_states = UINT32_MAX,
                    .id = {.idiag_sport = htons(source->port),
                            .idiag_dport = htons(destination->port),
                            .idiag_if = LOOPBACK_INTERFACE,
                            .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}}};
    struct {
        struct nlmsghdr header;
        struct inet_diag_msg body;
    } answer;

    memcpy(request.body.id.idiag_src, source->octets, size);
    memcpy(request.body.id.idiag_dst, destination->octets, size);
    /* The kernel queues exactly one answer before send returns. Its attributes are cut off. */
    if (own->family != peer->family || send(t->fd, &request, sizeof(request), 0) < 0 ||
            recv(t->fd, &answer, sizeof(answer), 0) != (ssize_t)sizeof(answer) ||
            answer.header.nlmsg_type != SOCK_DIAG_BY_FAMILY) {
        return false;
    }
    *found = answer.body;
    return true;
}

static bool read_address(int fd, bool is_peer, struct addr *addr)
{
    if (!addr_posix_of_socket(fd, is_peer, addr)) {
        return false;
    }
    *addr = addr_unmap(addr);
    return true;
}

/* --- users --- */

static bool is_unmapped(const struct trust *t, uid_t user)
{
    return t->has_unmapped_users && user == USERS_OVERFLOW;
}

static bool is_member(struct trust *t, uid_t user, gid_t group)
{
    struct trust_member *cached = &t->members[user % TRUST_MEMBERS_MAX];

    if (cached->user != user || cached->group != group || now_ms() >= cached->until_ms) {
        cached->user = user;
        cached->group = group;
        cached->is_member = users_is_in_group(user, group);
        cached->until_ms = now_ms() + TRUST_MEMBER_MS;
    }
    return cached->is_member;
}

static int check_user(struct trust *t, uid_t user, struct error *err)
{
    struct stat st;

    if (is_unmapped(t, user)) {
        return error_set(err, ERR_DENIED, "a user outside this user namespace");
    }
    if (user == 0 || user == geteuid()) {
        return 0;
    }
    if (stat(t->socket_path, &st) == 0 && S_ISSOCK(st.st_mode) &&
            (user == st.st_uid || ((st.st_mode & S_IWGRP) != 0 && is_member(t, user, st.st_gid)))) {
        return 0;
    }
    return error_set(
            err, ERR_DENIED, "user %lu, who may not open the node's socket", (unsigned long)user);
}

/* --- life cycle --- */

/* Looks up a socket of our own, because a kernel without the module for a protocol answers as if
 * the socket did not exist. IP_FREEBIND lets this work before the loopback interface is up. */
static bool finds_own_socket(const struct trust *t, int type, uint8_t protocol)
{
    const struct addr loopback = addr_ipv4(127, 0, 0, 1, 0);
    const int on = 1;
    struct sockaddr_storage storage;
    socklen_t size = addr_posix_to_sockaddr(&loopback, &storage);
    int fd = socket(AF_INET, type | SOCK_CLOEXEC, 0);
    struct inet_diag_msg found;
    struct addr bound;
    bool is_found;

    if (fd < 0) {
        return false;
    }
    (void)setsockopt(fd, IPPROTO_IP, IP_FREEBIND, &on, sizeof(on));
    is_found = bind(fd, (struct sockaddr *)&storage, size) == 0 &&
               (type != SOCK_STREAM || listen(fd, 1) == 0) && read_address(fd, false, &bound) &&
               find_socket(t, protocol, &loopback, &bound, &found) &&
               found.idiag_uid == geteuid() && !is_unmapped(t, found.idiag_uid);
    (void)close(fd);
    return is_found;
}

void trust_init(struct trust *t, const char *socket_path)
{
    *t = (struct trust){.socket_path = socket_path,
            .fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_SOCK_DIAG),
            /* A kernel without a map of users has no user namespaces. */
            .has_unmapped_users = !users_are_all_mapped(true)};
    t->knows_tcp = finds_own_socket(t, SOCK_STREAM, IPPROTO_TCP);
    t->knows_udp = finds_own_socket(t, SOCK_DGRAM, IPPROTO_UDP);
}

const char *trust_obstacle(const struct trust *t)
{
    if (is_unmapped(t, geteuid())) {
        return "this process runs as user 65534 (nobody), whom its user namespace cannot tell from "
               "the users outside it";
    }
    if (t->fd < 0) {
        return "this process cannot open the netlink socket (sock_diag) that tells which user owns "
               "a socket";
    }
    return "this system does not tell which user owns a socket (sock_diag)";
}

void trust_close(struct trust *t)
{
    if (t->socket_path != NULL && t->fd >= 0) {
        (void)close(t->fd);
    }
    *t = (struct trust){.fd = -1};
}

/* --- checks --- */

int trust_check_connection(struct trust *t, int fd, bool is_outgoing, struct error *err)
{
    struct inet_diag_msg found;
    struct addr own;
    struct addr peer;

    if (!t->knows_tcp || !read_address(fd, false, &own) || !read_address(fd, true, &peer)) {
        return ERR_NOT_FOUND;
    }
    if (!find_socket(t, IPPROTO_TCP, &own, &peer, &found) || found.idiag_state == TCP_LISTEN) {
        if (addr_is_loopback(&peer) || addr_same_host(&own, &peer)) {
            return ERR_NOT_FOUND;
        }
        return error_set(err, ERR_DENIED, "another host");
    }
    /* A socket has no inode before it is accepted and after it is closed, and the kernel may then
     * name root as its owner. For an outgoing connection, the listener decides instead. No
     * connection comes from port 0, so that lookup finds the listener. */
    if (found.idiag_inode == 0) {
        own.port = 0;
        if (!is_outgoing || !find_socket(t, IPPROTO_TCP, &own, &peer, &found)) {
            return ERR_NOT_FOUND;
        }
    }
    return check_user(t, found.idiag_uid, err);
}

/* Returns the entry of this address, or else the entry that expires first. */
static struct trust_sender *find_sender(struct trust *t, const struct addr *addr)
{
    struct trust_sender *oldest = &t->senders[0];

    for (size_t i = 0; i < COUNT_OF(t->senders); i++) {
        if (t->senders[i].addr.port == addr->port && addr_equal(&t->senders[i].addr, addr)) {
            return &t->senders[i];
        }
        if (t->senders[i].until_ms < oldest->until_ms) {
            oldest = &t->senders[i];
        }
    }
    return oldest;
}

int trust_check_datagram(struct trust *t, const struct addr *own, const struct addr *peer,
        bool is_outgoing, struct error *err)
{
    const struct addr here = addr_unmap(own);
    const struct addr there = addr_unmap(peer);
    struct trust_sender *sender = find_sender(t, &there);
    bool is_known = addr_equal(&sender->addr, &there);
    struct inet_diag_msg found;
    int code;

    if (!t->knows_udp || !find_socket(t, IPPROTO_UDP, &here, &there, &found) ||
            found.idiag_inode == 0) {
        return !is_outgoing && is_known && now_ms() < sender->until_ms ? 0 : ERR_NOT_FOUND;
    }
    code = check_user(t, found.idiag_uid, err);
    if (code == 0) {
        *sender = (struct trust_sender){.addr = there, .until_ms = now_ms() + TRUST_CLOSED_MS};
    } else if (is_known) {
        sender->until_ms = 0;
    }
    return code;
}
