/* A program whose standard input are records of a stage, and whose output goes into a file.
 *
 * Weft reads the output through a pipe, since a program may not notice that it cannot write to
 * a full disk. */
#pragma once

#include "base/error.h"
#include "clients/c/weft.h"
#include "clients/records/supervisor_posix.h"

enum filter_result {
    FILTER_DONE, /* it has exited with 0 */
    FILTER_FAILED, /* another code, a signal or a full disk; the message says which */
    FILTER_STOPPED, /* `stop_fd` has become readable */
};

struct filter {
    char *const *command; /* with its arguments; ends with NULL */
    struct weft_batches *batches; /* the present batch is the input */
    struct supervisor *supervisor;
    char terminator; /* of each record */
    int out_fd;
    int stop_fd;
};

/* ERR_INVALID if there is no such program, or it may not be executed. */
int filter_check(const char *name, struct error *err);

/* For the errno of a write: FILTER_FAILED if the disk is full, otherwise ERR_IO. */
int filter_result_of(int reason);

/* Returns enum filter_result, or a negative code if it is not the program's fault. The caller
 * then ends the run with supervisor_release or supervisor_stop. */
int filter_run(const struct filter *filter, struct error *err);
