/* --- sources in a binding for another language --- */

enum weft_source_option {
    /* A thread sends the collected records after 2 ms, even if the timeout is 0. This is for a
     * program that waits by itself, but may be busy elsewhere between its calls. The thread never
     * receives. After it has sent, weft_source_poll includes POLLOUT until the next
     * weft_source_advance, so the program cannot miss that there is room. */
    WEFT_SOURCE_BACKGROUND = 1,
    /* The program follows the commit of each record itself, so neither weft_source_close nor the
     * exit awaits the records of an unfinished source. */
    WEFT_SOURCE_CONFIRMS = 2
};

/* Opens a source with any format, and a set of enum weft_source_option. `name` is as for
 * weft_source_open_named, or NULL. */
struct weft_source *weft_source_open_with(const char *path, const char *stage, uint32_t sinks,
        enum weft_format format, const char *name, unsigned options);

/* Adds copies of all the records, or of none if one of them is invalid. `keys` has a key for each
 * record, or is NULL. With the format WEFT_KEYED, each key must occur literally in its record.
 *
 * The call neither waits nor uses the socket, and it returns WEFT_AGAIN only if the source has not
 * started. The program must therefore limit the queue, by calling weft_source_advance until
 * weft_source_is_ready. */
int weft_source_queue(struct weft_source *source, const struct weft_record *records,
        const struct weft_record *keys, size_t count);

enum weft_source_flag {
    WEFT_SOURCE_STARTED = 1, /* The source has found its sinks. */
    WEFT_SOURCE_EXACTLY_ONCE = 2, /* Without a name, this is known only after the start. */
    WEFT_SOURCE_ENDING = 4, /* weft_source_finish has ended the input. */
    WEFT_SOURCE_ENDED = 8, /* All records are acknowledged. */
    WEFT_SOURCE_FAILED = 16,
    WEFT_SOURCE_REFUSED = 32, /* The source has failed, because the node has refused it. */
    WEFT_SOURCE_WRONG_FORMAT = 64, /* The reason is that a sink needs another format. */
    WEFT_SOURCE_NODE_STOPPING = 128 /* The node is shutting down, and asks the source to finish. */
};

struct weft_source_progress {
    unsigned flags; /* A set of enum weft_source_flag. */
    uint64_t sent; /* The number of records that the source has accepted. */
    const char *waits_for; /* The reason that a timeout would have. Valid until the next call. */
};

/* Describes the source. No other thread may be using it. */
struct weft_source_progress weft_source_progress(const struct weft_source *source);

/* Disconnects at once, and discards the queued records. The source fails, unless it has ended and
 * `error` is NULL. `weft stages` shows `error` as the reason for a crash, or else a clean stop.
 * Every wait for the descriptor ends, but it stays open until weft_source_close. */
void weft_source_stop(struct weft_source *source, const char *error);

/* Declares that the program has left the source open by mistake, and awaits the commit of its
 * records within its timeout. The result is WEFT_OK if no record is in doubt. The event function
 * may be called, and the source remains usable.
 *
 * weft_source_close and the exit then no longer wait. If a record remains unconfirmed, for any
 * reason, the process exits with 1. weft_source_finish and weft_source_stop revoke that. */
int weft_source_abandon(struct weft_source *source);

/* Does what the exit does for sources, and is for a process that ends with _exit(). If records may
 * have been lost, it prints the reason and returns WEFT_ERROR. */
int weft_sources_await(void);
