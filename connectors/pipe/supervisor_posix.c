#define _GNU_SOURCE /* environ */
#include "connectors/pipe/supervisor_posix.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stddef.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/files/descriptor_posix.h"
#include "base/macros.h"
#include "connectors/common/children_posix.h"

enum {
    TERM_MS = 2000, /* The time from SIGTERM to SIGKILL. */
    KILL_MS = 5000, /* The time from SIGKILL until the supervisor gives up. */
    CHECK_MS = 20, /* The pause between two checks for processes that have exited. */
};

static const char TITLE[] = "(supervisor)";

/* What a supervisor reports to the pipe, in this order. In the other direction, one byte on the
 * run's socket or on the lifeline means "leave the processes running", and the end of the stream
 * means "stop them". */
enum report_kind {
    REPORT_STARTED, /* the value is 0 or an errno value */
    REPORT_EXITED, /* the value is the program's status */
    REPORT_TERMINATING, /* SIGTERM has been sent */
    REPORT_SURVIVORS, /* some processes could not be killed */
};

struct report {
    enum report_kind kind;
    int value;
};

/* --- the supervisor process ---
 *
 * It is forked from a process with threads, so it must neither allocate memory nor use streams.
 * All of its signals are blocked. */

struct watch {
    int run_fd; /* -1 after the run has been released */
    int lifeline_fd;
    int lock_fd;
    int exits_fd; /* a signalfd for SIGCHLD, or -1 */
    pid_t program; /* 0 after it has exited */
};

static void send_report(const struct watch *w, enum report_kind kind, int value)
{
    const struct report report = {kind, value};

    (void)send(w->run_fd, &report, sizeof(report), MSG_NOSIGNAL);
}

/* The program starts with no signal blocked, and with the default action for SIGPIPE. */
static int spawn_program(struct watch *w, char *const *command, int in_fd, int out_fd)
{
    posix_spawnattr_t attributes;
    sigset_t signals;
    int rc;

    if (dup2(in_fd, STDIN_FILENO) < 0 || dup2(out_fd, STDOUT_FILENO) < 0) {
        return errno;
    }
    (void)posix_spawnattr_init(&attributes);
    (void)sigemptyset(&signals);
    (void)posix_spawnattr_setsigmask(&attributes, &signals);
    (void)sigaddset(&signals, SIGPIPE);
    (void)posix_spawnattr_setsigdefault(&attributes, &signals);
    (void)posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
    rc = posix_spawnp(&w->program, command[0], NULL, &attributes, command, environ);
    (void)posix_spawnattr_destroy(&attributes);
    return rc;
}

/* Reaps the children that have exited. Returns true if any descendant is left. */
static bool reap(struct watch *w)
{
    struct signalfd_siginfo signal;
    pid_t child;
    int status;

    (void)!read(w->exits_fd, &signal, sizeof(signal));
    while ((child = waitpid(-1, &status, WNOHANG)) > 0) {
        if (child == w->program) {
            w->program = 0;
            send_report(w, REPORT_EXITED, status);
        }
    }
    return child == 0;
}

static void signal_descendant(void *number, pid_t process, pid_t child)
{
    (void)child;
    (void)kill(process, *(int *)number);
}

static void signal_all(const struct watch *w, int number)
{
    if (!children_visit_descendants(signal_descendant, &number) && w->program != 0) {
        (void)kill(w->program, number);
    }
}

static void stop_all(struct watch *w)
{
    uint64_t kill_ms = client_now_ms() + TERM_MS;

    signal_all(w, SIGTERM);
    signal_all(w, SIGCONT); /* A suspended process cannot handle SIGTERM. */
    send_report(w, REPORT_TERMINATING, 0);
    while (reap(w)) {
        struct pollfd exits = {w->exits_fd, POLLIN, 0};
        uint64_t now_ms = client_now_ms();

        if (now_ms >= kill_ms) {
            signal_all(w, SIGKILL);
        }
        if (now_ms >= kill_ms + KILL_MS) {
            send_report(w, REPORT_SURVIVORS, 0);
            return;
        }
        (void)poll(&exits, 1, CHECK_MS);
    }
}

/* Returns true if the pipe has asked to leave the processes running. The byte is only peeked at,
 * because several supervisors share the lifeline. */
static bool is_release_requested(int fd)
{
    char byte;

    return recv(fd, &byte, 1, MSG_PEEK) == 1;
}

/* Returns true if processes are left that must be stopped. */
static bool watch_program(struct watch *w)
{
    while (reap(w)) {
        struct pollfd fds[] = {
                {w->run_fd, POLLIN, 0}, {w->lifeline_fd, POLLIN, 0}, {w->exits_fd, POLLIN, 0}};

        (void)poll(fds, 3, w->exits_fd < 0 ? CHECK_MS : -1);
        if (fds[0].revents != 0) {
            if (!is_release_requested(w->run_fd)) {
                return true;
            }
            descriptor_close(&w->run_fd);
            (void)close(w->lock_fd);
        } else if (fds[1].revents != 0) {
            return !is_release_requested(w->lifeline_fd);
        }
    }
    return false;
}

static _Noreturn void supervise(struct watch *w, char *const *command, int in_fd, int out_fd)
{
    const int kept[] = {w->run_fd, w->lifeline_fd, w->lock_fd};
    sigset_t exits;
    int reason;

    (void)signal(SIGCHLD, SIG_DFL);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    reason = spawn_program(w, command, in_fd, out_fd);
    (void)setsid();
    /* The pipe's connections and locks must not stay open when the pipe dies. */
    children_close_files(kept, COUNT_OF(kept));
    children_change_title(TITLE, command);
    (void)sigemptyset(&exits);
    (void)sigaddset(&exits, SIGCHLD);
    w->exits_fd = signalfd(-1, &exits, SFD_NONBLOCK);
    send_report(w, REPORT_STARTED, reason);
    if (watch_program(w)) {
        stop_all(w);
    }
    _exit(0);
}

/* --- the pipe's side --- */

/* Skips other reports. Returns false if the supervisor exits without sending this one. */
static bool wait_for_report(const struct supervisor *s, enum report_kind kind, int *value)
{
    struct report report;
    ssize_t size;

    while ((size = recv(s->fd, &report, sizeof(report), 0)) > 0 || (size < 0 && errno == EINTR)) {
        if (size > 0 && report.kind == kind) {
            *value = report.value;
            return true;
        }
    }
    return false;
}

int supervisor_open(struct supervisor *s, struct error *err)
{
    *s = SUPERVISOR_CLOSED;
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, s->lifeline) != 0) {
        return error_set(err, ERR_IO, "cannot create a socket: %s", strerror(errno));
    }
    (void)signal(SIGCHLD, SIG_IGN);
    /* Reap the zombies that were already there. */
    while (waitpid(-1, NULL, WNOHANG) > 0) {
    }
    return 0;
}

void supervisor_close(struct supervisor *s, bool leaves_processes)
{
    struct pollfd all_exited = {s->lifeline[0], POLLIN, 0};

    assert(s->fd < 0);
    if (s->lifeline[0] < 0) {
        return;
    }
    descriptor_close(&s->lifeline[1]);
    if (leaves_processes) {
        (void)send(s->lifeline[0], "", 1, MSG_NOSIGNAL);
    } else {
        (void)shutdown(s->lifeline[0], SHUT_WR);
        (void)poll(&all_exited, 1, TERM_MS + KILL_MS);
    }
    descriptor_close(&s->lifeline[0]);
}

int supervisor_start(struct supervisor *s, char *const *command, int in_fd, int out_fd, int lock_fd)
{
    sigset_t all;
    sigset_t before;
    int ends[2];
    pid_t child;
    int reason;

    assert(s->fd < 0);
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
        return errno;
    }
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    child = fork();
    if (child == 0) {
        supervise(
                &(struct watch){
                        .run_fd = ends[1], .lifeline_fd = s->lifeline[1], .lock_fd = lock_fd},
                command, in_fd, out_fd);
    }
    reason = child < 0 ? errno : ESRCH;
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    (void)close(ends[1]);
    s->fd = ends[0];
    (void)wait_for_report(s, REPORT_STARTED, &reason);
    return reason;
}

bool supervisor_read_status(struct supervisor *s, int *status)
{
    return wait_for_report(s, REPORT_EXITED, status);
}

void supervisor_release(struct supervisor *s)
{
    (void)send(s->fd, "", 1, MSG_NOSIGNAL);
    descriptor_close(&s->fd);
}

void supervisor_terminate(struct supervisor *s)
{
    int unused;

    (void)shutdown(s->fd, SHUT_WR);
    (void)wait_for_report(s, REPORT_TERMINATING, &unused);
}

bool supervisor_stop(struct supervisor *s)
{
    bool has_survivors;
    int unused;

    (void)shutdown(s->fd, SHUT_WR);
    has_survivors = wait_for_report(s, REPORT_SURVIVORS, &unused);
    descriptor_close(&s->fd);
    return !has_survivors;
}
