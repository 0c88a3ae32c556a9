#include "cli/run/programs_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "api/socket_path_posix.h"
#include "base/deadline.h"
#include "base/files/descriptor_posix.h"
#include "base/macros.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "cli/common/ask.h"
#include "cli/run/forming_posix.h"
#include "connectors/common/children_posix.h"
#include "connectors/common/executable_posix.h"

enum {
    POLL_MS = 50,
    REPORT_MS = 1000, /* How long the command waits for a node to accept a report. */
    OUTPUT_MS = 2000, /* How long an interrupted command waits for the reader of its output. */
};

/* The witness queues this signal, with the number of the signal that it has seen as the value. */
#define WITNESS_SIGNAL (SIGRTMIN + 1)

static const int signal_numbers[] = {
        [STOP_HUP] = SIGHUP,
        [STOP_INT] = SIGINT,
        [STOP_QUIT] = SIGQUIT,
        [STOP_TERM] = SIGTERM,
        [STOP_USR1] = SIGUSR1,
        [STOP_USR2] = SIGUSR2,
        [STOP_KILL] = SIGKILL,
};

static bool is_ignored(int number)
{
    struct sigaction action;

    return sigaction(number, NULL, &action) == 0 && action.sa_handler == SIG_IGN;
}

/* A terminal that does not deliver lines belongs to a pager or to a shell prompt, whose modes
 * must not outlast them. */
static void save_terminal(struct programs *p)
{
    p->terminal_fd = open("/dev/tty", O_RDONLY | O_CLOEXEC);
    if (p->terminal_fd >= 0 && (tcgetattr(p->terminal_fd, &p->terminal_modes) != 0 ||
                                       (p->terminal_modes.c_lflag & ICANON) == 0)) {
        descriptor_close(&p->terminal_fd);
    }
}

/* A shell restores the terminal after a program that was killed, but sees only that this command
 * has exited normally. The reader of a pipe may be a pager that still needs its own modes, so they
 * are kept unless the user has asked the programs to stop. */
static void restore_terminal(struct programs *p, int code)
{
    struct stat output;
    bool is_piped = fstat(STDOUT_FILENO, &output) == 0 && S_ISFIFO(output.st_mode);
    bool is_needed = p->policy.is_final || (code != 0 && !is_piped);

    if (is_needed && p->terminal_fd >= 0 && tcgetpgrp(p->terminal_fd) == getpgrp()) {
        (void)tcsetattr(p->terminal_fd, TCSANOW, &p->terminal_modes);
    }
    descriptor_close(&p->terminal_fd);
}

int programs_open(struct programs *p, const struct cli *cli)
{
    const int always[] = {SIGHUP, SIGINT, SIGTERM, SIGCHLD, SIGRTMIN, WITNESS_SIGNAL};
    bool has_program = cli->arguments_count > 0;
    struct error err;
    int rc = has_program ? executable_check(cli->arguments[0], &err) : 0;

    if (rc != 0) {
        return cmd_fail(
                rc == ERR_NOT_FOUND ? CMD_EXIT_NOT_FOUND : CMD_EXIT_CANNOT_EXECUTE, "%s", err.text);
    }
    *p = (struct programs){.cli = cli, .stderr_fd = -1, .terminal_fd = -1};
    p->policy.ignores_interrupt = is_ignored(SIGINT);
    (void)sigemptyset(&p->signals);
    for (size_t i = 0; i < COUNT_OF(always); i++) {
        (void)sigaddset(&p->signals, always[i]);
    }
    if (has_program) {
        save_terminal(p);
        for (size_t i = 0; i < STOP_KILL; i++) {
            (void)sigaddset(&p->signals, signal_numbers[i]);
        }
    }
    (void)sigprocmask(SIG_BLOCK, &p->signals, NULL);
    (void)signal(SIGCHLD, SIG_DFL); /* waitpid needs the default action. */
    return CMD_EXIT_DONE;
}

/* Waits for the answer, because the node may be stopped next. A node that is down is skipped. */
static void report_to_node(const char *socket, const struct request *report)
{
    json_close(cmd_query(socket, report, REPORT_MS));
}

/* --- starting --- */

/* Like fork, but the child is killed when this process exits. It blocks only `blocked`, or no
 * signal if that is NULL. */
static pid_t fork_child(const sigset_t *blocked)
{
    pid_t parent = getpid();
    pid_t pid = fork();
    sigset_t none;

    if (pid != 0) {
        return pid;
    }
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent) {
        _exit(CMD_EXIT_FAILURE);
    }
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, blocked != NULL ? blocked : &none, NULL);
    return 0;
}

/* A scheduler may signal every process of a job, but the programs still need their nodes. */
pid_t programs_fork_node(const struct programs *p)
{
    sigset_t blocked = p->signals;

    (void)sigdelset(&blocked, SIGRTMIN);
    return fork_child(p->cli->arguments_count > 0 ? &blocked : NULL);
}

/* An absolute path remains valid if the program changes its directory, but may be too long. */
static void export_socket(const char *socket)
{
    char absolute[PATH_MAX];

    if (socket[0] != '/' && realpath(socket, absolute) != NULL &&
            strlen(absolute) < SOCKET_PATH_BYTES) {
        socket = absolute;
    }
    (void)setenv("WEFT_NODE_SOCKET", socket, 1);
    (void)unsetenv("WEFT_CONFIG"); /* That file may name another socket, which is a conflict. */
}

/* Runs in the child process. */
static _Noreturn void exec_program(const struct programs *p, size_t copy, const char *socket)
{
    char **command = xcalloc(p->cli->arguments_count + 1, sizeof(*command));
    struct error err;
    int reason;

    memcpy(command, p->cli->arguments, p->cli->arguments_count * sizeof(*command));
    if (copy > 0) {
        (void)dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO);
    }
    if (p->output.pid != 0) {
        (void)dup2(p->output.pipes[copy], STDOUT_FILENO);
    }
    if (p->errors.pid != 0) {
        (void)dup2(p->errors.pipes[copy], STDERR_FILENO);
    }
    if (p->is_output_merged) {
        (void)dup2(STDERR_FILENO, STDOUT_FILENO);
    }
    export_socket(socket);
    (void)unsetenv("NOTIFY_SOCKET");
    (void)signal(SIGPIPE, SIG_DFL);
    (void)execvp(command[0], command);
    reason = errno;
    (void)executable_explain(command[0], reason, ERR_IO, &err);
    _exit(cmd_fail(
            reason == ENOENT ? CMD_EXIT_NOT_FOUND : CMD_EXIT_CANNOT_EXECUTE, "%s", err.text));
}

/* Programs keep a terminal, to which they write line by line anyway. */
static bool needs_relay(int fd, struct stat *file)
{
    return fstat(fd, file) == 0 && !S_ISCHR(file->st_mode);
}

/* The command's own messages are relayed too, so that they neither splice a line nor block. */
static bool open_relays(struct programs *p, size_t count)
{
    struct stat output;
    struct stat errors;
    bool relays_output = needs_relay(STDOUT_FILENO, &output);
    bool relays_errors = needs_relay(STDERR_FILENO, &errors);

    p->is_output_merged = relays_output && relays_errors && output.st_dev == errors.st_dev &&
                          output.st_ino == errors.st_ino;
    if (relays_output && !p->is_output_merged && !relay_open(&p->output, STDOUT_FILENO, count)) {
        return false;
    }
    if (!relays_errors) {
        return true;
    }
    p->stderr_fd = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);
    return p->stderr_fd >= 0 && relay_open(&p->errors, STDERR_FILENO, count) &&
           dup2(p->errors.pipes[count], STDERR_FILENO) >= 0;
}

/* The witness has another name, so that `pkill weft` does not look like a signal to the group. */
static _Noreturn void run_witness(const struct programs *p)
{
    char *const last[] = {p->cli->arguments[p->cli->arguments_count - 1], NULL};
    pid_t command = getppid();

    children_change_title("(witness)", last);
    children_close_files(NULL, 0);
    for (;;) {
        const union sigval seen = {.sival_int = sigwaitinfo(&p->signals, NULL)};

        (void)sigqueue(command, WITNESS_SIGNAL, seen);
    }
}

/* The witness starts after the programs, so that it sees no signal that they have missed. The
 * programs can run even if these two processes cannot be started. */
static void start_observers(struct programs *p, const char *const *sockets, size_t count)
{
    pid_t pid = fork_child(&p->signals);

    if (pid == 0) {
        run_witness(p);
    }
    p->witness = pid > 0 ? pid : 0;
    pid = fork_child(&p->signals);
    if (pid == 0) {
        children_close_files(&(int){STDERR_FILENO}, 1);
        forming_report(sockets, count);
    }
    p->reporter = pid > 0 ? pid : 0;
}

static void spare_child(void *context, pid_t process, pid_t child)
{
    struct programs *p = context;

    if (process == child && p->spared_count < PROGRAMS_SPARED_MAX) {
        p->spared[p->spared_count++] = child;
    }
}

static void fail_to_start(struct programs *p)
{
    cmd_notice("cannot start %s: %s", p->cli->arguments[0], strerror(errno));
    stop_policy_start(&p->policy);
    stop_policy_exit(&p->policy, client_now_ms(), CMD_EXIT_CANNOT_EXECUTE, false);
}

void programs_start(struct programs *p, const char *const *sockets, size_t count)
{
    if (count > 1 && !p->cli->flag[CLI_DIRECT_OUTPUT].given && !open_relays(p, count)) {
        fail_to_start(p);
        return;
    }
    (void)children_visit_descendants(spare_child, p);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    p->is_supervising = true;
    for (size_t copy = 0; copy < count; copy++) {
        p->sockets[copy] = sockets[copy];
        report_to_node(sockets[copy], &(struct request){.command = REQUEST_PROGRAM_STARTED});
    }
    for (size_t copy = 0; copy < count; copy++) {
        pid_t pid = fork_child(NULL);

        if (pid == 0) {
            exec_program(p, copy, sockets[copy]);
        }
        if (pid < 0) {
            fail_to_start(p);
            return;
        }
        p->pids[copy] = pid;
        relay_hand_over(&p->output, copy);
        relay_hand_over(&p->errors, copy);
        stop_policy_start(&p->policy);
    }
    start_observers(p, sockets, count);
}

/* --- signals --- */

struct delivery {
    const struct programs *programs;
    int number; /* The signal, or 0 to count the processes only. */
    bool skips_group;
    size_t reached;
};

static void deliver(void *context, pid_t process, pid_t child)
{
    struct delivery *d = context;
    const struct programs *p = d->programs;

    if (child == p->witness || child == p->reporter) {
        return;
    }
    for (size_t i = 0; i < p->spared_count; i++) {
        if (child == p->spared[i]) {
            return;
        }
    }
    if ((!d->skips_group || getpgid(process) != getpgrp()) && kill(process, d->number) == 0) {
        d->reached++;
    }
}

static void perform(const struct programs *p, const struct stop_action *action)
{
    struct delivery d = {p, signal_numbers[action->signal], action->skips_group, 0};

    if (action->includes_descendants && children_visit_descendants(deliver, &d)) {
        return;
    }
    for (size_t i = 0; i < p->policy.started; i++) {
        if (p->pids[i] != 0) {
            deliver(&d, p->pids[i], p->pids[i]);
        }
    }
}

/* SIGHUP is ignored under nohup. */
static bool is_fatal(int number)
{
    if (number == SIGHUP) {
        return !is_ignored(SIGHUP);
    }
    return number == SIGINT || number == SIGTERM || number == SIGQUIT;
}

static void note_signal(struct programs *p, const siginfo_t *info)
{
    int of_group = 0;

    if (info->si_signo == SIGRTMIN) {
        p->is_node_active = true;
    } else if (info->si_signo == SIGCHLD && p->first_exited == 0) {
        p->first_exited = info->si_pid;
    } else if (info->si_signo == WITNESS_SIGNAL) {
        of_group = info->si_value.sival_int;
    } else if (info->si_code == SI_KERNEL && info->si_signo != SIGHUP) {
        /* A terminal signals the whole group, but may report a hangup only to a session leader. */
        of_group = info->si_signo;
    }
    if (is_fatal(info->si_signo)) {
        p->fatal_signal = info->si_signo;
    }
    for (enum stop_signal signal = STOP_HUP; signal < STOP_KILL; signal++) {
        if (signal == STOP_INT && info->si_signo == SIGINT && info->si_code == SI_KERNEL) {
            stop_policy_ctrl_c(&p->policy, client_now_ms());
        } else if (signal_numbers[signal] == info->si_signo) {
            stop_policy_receive(&p->policy, client_now_ms(), signal);
        }
        if (signal_numbers[signal] == of_group) {
            stop_policy_witness(&p->policy, client_now_ms(), signal);
        }
    }
}

static void accept_signals(struct programs *p, long timeout_ms)
{
    struct timespec timeout = {.tv_nsec = timeout_ms * 1000000L};
    siginfo_t info;

    while (sigtimedwait(&p->signals, &info, &timeout) > 0) {
        note_signal(p, &info);
        timeout.tv_nsec = 0;
    }
}

/* waitpid returns children in the order of their creation, but SIGCHLD tells which exited first. */
static void reap_first_program(struct programs *p)
{
    pid_t pid = p->first_exited;
    int status;

    for (size_t i = 0; i < p->policy.started; i++) {
        if (pid != 0 && p->pids[i] == pid && waitpid(pid, &status, WNOHANG) == pid) {
            programs_note_exit(p, pid, status);
        }
    }
}

void programs_wait(struct programs *p)
{
    struct stop_action action;

    p->first_exited = 0;
    accept_signals(p, POLL_MS);
    accept_signals(p, 0); /* A suspension interrupts the wait, and leaves the signals pending. */
    reap_first_program(p);
    while (p->is_supervising && stop_policy_next(&p->policy, client_now_ms(), &action)) {
        perform(p, &action);
    }
}

/* --- exits --- */

static bool is_crash(int number)
{
    return !is_fatal(number) && number != SIGKILL && number != SIGPIPE;
}

/* A reader such as `head` may close the output early. It is no error that a program then dies of
 * SIGPIPE, or that the other programs fail without it. */
static bool is_due_to_closed_output(const struct programs *p, int code)
{
    const int broken_pipe = CMD_EXIT_SIGNAL + SIGPIPE;

    return (code == broken_pipe || p->policy.exit_code == broken_pipe) &&
           poll(&(struct pollfd){.fd = STDOUT_FILENO}, 1, 0) > 0;
}

/* The code of a single program needs no message, because the command exits with it. */
static void note_program_exit(struct programs *p, size_t copy, int status)
{
    int number = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    int code = number != 0 ? CMD_EXIT_SIGNAL + number : WEXITSTATUS(status);
    char place[sizeof(" on node4294967295")] = "";
    struct request report = {.command = REQUEST_PROGRAM_ENDED,
            .end = {.exit_code = number != 0 ? 0 : (uint64_t)code, .signal = (uint64_t)number}};

    accept_signals(p, 0); /* The signal that has ended the program may be pending here too. */
    stop_policy_exit(&p->policy, client_now_ms(), code, number == SIGINT);
    report.end.was_stopped =
            stop_policy_expects_deaths(&p->policy) || is_due_to_closed_output(p, code);
    report_to_node(p->sockets[copy], &report);
    if (is_due_to_closed_output(p, code) && (number == 0 || !is_crash(number))) {
        p->pids[copy] = 0;
        return;
    }
    if (p->policy.started > 1) {
        (void)snprintf(place, sizeof(place), " on node%u", (unsigned)copy + 1);
    }
    if (number != 0 && (is_crash(number) || !stop_policy_expects_deaths(&p->policy))) {
        cmd_notice("%s (process %d)%s was ended by signal %d: %s", p->cli->arguments[0],
                (int)p->pids[copy], place, number, strsignal(number));
    } else if (number == 0 && code != 0 && p->policy.started > 1) {
        cmd_notice("%s%s exited with code %d", p->cli->arguments[0], place, code);
    }
    p->pids[copy] = 0;
}

/* Clears the id of a process that has exited, because the system may use it again. */
static void forget(pid_t *known, pid_t exited)
{
    if (*known == exited) {
        *known = 0;
    }
}

void programs_note_exit(struct programs *p, pid_t pid, int status)
{
    for (size_t i = 0; i < p->policy.started; i++) {
        if (p->pids[i] == pid) {
            note_program_exit(p, i, status);
        }
    }
    for (size_t i = 0; i < p->spared_count; i++) {
        forget(&p->spared[i], pid);
    }
    forget(&p->witness, pid);
    forget(&p->reporter, pid);
    if (relay_note_exit(&p->output, pid, status) || relay_note_exit(&p->errors, pid, status)) {
        p->has_lost_output = true;
    }
}

bool programs_are_over(struct programs *p)
{
    struct delivery probe = {.programs = p};

    if (p->is_supervising && p->policy.running == 0) {
        (void)children_visit_descendants(deliver, &probe);
        p->is_supervising = !stop_policy_is_over(&p->policy, probe.reached > 0);
    }
    return !p->is_supervising;
}

/* --- closing --- */

static void end_observer(pid_t pid)
{
    if (pid != 0) {
        (void)kill(pid, SIGKILL);
        (void)waitpid(pid, NULL, 0);
    }
}

/* Returns false if a signal has ended the wait. The relays then continue without the command. */
static bool wait_for_relays(struct programs *p, int code)
{
    uint64_t deadline_ms = DEADLINE_NEVER;

    if (code == 0 && !stop_policy_expects_deaths(&p->policy)) {
        p->fatal_signal = 0; /* The programs have handled any earlier signal. */
    }
    while (p->output.pid != 0 || p->errors.pid != 0) {
        int status;
        pid_t pid = waitpid(-1, &status, WNOHANG);

        if (pid > 0) {
            programs_note_exit(p, pid, status);
            continue;
        }
        if (client_now_ms() >= deadline_ms) {
            return false;
        }
        accept_signals(p, POLL_MS);
        if (p->fatal_signal != 0) {
            deadline_ms = deadline_earlier(deadline_ms, client_now_ms() + OUTPUT_MS);
        }
    }
    return true;
}

int programs_close(struct programs *p, int code)
{
    restore_terminal(p, code);
    end_observer(p->witness);
    end_observer(p->reporter);
    if (p->stderr_fd >= 0) {
        (void)dup2(p->stderr_fd, STDERR_FILENO);
        descriptor_close(&p->stderr_fd);
    }
    relay_close(&p->output);
    relay_close(&p->errors);
    if (!wait_for_relays(p, code) && code == 0) {
        code = CMD_EXIT_SIGNAL + p->fatal_signal;
    }
    if (p->cli->arguments_count > 0 && stop_policy_dies_of_interrupt(&p->policy)) {
        return cmd_end(CMD_EXIT_SIGNAL + SIGINT); /* This returns only in process 1. */
    }
    return code == 0 && p->has_lost_output ? CMD_EXIT_FAILURE : code;
}
