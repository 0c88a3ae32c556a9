/* Expansion of a host name with the search domains of resolv.conf(5).
 *
 * The order is that of glibc. A name with at least `ndots` dots is tried as it is, and then
 * with each search domain. A name with fewer dots is tried with each search domain first. A
 * name that ends in a dot is never expanded. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

enum {
    SEARCH_DOMAINS_NAME_BYTES = 256,
};

/* Writes the candidate number `index` for `host`, counted from 0, as an absolute name with a
 * trailing dot. Returns false if there are no more candidates. Each call reads
 * /etc/resolv.conf, and treats a missing file like an empty one. */
bool search_domains_candidate(
        const char *host, size_t index, char name[static SEARCH_DOMAINS_NAME_BYTES]);
