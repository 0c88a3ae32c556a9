#include "cli/run/programs_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/macros.h"
#include "base/xmalloc.h"
#include "cli/common/cmd.h"
#include "cli/common/executable_posix.h"
#include "node/api/client_posix.h"
#include "node/api/socket_path_posix.h"

enum {
    POLL_MS = 100,
    TERMINATE_AFTER_MS = 1000,
    KILL_AFTER_MS = 5000,
    /* `timeout` signals its child and then the process group, which is only one request to stop. */
    SAME_REQUEST_MS = 200,
    /* These two exit codes are the same as in a shell. */
    EXIT_CANNOT_EXECUTE = 126,
    EXIT_NOT_FOUND = 127,
};

int programs_open(struct programs *p, const struct cli *cli)
{
    const int numbers[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGCHLD, SIGRTMIN};
    struct error err;
    int rc = executable_check(cli->arguments[0], &err);

    if (rc != 0) {
        return cmd_fail(rc == ERR_NOT_FOUND ? EXIT_NOT_FOUND : EXIT_CANNOT_EXECUTE, "%s", err.text);
    }
    *p = (struct programs){.cli = cli};
    (void)sigemptyset(&p->signals);
    for (size_t i = 0; i < COUNT_OF(numbers); i++) {
        (void)sigaddset(&p->signals, numbers[i]);
    }
    (void)sigprocmask(SIG_BLOCK, &p->signals, NULL);
    (void)signal(SIGCHLD, SIG_DFL); /* waitpid needs the default action. */
    return CLI_EXIT_DONE;
}

/* --- starting --- */

pid_t programs_fork(void)
{
    pid_t parent = getpid();
    pid_t pid = fork();
    sigset_t none;

    if (pid != 0) {
        return pid;
    }
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent) {
        _exit(CLI_EXIT_FAILURE);
    }
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    return 0;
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
}

/* Runs in the child process. */
static _Noreturn void exec_program(const struct programs *p, const char *socket)
{
    char **command = xcalloc(p->cli->arguments_count + 1, sizeof(*command));
    struct error err;
    int reason;

    memcpy(command, p->cli->arguments, p->cli->arguments_count * sizeof(*command));
    if (p->running > 0) {
        (void)dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO);
    }
    export_socket(socket);
    (void)unsetenv("NOTIFY_SOCKET");
    (void)signal(SIGPIPE, SIG_DFL);
    (void)execvp(command[0], command);
    reason = errno;
    (void)executable_explain(command[0], reason, ERR_IO, &err);
    _exit(cmd_fail(reason == ENOENT ? EXIT_NOT_FOUND : EXIT_CANNOT_EXECUTE, "%s", err.text));
}

static void note_failure(struct programs *p, int exit_code)
{
    if (p->exit_code == 0) {
        p->exit_code = exit_code;
    }
    /* After a request to stop, each program may take as long as it needs. */
    if (p->stop_requests == 0) {
        programs_stop(p);
    }
}

void programs_start(struct programs *p, const char *socket)
{
    pid_t pid = programs_fork();

    if (pid == 0) {
        exec_program(p, socket);
    }
    if (pid < 0) {
        cmd_notice("cannot start %s: %s", p->cli->arguments[0], strerror(errno));
        note_failure(p, EXIT_CANNOT_EXECUTE);
        return;
    }
    p->pids[p->running++] = pid;
}

/* --- signals and exits --- */

static void signal_all(const struct programs *p, int number)
{
    for (size_t i = 0; i < p->running; i++) {
        (void)kill(p->pids[i], number);
    }
}

/* A terminal sends Ctrl-C and Ctrl-\ to the whole process group, but may report a hangup only to
 * the leader of its session. */
static void pass_on(const struct programs *p, const siginfo_t *info)
{
    bool is_for_group = info->si_code == SI_KERNEL && info->si_signo != SIGHUP;

    for (size_t i = 0; i < p->running; i++) {
        if (!is_for_group || getpgid(p->pids[i]) != getpgrp()) {
            (void)kill(p->pids[i], info->si_signo);
        }
    }
}

void programs_stop(struct programs *p)
{
    if (p->next_signal == 0) {
        p->next_signal = SIGTERM;
        p->next_signal_ms = client_now_ms() + TERMINATE_AFTER_MS;
    }
}

int programs_wait(struct programs *p)
{
    const struct timespec timeout = {.tv_nsec = POLL_MS * 1000000L};
    siginfo_t info;
    int number = sigtimedwait(&p->signals, &info, &timeout);

    if (p->next_signal != 0 && client_now_ms() >= p->next_signal_ms) {
        signal_all(p, p->next_signal);
        p->next_signal = SIGKILL;
        p->next_signal_ms = client_now_ms() + KILL_AFTER_MS;
    }
    if (number < 0) {
        return 0;
    }
    if (number == SIGINT || number == SIGTERM) {
        if (p->stop_requests > 0 && client_now_ms() < p->requested_ms + SAME_REQUEST_MS) {
            return 0;
        }
        p->stop_requests++;
        p->requested_ms = client_now_ms();
    }
    if ((number == SIGINT || number == SIGTERM) && p->stop_requests > 1) {
        signal_all(p, SIGKILL);
    } else if (number != SIGCHLD && number != SIGRTMIN) {
        pass_on(p, &info);
    }
    return number;
}

void programs_note_exit(struct programs *p, pid_t pid, int status)
{
    int code = WIFSIGNALED(status) ? CLI_EXIT_SIGNAL + WTERMSIG(status) : WEXITSTATUS(status);

    for (size_t i = 0; i < p->running; i++) {
        if (p->pids[i] != pid) {
            continue;
        }
        p->pids[i] = p->pids[--p->running];
        /* A program that is killed cannot say so itself. */
        if (WIFSIGNALED(status) && p->next_signal == 0 && p->stop_requests == 0) {
            cmd_notice("%s (process %d) was ended by signal %d: %s", p->cli->arguments[0], (int)pid,
                    WTERMSIG(status), strsignal(WTERMSIG(status)));
        }
        if (code != 0) {
            note_failure(p, code);
        }
        return;
    }
}
