/* Client side of the local socket: sends and receives frames.
 *
 * These functions do not block, except client_answer and client_answer_whole. The
 * caller waits with poll and calls them when there is something to do:
 *
 *     client_put(&c, tag, head, body);       queue a frame
 *     client_flush(&c);                      send what the socket accepts
 *     client_fill(&c, err);                  receive what is there
 *     while (client_next(&c, &frame)) ...    frames, parsed in place
 *
 * The send queue grows without bound: the caller stops when `client_queued` is
 * large enough. The receive buffer grows to the largest frame, at most `frame_max`.
 * If there is no memory for either, nothing more is sent, and client_fill and
 * client_next fail.
 *
 * Both ends request socket buffers of CLIENT_SOCKET_BYTES, limited by
 * net.core.wmem_max, so that each write and wake-up moves more. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "base/frames/frame.h"
#include "base/writer.h"
#include "clients/protocol/request.h"

enum {
    CLIENT_READ_BYTES = 128 << 10, /* per read */
    CLIENT_SOCKET_BYTES = 512 << 10,
    CLIENT_TIMED_OUT = 1, /* deadline passed */
    CLIENT_OUTPUT_CLOSED = 2, /* the reader of `out_fd` has closed it */
    CLIENT_BUSY = 3, /* the node's queue of new connections is full */
};

#define CLIENT_NO_MEMORY "out of memory"

/* The data is from start to end. */
struct client_buffer {
    uint8_t *data;
    size_t start;
    size_t end;
    size_t capacity;
};

struct client {
    int fd;
    int out_fd; /* an output that is watched for closure while waiting; -1 = none */
    bool ended; /* the node has closed the connection; received data is still valid */
    bool is_cut_off; /* the node has closed its receiving end */
    bool lacks_memory; /* a frame was lost because an allocation failed */
    size_t frame_max; /* the largest length field that the node may send */
    struct client_buffer in; /* received data */
    struct client_buffer out; /* queued output */
    uint32_t calls; /* id of the latest CALL */
    struct client_buffer whole; /* an answer joined from several frames */
};

/* Connects to the node at `path`. ERR_NOT_FOUND: no node answers there. ERR_DENIED:
 * no permission. CLIENT_BUSY: the node exists but accepts no connection now; try again. */
int client_connect(struct client *c, const char *path, struct error *err);

/* Uses a connected socket, which client_close closes. */
void client_adopt(struct client *c, int fd);

/* Hands the socket over to the caller. Nothing may have been sent or received on it. */
int client_release(struct client *c);

/* Enlarges the socket's send buffer. */
void client_enlarge_send_buffer(int fd);

void client_close(struct client *c);

/* Queues a frame whose payload is `head` followed by `body`. */
void client_put(struct client *c, uint8_t tag, struct bytes head, struct bytes body);

/* Queues a frame whose payload is in a writer, which must not have failed. */
void client_put_payload(struct client *c, uint8_t tag, const struct writer *payload);

/* Returns room for `size` bytes at the end of the send queue, for callers that build frames
 * themselves, or NULL if there is no memory. The room is valid until the next call.
 * client_packed adds the bytes written there to the queue. */
uint8_t *client_room(struct client *c, size_t size);
void client_packed(struct client *c, size_t size);

size_t client_queued(const struct client *c);

/* Sends what the socket accepts now. If the node has closed its receiving end, output is
 * discarded from then on; received data can still be read. */
void client_flush(struct client *c);

/* Receives once, without waiting. */
int client_fill(struct client *c, struct error *err);

/* Parses the next frame. Returns 1, 0 if no complete frame has arrived, or ERR_INVALID if the
 * data is not a frame. The frame is borrowed until the next client_fill, and at least one byte
 * of the buffer follows it. */
int client_next(struct client *c, struct frame *frame, struct error *err);

/* Monotonic time in milliseconds. */
uint64_t client_now_ms(void);

/* Milliseconds until `deadline_ms`, for poll; -1 for UINT64_MAX, which means no
 * deadline. */
int client_left_ms(uint64_t deadline_ms);

/* An answer to a CALL. `json` is borrowed until the next answer. */
struct client_answer {
    uint8_t exit;
    bool last; /* no more answers follow */
    struct bytes json;
};

/* Queues a CALL with a new id. */
void client_call(struct client *c, const struct request *request);
void client_call_json(struct client *c, struct bytes json);

/* Waits for the next answer to the latest CALL: 0, CLIENT_TIMED_OUT, CLIENT_OUTPUT_CLOSED,
 * or ERR_IO if the node closed the connection first. */
int client_answer(
        struct client *c, uint64_t deadline_ms, struct client_answer *answer, struct error *err);

/* Waits for a complete answer, which a node sends in several frames if it is long.
 * `json` is borrowed until the client is closed. Returns the same as client_answer;
 * after CLIENT_TIMED_OUT it can be called again. */
int client_answer_whole(
        struct client *c, uint64_t deadline_ms, struct client_answer *answer, struct error *err);
