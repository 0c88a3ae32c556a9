/* The admin HTTP server: base/http/http_posix.h, driven by the node's loop.
 *
 * The response is read from the node as fast as the client accepts it (node/http/answer.h). While
 * there is nothing to read, the connection is suspended, since libmicrohttpd would ask again at
 * once.
 *
 *   accept ─► reading ─CALL─► waiting ─RESULT─► answering ─► closed
 *
 * The server has at most ADMIN_CONNECTIONS_MAX connections, with one request each. A request
 * must arrive within ADMIN_READ_MS, and is limited to 32 KiB of headers and a body of
 * ADMIN_BODY_BYTES. The client must read the response within ADMIN_ANSWER_MS. An event stream
 * has no time limit. It sends a keepalive every ADMIN_PING_MS, which fails if the client is
 * gone, and it is closed if the client reads nothing for ADMIN_ANSWER_MS or leaves 1 MiB unread.
 *
 * When the last connection slot is taken, the server evicts the client that has been silent
 * longest, provided that it has been silent for ADMIN_SILENT_MS during its request or for
 * ADMIN_STALLED_MS during the response. A client that has closed its end in the middle of its
 * request can be evicted immediately, since libmicrohttpd does not always notice that. If no client
 * qualifies, new connections wait in the listen backlog.
 *
 * The server starts at the first connection. If it cannot start, for example for lack of file
 * descriptors, that connection is closed and the next one tries again.
 *
 * Each turn of the loop serves a connection at most once, so gossip never waits for more
 * than one read or write of each. */
#pragma once

#include <uv.h>

#include "base/addr.h"
#include "base/error.h"
#include "base/trust_posix.h"
#include "conf/conf.h"
#include "node/core/node.h"
#include "node/http/tokens.h"
#include "node/http/resource.h"
#include "shuffle/link/accept_uv.h"

/* An embedded node can be built without the server. See absent_uv.c. */
#ifndef WEFT_WITHOUT_HTTP
#include "base/http/http_posix.h"
#endif

enum {
    ADMIN_CONNECTIONS_MAX = 48,
    ADMIN_STREAMS_MAX = 16, /* The limit on open event streams. */
    ADMIN_BODY_BYTES = 64 * 1024,
    ADMIN_READ_MS = 10000,
    ADMIN_ANSWER_MS = 60000,
    ADMIN_LINGER_MS = 10000, /* The body of a refused request is discarded for this long. */
    /* When slots are scarce, a client can be evicted after being silent for this long. */
    ADMIN_SILENT_MS = 100, /* This applies in the middle of a request. */
    ADMIN_STALLED_MS = 250, /* This applies in the middle of a response. */
    ADMIN_PING_MS = 5000, /* The keepalive interval of an event stream. */
};

struct admin_http {
    uv_loop_t *loop;
    struct node *node; /* NULL until the node runs. Probes are answered even before that. */
    void (*on_turn)(void *owner); /* Called after events were passed to the node. */
    void (*on_failed)(void *owner, const char *why); /* Called if the server cannot start. */
    void *owner;
    struct tokens tokens;
    struct trust *trust; /* Decides who may read if there is no token. */
    double start_s; /* When the process started, in seconds since 1970. */

    struct addr bound;
    struct shuffle_accept accept;
    bool is_listening;
    uint64_t next_failure_ms; /* `on_failed` is not called again before this time. */

    /* The remaining fields are set up when the first connection arrives. */
#ifndef WEFT_WITHOUT_HTTP
    struct http_server server;
#endif
    size_t streams_count;
    uv_poll_t poll;
    uv_timer_t timer;
};

/* Loads libmicrohttpd before the first connection needs it. An error ends with the remedy. */
int admin_http_load(struct error *err);

/* Listens at `at`. The caller sets the callbacks, `owner`, `tokens` and `trust`. */
int admin_http_init(
        struct admin_http *self, uv_loop_t *loop, const struct addr *at, struct error *err);

/* Performs an action for one of the node's local clients. Does nothing unless that client is an
 * HTTP request. */
void admin_http_perform(struct admin_http *self, const struct local_action *action);

/* Sends the responses that are ready. A node calls this just before it exits. */
void admin_http_flush(struct admin_http *self);

/* Closes all connections. The node must still exist. It is safe to call this twice, or on a zeroed
 * struct that was never initialised. */
void admin_http_close(struct admin_http *self);

/* Closes a forked child's copies of the connections, which have no handles of libuv. */
void admin_http_abandon(const struct admin_http *self);
