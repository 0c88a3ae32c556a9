/* The POSIX part of a peer's handle: its life cycle, its lock, and how its calls sleep.
 *
 * All connections are in one epoll set. One sleeping thread, the *leader*, polls this set on behalf
 * of the others (sharing_posix.h). Any thread may read the sockets, and so consume an event that
 * the leader is waiting for. A thread that changes the handle's state therefore wakes the leader
 * before it unlocks. If the program has an event loop, a timerfd wakes the loop for such changes,
 * and for the tasks' timers. The loop polls `loop_fd`, a second epoll set that contains the timerfd
 * and the first set. */
#pragma once

#include "clients/c/peers/peer_tasks.h"
#include "clients/c/peers/posix/background_posix.h"
#include "clients/c/peers/posix/peer_epoll_posix.h"
#include "clients/c/peers/posix/siblings_posix.h"
#include "clients/c/sharing_posix.h"

/* What the program holds: the handle itself, or one of its tasks (task_posix.h). */
struct weft_peers {
    struct handle *handle;
    struct task *task; /* NULL for the handle itself. */
    int timeout_ms;
    struct error error;
};

struct handle {
    struct weft_peers front;
    /* Counts the program's open objects. A closed handle is freed together with its last task. */
    atomic_size_t users;
    bool is_closed;
    /* Points to a flag that the kernel clears in a forked child (MADV_WIPEONFORK), or is NULL if
     * that is not supported. Reading the flag is much cheaper than calling getpid(). */
    bool *is_own_process;
    pthread_mutex_t mutex;
    struct sharing sharing;
    struct sibling sibling;
    struct peer_thread spare_caller; /* Stands in for a thread's entry after memory has run out. */
    /* The latest thread to receive, or 0, and its CPU-time clock, which ends with the thread. */
    uintptr_t receiving_thread;
    clockid_t receiving_clock;
    uint64_t announced_changes;
    struct peer_epoll sockets;

    int loop_fd;
    int timer_fd;
    bool has_loop; /* The program has asked for `loop_fd`. */
    bool is_polled; /* It has done so with weft_peers_poll, and repeats calls without tasks. */
    uint64_t retry_ms; /* When the loop should repeat the calls that have returned WEFT_AGAIN. */
    uint64_t timer_ms; /* When the timer expires, or UINT64_MAX. */

    struct peer_tasks tasks;
    struct peer_handle core;
    struct background background;
};

struct sleeper {
    struct sharing *sharing;
    bool is_sleeping;
    pthread_cond_t *condition; /* The condition on which a queued call sleeps, or NULL. */
};

static inline uintptr_t handle_thread(void)
{
    return (uintptr_t)pthread_self();
}

/* Returns NULL if there is no memory. Any other failure leaves a failed handle. `process` is the
 * number by which the node recognizes this process. */
struct handle *handle_open(const char *path, const char *stage, unsigned options, uint64_t process);
void handle_close(struct handle *h);

/* Subtracts one of the `users`, and frees the handle after the last. */
void handle_release(struct handle *h);

/* Takes the lock. Returns false if the caller is a forked child. */
bool handle_lock(struct handle *h);

/* Wakes the background thread if it has work, and releases the lock. Returns `rc`, except that an
 * enum peer_failure is converted into WEFT_ERROR and errno. */
int handle_unlock(struct handle *h, int rc);

/* Returns the descriptor for an event loop, which unread messages keep readable from now on. */
struct weft_poll handle_poll(struct handle *h);

/* Returns the same descriptor, for tasks. Serves the sockets and timers, and so makes the tasks
 * ready that should repeat their calls. The caller then takes those tasks, because any that are
 * ready when the lock is released make the descriptor readable again.
 *
 * Each socket is read only once, unless the event loop may be edge-triggered. */
struct weft_poll handle_serve(struct handle *h, bool may_be_edge_triggered);

/* Clears `retry_ms` if it has passed, because the event loop is now retrying its calls. */
void handle_acknowledge_timer(struct handle *h);

/* Returns the calling thread's entry (threads_posix.h). Without memory for it, the handle fails. */
struct peer_thread *handle_caller(struct handle *h);

/* Works like peer_handle_begin_receive for the calling thread, whose id is `thread`. */
static inline void handle_begin_receive(struct handle *h, uintptr_t thread)
{
    bool has_clock = pthread_getcpuclockid(pthread_self(), &h->receiving_clock) == 0;

    h->receiving_thread = has_clock ? thread : 0;
    peer_handle_begin_receive(&h->core, thread);
}

/* Runs a call with the handle's timeout. The lock is released while the call sleeps. If the result
 * is not WEFT_OK, the reason is stored in `front.error`. */
int handle_run(struct handle *h, struct peer_call *call);

/* The steps of handle_run, for a caller that has work to do between them. It sets the call's thread
 * and timeout, and may release the lock between a sleep and the retry. A sleep ends by `until_ms`,
 * and then serves the sockets. */
int handle_begin(struct handle *h, struct peer_call *call, struct sleeper *sleeper);
void handle_sleep(struct handle *h, const struct peer_call *call, uint64_t until_ms);
int handle_retry(struct handle *h, struct peer_call *call);

/* Works like peer_task_run. */
int handle_run_task(
        struct handle *h, struct peer_task *t, const struct peer_call *request, struct error *err);

/* Serves the other handles of the thread or task whose call is blocked (siblings_posix.h). Returns
 * when to do so again. Each thread or task has a `due_ms` of its own, which begins as 0. */
uint64_t handle_visit_siblings(struct handle *h, const struct peer_call *call, uint64_t *due_ms);

/* Closes a forked child's copies of the descriptors. It frees nothing, because another thread of
 * the parent may have been changing the handle. */
void handle_abandon(struct handle *h);
