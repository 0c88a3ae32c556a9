/* Peer credentials for TCP and UDP on this machine.
 *
 * Without a cluster key or a token, Weft trusts the users who may open the node's socket: root,
 * the user of this process, the socket's owner, and the members of its group if the group may write
 * to it. The kernel names the owner of a peer's socket through sock_diag(7), in a few microseconds.
 * It does not name that socket's groups, so membership comes from the user database.
 *
 * A socket whose owner is unknown is not trusted. That covers other network namespaces, users that
 * this user namespace does not map, and connections that their program has already closed.
 *
 * The checks return 0 for a trusted peer, ERR_DENIED with a description of any other peer, or
 * ERR_NOT_FOUND if the peer has no open socket or the kernel cannot tell. */
#pragma once

#include <sys/types.h>

#include "base/addr.h"
#include "base/error.h"

enum {
    /* A node's last datagram can be read after the node has exited. A UDP address without a socket
     * therefore remains a trusted sender for this long after it was last seen with one. */
    TRUST_CLOSED_MS = 10000,
    TRUST_SENDERS_MAX = 128, /* When this many are remembered, the oldest is forgotten. */
    TRUST_MEMBER_MS = 5000, /* How long an answer of the user database is cached. */
    TRUST_MEMBERS_MAX = 8,
};

struct trust {
    const char *socket_path;
    int fd;
    bool knows_tcp; /* The kernel names the owners of TCP sockets. */
    bool knows_udp;
    bool has_unmapped_users;
    struct trust_sender {
        struct addr addr;
        uint64_t until_ms;
    } senders[TRUST_SENDERS_MAX];
    struct trust_member {
        uid_t user;
        gid_t group;
        bool is_member;
        uint64_t until_ms;
    } members[TRUST_MEMBERS_MAX];
};

/* Finds out what the kernel can tell. `socket_path` must outlive `t`, and need not exist yet. */
void trust_init(struct trust *t, const char *socket_path);

/* Returns a clause that says why `knows_tcp` or `knows_udp` is false. */
const char *trust_obstacle(const struct trust *t);

/* It is safe to call this on a zeroed struct. */
void trust_close(struct trust *t);

/* Checks the other end of a TCP connection that this process has accepted or opened. */
int trust_check_connection(struct trust *t, int fd, bool is_outgoing, struct error *err);

/* Checks the socket at `peer`, to which the UDP socket at `own` is about to send a datagram, or
 * from which it has received one. */
int trust_check_datagram(struct trust *t, const struct addr *own, const struct addr *peer,
        bool is_outgoing, struct error *err);
