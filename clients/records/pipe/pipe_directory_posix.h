/* The directory of a pipe: its lock, the steps that complete a run or a job, and the recovery after
 * a crash between those steps. pipe_posix.h explains their order.
 *
 * Functions return 0, or the exit code after a message. */
#pragma once

#include "clients/c/weft.h"
#include "clients/records/pipe/fence_posix.h"
#include "clients/records/pipe/set_aside_posix.h"
#include "clients/records/spool/spool_posix.h"

enum {
    PIPE_PATH_BYTES = 4096,
};

struct cli;

struct pipe_directory {
    const struct cli *cli;
    const char *path;
    int fd;
    int lock_fd; /* the directory's lock file, or -1 */
    struct fence fence;
    char in[PIPE_PATH_BYTES]; /* directory of the input batches */
    char out[PIPE_PATH_BYTES]; /* directory of the output spool */
    struct spool spool;
    struct set_aside set_aside;
    bool has_ended; /* the input ended during an earlier invocation */
};

/* Creates, checks and locks the directory that --dir names. The pipe of a partition waits for the
 * lock. Call pipe_directory_close also after a failure. */
int pipe_directory_open(struct pipe_directory *d, const struct cli *cli);
void pipe_directory_close(struct pipe_directory *d);

/* Fails if another pipe has taken the directory over. */
int pipe_directory_check_fence(const struct pipe_directory *d);

/* Resumes the unfinished job of an earlier pipe, if there is one. With --follow, there is no job
 * to resume. Sets `exit` to the code with which that job must end. */
int pipe_directory_resume_job(struct pipe_directory *d, int *exit);

/* Finishes the steps of a pipe that crashed after the commit point of a run. */
int pipe_directory_recover(struct pipe_directory *d);

/* These two complete the run on the batches up to `epoch`. The runner's file holds the program's
 * output in the first case, and its input of so many `records` in the second. */
int pipe_directory_commit_output(
        const struct pipe_directory *d, struct weft_batches *batches, uint64_t epoch);
int pipe_directory_set_aside(
        struct pipe_directory *d, struct weft_batches *batches, uint64_t epoch, uint64_t records);

/* Records the end of the input by renaming the run file. All output must have been released. */
int pipe_directory_end_input(const struct pipe_directory *d);

/* Removes DIR/ended, so that the next command with this directory starts a new job. */
int pipe_directory_finish_job(const struct pipe_directory *d);
