/* A line multiplexer, which merges the output of several programs without splicing their lines.
 *
 *   each program ──pipe──┐
 *   the command ───pipe──┴─► relay ──► standard output or standard error
 *
 * The relay is a process of its own, so a blocked output never blocks the command. It merges what
 * it reads until the command closes its pipe. The relay then writes all that it has received, and
 * exits with 0 unless a write has failed. If background processes still have a pipe open, a
 * successor serves them. If the reader of the output goes away, the relay exits with 0, and the
 * programs get SIGPIPE as they would without it. */
#pragma once

#include <sys/types.h>

#include "cli/common/cli.h"

enum {
    RELAY_PIPES_MAX = CLI_DEV_NODES_MAX + 1,
};

struct relay {
    pid_t pid; /* This is 0 unless the relay is running. */
    int pipes[RELAY_PIPES_MAX]; /* The ends for writing. The last one is the command's. */
    size_t pipes_count;
};

/* Starts a relay to `out_fd`, which inherits the caller's blocked signals. Returns false and sets
 * errno on failure. Call relay_close in either case. */
bool relay_open(struct relay *r, int out_fd, size_t programs_count);

/* Closes the caller's end of a started program's pipe, so that the relay notices its exit. */
void relay_hand_over(struct relay *r, size_t program);

/* Closes the caller's ends of all pipes. The caller then waits for the process. */
void relay_close(struct relay *r);

/* Takes each result of waitpid. Returns true if that process was the relay, and has lost output. */
bool relay_note_exit(struct relay *r, pid_t pid, int status);
