/* --- peers: for bindings to other languages, and for threads that must be able to stop --- */

/* Further options of weft_peers_open_with. They do not include WEFT_PEERS_FAIR. */
enum weft_peers_extra_option {
    /* The program calls weft_peers_push after each burst, so fewer records are written alone. */
    WEFT_PEERS_PUSHED = 16,
    /* A thread's flush also covers the sends in which other threads wait when it begins. */
    WEFT_PEERS_FLUSH_WAITING = 32
};

/* Further options of weft_peers_set_task_options. */
enum weft_task_extra_option {
    /* The program may cancel the call at any moment, so it acts as if its timeout were near. */
    WEFT_TASK_HASTY = 2,
    /* A new send only takes its place in line, and returns WEFT_PENDING. The task can then let
     * others run without being overtaken. It must repeat the call without waiting to be woken. */
    WEFT_TASK_DEFER = 4,
    /* The task's calls run no wake function, and leave that to weft_peers_serve. */
    WEFT_TASK_QUIET = 8
};

/* Surrounds each sleep of a thread's call, for example to release an interpreter's lock. It must
 * first call `sleep(call)` once, which returns within half a second. It may then call Weft, and
 * must return. A result other than 0 ends the call with EINTR, as weft_peers_cancel would. */
typedef int weft_sleep_function(void *context, void (*sleep)(void *call), void *call);
void weft_peers_on_sleep(struct weft_peers *peers, weft_sleep_function *function, void *context);

/* Receives WEFT_ERROR or WEFT_AGAIN for one peer, with the reason. It is called with the handle's
 * lock, so it must neither wait nor call Weft. */
typedef void weft_failure_function(void *context, uint64_t node, int result, const char *reason);

/* Sets a function for the handle and all its tasks. Before a send or a barrier fails or times out,
 * the function is told of each peer that has not been sent the message. Before a flush fails with
 * EIO, it is told of each peer whose messages may have been lost. */
void weft_peers_on_failure(
        struct weft_peers *peers, weft_failure_function *function, void *context);

/* Tells the function of each loss that no flush has reported (WEFT_ERROR), and then of each peer
 * for which a flush would wait (WEFT_AGAIN). */
void weft_peers_list_unflushed(
        struct weft_peers *peers, weft_failure_function *function, void *context);

/* Makes the next flush of this thread or task ignore the losses that some flush has reported. */
void weft_peers_forget_losses(struct weft_peers *peers);

/* Works like weft_peers_drain without a capacity, for a program that copies its messages. The
 * function is called with the handle's lock, and each message is valid only until it returns. */
typedef void weft_message_function(void *context, const struct weft_message *message);
int weft_peers_drain_all(struct weft_peers *peers, weft_message_function *function, void *context);

struct weft_peers_status {
    uint64_t id; /* The id of the local node, or 0 if that has not answered yet. */
    uint64_t records; /* The number of messages that have reached the inbox. */
    const char *failure; /* Why the handle has failed for good, or NULL. It lives as long. */
    int is_leaving;
    int is_node_stopping;
    int has_unsent; /* weft_peers_push may have something to transmit. */
};

/* Does not wait, and fails only if the handle has been shut down or belongs to another process. */
int weft_peers_get_status(struct weft_peers *peers, struct weft_peers_status *status);

enum weft_ending {
    WEFT_ENDING_CRASH = 1, /* The program is failing, and its node should report a crash. */
    WEFT_ENDING_ABORT = 2 /* The streams to this peer break even directly after a flush. */
};

/* Ends the handle like weft_peers_close, with a set of enum weft_ending, but does not free it.
 * Other threads may be using the handle. Their calls and all later ones fail with EINVAL, and the
 * messages become invalid. In a forked child, this closes only the child's descriptors. */
void weft_peers_shut_down(struct weft_peers *peers, unsigned ending);

/* Transmits the buffers, and tells the node that the process is about to exit, as the library's
 * destructor does. The handle remains usable. */
void weft_peers_prepare_exit(struct weft_peers *peers, unsigned ending);
