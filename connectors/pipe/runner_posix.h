/* The retry policy of `weft pipe`: runs the program on the current batch until it succeeds, or
 * until --max-failures says to set the input aside.
 *
 * The pause between two runs doubles from one second to one minute. Only a failure that the input
 * may have caused counts towards --max-failures: an exit code, a signal, or output that `weft
 * send` would refuse. A full disk, a program that cannot be started and an interruption of the
 * pipe do not count. The count is not stored, so it begins at zero after a restart.
 *
 * Either way the result is the synced file DIR/output-TOKEN (fence.h), which then replaces the
 * batches. */
#pragma once

#include "clients/c/exactly_once/status_posix.h"
#include "connectors/pipe/filter_posix.h"
#include "connectors/pipe/pipe_directory_posix.h"

/* The caller sets the fields up to `signal_fd`; all pointers and descriptors are borrowed. */
struct runner {
    struct filter filter; /* the runner sets its `out_fd` */
    struct pipe_directory *dir;
    struct status_reporter *reporter; /* Tells the node what the program is doing. */
    int signal_fd; /* a signalfd, which only the main thread reads */
    struct filter_outcome outcome; /* the outcome of the latest run */
    struct rows rows; /* Parses the output, and knows its columns once they are defined. */
    char output_name[ROWS_NAME_BYTES]; /* How messages refer to the output. `rows` borrows it. */
};

/* Takes the columns from the output that is waiting in the spool, if there is any. */
void runner_init(struct runner *r);

/* Also accepts a runner that is all zeros. */
void runner_close(struct runner *r);

/* Processes the current batches, which end with `epoch`. Returns false if the pipe is stopping, or
 * after reporting an error. */
bool runner_run(struct runner *r, uint64_t epoch);

/* True if the pipe has received SIGINT or SIGTERM. */
bool runner_is_interrupted(const struct runner *r);
