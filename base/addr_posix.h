/* Conversion between struct addr and struct sockaddr, and creation of listening sockets. */
#pragma once

#include <sys/socket.h>

#include "base/addr.h"
#include "base/error.h"

/* Fills `out` and returns its length. `addr` must not be ADDR_NONE. */
socklen_t addr_posix_to_sockaddr(const struct addr *addr, struct sockaddr_storage *out);

/* Returns false for a family other than IPv4 and IPv6, and for IPv6 with a scope id. */
bool addr_posix_from_sockaddr(const struct sockaddr *from, struct addr *addr);

/* Reads the socket's own address, or the address of its peer. */
bool addr_posix_of_socket(int fd, bool is_peer, struct addr *addr);

/* Returns a non-blocking TCP socket that listens on `at`, or ERR_IO. `bound` receives the actual
 * address, which includes the port that the system chose if the port in `at` is 0. The address [::]
 * accepts both IPv6 and IPv4; on a system without IPv6 it falls back to 0.0.0.0. */
int addr_posix_listen(const struct addr *at, struct addr *bound, struct error *err);

/* Like addr_posix_listen, but returns a bound UDP socket. */
int addr_posix_listen_udp(const struct addr *at, struct addr *bound, struct error *err);
