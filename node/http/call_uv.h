/* Internal interface of the HTTP server. http_uv.c manages the connections and the event loop,
 * and request_uv.c handles the requests. */
#pragma once

#include "node/http/answer.h"
#include "node/http/http_uv.h"

/* An HTTP connection and the single request that it carries. */
struct admin_call {
    struct admin_call *next;
    struct admin_http *self;
    struct MHD_Connection *connection;
    /* The requested resource, or NULL until the request has been accepted. */
    const struct admin_resource *resource;
    uint64_t deadline_ms;
    uint64_t progress_ms; /* When the client last sent or accepted data. */
    bool has_unread_body; /* The client has yet to send the rest of the request. */
    bool is_answering;
    bool is_suspended;
    bool is_too_large; /* The request body exceeds ADMIN_BODY_BYTES. */
    uint8_t *body;
    size_t body_bytes;
    struct admin_answer answer;
};

/* The request handler for libmicrohttpd. It is called with the request's headers, with each part
 * of its body, at the end of the request, and when a suspended connection is resumed. */
enum MHD_Result admin_request(void *owner, struct MHD_Connection *connection, const char *path,
        const char *method, const char *version, const char *data, size_t *data_bytes,
        void **context);
