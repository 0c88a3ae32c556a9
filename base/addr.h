/* Socket addresses as values: family, octets, port.
 *
 * Host names are resolved elsewhere, in an adaptor. Text follows RFC 5952, with
 * brackets around IPv6: `10.0.0.2:7742`, `[2001:db8::1]:7742`. Addresses with a
 * scope id are rejected: the wire format cannot carry one. */
#pragma once

#include "base/bytes.h"

enum {
    ADDR_TEXT_BYTES = 56, /* the longest text with its NUL */
};

enum addr_family {
    ADDR_NONE = 0,
    ADDR_IPV4 = 4,
    ADDR_IPV6 = 6,
};

struct addr {
    uint16_t port;
    uint8_t family; /* enum addr_family; also the number on the wire */
    uint8_t octets[16]; /* network order; IPv4 uses the first four */
};

struct addr addr_ipv4(uint8_t a, uint8_t b, uint8_t c, uint8_t d, uint16_t port);

/* Strict: no spaces, no leading zero in an octet, IPv6 in brackets. Leading zeros
 * in the port are allowed (docs/wire.md, "Addresses as text"). */
bool addr_parse(struct bytes text, struct addr *addr);

/* Parses a host without port and brackets; the port becomes 0. */
bool addr_parse_host(struct bytes text, struct addr *addr);

/* Writes the text and its NUL, and returns `text`. */
const char *addr_format(const struct addr *addr, char text[static ADDR_TEXT_BYTES]);

/* The address as a key: equal for equal addresses. Borrowed from it. */
struct bytes addr_bytes(const struct addr *addr);

bool addr_equal(const struct addr *a, const struct addr *b);

/* Order: IPv4 before IPv6, then octets, then port. */
int addr_compare(const struct addr *a, const struct addr *b);

/* Compares without the port. */
bool addr_same_host(const struct addr *a, const struct addr *b);

/* A dual-stack IPv6 socket shows 10.0.0.2 as ::ffff:10.0.0.2. Its owner maps addresses
 * on the way out and unmaps them on the way in; other code sees plain IPv4. Each leaves
 * other addresses as they are. */
struct addr addr_map(const struct addr *addr);
struct addr addr_unmap(const struct addr *addr);

bool addr_is_wildcard(const struct addr *a); /* 0.0.0.0, [::] and [::ffff:0.0.0.0] */
bool addr_is_loopback(const struct addr *a); /* 127/8, ::1 and IPv4-mapped 127/8 */
bool addr_is_multicast(const struct addr *a); /* also IPv4 broadcast */

/* True if traffic can be sent there: it has a family and a port, and is neither a
 * wildcard nor a multicast address. */
bool addr_is_target(const struct addr *a);
