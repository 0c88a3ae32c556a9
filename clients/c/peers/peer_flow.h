/* Deadlock avoidance for blocked calls.
 *
 * A thread cannot receive while it is blocked in a call, so a cycle of peers can deadlock if they
 * all send before they receive. Four remedies apply to waits that are not ordinary back-pressure:
 *
 *  - A send may ignore its pacing limit (peer_pace.h) if this handle's own unread messages are
 *    blocking other peers. A program that stays blocked also *releases* its senders from its pace.
 *  - A *loan* unblocks a sender by giving it credit for messages that the program has not read yet.
 *    A sender gets no loan while it is paused for barrier alignment.
 *  - An *overdraft* lets a send exceed its buffer limit. Suppose that the destination has paused
 *    this stream to align barriers. The barrier that it lacks may never be sent unless this program
 *    continues. A loan would not help, because the blocked send itself has to return.
 *  - If none of these is possible and no data moves, the call gives up with WEFT_AGAIN. It keeps
 *    waiting if the handle has a *separate receiver*: another thread or task has made the latest
 *    receive, and has not ended. peer_calls.c postpones the plan's time to give up in that case.
 *
 * A blocked call grants loans until the inbox contains 64 MiB, by any of these rules:
 *
 *  - A list or flush call lends freely after 10 ms. So does a send if the program has sent 1 MiB
 *    since it last received, or if the streams to and from the borrower are both backed up.
 *  - A send lends at once while the inbox contains less than the program's *surplus*, which is the
 *    bytes that it has sent minus those it has consumed.
 *  - A handle without options lends freely after a second without progress.
 *  - Any call lends 1 MiB to each sender every second. A *relay* (a program that forwards records)
 *    normally lends no faster than that, so it slows down its own senders.
 *
 * The first two rules apply a second later if another thread receives.
 *
 * A blocked call also lends on the other handles that its thread or task was the last to read, at
 * 1 MiB per sender per second. If the call forwards such a handle's records, these loans begin
 * after ten seconds. Otherwise they begin after one second, plus one for each MiB that a sender was
 * lent and that is still unread. Unread loans never extend this delay beyond ten seconds or half of
 * the call's timeout. Once the other inbox is full, the call keeps waiting, and `weft stages` and
 * the log report the peer. Later calls on the full handle may accept another 64 MiB.
 *
 * After a loan, the sender waits until the program has read the backlog. If the handle has no
 * options, or the call was blocked on another handle, the senders instead continue at half of the
 * program's reading rate. docs/internals/local.md lists the times after which a call gives up.
 *
 * This policy is complete, although it does not suit every program. A relay sees the same events
 * when its worker has paused as when it is part of a deadlocked batch, so no local rule can serve
 * both. Exact detection would have to know the waits on the program's own queues, locks and event
 * loops, which Weft cannot see. Other programs need one of the manual's safe shapes.
 *
 * Times are monotonic milliseconds. */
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
    bool holds_sender; /* An unpaused sender is blocked until this thread reads its messages. */
    bool awaits_sender; /* The call sends to a peer that also sends to this handle. */
    bool is_mutual; /* The call sends to a peer whose queue in this handle's inbox is full. */

    uint64_t blocked_ms; /* The first time that a call blocked after the program's last receive. */
    /* When loans were last granted to all senders, or `blocked_ms` if that is later. */
    uint64_t lent_ms;
    /* When this call last saw progress: bytes written to the node, or consumed by the program. */
    uint64_t moved_ms;
    /* When any call of the handle last saw progress, or `blocked_ms` if that is later. */
    uint64_t stalled_ms;

    int64_t surplus_bytes; /* The bytes that the program has sent, minus those it has consumed. */
    int64_t burst_bytes; /* The growth of the surplus since the program last began to receive. */
    uint64_t backlog_bytes; /* The size of the messages that the program has not read yet. */
    /* The memory used by queued messages, excluding what peer_calls_visit() has queued. */
    uint64_t queued_bytes;

    /* The remaining fields are set only with WEFT_PEERS_ALIGN. */
    uint64_t unsent_bytes;
    /* The destination may have paused this stream to align barriers. This is assumed if
     * `awaits_sender` is set and the source's `open_barriers` is above 0 (peer_sources.h). */
    bool has_open_barrier;
    bool has_event; /* A barrier or notice is in a queue that is not paused. */
    bool has_full_queue; /* A queue that is not paused is full. */
    bool holds_paused; /* A paused queue is full. */
    bool are_all_paused; /* All other peers in the list are paused. */
};

/* When to apply each remedy. UINT64_MAX means never. */
struct peer_plan {
    uint64_t loan_ms;
    /* When to grant a loan to a peer if the streams to and from that peer are both backed up. */
    uint64_t mutual_loan_ms;
    uint64_t overdraft_ms;
    uint64_t give_up_ms;
    bool may_release;
    bool ignores_pace;
    const char *advice; /* The prefix of the error message if the call gives up or times out. */
};

struct peer_plan peer_flow_plan(const struct peer_wait *wait);

/* Returns how many of its first loans a wait on another handle postpones, because `debt_bytes` of
 * earlier loans are still unread. The first loan is not postponed beyond `spare_ms` of waiting.
 *
 * A wait that ends by itself in that time lends nothing, so loans do not add up. A longer wait may
 * be a deadlock. It therefore *promises* the postponed loans, and later waits grant them at once,
 * unless the sender has had that much credit in the meantime. */
uint64_t peer_flow_postponed_loans(uint64_t debt_bytes, uint64_t spare_ms);

/* Returns when the next loan is due for a handle whose thread is blocked on another handle. */
uint64_t peer_flow_visit_loan_ms(
        uint64_t blocked_ms, uint64_t lent_ms, bool is_forwarding, uint64_t postponed);
