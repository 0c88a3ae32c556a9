/* The retry policy of `weft pipe`: runs the program on the current batch until it succeeds, or
 * until --max-failures says to set the input aside.
 *
 * The pause between two runs doubles from one second to one minute. Only a failure that the input
 * may have caused counts towards --max-failures: an exit code, a signal, or output that `weft
 * send` would refuse. A full disk, a program that cannot be started and an interruption of the
 * pipe do not count. The count is not stored, so it begins at zero after a restart.
 *
 * Either way the result is the synced file DIR/output-TOKEN (fence.h), which the caller renames. */
#pragma once

#include "clients/c/exactly_once/status_posix.h"
#include "connectors/formats/rows.h"
#include "connectors/pipe/filter_posix.h"
#include "connectors/pipe/pipe_files.h"
#include "connectors/spool/spool_posix.h"

enum runner_result {
    RUNNER_DONE, /* the file holds the program's output */
    RUNNER_GAVE_UP, /* the file holds the program's input */
    RUNNER_STOPPED, /* the pipe is stopping, or an error has been reported */
};

/* How the sender will parse the output. */
struct output_check {
    struct rows_options options;
    /* The row that has defined the columns, or NULL. It is the header if there is one. */
    uint8_t *columns;
    size_t columns_bytes;
};

/* The caller sets the fields up to `signal_fd`; all pointers and descriptors are borrowed. */
struct runner {
    struct filter filter; /* the runner sets its `out_fd` */
    struct pipe_files *files;
    struct status_reporter *reporter; /* Tells the node what the program is doing. */
    const struct spool *spool;
    int signal_fd; /* a signalfd, which only the main thread reads */
    struct filter_outcome outcome; /* the outcome of the latest run */
    struct output_check check;
};

/* Takes the columns from the output that is waiting in the spool, if there is any. */
void runner_init(struct runner *r, const struct rows_options *options);

/* Also accepts a runner that is all zeros. */
void runner_close(struct runner *r);

enum runner_result runner_run(struct runner *r);

/* True if the pipe has received SIGINT or SIGTERM. */
bool runner_is_interrupted(const struct runner *r);
