/* The directory of a pipe on a real file system: creates and locks it, connects pipe_files.h to the
 * batches and the spool, and prints the messages.
 *
 * Functions return 0, or the exit code after a message. */
#pragma once

#include "connectors/pipe/pipe_files.h"
#include "connectors/pipe/pipe_options_posix.h"
#include "connectors/pipe/unsent.h"

enum {
    PIPE_PATH_BYTES = 4096,
};

struct status_reporter;

struct pipe_directory {
    const struct pipe_options *options;
    const char *path;
    int fd;
    int lock_fd; /* The directory's lock file, or -1. */
    char in[PIPE_PATH_BYTES]; /* The directory of the input batches. */
    char out[PIPE_PATH_BYTES]; /* The directory of the output spool. */
    struct fence fence;
    struct pipe_files files;
    struct spool spool;
    struct unsent unsent; /* With a partition, the owner surveys this after the recovery. */
    struct weft_batches *batches; /* The owner opens and closes them, after the recovery. */
    bool has_ended; /* The input ended before this pipe started. */
    uint64_t records_set_aside; /* This counts only what this process has set aside. */
};

/* Creates, checks and locks the directory that --dir names. The pipe of a partition waits for the
 * lock, and tells `reporter` that it is a standby. Call pipe_directory_close also after a failure. */
int pipe_directory_open(struct pipe_directory *d, const struct pipe_options *options,
        struct status_reporter *reporter);
void pipe_directory_close(struct pipe_directory *d);

/* Resumes the unfinished job of an earlier pipe, if there is one. With --follow, there is no job
 * to resume. Sets `exit` to the code with which that job must end. */
int pipe_directory_resume_job(struct pipe_directory *d, int *exit);

/* Removes the state of a job whose output is committed. Sets `exit` to a failure if the job has set
 * input aside, or if DIR/failed still holds the input of earlier jobs. */
int pipe_directory_finish_job(struct pipe_directory *d, int *exit);

/* Converts the result of a core to an exit code, and prints the message of a failure. */
int pipe_directory_exit_code(int rc, const struct error *err);
