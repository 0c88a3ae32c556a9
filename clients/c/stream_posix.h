/* What a source and a sink have in common: a connection, events and checkpoints.
 *
 *   ATTACHING ──STATE 0──► RUNNING ──DONE──► ENDED
 *       └── STATE 2 ─────────┴── FAIL, the node's end ──► FAILED */
#pragma once

#include <sys/types.h>

#include "clients/c/marks.h"
#include "clients/c/weft.h"
#include "clients/protocol/client_posix.h"

enum stream_state {
    STREAM_ATTACHING,
    STREAM_RUNNING,
    STREAM_ENDED,
    STREAM_FAILED,
};

struct stream {
    const char *role; /* "source" or "sink" */
    pid_t process; /* that has opened it */
    struct client client;
    enum stream_state state;
    int timeout_ms; /* of each call; -1 = none */
    weft_event_function *on_event; /* or NULL */
    void *context;
    struct marks marks;
    struct error error; /* reason of the last error or timeout */
    struct error waiting; /* what the stream waits for */
    struct error usual; /* the same while it runs, and nothing is known */
};

/* Ends the connection, also for copies of the socket in other processes; in a child of the
 * stream's process, only its copy. */
void stream_close(struct stream *st);

/* WEFT_OK, or fails the stream in a child of its process, before it sends or receives. */
int stream_check_process(struct stream *st);

/* Begins at a connected socket, or, if `fd` is -1, at that of the node at `path`. Queues
 * an ATTACH. The stream has failed if there is no node. */
void stream_open(struct stream *st, const char *path, int fd, const char *stage,
        const struct shuffle_wire_attach *attach);

/* Connects to the node at `path`, or at the default path if that is NULL. */
int stream_connect(struct client *c, const char *path, struct error *err);

/* Fails the stream, and returns WEFT_ERROR. */
int stream_fail(struct stream *st, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* WEFT_OK, or WEFT_END or WEFT_ERROR if the stream is over. */
int stream_result(const struct stream *st);

/* Calls the program's function. `text` is the end of a frame. False if the program has
 * failed the stream. */
bool stream_notify(struct stream *st, const struct weft_event *event, struct bytes text);

/* The program's event of a checkpoint's mark; returns as stream_notify. */
bool stream_notify_mark(struct stream *st, const struct shuffle_wire_mark *mark);

/* Enters RUNNING; from then on the stream usually waits for this. */
void stream_run(struct stream *st, const char *waits_for);

/* Handle the frames that sources and sinks get alike. */
void stream_on_state(struct stream *st, struct bytes payload);
void stream_on_outcome(struct stream *st, struct bytes payload);

/* For one call of the program. */
uint64_t stream_deadline_ms(int timeout_ms);

/* Waits until data can be sent or received: WEFT_OK, or WEFT_AGAIN after the deadline. */
int stream_wait(struct stream *st, struct weft_poll what, uint64_t deadline_ms);
