/* Converts struct addr to and from sockaddr, and listens at one. */
#pragma once

#include <sys/socket.h>

#include "base/addr.h"
#include "base/error.h"

/* Fills `out` and returns its length. `addr` has a family: asserted. */
socklen_t addr_posix_to_sockaddr(const struct addr *addr, struct sockaddr_storage *out);

/* False for other families, and for IPv6 with a scope id. */
bool addr_posix_from_sockaddr(const struct sockaddr *from, struct addr *addr);

/* A non-blocking TCP socket that listens at `at`, or ERR_IO. `bound` has the port that the
 * system chose for port 0. [::] serves IPv6 and IPv4, and IPv4 alone on a system without
 * IPv6: `bound` is 0.0.0.0 then. */
int addr_posix_listen(const struct addr *at, struct addr *bound, struct error *err);

/* The same for UDP. */
int addr_posix_listen_udp(const struct addr *at, struct addr *bound, struct error *err);
