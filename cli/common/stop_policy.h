/* The policy by which `weft run` and `weft dev` forward signals and stop their programs.
 *
 * A signal reaches each program once. The programs are in the command's process group, so a signal
 * that was sent to that group must not be forwarded. The command therefore holds each signal for
 * STOP_WITNESS_MS, during which it may learn that the whole group has received it.
 *
 * SIGINT and SIGTERM are requests to stop. After the first request, the programs may take as long
 * as they need. When they have exited, the processes that they have left behind get SIGTERM.
 * Ctrl-C also serves to cancel a command in a debugger, so it expires if all programs survive it.
 * A SIGINT that the command has inherited as ignored does not count towards the second request.
 *
 *   RUNNING ──a failure──► FAILING ──1 s: SIGTERM──► TERMINATING ──5 s──► KILLING
 *      │                                                                     ▲
 *      └──a request, and all programs have exited: SIGTERM──► SWEEPING       │
 *                                          a second request, in any state ───┘
 *
 * A zeroed struct is ready for use. Report all events that have happened, and then call
 * stop_policy_next until it returns false. Do that at least once in each STOP_WITNESS_MS. */
#pragma once

#include <stddef.h>

#include "base/stop_requests.h"

enum {
    STOP_WITNESS_MS = 100,
    STOP_TERMINATE_MS = 1000, /* The time in which programs can notice a failure and report it. */
    STOP_KILL_MS = 5000,
    STOP_EXPIRY_MS = 10000,
    STOP_KILL_AGAIN_MS = 100, /* A process that was just being forked may have been missed. */
};

enum stop_signal {
    STOP_HUP,
    STOP_INT,
    STOP_QUIT,
    STOP_TERM,
    STOP_USR1,
    STOP_USR2,
    STOP_KILL, /* The signals before this one are forwarded. */
};

enum stop_state {
    STOP_RUNNING,
    STOP_SWEEPING,
    STOP_FAILING,
    STOP_TERMINATING,
    STOP_KILLING,
};

/* A signal to send to the programs. */
struct stop_action {
    enum stop_signal signal;
    bool includes_descendants;
    bool skips_group; /* The command's process group has already received the signal. */
};

struct stop_arrival {
    bool is_held;
    uint64_t received_ms;
    uint64_t witnessed_until_ms; /* A signal received before this time went to the whole group. */
};

struct stop_policy {
    enum stop_state state;
    uint64_t escalate_ms; /* When FAILING, TERMINATING or KILLING sends its next signal. */
    bool ignores_interrupt; /* The caller sets this if it has inherited SIGINT as ignored. */
    struct stop_requests requests;
    struct stop_requests ignored; /* The requests that cannot lead to a kill. */
    uint64_t ctrl_c_ms; /* The time of the latest Ctrl-C. */
    bool has_expired; /* A request has expired. */
    bool is_final; /* The programs were asked to stop, and that cannot expire any more. */
    struct stop_arrival arrivals[STOP_KILL]; /* The latest arrival of each signal. */
    size_t started;
    size_t running;
    int exit_code; /* The code of the program that most likely failed first, or 0. */
    bool has_died_of_interrupt; /* SIGINT has killed a program. */
};

/* The command has received a signal. */
void stop_policy_receive(struct stop_policy *p, uint64_t now_ms, enum stop_signal signal);

/* The command has received SIGINT from its terminal. This replaces stop_policy_receive. */
void stop_policy_ctrl_c(struct stop_policy *p, uint64_t now_ms);

/* The whole process group has received a signal. This may precede or follow stop_policy_receive. */
void stop_policy_witness(struct stop_policy *p, uint64_t now_ms, enum stop_signal signal);

/* A program has been started. */
void stop_policy_start(struct stop_policy *p);

/* A program has exited. If it has failed, the others are stopped, since they may wait for it. */
void stop_policy_exit(struct stop_policy *p, uint64_t now_ms, int code, bool died_of_interrupt);

/* Stops the programs, because something that they need has failed. */
void stop_policy_fail(struct stop_policy *p, uint64_t now_ms);

bool stop_policy_next(struct stop_policy *p, uint64_t now_ms, struct stop_action *action);

/* True if the command need not wait any longer. Only a run that has succeeded without a request to
 * stop may leave descendants behind. */
bool stop_policy_is_over(const struct stop_policy *p, bool has_descendants);

/* True if the user or the command has signalled the programs to stop. */
bool stop_policy_expects_deaths(const struct stop_policy *p);

/* True if the command should die of SIGINT, because only that makes a shell abort its script. */
bool stop_policy_dies_of_interrupt(const struct stop_policy *p);
