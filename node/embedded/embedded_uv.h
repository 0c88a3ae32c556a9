/* An embedded node: the host of a struct process inside a program (weft_embedded.h).
 *
 * The node has a thread of its own, with all signals blocked. That thread starts and closes the
 * node, and passes its log to the program. The locks are taken in this order:
 *
 *     the list of the process's nodes, or a handle's lock  ─►  `lock`
 *
 * No function of the program runs under `lock`. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "base/byte_queue.h"
#include "node/daemon/process_uv.h"
#include "node/embedded/weft_embedded.h"

/*  STARTING ──► RUNNING ──► STOPPED, also directly from STARTING */
enum embedded_state {
    EMBEDDED_STARTING,
    EMBEDDED_RUNNING,
    EMBEDDED_STOPPED,
};

struct weft_embedded {
    struct weft_embedded *next;
    atomic_size_t users; /* The program and the node's thread. The last one frees the struct. */
    pid_t process_id;
    pthread_t thread;
    bool has_thread;
    int wake_fd; /* Wakes the node's thread. */
    atomic_bool must_stop;
    atomic_bool is_exiting; /* The process is exiting without having stopped the node. */

    /* This mutex and condition serve the waits for `state`. The log function runs under the mutex,
     * so that the stop can end its calls. */
    pthread_mutex_t state_mutex;
    pthread_cond_t state_changed;
    _Atomic enum embedded_state state;
    bool is_stuck; /* After the stop, the thread still waits for a lookup or for a disk. */
    weft_log_function *log;
    void *log_context;
    struct log standard_error;

    /* These are written before the state changes, and never afterwards. */
    const char *file;
    const char *const *settings;
    struct conf conf;
    struct conf_report report;
    struct error error;
    uint64_t id;
    char gossip_address[ADDR_TEXT_BYTES];
    char shuffle_address[ADDR_TEXT_BYTES];

    pthread_mutex_t lock; /* Protects all further fields. */
    struct byte_queue messages; /* The log messages that the node's thread has yet to pass on. */
    uv_work_t first_work;
    struct process process;
};

/* --- embedded_uv.c --- */

/* Passes the queued log messages to the program. Only the node's thread calls this. It holds the
 * lock, which is released meanwhile. */
void embedded_pass_log(struct weft_embedded *e);

/* --- embedded_loop_uv.c --- */

/* Runs the loop on the node's thread for as long as the node is in this phase. The caller holds the
 * lock, which is released during the waits. */
void embedded_loop_run(struct weft_embedded *e, enum phase phase);

/* --- embedded_list_uv.c: the nodes of the process --- */

/* While a node is in the list, a forked child closes its copies of the node's descriptors. The
 * caller must not hold the node's lock. */
void embedded_list_add(struct weft_embedded *e);
void embedded_list_remove(struct weft_embedded *e);
