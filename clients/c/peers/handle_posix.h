/* The handle of a peer: its life cycle, its lock, and how its calls wait.
 *
 * A call takes the lock, and then alternates between an attempt that never blocks and handle_wait,
 * which serves all sockets of the handle. That is why every call that waits also receives.
 *
 * Waiting threads share the epoll set as sharing_posix.h describes. Unlike there, any thread may
 * read and write the sockets, so a thread that has changed something wakes the leader before it
 * releases the lock. An event loop is woken for the same changes by a timer, which a second epoll
 * set combines with the first. */
#pragma once

#include <sys/types.h>

#include "clients/c/linger_posix.h"
#include "clients/c/peers/peer_sink_posix.h"
#include "clients/c/sharing_posix.h"

struct weft_peers {
    pid_t process;
    /* A flag in a page that the kernel clears in a forked child, or NULL if it cannot. Reading it
     * is much cheaper than getpid. */
    bool *is_own_process;
    struct linger linger; /* Its mutex is the handle's lock. */
    struct sharing sharing;
    uint64_t announced_changes;
    int timeout_ms;
    struct error error;

    int loop_fd; /* The descriptor for an event loop. */
    int timer_fd;
    bool has_loop; /* The program has asked for `loop_fd`. */
    uint64_t retry_ms; /* When the loop should repeat the calls that have returned WEFT_AGAIN. */
    uint64_t timer_ms; /* When the timer expires, or UINT64_MAX. */

    struct peer_sockets sockets;
    struct peer_sink sink;
    struct peer_sources sources;
};

struct handle_wait {
    uint64_t deadline_ms;
    uint64_t retry_ms; /* The latest attempt must be repeated at this time even without an event. */
    struct peer_stall stall;
    bool is_over; /* The sockets have been served once after the deadline. */
    struct error reason; /* Why the latest attempt has not succeeded. */
};

/* Takes the lock. Returns false for NULL, and in a forked child. */
bool handle_lock(struct weft_peers *p);

/* Schedules the delayed write of any buffers, releases the lock, and returns `rc`. */
int handle_unlock(struct weft_peers *p, int rc);

/* Writes the buffers, and serves each socket that is ready once. Returns whether any was ready. */
bool handle_advance(struct weft_peers *p);

/* Acknowledges the timer's event, because the event loop is about to repeat its calls. */
void handle_acknowledge_timer(struct weft_peers *p);

void handle_begin_wait(const struct weft_peers *p, struct handle_wait *wait);

/* Waits without the lock until another attempt may succeed. Returns false if the call must return
 * WEFT_AGAIN instead. */
bool handle_wait(struct weft_peers *p, struct handle_wait *wait);

/* Works like handle_unlock, and makes the wait's reason the handle's error unless `rc` is
 * WEFT_OK. */
int handle_end_wait(struct weft_peers *p, const struct handle_wait *wait, int rc);
