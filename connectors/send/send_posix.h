/* `weft send`: feeds files or standard input into a source (clients/c/weft.h).
 *
 *   WAITING ──WEFT_STARTED──► SENDING ──end of input──► DRAINING ──WEFT_END──► ENDED
 *      │                         │                         │                     ▲
 *      └─────────────────────────┴─ signal, bad input ─► GIVING_UP ──WEFT_ERROR──┘
 *
 * Backpressure. Nothing is read before the source has its sinks, or while it is not ready
 * for records. So a slow sink slows the writer of our input too. */
#pragma once

#include "connectors/input/send_input_posix.h"

enum {
    SEND_GIVE_UP_MS = 1000, /* How long to wait for the node to answer a FAIL frame. */
    SEND_AGAIN = -1, /* A result of send_run: a followed file needs a new connection. */
};

struct send_options {
    struct send_input_options files;
    uint32_t sinks; /* the number of sinks to wait for */
    uint64_t deadline_ms; /* The end of the wait for sinks, or UINT64_MAX for no limit. */
    bool is_json; /* print a report on standard output */
    bool shows_progress;
    const char *socket; /* the node's socket, for requests during a stall */
    int stop_fd; /* a signalfd whose signals interrupt the source, or -1 */
};

/* Attaches a source on a connected socket, sends all records, and closes the socket. Returns the
 * exit code, and has printed the reason if it is not 0. */
int send_run(int fd, const struct send_options *options);

/* Applies --to to a source that has just been opened. With --raw, each record names its node. */
void send_set_node(struct weft_source *source, const struct send_options *options);
