/* Deadlock avoidance for blocked calls. A thread cannot receive while it is blocked in a call.
 *
 * A cycle of peers deadlocks under back-pressure if all their programs send before they receive.
 * There are four remedies. None is applied while the wait could still be ordinary back-pressure:
 *
 *  - A send ignores its receiver's pacing limit if other senders are waiting for the calling thread
 *    to receive.
 *  - A *loan* grants a sender credit for messages that the program has not read yet. Senders that
 *    are paused for barrier alignment get no loans.
 *  - An *overdraft* lets a send exceed its buffer limit. This is needed if the receiver has paused
 *    this handle to align barriers, and the missing barrier cannot be sent until this program
 *    continues. A loan cannot resolve that, because the send itself has to return.
 *  - If none of these is possible and no data moves, the call gives up with WEFT_AGAIN.
 *
 * _peers/flow.py is the counterpart in Python. Times are monotonic milliseconds. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct peer_wait {
    bool is_send;
    bool is_flush;
    bool may_sleep; /* The call's timeout is not 0. */
    bool has_receiver; /* Another thread receives while this thread sends. */
    bool has_options;
    bool is_working; /* The latest receive returned a record, so a send may be forwarding it. */
    bool holds_sender; /* A sender that is not paused is waiting for this thread to receive. */
    bool awaits_sender; /* The call sends to a peer that also sends to this handle. */
    bool is_mutual; /* The call sends to a peer whose queue in this handle's inbox is full. */

    uint64_t blocked_ms; /* When a call first had to wait since the program last received. */
    /* The later of `blocked_ms` and the time at which all senders last got a loan. */
    uint64_t lent_ms;
    /* When this call last saw progress: bytes written to the node, or consumed by the program. */
    uint64_t moved_ms;
    /* Like `moved_ms`, but for any call of the handle, and never earlier than `blocked_ms`. */
    uint64_t stalled_ms;

    int64_t surplus_bytes; /* The bytes that the program has sent, minus those it has consumed. */
    int64_t burst_bytes; /* The growth of the surplus since the program last began to receive. */
    uint64_t backlog_bytes; /* The size of the messages that the program has not read yet. */
    /* The memory used by queued messages, excluding those read by peer_calls_visit(). */
    uint64_t queued_bytes;

    /* The other fields are set only with WEFT_PEERS_ALIGN. */
    uint64_t unsent_bytes;
    /* `awaits_sender` is set, and the program has sent that peer more barriers than the number of
     * times it has resumed that peer. The peer may therefore have paused this handle. */
    bool has_open_barrier;
    bool has_event; /* A barrier or notice is in a queue that is not paused. */
    bool has_full_queue; /* A queue that is not paused is full. */
    bool holds_paused; /* A paused queue is full. */
    bool are_all_paused; /* All other peers in the list are paused. */
};

/* Each time is UINT64_MAX if the remedy does not apply. */
struct peer_plan {
    uint64_t loan_ms;
    /* When to lend to a sender whose queue is full while this handle's own stream to that peer is
     * also backed up. */
    uint64_t mutual_loan_ms;
    uint64_t overdraft_ms;
    uint64_t give_up_ms;
    bool ignores_pace;
    const char *advice; /* The prefix of the error message if the call gives up or times out. */
};

struct peer_plan peer_flow_plan(const struct peer_wait *wait);

/* Returns when the next loan is due for a handle whose thread is blocked on another handle. */
uint64_t peer_flow_visit_loan_ms(uint64_t blocked_ms, uint64_t lent_ms, bool is_forwarding);
