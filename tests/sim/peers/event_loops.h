/* Programs with an event loop, on the library's real cores. Each has one receiving task, and
 * several tasks that send records and barriers to random peers, and flush. A pending call is
 * repeated only after its task was woken, and may be cancelled at any time. The programs check
 * these invariants:
 *
 *   - A message arrives only if its call has reported it as sent, and at most once.
 *   - Messages arrive in the order in which their calls began, except that overtaking records may
 *     pass each other.
 *   - A message that never arrives makes its task's next flush fail, unless a program has crashed.
 *     Without faults, no flush fails.
 *   - A large record arrives intact. If it was lent, it is released exactly once (loans.h), and at
 *     the latest by a successful flush or the close. */
#pragma once

#include "clients/c/peers/peer_tasks.h"
#include "tests/sim/peers/library.h"
#include "tests/sim/peers/loans.h"

enum {
    LOOP_NODES = 3,
    LOOP_SENDERS = 6,
    LOOP_CALLS_MAX = 1 << 17, /* A node stops sending after so many calls. */
};

enum loop_fate {
    LOOP_UNSENT,
    LOOP_SENT,
    LOOP_FLUSHED, /* A successful flush has covered it, so it must arrive. */
    LOOP_EXCUSED, /* Its task was told of a loss, or a program has crashed. */
};

/* One call that sends. Its index is in its messages. */
struct loop_call {
    uint8_t sender;
    bool may_overtake;
    enum loop_fate fates[LOOP_NODES + 1];
    bool has_arrived[LOOP_NODES + 1];
};

struct loop_task {
    struct peer_task core;
    struct peer_call request;
    struct peer_send sends[LOOP_NODES];
    uint64_t numbers[3]; /* Those of a barrier. The first is the index of the call. */
    uint64_t flushed_calls; /* The index of the first call after the task's latest flush. */
    uint64_t earlier_loans; /* The number of records that were lent before the call began. */
    bool is_finished;
};

struct event_loop {
    struct library *library;
    struct loans loans;
    struct peer_tasks tasks;
    struct loop_task receiver;
    struct loop_task senders[LOOP_SENDERS];
    struct weft_message message;
    uint64_t busy_until_us; /* The receiving task makes no call before this time. */
    struct loop_call *calls;
    uint64_t calls_count;
    /* For each sending node, the highest index that has arrived, and that of an ordered call. */
    uint64_t latest[LOOP_NODES + 1];
    uint64_t latest_ordered[LOOP_NODES + 1];
};

struct event_loops {
    struct world *w;
    library_open_function *open;
    unsigned options;
    bool has_faults;
    bool is_ending; /* The senders flush once more, and nothing is cancelled. */
    struct event_loop loops[LOOP_NODES + 1];
    uint64_t arrivals;
    uint64_t overtakings;
    uint64_t failed_flushes;
    uint64_t cancellations[PEER_CALL_RECEIVE + 1];
    uint64_t woken_cancellations;
    uint64_t loans;
    uint64_t loans_at_crashes; /* The records that were still lent when their program ended. */
    uint64_t cancelled_offers; /* The cancelled calls that had offered to lend a record. */
    uint64_t partial_barriers; /* The cancelled calls that had reached only some of their nodes. */
};

void event_loop_start(struct event_loops *all, uint64_t node);

/* Ends the program as if it had been killed. */
void event_loop_crash(struct event_loops *all, uint64_t node);

/* Makes a few passes of the event loop. */
void event_loop_run(struct event_loops *all, uint64_t node);

/* True if every sender has made its last flush, and every flushed message has arrived. */
bool event_loops_are_finished(const struct event_loops *all);
