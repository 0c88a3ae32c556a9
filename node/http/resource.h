/* Resources of the admin HTTP server: the request to the node behind each, and what a
 * client needs to use it.
 *
 *   ADMIN_PROBE   always
 *   ADMIN_READ    with the token; or if the node has none, for a local client
 *   ADMIN_WRITE   with the token
 *
 * A client is local if it connects over loopback, if `Host` is an address or localhost,
 * and if no header names a proxy. A page of another site can make a browser send requests
 * to loopback. It cannot read the answers, unless its own name resolves to 127.0.0.1 (DNS
 * rebinding), and then that name is in `Host`. A proxy on this host sends others' requests
 * over loopback. Many proxies do not say so, and so a node with a token always asks for
 * it. */
#pragma once

#include "clients/protocol/request_json.h"

enum {
    ADMIN_METHODS_BYTES = 32,
};

enum admin_access {
    ADMIN_PROBE,
    ADMIN_READ,
    ADMIN_WRITE,
};

enum admin_kind {
    ADMIN_PAGE, /* a file of the console */
    ADMIN_LIVE, /* the process answers */
    ADMIN_READY, /* the node is healthy */
    ADMIN_REQUEST, /* `command` */
    ADMIN_EVENTS, /* `command`, as server-sent events */
};

struct admin_resource {
    const char *method;
    const char *path; /* one that ends in '/' has a key behind it */
    enum admin_access access;
    enum admin_kind kind;
    enum request_command command;
    unsigned failed; /* HTTP status for the exit code 1 */
    const char *type; /* of a page */
    const struct bytes *page;
};

/* NULL: there is no such resource, or it has other methods. HEAD finds what GET does. */
const struct admin_resource *admin_resource_find(const char *method, const char *path);

/* The methods of the resource, as in the header Allow. False if there is no such
 * resource. */
bool admin_resource_methods(const char *path, char methods[static ADMIN_METHODS_BYTES]);

/* The key behind the resource's path; empty if it has none. */
struct bytes admin_resource_key(const struct admin_resource *resource, const char *path);

/* True if `host`, a header's value, is a numeric address or localhost. NULL is none. */
bool admin_host_is_safe(const char *host);
