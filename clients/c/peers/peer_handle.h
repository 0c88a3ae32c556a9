/* The platform-independent part of a peer's handle: its sink and sources, and the calls that never
 * wait. peer_calls.h has the calls that may wait. The owner provides the lock.
 *
 * A `thread` is any number except 0 that identifies the calling thread. */
#pragma once

#include "clients/c/peers/peer_sink.h"

enum {
    /* When the table is full, a new thread takes over another thread's entry. */
    PEER_THREADS_MAX = 1024,
};

/* What the handle knows about a thread that sends or flushes. */
struct peer_thread {
    uintptr_t id;
    /* The value of `reported_losses` when this thread first sent after its previous flush, or
     * UINT64_MAX if it has not sent since. Any loss beyond this count makes its next flush fail. */
    uint64_t known_losses;
    bool has_receiver; /* Another thread has received during a call of this thread. */
};

struct peer_handle {
    struct peer_sockets sockets;
    struct peer_sink sink;
    uint64_t served_ms; /* When the sockets were last served. */
    uint64_t swept_ms;
    uint64_t report_ms; /* When the next progress report is due, or 0 if none is. */

    uintptr_t receiver; /* The thread that has received last. */
    bool is_working; /* The latest call that receives has returned a record (peer_pace.h). */
    /* When the current stretch of work began, or 0 if the program is not working or pacing is
     * off. */
    uint64_t work_began_ms;
    uint64_t worked_ms; /* The time worked in this pacing period before `work_began_ms`. */
    /* Counts the receiving calls since the sockets were last served for a backlog. */
    unsigned quick_receives;
    size_t waiting_receives;
    size_t other_calls; /* The running calls that do not receive. */
    uint64_t alignment_began_ms;
    bool has_reported_end;

    /* An offset that clamps the surplus (bytes sent minus bytes consumed) at the start of each
     * receive. The surplus is `sources.accepted_bytes - sink.inbox.taken_bytes - ignored_bytes`. */
    int64_t ignored_bytes;
    int64_t earlier_surplus_bytes;
    uint64_t blocked_ms; /* 0 if no call has waited since the program last received. */
    uint64_t lent_ms;
    uint64_t moved_bytes; /* The total bytes written or consumed, as last seen by a blocked call. */
    uint64_t moved_ms; /* When that number last changed. */
    uint64_t visited_bytes; /* The bytes in the inbox that were read by peer_calls_visit(). */

    uint64_t reported_losses;
    /* The bytes that had been accepted and received when the latest flush succeeded with nothing
     * unread. Otherwise UINT64_MAX. */
    uint64_t flushed_bytes;
    /* The thread that sent last. Its next send can skip updating `threads`. */
    uintptr_t latest_sender;
    size_t threads_added;
    struct peer_sources sources;
    struct peer_thread threads[PEER_THREADS_MAX];
};

/* Initializes a zeroed handle. If an argument is invalid, the handle is marked as failed.
 * Otherwise, call peer_sink_open() to attach it. */
void peer_handle_init(
        struct peer_handle *h, const struct peer_io *io, const char *stage, unsigned options);

/* Writes the handle's last frames. A forked child must not call this. */
void peer_handle_prepare_close(struct peer_handle *h);

/* Sends a final report when the process exits without closing the handle. The handle remains
 * usable. */
void peer_handle_prepare_exit(struct peer_handle *h);

/* Clears the wait status for PROGRESS, unless a list, send or flush call is still running. */
void peer_handle_end_wait(struct peer_handle *h);

/* Frees the handle, and sends nothing. */
void peer_handle_close(struct peer_handle *h);

uint64_t peer_handle_now_ms(const struct peer_handle *h);

/* Counts the events after which a call that waits should try again. */
static inline uint64_t peer_handle_changes(const struct peer_handle *h)
{
    return h->sink.changes + h->sources.changes;
}

/* Writes the buffers, and serves each socket that is ready once. Returns whether any was ready. */
bool peer_handle_advance(struct peer_handle *h);

/* Serves the sockets until everything that the node has written so far has been read. */
void peer_handle_catch_up(struct peer_handle *h);

/* Does the work of the handle's own thread: writes the buffers, answers the node on the sources'
 * connections, and reports progress. It receives no messages. Returns when it must run again, or
 * UINT64_MAX if it has nothing to do until the next call or the next event on a source's socket. */
uint64_t peer_handle_tend(struct peer_handle *h);

/* Returns WEFT_OK once the handle is attached, WEFT_AGAIN before that, or its failure. */
int peer_handle_check(const struct peer_handle *h, struct error *err);

int64_t peer_handle_surplus_bytes(const struct peer_handle *h);

/* --- sending --- */

/* Notes that the thread sends or flushes, and returns its entry. */
struct peer_thread *peer_handle_note_sender(struct peer_handle *h, uintptr_t thread);

/* The fast path of a send. Returns false if the record must be sent with peer_calls_begin(). */
bool peer_handle_append(
        struct peer_handle *h, uintptr_t thread, uint64_t node, struct bytes record);

/* Returns the result of a flush whose streams have ended. */
int peer_handle_end_flush(struct peer_handle *h, uintptr_t thread, struct error *err);

/* --- receiving --- */

/* Begins a call that receives, which invalidates the messages of the previous one. */
void peer_handle_begin_receive(struct peer_handle *h, uintptr_t thread);

/* Removes the next message. If there is none, peer_handle_explain_empty returns the reason:
 * WEFT_AGAIN, WEFT_END or a failure. */
bool peer_handle_pop(struct peer_handle *h, struct weft_message *message);
int peer_handle_explain_empty(struct peer_handle *h, struct error *err);

/* Removes up to `capacity` messages, and returns their number. */
size_t peer_handle_drain(struct peer_handle *h, struct weft_message *messages, size_t capacity);

/* True if an event loop should receive even though no socket is ready. */
bool peer_handle_is_readable(const struct peer_handle *h);

/* Resumes one sender, or all if `node` is 0. */
void peer_handle_resume(struct peer_handle *h, uint64_t node);
