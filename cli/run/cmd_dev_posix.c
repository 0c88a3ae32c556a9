/* `weft dev`: starts a cluster on this machine and supervises its nodes.
 *
 * Each node is a `weft run` process, which the user may kill and start again by hand.
 * The supervisor therefore identifies a node by the lock on its data directory. It keeps
 * the pid file of a restarted node up to date, and stops that node with the others.
 *
 * The nodes that it starts have their own process groups, so that Ctrl-C reaches only the
 * supervisor: a node that receives two signals exits without leaving the cluster. The
 * kernel kills these nodes if the supervisor is killed.
 *
 * With a program, the cluster runs until all copies of the program have exited (programs_posix.h).
 * The standard output then belongs to them. */
#include "cli/run/run.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/terminal_posix.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "cli/common/show.h"
#include "cli/run/dev_cluster_posix.h"
#include "cli/run/programs_posix.h"
#include "clients/c/find_socket_posix.h"
#include "connectors/common/progress_posix.h"

enum {
    ANSWER_MS = 1000,
    STOP_MS = 32000, /* A node leaves its cluster within 30 seconds, even on a slow link. */
    LINE_BYTES = 1024,
    WORD_BYTES = 1024, /* Room for a path that is quoted for the shell. */
};

struct dev {
    struct dev_cluster cluster;
    struct programs programs;
    bool has_program;
    /* Indexed by node number. A pid is 0 while the node is not running. */
    struct {
        pid_t pid;
        bool is_child;
    } nodes[CLI_DEV_NODES_MAX + 1];
};

static const char *quoted_file(
        const struct dev *d, unsigned node, const char *suffix, char word[static WORD_BYTES])
{
    char path[DEV_PATH_BYTES];

    return format_shell_word(dev_cluster_file(&d->cluster, node, suffix, path), word, WORD_BYTES);
}

/* Waits for a moment. Returns the signal with which the user has asked to stop, or 0. */
static int wait_for_stop_signal(struct dev *d)
{
    programs_wait(&d->programs);
    return d->programs.fatal_signal;
}

/* --- processes --- */

/* A stale pid file could make the user kill an unrelated process, so it is removed. */
static void set_pid(struct dev *d, unsigned node, pid_t pid, bool is_child)
{
    char text[sizeof("-2147483648\n")];
    char path[DEV_PATH_BYTES];
    struct error err;

    d->nodes[node].pid = pid;
    d->nodes[node].is_child = is_child;
    (void)unlink(dev_cluster_file(&d->cluster, node, ".pid", path));
    (void)snprintf(text, sizeof(text), "%d\n", (int)pid);
    if (pid != 0 && dev_cluster_write(path, text, 0666, &err) != 0) {
        cmd_notice("%s", err.text);
    }
}

/* Returns true if a variable may be passed to the nodes. WEFT_ variables would override their
 * settings files, and NOTIFY_SOCKET would make them notify our service manager. */
static bool is_for_nodes(const char *variable)
{
    return strncmp(variable, "WEFT_", strlen("WEFT_")) != 0 &&
           strncmp(variable, "NOTIFY_SOCKET=", strlen("NOTIFY_SOCKET=")) != 0;
}

/* Runs in the child process. */
static _Noreturn void exec_node(const struct dev *d, unsigned node, int log_fd)
{
    char program[PATH_MAX] = "";
    char config[DEV_PATH_BYTES];
    size_t kept = 0;

    (void)setpgid(0, 0);
    (void)dup2(log_fd, STDOUT_FILENO);
    (void)dup2(log_fd, STDERR_FILENO);
    for (size_t i = 0; environ[i] != NULL; i++) {
        if (is_for_nodes(environ[i])) {
            environ[kept++] = environ[i];
        }
    }
    environ[kept] = NULL;
    if (readlink("/proc/self/exe", program, sizeof(program) - 1) > 0) {
        (void)execl(program, "weft", "run", "-c",
                dev_cluster_file(&d->cluster, node, ".ini", config), (char *)NULL);
    }
    _exit(cmd_fail(CMD_EXIT_FAILURE, "cannot execute /proc/self/exe: %s", strerror(errno)));
}

static int start_node(struct dev *d, unsigned node, struct error *err)
{
    char path[DEV_PATH_BYTES];
    int log_fd = open(dev_cluster_file(&d->cluster, node, ".log", path),
            O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    pid_t pid;

    if (log_fd < 0) {
        return error_set(err, ERR_IO, "cannot write \"%s\": %s", path, strerror(errno));
    }
    pid = programs_fork_node(&d->programs);
    if (pid == 0) {
        exec_node(d, node, log_fd);
    }
    (void)close(log_fd);
    if (pid < 0) {
        return error_set(err, ERR_IO, "cannot start node %u: %s", node, strerror(errno));
    }
    set_pid(d, node, pid, true);
    return 0;
}

static unsigned count_running(const struct dev *d)
{
    unsigned running = 0;

    for (unsigned node = 1; node <= d->cluster.nodes_count; node++) {
        running += d->nodes[node].pid != 0;
    }
    return running;
}

static const char *describe_exit(int status)
{
    if (WIFSIGNALED(status)) {
        return WTERMSIG(status) == SIGKILL ? "was killed" : "has crashed";
    }
    return WEXITSTATUS(status) == 0 ? "has stopped" : "has failed";
}

static void note_exit(struct dev *d, unsigned node, int status, FILE *out)
{
    unsigned majority = d->cluster.nodes_count / 2 + 1;
    char word[WORD_BYTES];

    set_pid(d, node, 0, false);
    if (out == NULL) {
        return;
    }
    (void)fprintf(out, "%sNode %u %s. To start it again: weft run -c %s\n",
            terminal_line_prefix(fileno(out)), node, describe_exit(status),
            quoted_file(d, node, ".ini", word));
    if (count_running(d) < majority && d->cluster.nodes_count > 1) {
        (void)fprintf(out,
                "Checkpoints need %u of the %u nodes. Commits may be waiting too, which weft "
                "health shows.\n",
                majority, d->cluster.nodes_count);
    }
}

/* Reaps all children that have exited, including adopted orphans, and forgets the nodes that have
 * exited. Reports those nodes on `out`, unless that is NULL. */
static void reap(struct dev *d, FILE *out)
{
    int status;
    pid_t pid;

    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        programs_note_exit(&d->programs, pid, status);
        for (unsigned node = 1; node <= d->cluster.nodes_count; node++) {
            if (d->nodes[node].pid == pid) {
                note_exit(d, node, status, out);
            }
        }
    }
    for (unsigned node = 1; node <= d->cluster.nodes_count; node++) {
        pid = d->nodes[node].pid;
        if (pid != 0 && !d->nodes[node].is_child && dev_cluster_pid(&d->cluster, node) != pid) {
            note_exit(d, node, 0, out);
        }
    }
}

/* Returns true if the user has just started this node again. */
static bool adopt(struct dev *d, unsigned node)
{
    pid_t pid = d->nodes[node].pid == 0 ? dev_cluster_pid(&d->cluster, node) : 0;

    if (pid != 0) {
        set_pid(d, node, pid, false);
    }
    return pid != 0;
}

/* --- starting --- */

static bool sees_all_members(const struct dev *d, unsigned node)
{
    char path[DEV_PATH_BYTES];
    struct json_object *members = cmd_query(dev_cluster_socket(&d->cluster, node, path),
            &(struct request){.command = REQUEST_MEMBERS}, ANSWER_MS);
    uint64_t active = show_count_active(members);

    json_close(members);
    return active >= d->cluster.nodes_count;
}

/* Reports a node that did not start, quoting the last line of its log, which has the reason. */
static int explain_failed_start(const struct dev *d, unsigned node, struct error *err)
{
    char path[DEV_PATH_BYTES];
    char line[LINE_BYTES];
    char last[LINE_BYTES] = "";
    FILE *log = fopen(dev_cluster_file(&d->cluster, node, ".log", path), "re");

    if (log != NULL) {
        while (fgets(line, sizeof(line), log) != NULL) {
            memcpy(last, line, strlen(line) + 1);
        }
        (void)fclose(log);
    }
    return error_set(err, ERR_IO, "node %u did not start; %s ends with: %.*s", node, path,
            (int)strcspn(last, "\n"), last);
}

static void report_slow_start(const struct dev *d, unsigned node)
{
    char path[DEV_PATH_BYTES];

    if (!d->programs.cli->flag[CLI_QUIET].given) {
        struct error cause = progress_ask_cause(dev_cluster_socket(&d->cluster, node, path));

        cmd_notice("waiting for node %u to find the other nodes%s", node, cause.text);
    }
}

/* Returns 0 when every node sees all others, the number of a stop signal, or an error. */
static int start_cluster(struct dev *d, struct error *err)
{
    uint64_t deadline_ms = client_now_ms() + SOCKET_PATH_START_MS;
    unsigned count = d->cluster.nodes_count;
    uint64_t report_ms = client_now_ms() + CMD_REPORT_MS;
    unsigned waiting_for = 1;
    unsigned reported = 0;
    char word[WORD_BYTES];
    int number;

    for (unsigned node = 1; node <= count; node++) {
        if (start_node(d, node, err) != 0) {
            return ERR_IO;
        }
    }
    while ((number = wait_for_stop_signal(d)) == 0) {
        reap(d, NULL);
        for (unsigned node = 1; node <= count; node++) {
            if (d->nodes[node].pid == 0) {
                return explain_failed_start(d, node, err);
            }
        }
        while (sees_all_members(d, waiting_for)) {
            if (waiting_for++ == count) {
                return 0;
            }
        }
        if (client_now_ms() >= report_ms && reported != waiting_for) {
            report_slow_start(d, waiting_for);
            reported = waiting_for;
        }
        if (client_now_ms() >= deadline_ms) {
            return error_set(err, ERR_IO,
                    "node %u did not find the other nodes within %d seconds; see %s", waiting_for,
                    SOCKET_PATH_START_MS / 1000, quoted_file(d, waiting_for, ".log", word));
        }
    }
    return number;
}

/* --- messages --- */

static void warn_of_variables(void)
{
    for (size_t i = 0; environ[i] != NULL; i++) {
        if (conf_env_has_effect(environ[i])) {
            cmd_notice(
                    "weft dev ignores %.*s, but other weft commands do not; unset it in the shell "
                    "where you use this cluster",
                    (int)strcspn(environ[i], "="), environ[i]);
        }
    }
}

/* The examples use node 2, or node 1 if it is the only one. */
static void print_summary(const struct dev *d)
{
    unsigned count = d->cluster.nodes_count;
    unsigned node = count > 1 ? 2 : 1;
    char found[SOCKET_PATH_BYTES];
    char config[WORD_BYTES];
    char word[WORD_BYTES];

    (void)quoted_file(d, node, ".ini", config);
    (void)printf("%sA Weft cluster of %u node%s is running. ", terminal_line_prefix(STDOUT_FILENO),
            count, count == 1 ? "" : "s");
    if (tcgetpgrp(STDIN_FILENO) == getpgrp()) {
        (void)puts("Press Ctrl-C to stop it.\n");
    } else {
        (void)printf("To stop it, run: kill %ld\n\n", (long)getpid());
    }
    (void)printf("  Console            http://127.0.0.1:%u/\n", d->cluster.console_port);
    if (d->cluster.has_token) {
        (void)printf("  Its token          cat %s/dev.token\n",
                format_shell_word(d->cluster.dir, word, sizeof(word)));
    }
    if (find_socket(found, NULL) == 0 && strcmp(found, d->cluster.socket) == 0) {
        (void)puts(
                "  Use node 1         weft members    (commands and libraries find it by default)");
    } else {
        (void)printf("  Use node 1         weft members -c %s\n", quoted_file(d, 1, ".ini", word));
    }
    if (count > 1) {
        (void)printf("  Use node 2         weft members -c %s\n", config);
    }
    (void)printf("  From Python or C   WEFT_CONFIG=%s ./your-program\n", config);
    (void)printf(
            "  Kill node %u        kill -9 $(cat %s)\n", node, quoted_file(d, node, ".pid", word));
    (void)printf("  Start it again     weft run -c %s\n", config);
    (void)printf("  Read its log       tail %s\n\n", quoted_file(d, node, ".log", word));
    (void)fflush(stdout);
}

/* --- running and stopping --- */

static void watch_nodes(struct dev *d, FILE *out)
{
    reap(d, out);
    for (unsigned node = 1; node <= d->cluster.nodes_count; node++) {
        if (adopt(d, node)) {
            (void)fprintf(
                    out, "%sNode %u is running again.\n", terminal_line_prefix(fileno(out)), node);
        }
    }
    (void)fflush(out);
}

/* Returns the exit code of the copy that most likely failed first, or 0. */
static int run_programs(struct dev *d)
{
    char paths[CLI_DEV_NODES_MAX][DEV_PATH_BYTES];
    const char *sockets[CLI_DEV_NODES_MAX] = {NULL};
    char size[sizeof("4294967295")];

    (void)snprintf(size, sizeof(size), "%u", d->cluster.nodes_count);
    (void)setenv("WEFT_GROUP_SIZE", size, 1);
    (void)setenv("WEFT_JOB", "dev", 0); /* The copies are one launch, whatever their arguments. */
    dev_cluster_ready(&d->cluster);
    for (unsigned node = 1; node <= d->cluster.nodes_count; node++) {
        sockets[node - 1] = dev_cluster_socket(&d->cluster, node, paths[node - 1]);
    }
    programs_start(&d->programs, sockets, d->cluster.nodes_count);
    while (!programs_are_over(&d->programs)) {
        programs_wait(&d->programs);
        watch_nodes(d, stderr);
    }
    return d->programs.policy.exit_code;
}

static void signal_nodes(struct dev *d, int number)
{
    reap(d, NULL);
    for (unsigned node = 1; node <= d->cluster.nodes_count; node++) {
        (void)adopt(d, node);
        if (d->nodes[node].pid != 0) {
            bool is_shielded = number == SIGTERM && d->has_program && d->nodes[node].is_child;

            (void)kill(d->nodes[node].pid, is_shielded ? SIGRTMIN : number);
        }
    }
}

/* Returns false if the time ran out or another stop signal arrived first. SIGHUP does not count,
 * because a terminal that is closed sends it twice. */
static bool wait_for_nodes(struct dev *d)
{
    uint64_t deadline_ms = client_now_ms() + STOP_MS;
    unsigned earlier = d->programs.policy.requests.count;

    while (count_running(d) > 0) {
        programs_wait(&d->programs);
        if (d->programs.policy.requests.count > earlier || client_now_ms() >= deadline_ms) {
            return false;
        }
        reap(d, NULL);
    }
    return true;
}

static int stop_cluster(struct dev *d)
{
    signal_nodes(d, SIGTERM);
    signal_nodes(d, SIGCONT); /* The user may have paused a node. */
    if (wait_for_nodes(d)) {
        return CMD_EXIT_DONE;
    }
    signal_nodes(d, SIGKILL);
    (void)wait_for_nodes(d);
    return cmd_fail(CMD_EXIT_FAILURE,
            "killed the nodes that had not stopped yet; committed records are not affected");
}

static int run_cluster(struct dev *d)
{
    struct error err;
    int started = start_cluster(d, &err);
    char word[WORD_BYTES];
    int code;

    if (started < 0) {
        cmd_notice("%s", err.text);
        (void)stop_cluster(d);
        return CMD_EXIT_FAILURE;
    }
    if (d->has_program) {
        int failure = started == 0 ? run_programs(d) : CMD_EXIT_SIGNAL + started;

        code = stop_cluster(d);
        return failure != 0 ? failure : code;
    }
    if (started == 0) {
        warn_of_variables();
        if (!d->programs.cli->flag[CLI_QUIET].given) {
            print_summary(d);
        }
        dev_cluster_ready(&d->cluster);
        while (wait_for_stop_signal(d) == 0) {
            watch_nodes(d, stdout);
        }
    }
    (void)printf("%sStopping the cluster.\n", terminal_line_prefix(STDOUT_FILENO));
    (void)fflush(stdout);
    code = stop_cluster(d);
    (void)printf("%sThe cluster has stopped. Its data remains in %s.\n",
            terminal_line_prefix(STDOUT_FILENO),
            format_shell_word(d->cluster.dir, word, sizeof(word)));
    return code;
}

int cmd_dev(const struct cli *cli)
{
    struct dev d = {.has_program = cli->arguments_count > 0};
    struct error err;
    int code = programs_open(&d.programs, cli);

    if (code != CMD_EXIT_DONE) {
        return code;
    }
    code = dev_cluster_open(&d.cluster, cli, &err) == 0
                   ? run_cluster(&d)
                   : cmd_fail(CMD_EXIT_FAILURE, "%s", err.text);
    dev_cluster_close(&d.cluster);
    return cmd_finish(programs_close(&d.programs, code));
}
