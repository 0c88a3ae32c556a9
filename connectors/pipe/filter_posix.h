/* Subprocess execution: one run of a pipe's program, with the current batch of records as its
 * standard input and a file as its output.
 *
 * Weft reads the output through a pipe, because a program may not notice that it cannot write to
 * a full disk. */
#pragma once

#include "base/error.h"
#include "connectors/pipe/pipe_options_posix.h"
#include "connectors/pipe/supervisor_posix.h"

enum filter_result {
    FILTER_DONE, /* the program exited with 0, or with a code of --ok-exit */
    FILTER_FAILED, /* it exited with another code, or was killed; its input may be the cause */
    FILTER_UNAVAILABLE, /* it could not be started, or the disk is full */
    FILTER_STOPPED, /* `stop_fd` became readable */
};

struct filter {
    const struct pipe_options *options;
    struct weft_batches *batches; /* the current batch is the input */
    struct supervisor *supervisor;
    int out_fd;
    int stop_fd;
};

/* Valid after FILTER_DONE and FILTER_FAILED. */
struct filter_outcome {
    int status; /* as waitpid reports it */
    uint64_t records; /* number of records in the input */
    /* The size of the input, including the CSV header and the terminators. */
    uint64_t bytes;
    /* The bytes at the end of the input that the program did not read. */
    uint64_t unread_bytes;
};

/* Classifies the errno of a write: FILTER_UNAVAILABLE if the disk is full, otherwise ERR_IO. */
int filter_result_of(int reason);

/* Returns enum filter_result, or a negative code if a retry will not help. FILTER_FAILED,
 * FILTER_UNAVAILABLE and negative codes come with a message. The caller then ends the run with
 * supervisor_release or supervisor_stop. */
int filter_run(const struct filter *filter, struct filter_outcome *outcome, struct error *err);

/* Writes the input to `out_fd`, exactly as the program would read it. Returns FILTER_DONE, or
 * else FILTER_UNAVAILABLE or a negative code with a message. */
int filter_copy_input(const struct filter *filter, struct error *err);
