/* Streaming response body: converts the node's answer into the body of an HTTP response.
 *
 * The node gets a CALL, as from a client of the local socket, and the body is read from its
 * RESULTs. Limits and the memory for unread answers are those of node/local/local.h.
 *
 * A body of ADMIN_COMPRESS_MIN_BYTES or more can be compressed with gzip (RFC 1952) as the client
 * reads it, in 90 KiB of memory regardless of its size. A window of 8 KiB holds many rows of JSON,
 * and a larger window saves little. Each read compresses input until there is output. That usually
 * takes about 50 KiB of input, and 2 MiB in the worst case of a single repeated letter. */
#pragma once

#include "api/request.h"
#include "node/core/node.h"

#define ADMIN_NO_CLIENT UINT32_MAX

enum {
    ADMIN_COMPRESS_MIN_BYTES = 4096,
};

struct admin_answer {
    struct node *node;
    uint32_t client; /* The client's number in the node, or ADMIN_NO_CLIENT. */
    bool is_stream; /* Each RESULT is sent as a server-sent event. */
    bool is_cut_off; /* The node disconnected the client before the answer was complete. */

    bool is_last; /* The latest RESULT is the final one. */
    unsigned exit_code;
    size_t left_bytes; /* The unread bytes of the latest RESULT's text. */
    const char *separator; /* Text to send before or after a RESULT's text, or NULL. */
    struct admin_gzip *gzip; /* NULL if the body is not compressed. */
};

/* Sends the request to the node. Returns false if the node has no room for another client. */
bool admin_answer_request(struct admin_answer *answer, struct node *node, uint64_t now_ms,
        const struct request *request);

/* Reads the header of the next RESULT, and sets `exit_code`. Returns false if none has arrived. */
bool admin_answer_next(struct admin_answer *answer);

/* Returns true if the client accepts gzip. `accept` is its Accept-Encoding header, or NULL. */
bool admin_gzip_is_accepted(const char *accept);

/* Enables compression if the body is large enough. Call it after the first successful
 * admin_answer_next, and before the first admin_answer_read. */
void admin_answer_compress(struct admin_answer *answer);

/* Reads the available part of the body. Returns 0 if nothing is available yet, or at the end. */
size_t admin_answer_read(struct admin_answer *answer, char *out, size_t size);
bool admin_answer_is_complete(const struct admin_answer *answer);

/* Disconnects from the node, if still connected, and frees the compressor. */
void admin_answer_close(struct admin_answer *answer, uint64_t now_ms);
