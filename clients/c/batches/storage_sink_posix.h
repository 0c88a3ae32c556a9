/* A committing sink that passes its records, marks and outcomes to a storage, which implements
 * struct weft_storage_functions. The directories of batch_sink_posix.h are one storage, and the
 * databases of weft_storage_open are another. The sink drives the life cycle through
 * committer_posix.h.
 *
 *   attach ──► records, marks ──► end of the input
 *     ▲              │
 *     ├── the node has ended, or has left out the sink
 *     └── wait ◄── detach ◄── the storage is full
 *
 * A sink whose storage is full cannot simply stop reading, because that would delay its marks. It
 * detaches instead, and the sources send the uncommitted records again. */
#pragma once

#include <stdatomic.h>

#include "clients/c/exactly_once/committer_posix.h"
#include "clients/c/sources_sinks/sink_posix.h"

struct storage_sink {
    /* The owner sets the fields up to `options`. All pointers are borrowed. */
    struct committer *committer;
    struct error *error;
    /* `on_event` may also return WEFT_AGAIN, which has the same meaning as for `write`. */
    struct weft_storage_functions storage;
    void *context;
    /* These are called before the sink attaches, at the end of its input, and after it has
     * detached. Each may be NULL. */
    int (*on_attach)(void *context);
    int (*on_end)(void *context);
    int (*on_detach)(void *context);
    struct sink_options options;

    struct weft_sink *sink; /* NULL while no sink is attached */
    int node_fd; /* the sink's socket */
    int result; /* The result with which the storage has interrupted the sink, or 0. */
    uint64_t records; /* Records and bytes that the current sink has written. */
    uint64_t bytes;
    atomic_uint_least64_t received; /* The records that all sinks have written. */
    bool is_rejected; /* The cluster has refused the sink permanently. */
    struct client status; /* The connection that tells the node why the sink is detached. */
};

/* Completes the initialization, after the owner has set its fields and initialized the
 * committer. */
void storage_sink_init(struct storage_sink *s);

/* Returns 0 at the end of the input, WEFT_END if the storage has stopped the sink, or a negative
 * code. The storage writes the messages of its own errors. */
int storage_sink_run(struct storage_sink *s);

/* Connects to the node. Otherwise reports the failure to the life cycle, and returns its code. */
int storage_sink_connect(struct storage_sink *s, struct client *client);

/* Closes a forked child's copies of the connections. */
void storage_sink_leave_to_parent(struct storage_sink *s);
