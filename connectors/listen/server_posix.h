/* The HTTP server of `weft send --listen`: base/http/http_posix.h, driven by the command's loop.
 *
 * A request that is refused is still read to its end, and its body is discarded. Answering earlier would
 * close the connection, and a client that is still sending would see a reset instead of the answer. Only
 * a client that has sent `Expect: 100-continue` is refused at once. A request that does not arrive
 * in time is answered at its deadline, with a lingering close.
 *
 * Bounds. The first SERVER_SMALL_BYTES of each body are always accepted, so that large and slow uploads
 * cannot block ordinary requests. All other bytes share SERVER_SHARED_BYTES until their requests are
 * answered. When all connections are in use, further clients wait in the listen backlog, and the server
 * makes room for them: it closes each connection after its answer, and evicts clients that have
 * hung up or are silent. */
#pragma once

#include "base/http/http_posix.h"
#include "base/trust_posix.h"
#include "conf/conf.h"
#include "connectors/listen/intake_posix.h"
#include "connectors/listen/refusals.h"

enum {
    SERVER_CONNECTIONS_MAX = 512,
    SERVER_BODY_BYTES = 16 << 20,
    SERVER_SMALL_BYTES = 64 << 10,
    SERVER_SHARED_BYTES = 64 << 20,
    /* A client can be evicted after it has been silent for this long. A program that opens many
     * connections at once can need seconds until it uses them. */
    SERVER_SILENT_MS = 5000,
    /* After an early answer, the rest of the request is read and discarded for this long. */
    SERVER_LINGER_MS = 30000,
    /* An incomplete header is noticed within this time, and its timeout begins then. */
    SERVER_SWEEP_MS = 250,
};

struct server {
    /* The owner sets these four fields, and `intake.options`, before server_init. */
    char token[CONF_TOKEN_BYTES]; /* If it is empty, `trust` decides. */
    struct trust trust;
    uint64_t timeout_ms;
    bool is_stopping; /* Once the owner has set this, new requests are refused. */

    struct intake intake;
    struct http_server http; /* The owner adds the connections, and evicts some to make room. */
    size_t requests_count; /* The requests that have begun, and whose answers are not sent yet. */
    size_t shared_bytes;
    uint64_t sweep_ms; /* When to look for incomplete headers, or UINT64_MAX. */
    struct refusals refusals;
};

/* Returns a descriptor that becomes readable when server_advance has work, or ERR_IO. */
int server_init(struct server *s, struct error *err);

/* No request may be left. */
void server_close(struct server *s);

/* Does all that is possible without waiting, and returns the time of the next call. */
uint64_t server_advance(struct server *s, uint64_t now_ms);
