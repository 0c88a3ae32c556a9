/* The blocking calls of a peer, implemented as resumable steps:
 *
 *     rc = peer_calls_begin(h, &call);
 *     while (rc == PEER_CALL_SLEEPS) {
 *         sleep without the lock;
 *         rc = peer_calls_resume(h, &call);
 *     }
 *
 * The caller sleeps until `outcome.retry_ms`, or until `outcome.wake` is called. Unless `is_queued`
 * is set, it must also wake up when a socket is ready or peer_handle_changes() increases. Each step
 * serves all sockets, so messages keep entering the inbox while any call is blocked. */
#pragma once

#include "clients/c/peers/peer_handle.h"

enum {
    PEER_CALL_SLEEPS = WEFT_AGAIN + 1,
    PEER_VISIT_MS = 100,
};

enum peer_call_kind {
    PEER_CALL_LIST,
    PEER_CALL_SEND,
    PEER_CALL_FLUSH,
    PEER_CALL_RECEIVE, /* Call peer_handle_begin_receive() first. */
};

/* The caller sets the fields up to `message`, as well as `outcome.wake` and `outcome.sleeper`. All
 * other fields must be zero. */
struct peer_call {
    enum peer_call_kind kind;
    uintptr_t thread;
    int timeout_ms; /* A negative value means no timeout. */
    size_t wanted; /* LIST waits for this many peers. */
    struct peer_send *sends;
    size_t sends_count;
    struct weft_message *message;

    struct peer_outcome outcome;
    /* Each pending send of this call is queued behind another send, so the call need not poll. */
    bool is_queued;

    uint64_t deadline_ms;
    uint64_t last_number; /* FLUSH waits for sources whose `number` is at most this. */
    uint64_t earlier_receives;
    uint64_t blocked_ms; /* When this call first had to wait, or 0. */
};

/* These return PEER_CALL_SLEEPS or the call's result. `outcome.reason` explains a failure. */
int peer_calls_begin(struct peer_handle *h, struct peer_call *call);
int peer_calls_resume(struct peer_handle *h, struct peer_call *call);

/* Like peer_calls_resume, for a caller that has already called peer_handle_advance. */
int peer_calls_retry(struct peer_handle *h, struct peer_call *call);

/* Ends a sleeping call as if it had timed out. Another call may have performed its sends. */
void peer_calls_cancel(struct peer_handle *h, struct peer_call *call);

/* Lets the inbox of `h` take what the senders' existing credit allows, while its thread is blocked
 * on another handle. Returns false if the node has no such credit. */
bool peer_calls_fill_inbox(struct peer_handle *h);

/* Serves the sockets of `h` while its thread is blocked in `call` on another handle. It also grants
 * periodic loans, which are credit for unread messages (peer_flow.h). Without this, two peers could
 * deadlock, each sending on a stage that the other is not reading. Call this every PEER_VISIT_MS.
 * Messages already returned to the program stay valid. */
void peer_calls_visit(struct peer_handle *h, const struct peer_call *call);
