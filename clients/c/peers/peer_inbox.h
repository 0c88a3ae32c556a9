/* The receiving side of a handle: a queue of the messages that the program has not read, and the
 * state machine that fills it from the frames of the handle's sink.
 *
 *   ATTACHING ──PEERS──► ATTACHED
 *       └── STATE 2 ─────────┴── FAIL, the node's end ──► FAILED
 *
 * The queue has a chunk for each DATA frame and each notice. The caller stops reading from the node
 * while the queue is full, so it exceeds its limit by at most one read or one large record.
 *
 * This core has no socket or clock. It fails if it runs out of memory. */
#pragma once

#include "base/error.h"
#include "clients/c/weft.h"
#include "base/frames/frame.h"
#include "shuffle/wire/wire.h"

enum {
    PEER_INBOX_BYTES = 64 << 20,
    PEER_INBOX_STUCK_MS = 10000,
    PEER_INBOX_SPARES = 8,
};

struct peer_chunk {
    struct peer_chunk *next;
    /* WEFT_MESSAGE_RECORD if `data` is the payload of a DATA frame. Otherwise it is a reason. */
    enum weft_message_kind kind;
    struct shuffle_wire_sender sender;
    size_t at; /* The offset of the next unread record. */
    size_t size;
    size_t capacity;
    uint8_t data[];
};

enum peer_inbox_state {
    PEER_INBOX_ATTACHING,
    PEER_INBOX_ATTACHED,
    PEER_INBOX_FAILED,
};

/* An inbox that is initialized with zeros is empty and attaching. */
struct peer_inbox {
    enum peer_inbox_state state;
    uint8_t reason_code; /* The latest enum shuffle_reason_code. */
    struct error reason; /* Why the sink is waiting or has failed. It may be empty until then. */
    uint64_t self;
    uint64_t *peers; /* The nodes in the latest PEERS. */
    size_t peers_count;
    struct shuffle_wire_sender sender;
    uint64_t received_records; /* The totals that GRANT acknowledges. */
    uint64_t received_bytes;

    struct peer_chunk *first;
    struct peer_chunk *last;
    size_t queued_bytes;
    struct peer_chunk *lent; /* Chunks that have been read, and that messages still point into. */
    /* Chunks are reused, because malloc would return their pages to the system every time. */
    struct peer_chunk *spares[PEER_INBOX_SPARES];
    size_t next_spare;
};

void peer_inbox_close(struct peer_inbox *in);

/* Fails the inbox, unless it has failed already. Its messages can still be read. */
void peer_inbox_fail(struct peer_inbox *in, const char *reason);

/* These handle a frame from the node, and the end of the connection. */
void peer_inbox_on_frame(struct peer_inbox *in, const struct frame *frame);
void peer_inbox_on_disconnect(struct peer_inbox *in);

/* These two receive a DATA frame without copying it. The first returns a chunk for the payload, or
 * NULL. The caller fills the chunk and passes it to the second, or frees it. */
struct peer_chunk *peer_inbox_new_chunk(struct peer_inbox *in, size_t size);
void peer_inbox_push_data(struct peer_inbox *in, struct peer_chunk *chunk);

/* Queues a message of the kind LOST or RESET. */
void peer_inbox_push_notice(
        struct peer_inbox *in, enum weft_message_kind kind, uint64_t node, struct bytes reason);

/* Removes the next message, or returns false. Messages are valid until peer_inbox_release. */
bool peer_inbox_pop(struct peer_inbox *in, struct weft_message *message);
void peer_inbox_release(struct peer_inbox *in);

static inline bool peer_inbox_is_full(const struct peer_inbox *in)
{
    return in->queued_bytes >= PEER_INBOX_BYTES;
}

/* Deadlock detection for one waiting call, which initializes this struct with zeros. Peers that
 * only send would otherwise wait for each other forever once their inboxes are full. */
struct peer_stall {
    uint64_t until_ms;
    uint64_t progress;
};

/* Returns the time at which the call gives up, or UINT64_MAX. `sent_bytes` counts everything that
 * the handle has written to its sources. */
uint64_t peer_inbox_stall_deadline_ms(const struct peer_inbox *in, struct peer_stall *stall,
        uint64_t now_ms, uint64_t sent_bytes);
