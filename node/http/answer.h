/* Streaming response body: converts the node's answer into the body of an HTTP response.
 *
 * The node gets a CALL, as from a client of the local socket, and the body is read from its
 * RESULTs. Limits and the memory for unread answers are those of node/local/local.h.
 *
 * A body of ADMIN_COMPRESS_MIN_BYTES or more can be compressed. Each read compresses input until there
 * is output. That usually takes about 50 KiB of input, and 2 MiB in the worst case of a single
 * repeated letter. */
#pragma once

#include "clients/protocol/request.h"
#include "node/core/node.h"
#include "node/http/gzip.h"

#define ADMIN_NO_CLIENT UINT32_MAX

enum {
    ADMIN_COMPRESS_MIN_BYTES = 4096,
};

struct admin_answer {
    struct node *node;
    uint32_t client; /* the client's number in the node, or ADMIN_NO_CLIENT */
    bool is_stream; /* each RESULT is an event */
    bool is_cut_off; /* the node closed the client before the answer was complete */

    bool has_result; /* the latest RESULT's head was read */
    bool is_last; /* the latest RESULT is the final one */
    unsigned exit_code;
    size_t left_bytes; /* unread text of the latest RESULT */
    const char *separator; /* separator text that remains to be sent, or NULL */
    struct admin_gzip *gzip; /* NULL: the body is not compressed */
};

/* Sends the request. False if the node has no room for a client. */
bool admin_answer_request(struct admin_answer *answer, struct node *node, uint64_t now_ms,
        const struct request *request);

/* Reads the head of the next RESULT, with `exit_code`. False if there is none yet. */
bool admin_answer_next(struct admin_answer *answer);

/* Compresses the body if it is large enough. Call it after the first head, and before the
 * first read. */
void admin_answer_compress(struct admin_answer *answer);

/* Reads the available part of the body. Returns 0 if nothing is available yet, or at the end. */
size_t admin_answer_read(struct admin_answer *answer, char *out, size_t size);
bool admin_answer_is_complete(const struct admin_answer *answer);

/* Ends the node's client, if there is one. */
void admin_answer_close(struct admin_answer *answer, uint64_t now_ms);
