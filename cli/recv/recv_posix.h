/* `weft recv`: writes the records of a sink (clients/c/weft.h).
 *
 *   WAITING ──WEFT_STARTED──► RUNNING ──WEFT_END, WEFT_ERROR──► FINISHING ──► ENDED
 *      └── --timeout ─► ENDED                            all output is written
 *
 * Acknowledgement. A record is acknowledged when write has accepted it. So a slow reader
 * of the output slows the sources.
 *
 * Errors. A lost source does not end the command. The message is printed after all output,
 * or at once with --follow.
 *
 * Output. Records go to standard output, which must not block, because the node's frames
 * must be handled while the reader is slow. With --commit-to they go into files: see
 * clients/c/exactly_once/files/commit_files.h, and sink_dir_posix.h for the layout of the
 * directory. */
#pragma once

#include "cli/recv/output.h"
#include "clients/c/exactly_once/committer_posix.h"

enum {
    /* The most error messages that are kept. Further messages are only counted. */
    RECV_MESSAGES_MAX = 64,
    RECV_STALLED_MS = 10000, /* how long the output may go unread before a message is printed */
    RECV_ROTATION_MS = 500, /* The time between two checks of the output directory's path. */
};

struct cli;

struct recv_options {
    const char *socket; /* The node that is asked for the cause of a wait, or NULL. */
    const char *stage;
    uint32_t sources; /* The input ends after this many sources, or never if this is 0. */
    uint32_t workers; /* The number of sinks that must attach to this node first, or 0. */
    enum output_mode mode;
    struct committer *committer; /* NULL if the records go to standard output */
    uint32_t interval_ms; /* The commit interval, or 0 for the default. */
    uint64_t deadline_ms; /* The end of the wait for the first source. */
    bool shows_progress;
    bool shows_count; /* Show the number of records in the progress line. */
    bool shows_sender; /* Print the sending node's id and a tab before each record. */
    bool shows_marks; /* Print a line on standard error for each checkpoint. */
};

/* Attaches a sink on a connected socket, writes all records, and closes the socket. Returns the
 * exit code, and has printed the reason if that is not 0. With `committer`, the life cycle moves on
 * if the input has ended, the sink was left out, or the partition check has disconnected it. After
 * any other end, the step remains LIFECYCLE_ATTACH or LIFECYCLE_CHECK_PARTITION. */
int recv_run(int fd, const struct recv_options *options);

/* The command `weft recv`. With --commit-to, it drives the life cycle of
 * clients/c/exactly_once/lifecycle/lifecycle.h, and calls recv_run each time that the sink
 * attaches. */
int cmd_recv(const struct cli *cli);
