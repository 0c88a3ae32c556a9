/* The admin HTTP server: libmicrohttpd, driven by our loop.
 *
 * The response is read from the node as the connection takes it (node/http/answer.h).
 * While there is nothing to read, the connection is suspended, since libmicrohttpd would
 * ask again at once.
 *
 *   accept ─► reading ─CALL─► waiting ─RESULT─► answering ─► closed
 *
 * Bounds. At most ADMIN_CONNECTIONS_MAX connections, with one request each. It has
 * ADMIN_READ_MS to arrive, with a head of 32 KiB and a body of ADMIN_BODY_BYTES, and its
 * client ADMIN_ANSWER_MS to take the response. An event stream has no end. Every
 * ADMIN_PING_MS it sends a sign of life, which fails if the client is gone, and it ends
 * when its client takes nothing for ADMIN_ANSWER_MS or leaves 1 MiB unread.
 *
 * One place is kept free, so that slow clients block no others. When only that one is left,
 * the connection ends whose client has been silent longest: for ADMIN_SILENT_MS in the
 * middle of its request, or ADMIN_STALLED_MS in the middle of the response. A client that
 * has closed its end in the middle of its request goes at once, which libmicrohttpd does
 * not always notice. If there is none of these, others wait in the listen backlog.
 *
 * Each turn of the loop serves a connection at most once, so gossip never waits for more
 * than one read or write of each. */
#pragma once

#include <uv.h>

#include "base/addr.h"
#include "base/error.h"
#include "conf/conf.h"
#include "node/core/node.h"
#include "node/http/linger_uv.h"
#include "node/http/microhttpd_posix.h"
#include "node/http/resource.h"

enum {
    ADMIN_CONNECTIONS_MAX = 48,
    ADMIN_STREAMS_MAX = 16, /* event streams */
    ADMIN_BODY_BYTES = 64 * 1024,
    ADMIN_READ_MS = 10000,
    ADMIN_ANSWER_MS = 60000,
    /* When places are few: */
    ADMIN_SILENT_MS = 100, /* in the middle of a request */
    ADMIN_STALLED_MS = 250, /* in the middle of a response */
    ADMIN_PING_MS = 5000, /* between signs of life on an event stream */
};

struct admin_call;

struct admin_http {
    uv_loop_t *loop;
    struct node *node; /* NULL until it runs: probes are answered before */
    void (*on_turn)(void *owner); /* the node has new events */
    void (*on_failed)(void *owner, const char *why); /* the server is off */
    void *owner;
    char token[CONF_TOKEN_BYTES]; /* "" = none is accepted */
    double start_s; /* since 1970 */

    struct addr bound;
    int listener;
    uv_poll_t first; /* waits for the first connection */

    /* Since the first connection. */
    struct microhttpd mhd;
    struct MHD_Daemon *daemon; /* NULL before */
    struct admin_call *calls; /* all connections */
    size_t calls_count;
    size_t streams_count;
    struct admin_linger linger;
    uv_poll_t poll;
    uv_timer_t again; /* libmicrohttpd has more to do */
    uv_timer_t sweep; /* checks the time limits */
};

/* Listens at `at`. The caller sets the callbacks, `owner` and `token`. */
int admin_http_init(
        struct admin_http *self, uv_loop_t *loop, const struct addr *at, struct error *err);

/* Performs an action of one of the node's clients; no effect if it is another's. */
void admin_http_perform(struct admin_http *self, const struct local_action *action);

/* Sends answers that are ready. The last act of a node that has left. */
void admin_http_flush(struct admin_http *self);

/* Closes all connections; the node must still exist. May be called twice, and without
 * init for a zeroed struct. */
void admin_http_close(struct admin_http *self);
