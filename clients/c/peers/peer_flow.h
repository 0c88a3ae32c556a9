/* Deadlock avoidance: what a blocked call does, given that its program cannot receive until the
 * call returns.
 *
 * A cycle of peers deadlocks under back-pressure if all their programs send before they receive.
 * There are four remedies. None is applied while the wait could still be ordinary back-pressure:
 *
 *  - A send ignores its receiver's pacing limit if other senders are waiting for the calling thread
 *    to receive.
 *  - A *loan* gives a sender credit for messages that the program has not taken yet. A paused
 *    sender gets none.
 *  - An *overdraft* lets a send exceed its buffer. The receiver may have paused this handle while
 *    it waits for a barrier that cannot be sent until this program continues. A loan does not help
 *    then, so the send has to return.
 *  - If none of these is possible and nothing moves, the call gives up with WEFT_AGAIN.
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
    bool is_working; /* The latest receive has returned a record, which a send may be forwarding. */
    bool holds_sender; /* A sender that is not paused is waiting for this thread to receive. */
    bool awaits_sender; /* The call sends to a peer that also sends to this handle. */
    bool is_mutual; /* This handle's queue of messages from such a peer is full. */

    uint64_t blocked_ms; /* When a call first had to wait since the program last received. */
    /* The later of `blocked_ms` and the time at which all senders last got a loan. */
    uint64_t lent_ms;
    uint64_t moved_ms; /* When this call last saw that bytes were written or taken. */
    /* Like `moved_ms`, but for any call of the handle, and never earlier than `blocked_ms`. */
    uint64_t stalled_ms;

    int64_t surplus_bytes; /* How much more the program has sent than it has taken. */
    int64_t burst_bytes; /* The growth of the surplus since the program last began to receive. */
    uint64_t backlog_bytes; /* The size of the messages that the program has not taken. */
    /* The memory used by queued messages, excluding those read by peer_calls_visit(). */
    uint64_t queued_bytes;

    /* The other fields are set only with WEFT_PEERS_ALIGN. */
    uint64_t unsent_bytes;
    /* The call waits for a peer that also sends to this handle. The program has sent that peer more
     * barriers than it has made calls of peer_handle_resume for it. */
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

/* Returns the time of the next loan for a handle whose thread sleeps in another handle's call. */
uint64_t peer_flow_visit_loan_ms(uint64_t blocked_ms, uint64_t lent_ms, bool is_forwarding);
