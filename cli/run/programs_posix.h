/* The programs that `weft run` and `weft dev` start beside their nodes.
 *
 *   command ─┬─► nodes      outside the command's process group
 *            ├─► relays     merge the output of several programs (relay_posix.h)
 *            ├─► programs   in the command's process group, so that they can use the terminal
 *            ├─► witness    in that group too, and reports each signal that it receives
 *            └─► reporter   says whom a forming group waits for (forming_posix.h)
 *
 * The command blocks the signals that it handles, waits for them, and obeys stop_policy.h. It needs
 * the witness because siginfo does not reveal that a signal was sent to a group. It adopts orphans,
 * so that it can find all descendants. The kernel kills the programs if the command is killed.
 *
 *     programs_open
 *     programs_start
 *     until programs_are_over: programs_wait, and programs_note_exit for each child that has exited
 *     programs_close */
#pragma once

#include <signal.h>
#include <sys/types.h>
#include <termios.h>

#include "cli/common/cli.h"
#include "cli/common/stop_policy.h"
#include "cli/run/relay_posix.h"

enum {
    PROGRAMS_SPARED_MAX = 256, /* Further children count as descendants of the programs. */
};

struct programs {
    const struct cli *cli; /* Its arguments are the command line of the programs. */
    sigset_t signals; /* The blocked signals, which programs_wait accepts. */
    const char *sockets[CLI_DEV_NODES_MAX]; /* The socket of each copy's node. */
    struct stop_policy policy;
    int fatal_signal; /* The latest signal that would have ended an ordinary command, or 0. */
    bool is_node_active; /* The node of `weft run` has sent SIGRTMIN. */

    /* Each process id is 0 unless that process is running. */
    pid_t pids[CLI_DEV_NODES_MAX];
    pid_t witness;
    pid_t reporter;
    pid_t first_exited; /* The child that sent the first SIGCHLD of a programs_wait, or 0. */
    /* The children that are older than the programs, such as nodes or a shell's `>(tee log)`. */
    pid_t spared[PROGRAMS_SPARED_MAX];
    size_t spared_count;
    bool is_supervising; /* The programs have started, and are not over yet. */

    struct relay output;
    struct relay errors;
    bool is_output_merged; /* Both streams are the same file, and `errors` serves them. */
    bool has_lost_output;
    int stderr_fd; /* The real standard error while the command writes to `errors`, or -1. */

    int terminal_fd; /* The controlling terminal if its modes were saved, or -1. */
    struct termios terminal_modes;
};

/* Checks that the program exists, if there is one, and blocks the signals that programs_wait
 * accepts. Returns 0, or the exit code after a message. */
int programs_open(struct programs *p, const struct cli *cli);

/* Waits until the output is written, and returns the command's exit code, which is `code` unless
 * output was lost. It does not return if the command has to die of SIGINT. */
int programs_close(struct programs *p, int code);

/* Forks the process of a node, which is killed when this process exits. If there is a program, the
 * node blocks the signals that are meant for it. SIGRTMIN stops the node in either case. */
pid_t programs_fork_node(const struct programs *p);

/* Starts one copy of the program for the node at each socket. Only the first copy can read the
 * standard input. A failure is reported, and counts as a program that has failed. The paths are
 * borrowed until the programs are over. */
void programs_start(struct programs *p, const char *const *sockets, size_t count);

/* Waits for signals for a fraction of a second, and sends the signals that are due. */
void programs_wait(struct programs *p);

/* Takes each result of waitpid. */
void programs_note_exit(struct programs *p, pid_t pid, int status);

/* True once the programs have exited, and so have the descendants that must stop with them. */
bool programs_are_over(struct programs *p);
