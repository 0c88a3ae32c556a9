#define _GNU_SOURCE /* environ, program_invocation_name, syscall */
#include "cli/pipe/supervisor_posix.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "node/api/client_posix.h"

enum {
    TERM_MS = 2000, /* The time from SIGTERM to SIGKILL. */
    KILL_MS = 5000, /* The time from SIGKILL until the supervisor gives up. */
    CHECK_MS = 20, /* The pause between two checks for processes that have exited. */
    /* How many descriptors are closed one by one if the kernel lacks close_range. */
    FILES_MAX = 4096,
    TEXT_BYTES = 256, /* This is enough for the first fields of /proc/PID/stat. */
    LIST_BYTES = 8 << 10,
    DEPTH_MAX = 1024, /* The deepest process tree that is searched. */
    SEARCHES_MAX = 3,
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

/* --- signalling all descendants ---
 *
 * The descendants are found in /proc. Unlike a signal to a process group, this reaches processes
 * that have created a group or a session of their own. A process that is forked during the search
 * may be missed, so the supervisor repeats the search until it has no children. */

/* A directory entry as getdents64 returns it. readdir is not an option, because opendir
 * allocates memory. */
struct entry {
    uint64_t inode;
    int64_t offset;
    uint16_t size;
    uint8_t type;
    char name[];
};

static pid_t pid_of(const char *text)
{
    return (pid_t)strtol(text, NULL, 10);
}

/* Returns 0 for a process without a parent, and -1 for a process that no longer exists. */
static pid_t parent_of(int proc_fd, pid_t process)
{
    char text[TEXT_BYTES];
    const char *name_end;
    ssize_t size;
    int fd;

    (void)snprintf(text, sizeof(text), "%d/stat", (int)process);
    fd = openat(proc_fd, text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return -1;
    }
    size = read(fd, text, sizeof(text) - 1);
    (void)close(fd);
    text[size > 0 ? size : 0] = '\0';
    /* The line begins with "PID (NAME) STATE PARENT", and NAME may contain parentheses. */
    name_end = strrchr(text, ')');
    return name_end == NULL || strlen(name_end) < sizeof(") S ")
                   ? -1
                   : pid_of(name_end + strlen(") S "));
}

/* An ancestor may exit during the search. The process then has a new parent, so the search
 * starts again. */
static bool is_descendant(int proc_fd, pid_t process, pid_t self)
{
    pid_t at = -1;

    for (int search = 0; at < 0 && search < SEARCHES_MAX; search++) {
        at = parent_of(proc_fd, process);
        for (int depth = 0; at > 0 && at != self && depth < DEPTH_MAX; depth++) {
            at = parent_of(proc_fd, at);
        }
    }
    return at == self;
}

static bool shows_own_namespace(int proc_fd, pid_t self)
{
    char text[TEXT_BYTES] = "";

    return readlinkat(proc_fd, "self", text, sizeof(text) - 1) > 0 && pid_of(text) == self;
}

static void signal_listed(int proc_fd, pid_t self, int number)
{
    char list[LIST_BYTES];
    uint16_t entry_bytes;
    long size;

    while ((size = syscall(SYS_getdents64, proc_fd, list, sizeof(list))) > 0) {
        for (const char *at = list; at < list + size; at += entry_bytes) {
            pid_t process = pid_of(at + offsetof(struct entry, name));

            memcpy(&entry_bytes, at + offsetof(struct entry, size), sizeof(entry_bytes));
            if (process > 0 && is_descendant(proc_fd, process, self)) {
                (void)kill(process, number);
            }
        }
    }
}

/* Returns false, and sends nothing, if /proc is missing or belongs to another PID namespace. */
static bool signal_descendants(int number)
{
    int proc_fd = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    pid_t self = getpid();
    bool is_usable;

    if (proc_fd < 0) {
        return false;
    }
    is_usable = shows_own_namespace(proc_fd, self);
    if (is_usable) {
        signal_listed(proc_fd, self, number);
    }
    (void)close(proc_fd);
    return is_usable;
}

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
static int spawn_program(
        struct watch *w, char *const *command, const struct supervisor_files *files)
{
    posix_spawnattr_t attributes;
    sigset_t signals;
    int rc;

    if (dup2(files->in_fd, STDIN_FILENO) < 0 || dup2(files->out_fd, STDOUT_FILENO) < 0) {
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

static bool close_files_from(int first)
{
#ifdef SYS_close_range
    return syscall(SYS_close_range, first, ~0U, 0) == 0;
#else
    (void)first;
    return false;
#endif
}

/* The pipe's connections and locks must not stay open when the pipe dies. */
static void close_inherited_files(const struct watch *w)
{
    int last = w->run_fd > w->lifeline_fd ? w->run_fd : w->lifeline_fd;

    last = w->lock_fd > last ? w->lock_fd : last;
    if (!close_files_from(last + 1)) {
        last += FILES_MAX;
    }
    for (int fd = 0; fd <= last; fd++) {
        if (fd != w->run_fd && fd != w->lifeline_fd && fd != w->lock_fd) {
            (void)close(fd);
        }
    }
}

/* Overwrites the name and the command line that ps and pkill see. The kernel stores the
 * arguments one after the other, beginning with the program's name. */
static void change_title(char *const *command)
{
    char *begin = program_invocation_name;
    const char *last = command[0];
    size_t size;

    for (size_t i = 1; command[i] != NULL; i++) {
        last = command[i];
    }
    size = (size_t)(last - begin) + strlen(last);
    memset(begin, 0, size);
    (void)snprintf(begin, size, "%s", TITLE);
    (void)prctl(PR_SET_NAME, TITLE);
}

static int open_exits(void)
{
    sigset_t signals;

    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGCHLD);
    return signalfd(-1, &signals, SFD_NONBLOCK);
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

static void signal_all(const struct watch *w, int number)
{
    if (!signal_descendants(number) && w->program != 0) {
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

static _Noreturn void supervise(
        struct watch *w, char *const *command, const struct supervisor_files *files)
{
    int reason;

    (void)signal(SIGCHLD, SIG_DFL);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    reason = spawn_program(w, command, files);
    (void)setsid();
    close_inherited_files(w);
    change_title(command);
    w->exits_fd = open_exits();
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

int supervisor_start(
        struct supervisor *s, char *const *command, const struct supervisor_files *files)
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
        supervise(&(struct watch){.run_fd = ends[1],
                          .lifeline_fd = s->lifeline[1],
                          .lock_fd = files->lock_fd},
                command, files);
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
