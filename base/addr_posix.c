#include "base/addr_posix.h"

#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <unistd.h>

enum {
    BACKLOG = 511,
};

socklen_t addr_posix_to_sockaddr(const struct addr *addr, struct sockaddr_storage *out)
{
    struct sockaddr_in in = {.sin_family = AF_INET, .sin_port = htons(addr->port)};
    struct sockaddr_in6 in6 = {.sin6_family = AF_INET6, .sin6_port = htons(addr->port)};

    assert(addr->family == ADDR_IPV4 || addr->family == ADDR_IPV6);
    memset(out, 0, sizeof(*out));
    if (addr->family == ADDR_IPV4) {
        memcpy(&in.sin_addr, addr->octets, 4);
        memcpy(out, &in, sizeof(in));
        return sizeof(in);
    }
    memcpy(&in6.sin6_addr, addr->octets, 16);
    memcpy(out, &in6, sizeof(in6));
    return sizeof(in6);
}

bool addr_posix_from_sockaddr(const struct sockaddr *from, struct addr *addr)
{
    struct sockaddr_in in;
    struct sockaddr_in6 in6;

    switch (from->sa_family) {
    case AF_INET:
        memcpy(&in, from, sizeof(in));
        *addr = (struct addr){.family = ADDR_IPV4, .port = ntohs(in.sin_port)};
        memcpy(addr->octets, &in.sin_addr, 4);
        return true;
    case AF_INET6:
        memcpy(&in6, from, sizeof(in6));
        *addr = (struct addr){.family = ADDR_IPV6, .port = ntohs(in6.sin6_port)};
        memcpy(addr->octets, &in6.sin6_addr, 16);
        return in6.sin6_scope_id == 0;
    default:
        return false;
    }
}

/* Opens a socket for `at`. On a system without IPv6, falls back from [::] to 0.0.0.0. */
static int open_socket(const struct addr *at, int type, struct addr *usable)
{
    int flags = SOCK_NONBLOCK | SOCK_CLOEXEC;
    int fd = socket(at->family == ADDR_IPV4 ? AF_INET : AF_INET6, type | flags, 0);

    *usable = *at;
    if (fd < 0 && errno == EAFNOSUPPORT && addr_is_wildcard(at)) {
        *usable = addr_ipv4(0, 0, 0, 0, at->port);
        fd = socket(AF_INET, type | flags, 0);
    }
    return fd;
}

/* Only TCP sockets reuse addresses. UDP sockets that shared a port would receive each other's
 * datagrams. */
static bool bind_socket(int fd, const struct addr *at, int type)
{
    struct sockaddr_storage address;
    socklen_t size = addr_posix_to_sockaddr(at, &address);
    int on = 1;
    int off = 0;

    if (type == SOCK_STREAM) {
        (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    }
    if (at->family == ADDR_IPV6) {
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof(off));
    }
    return bind(fd, (struct sockaddr *)&address, size) == 0 &&
           (type != SOCK_STREAM || listen(fd, BACKLOG) == 0);
}

bool addr_posix_of_socket(int fd, bool is_peer, struct addr *addr)
{
    struct sockaddr_storage storage;
    struct sockaddr *name = (struct sockaddr *)&storage;
    socklen_t size = sizeof(storage);
    int code = is_peer ? getpeername(fd, name, &size) : getsockname(fd, name, &size);

    return code == 0 && addr_posix_from_sockaddr(name, addr);
}

static int listen_at(const struct addr *at, int type, struct addr *bound, struct error *err)
{
    struct addr usable;
    int fd = open_socket(at, type, &usable);
    char text[ADDR_TEXT_BYTES];
    int reason;
    int code;

    if (fd >= 0 && bind_socket(fd, &usable, type) && addr_posix_of_socket(fd, false, bound)) {
        return fd;
    }
    reason = errno;
    code = error_set(err, ERR_IO, "cannot listen on %s %s: %s%s",
            type == SOCK_STREAM ? "TCP" : "UDP", addr_format(at, text), strerror(reason),
            reason == EADDRINUSE ? "; stop the program that uses this port, or set another port"
                                 : "");
    if (err != NULL) {
        err->system_error = reason;
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    return code;
}

int addr_posix_listen(const struct addr *at, struct addr *bound, struct error *err)
{
    return listen_at(at, SOCK_STREAM, bound, err);
}

int addr_posix_listen_udp(const struct addr *at, struct addr *bound, struct error *err)
{
    return listen_at(at, SOCK_DGRAM, bound, err);
}
