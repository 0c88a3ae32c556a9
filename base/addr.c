#include "base/addr.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

struct addr addr_ipv4(uint8_t a, uint8_t b, uint8_t c, uint8_t d, uint16_t port)
{
    return (struct addr){.family = ADDR_IPV4, .octets = {a, b, c, d}, .port = port};
}

static bool parse_octets(enum addr_family family, struct bytes host, struct addr *addr)
{
    int af = family == ADDR_IPV4 ? AF_INET : AF_INET6;
    char text[INET6_ADDRSTRLEN] = "";

    *addr = (struct addr){.family = (uint8_t)family};
    if (host.size == 0 || host.size >= sizeof(text)) {
        return false;
    }
    memcpy(text, host.data, host.size);
    return strlen(text) == host.size && inet_pton(af, text, addr->octets) == 1;
}

bool addr_parse_host(struct bytes text, struct addr *addr)
{
    struct addr parsed;

    if (!parse_octets(ADDR_IPV4, text, &parsed) && !parse_octets(ADDR_IPV6, text, &parsed)) {
        return false;
    }
    *addr = parsed;
    return true;
}

static bool parse_port(struct bytes digits, struct addr *addr)
{
    uint64_t port;

    while (digits.size > 1 && digits.data[0] == '0') {
        digits = bytes_skip(digits, 1);
    }
    if (!bytes_to_u64(digits, &port) || port > UINT16_MAX) {
        return false;
    }
    addr->port = (uint16_t)port;
    return true;
}

bool addr_parse(struct bytes text, struct addr *addr)
{
    enum addr_family family = ADDR_IPV4;
    struct bytes host = text;
    struct addr parsed;

    while (host.size > 0 && host.data[host.size - 1] != ':') {
        host.size--;
    }
    if (host.size == 0) {
        return false;
    }
    text = bytes_skip(text, host.size--);
    if (host.size >= 2 && host.data[0] == '[' && host.data[host.size - 1] == ']') {
        family = ADDR_IPV6;
        host = bytes_of(host.data + 1, host.size - 2);
    }
    if (!parse_octets(family, host, &parsed) || !parse_port(text, &parsed)) {
        return false;
    }
    *addr = parsed;
    return true;
}

/* inet_ntop writes ::a00:1 as ::10.0.0.1, unlike RFC 5952. */
static bool is_ipv4_compatible(const struct addr *addr)
{
    static const uint8_t zeros[12];

    return memcmp(addr->octets, zeros, sizeof(zeros)) == 0 &&
           (addr->octets[12] != 0 || addr->octets[13] != 0);
}

const char *addr_format(const struct addr *addr, char text[static ADDR_TEXT_BYTES])
{
    const uint8_t *o = addr->octets;
    bool is_ipv6 = addr->family == ADDR_IPV6;
    char host[INET6_ADDRSTRLEN];

    if (addr->family == ADDR_NONE) {
        (void)snprintf(text, ADDR_TEXT_BYTES, "none");
    } else if (is_ipv6 && is_ipv4_compatible(addr)) {
        (void)snprintf(text, ADDR_TEXT_BYTES, "[::%x:%x]:%u", (unsigned)o[12] << 8 | o[13],
                (unsigned)o[14] << 8 | o[15], addr->port);
    } else {
        (void)inet_ntop(is_ipv6 ? AF_INET6 : AF_INET, o, host, sizeof(host));
        (void)snprintf(text, ADDR_TEXT_BYTES, is_ipv6 ? "[%s]:%u" : "%s:%u", host, addr->port);
    }
    return text;
}

/* Excludes the padding at the end of the struct, whose content is unspecified. */
struct bytes addr_bytes(const struct addr *addr)
{
    return bytes_of(addr, offsetof(struct addr, octets) + sizeof(addr->octets));
}

int addr_compare(const struct addr *a, const struct addr *b)
{
    int octets = memcmp(a->octets, b->octets, sizeof(a->octets));

    if (a->family != b->family) {
        return a->family < b->family ? -1 : 1;
    }
    if (octets != 0) {
        return octets;
    }
    return (a->port > b->port) - (a->port < b->port);
}

bool addr_equal(const struct addr *a, const struct addr *b)
{
    return addr_compare(a, b) == 0;
}

bool addr_same_host(const struct addr *a, const struct addr *b)
{
    return a->family == b->family && memcmp(a->octets, b->octets, sizeof(a->octets)) == 0;
}

static const uint8_t mapped_prefix[12] = {[10] = 0xff, [11] = 0xff};

struct addr addr_map(const struct addr *addr)
{
    struct addr mapped = *addr;

    if (addr->family == ADDR_IPV4) {
        mapped.family = ADDR_IPV6;
        memcpy(mapped.octets, mapped_prefix, sizeof(mapped_prefix));
        memcpy(mapped.octets + sizeof(mapped_prefix), addr->octets, 4);
    }
    return mapped;
}

struct addr addr_unmap(const struct addr *addr)
{
    const uint8_t *ipv4 = addr->octets + sizeof(mapped_prefix);
    bool is_mapped = addr->family == ADDR_IPV6 &&
                     memcmp(addr->octets, mapped_prefix, sizeof(mapped_prefix)) == 0;

    return is_mapped ? addr_ipv4(ipv4[0], ipv4[1], ipv4[2], ipv4[3], addr->port) : *addr;
}

bool addr_is_wildcard(const struct addr *a)
{
    static const uint8_t zero[16];
    struct addr plain = addr_unmap(a);

    return memcmp(plain.octets, zero, sizeof(zero)) == 0;
}

bool addr_is_loopback(const struct addr *a)
{
    static const uint8_t one[16] = {[15] = 1};
    struct addr plain = addr_unmap(a);

    return plain.family == ADDR_IPV4 ? plain.octets[0] == 127
                                     : memcmp(plain.octets, one, sizeof(one)) == 0;
}

bool addr_is_multicast(const struct addr *a)
{
    static const uint8_t broadcast[4] = {255, 255, 255, 255};
    struct addr plain = addr_unmap(a);
    const uint8_t *o = plain.octets;

    return plain.family == ADDR_IPV4 ? (o[0] & 0xf0) == 0xe0 || memcmp(o, broadcast, 4) == 0
                                     : o[0] == 0xff;
}

bool addr_is_target(const struct addr *a)
{
    return a->family != ADDR_NONE && a->port != 0 && !addr_is_wildcard(a) && !addr_is_multicast(a);
}
