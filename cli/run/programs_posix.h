/* The programs that `weft run` and `weft dev` start beside their nodes.
 *
 *   weft run ─┬─► node      in a session of its own, so that only the command signals it
 *             └─► program   in the command's process group, so that it can use the terminal
 *
 * The command blocks the signals that it handles, and waits for them. It passes each signal on to
 * the programs, unless the terminal has already sent it to them. The second SIGINT or SIGTERM kills
 * the programs. The kernel kills them if the command itself is killed.
 *
 *     programs_open
 *     programs_start, for each node
 *     while any is running: programs_wait, and programs_note_exit for each child that has exited */
#pragma once

#include <signal.h>
#include <sys/types.h>

#include "cli/common/cli.h"

struct programs {
    const struct cli *cli; /* Its arguments are the command line of the programs. */
    sigset_t signals; /* The blocked signals, which programs_wait accepts. */
    pid_t pids[CLI_DEV_NODES_MAX]; /* The programs that are running. */
    size_t running;
    unsigned stop_requests; /* How often SIGINT or SIGTERM has arrived. */
    uint64_t requested_ms; /* When the latest of them arrived. */
    int exit_code; /* The code of the first program that has failed, or 0. */
    /* The signal that programs_stop will send at next_signal_ms, or 0. */
    int next_signal;
    uint64_t next_signal_ms;
};

/* Checks that the program exists, and blocks SIGCHLD, SIGRTMIN and the signals that are passed on.
 * Returns 0, or the exit code after a message. */
int programs_open(struct programs *p, const struct cli *cli);

/* Like fork, but the child is killed when this process exits, and blocks no signals. */
pid_t programs_fork(void);

/* Starts one copy of the program for the node at `socket`. Only the first copy can read the
 * standard input. A failure is reported, and counts as a program that has failed. */
void programs_start(struct programs *p, const char *socket);

/* Waits for a signal, but not for longer than a fraction of a second, and passes it on. Returns the
 * signal, or 0. SIGCHLD and SIGRTMIN are meant for the command, and are not passed on. */
int programs_wait(struct programs *p);

/* Takes a result of waitpid, and ignores it if that child is not one of the programs. If a program
 * has failed, the others are stopped, because they may be waiting for it. */
void programs_note_exit(struct programs *p, pid_t pid, int status);

/* Gives the programs a second to notice a failure and report it. After that, programs_wait sends
 * them SIGTERM, and five seconds later SIGKILL. */
void programs_stop(struct programs *p);
