/* Internal interface of the HTTP server. http_uv.c manages the connections and the event loop,
 * and request_uv.c handles the requests. */
#pragma once

#include "node/http/answer.h"
#include "node/http/http_uv.h"

/* An HTTP connection and the single request that it carries. */
struct admin_call {
    struct http_connection http;
    struct admin_http *self;
    /* The requested resource, or NULL until the request has been accepted. */
    const struct admin_resource *resource;
    char methods[ADMIN_METHODS_BYTES]; /* The methods that the path allows. */
    bool is_answering;
    bool is_too_large; /* The request body exceeds ADMIN_BODY_BYTES. */
    uint8_t *body;
    size_t body_bytes;
    struct admin_answer answer;
};

/* The handlers of a request (base/http/http_posix.h). */
enum MHD_Result admin_call_begin(struct http_connection *c, const char *path, const char *method);
void admin_call_add_body(struct http_connection *c, struct bytes part);
enum MHD_Result admin_call_end(struct http_connection *c, const char *path);
