/* HTTP routing table: for each resource, the request that is sent to the node and the access
 * level that a client needs. The resources of requests are in api/request_table.h.
 *
 *   ADMIN_PROBE     always
 *   ADMIN_METRICS   with the token or the metrics token; or if the node has none, for a direct
 *                   request or if the server is not on loopback
 *   ADMIN_READ      with the token; or if the node has none, for a direct request of a user who
 *                   may open the node's socket (base/trust_posix.h)
 *   ADMIN_WRITE     with the token
 *
 * A request is direct if it arrives over loopback, `Host` is an address or localhost, and no
 * header indicates a proxy. A page from another site can make a browser send requests to
 * loopback, but can read the responses only if its own name resolves to 127.0.0.1 (DNS
 * rebinding), and then that name appears in `Host`. A proxy on this host also forwards remote
 * requests over loopback. Because many proxies do not identify themselves, a node that has a
 * token always requires one, except for the probes.
 *
 * The metrics have a token of their own (tokens.h), because a collector would otherwise
 * hold, and send over plain HTTP, the secret that can stop the node. */
#pragma once

#include "api/request_json.h"

enum {
    ADMIN_METHODS_BYTES = 32,
};

enum admin_access {
    ADMIN_PROBE,
    ADMIN_METRICS,
    ADMIN_READ,
    ADMIN_WRITE,
};

enum admin_kind {
    ADMIN_PAGE, /* Serves a file of the web console. */
    ADMIN_LIVE, /* The liveness probe, which succeeds if the process responds. */
    ADMIN_READY, /* The readiness probe, which succeeds if the node is healthy. */
    ADMIN_REQUEST, /* Sends `command` to the node. */
};

struct admin_resource {
    const char *method;
    const char *path; /* A trailing '/' is followed by the name of a KV entry. */
    enum admin_access access;
    enum admin_kind kind;
    enum request_command command;
    unsigned failure_status; /* The HTTP status that corresponds to exit code 1. */
    const char *type; /* The Content-Type of a page. */
    const struct bytes *page;
};

/* Returns the resource, or NULL if the path does not exist or does not support the method. HEAD
 * is treated as GET. */
const struct admin_resource *admin_resource_find(const char *method, const char *path);

/* Lists the methods that the path supports, in the form of an Allow header. Returns false if there
 * is no such resource. */
bool admin_resource_methods(const char *path, char methods[static ADMIN_METHODS_BYTES]);

/* Returns the name of the KV entry that follows the resource's path, or nothing if there is
 * none. */
struct bytes admin_resource_key(const struct admin_resource *resource, const char *path);
