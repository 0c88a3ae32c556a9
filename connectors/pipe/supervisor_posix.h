/* Process supervision: no process of a pipe's program outlives a failed run or a stopped pipe.
 *
 *   weft pipe ──fork──► supervisor ──spawn──► program ──► its children, grandchildren, …
 *
 * Each run has a supervisor process. It is a child subreaper (prctl(2)), so every process that
 * the program starts remains its descendant. To stop them it sends SIGTERM, and SIGKILL two
 * seconds later. It does that on request, and when its socket to the pipe closes, which covers a
 * pipe that is killed with SIGKILL.
 *
 * The program stays in the pipe's process group, so Ctrl-C and Ctrl-Z reach it as usual. The
 * supervisor moves to a session of its own and changes its name, so a signal for the pipe's group
 * or name does not kill it before it has done its job.
 *
 * A successful run may leave background processes, such as a shared ssh connection. Its
 * supervisor then stays until they exit or the pipe does.
 *
 *     supervisor_open
 *         supervisor_start   supervisor_read_status   supervisor_release or supervisor_stop
 *         …
 *     supervisor_close
 *
 * Exit statuses arrive through the socket, so the pipe ignores SIGCHLD and the kernel reaps its
 * children. That includes the orphans that it inherits as PID 1 of a container. */
#pragma once

#include <stdbool.h>

#include "base/error.h"

struct supervisor {
    /* Socket to the supervisor of the current run, or -1. It becomes readable when the program
     * has exited. */
    int fd;
    /* A socket pair that all supervisors watch: the pipe's end, then theirs. */
    int lifeline[2];
};

/* The value before supervisor_open. supervisor_close accepts it. */
#define SUPERVISOR_CLOSED ((struct supervisor){.fd = -1, .lifeline = {-1, -1}})

/* Returns 0, or ERR_IO with a message. */
int supervisor_open(struct supervisor *s, struct error *err);

/* Stops the background processes of successful runs and waits for that, unless
 * `leaves_processes` is set. */
void supervisor_close(struct supervisor *s, bool leaves_processes);

/* Starts a run, with `in_fd` and `out_fd` as the program's standard input and output. `command`
 * ends with NULL, and its words are part of main's `argv`. The supervisor keeps `lock_fd` open, and
 * thus locked, until the run is over. Returns 0, or the errno value that says why the program could
 * not be started. */
int supervisor_start(
        struct supervisor *s, char *const *command, int in_fd, int out_fd, int lock_fd);

/* Waits for the program's status, as waitpid reports it. Returns false if the supervisor was
 * killed. */
bool supervisor_read_status(struct supervisor *s, int *status);

/* Ends a successful run, and leaves its background processes running. */
void supervisor_release(struct supervisor *s);

/* Begins to stop the run, and returns when its processes have been sent SIGTERM. */
void supervisor_terminate(struct supervisor *s);

/* Stops the run, if there is one, and returns when its processes have exited. Returns false if
 * some of them are still there five seconds after SIGKILL. */
bool supervisor_stop(struct supervisor *s);
