/* The calls of a peer that may wait, as resumable steps:
 *
 *     rc = peer_calls_begin(h, &call);
 *     while (rc == PEER_CALL_SLEEPS) {
 *         sleep without the lock;
 *         rc = peer_calls_resume(h, &call);
 *     }
 *
 * A sleep ends at `outcome.retry_ms`, or with a call of `outcome.wake`. Unless the
 * call is queued, it also ends when a socket is ready or peer_handle_changes rises. Each step
 * serves all sockets, which is why every call that waits also receives. */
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
    PEER_CALL_RECEIVE, /* peer_handle_begin_receive must precede it. */
};

/* The caller sets the first group of fields, `wake` and `sleeper`, and zeroes the others. */
struct peer_call {
    enum peer_call_kind kind;
    uintptr_t thread;
    int timeout_ms; /* A negative value means no timeout. */
    size_t wanted; /* LIST waits for this many peers. */
    struct peer_send *sends;
    size_t sends_count;
    struct weft_message *message;

    struct peer_outcome outcome;
    /* Each send of this call is waiting for an earlier send, so the call need not poll. */
    bool is_queued;

    uint64_t deadline_ms;
    uint64_t last_number; /* FLUSH waits for the streams up to this number. */
    uint64_t earlier_receives;
    uint64_t blocked_ms; /* When this call first had to wait, or 0. */
};

/* These return PEER_CALL_SLEEPS, or the call's result with its reason in the outcome. */
int peer_calls_begin(struct peer_handle *h, struct peer_call *call);
int peer_calls_resume(struct peer_handle *h, struct peer_call *call);

/* Serves the sockets of `h` while its thread is blocked in `call` on another handle, and lends
 * credit to its senders on a timer (peer_flow.h). Without this, two peers could deadlock, each
 * blocked on a stage that the other is not reading. Call this every PEER_VISIT_MS. The messages
 * that the program holds stay valid. */
void peer_calls_visit(struct peer_handle *h, const struct peer_call *call);
