/* Socket addresses as values: family, octets, port.
 *
 * Host names are resolved elsewhere, in an adaptor. Text follows RFC 5952, with
 * brackets around IPv6: `10.0.0.2:7742`, `[2001:db8::1]:7742`. Addresses with a
 * scope id are rejected: the wire format cannot carry one. */
#pragma once

#include "base/bytes.h"

enum {
    ADDR_TEXT_BYTES = 56, /* The size of the longest address as text, including its NUL. */
};

enum addr_family {
    ADDR_NONE = 0,
    ADDR_IPV4 = 4,
    ADDR_IPV6 = 6,
};

struct addr {
    uint16_t port;
    uint8_t family; /* An enum addr_family. The same number is used on the wire. */
    uint8_t octets[16]; /* In network byte order. IPv4 uses the first four. */
};

struct addr addr_ipv4(uint8_t a, uint8_t b, uint8_t c, uint8_t d, uint16_t port);

/* Parses HOST:PORT. Rejects spaces, leading zeros in an octet, and IPv6 without brackets. Leading
 * zeros in the port are allowed (docs/internals/gossip.md, "Addresses as text"). */
bool addr_parse(struct bytes text, struct addr *addr);

/* Parses an IP address that has neither a port nor brackets, and sets the port to 0. */
bool addr_parse_host(struct bytes text, struct addr *addr);

/* Formats the address as a NUL-terminated string, and returns `text`. */
const char *addr_format(const struct addr *addr, char text[static ADDR_TEXT_BYTES]);

/* Returns the bytes of the address, for hashing. Equal addresses have equal bytes. The result
 * points into `addr`. */
struct bytes addr_bytes(const struct addr *addr);

bool addr_equal(const struct addr *a, const struct addr *b);

/* Orders addresses by family (IPv4 first), then by octets, then by port. */
int addr_compare(const struct addr *a, const struct addr *b);

/* True if the addresses are equal apart from their ports. */
bool addr_same_host(const struct addr *a, const struct addr *b);

/* Convert between an IPv4 address and its IPv4-mapped IPv6 form, and return any other address
 * unchanged. A dual-stack socket represents 10.0.0.2 as ::ffff:10.0.0.2. The socket's owner maps
 * outgoing addresses and unmaps incoming ones, so that other code sees only the IPv4 form. */
struct addr addr_map(const struct addr *addr);
struct addr addr_unmap(const struct addr *addr);

bool addr_is_wildcard(const struct addr *a); /* 0.0.0.0, [::] and [::ffff:0.0.0.0] */
bool addr_is_loopback(const struct addr *a); /* 127/8, ::1 and IPv4-mapped 127/8 */
bool addr_is_multicast(const struct addr *a); /* Includes the IPv4 broadcast address. */

/* True if traffic can be sent to the address: it has a family and a port, and is neither a wildcard
 * nor a multicast address. */
bool addr_is_target(const struct addr *a);
