/* `weft run`: checks the settings, and runs a node in this process. With a program, this process
 * supervises the node and the program as its two children instead (programs_posix.h). */
#include "cli/run/run.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "api/socket_path_posix.h"
#include "cli/common/settings_posix.h"
#include "cli/run/programs_posix.h"
#include "conf/key_file_posix.h"
#include "node/daemon/bare_address_posix.h"
#include "connectors/common/progress_posix.h"
#include "node/daemon/daemon_uv.h"
#include "node/daemon/notify_posix.h"

struct supervised {
    struct programs programs;
    pid_t node; /* This is 0 once the node has exited. */
    bool has_node_failed;
};

static int run_node(const struct conf *conf, void (*on_active)(void))
{
    struct error err = {.text = ""};
    int code = daemon_run(conf, on_active, &err);

    if (err.text[0] != '\0' && code != CMD_EXIT_DONE) {
        (void)cmd_fail(code, "%s", err.text);
    }
    return code;
}

/* --- with a program --- */

static void wake_supervisor(void)
{
    (void)kill(getppid(), SIGRTMIN);
}

/* SIGRTMIN kills a node only just after its start or just before its exit, which does no harm. */
static void note_node_exit(struct supervised *s, int status)
{
    s->node = 0;
    if (WIFEXITED(status)) {
        s->has_node_failed = WEXITSTATUS(status) != 0;
    } else if (WTERMSIG(status) != SIGRTMIN) {
        s->has_node_failed = true;
        cmd_notice("the node was killed by signal %d", WTERMSIG(status));
    }
    stop_policy_fail(&s->programs.policy, client_now_ms());
}

/* Waits for a signal, and reaps all children that have exited, including adopted orphans. */
static void wait_for_event(struct supervised *s)
{
    int status;
    pid_t pid;

    programs_wait(&s->programs);
    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        programs_note_exit(&s->programs, pid, status);
        if (pid == s->node) {
            note_node_exit(s, status);
        }
    }
}

/* Returns 0 once the node is active, or else the exit code of the command. */
static int wait_for_node(struct supervised *s, const char *socket)
{
    struct progress progress = {
            .is_wanted = !s->programs.cli->flag[CLI_QUIET].given, .socket = socket};

    progress_wait(&progress, client_now_ms(),
            bytes_text("waiting for the node to become active before starting the program"));
    for (;;) {
        wait_for_event(s);
        if (s->programs.fatal_signal != 0) {
            return CMD_EXIT_SIGNAL + s->programs.fatal_signal;
        }
        if (s->node == 0) {
            return cmd_fail(CMD_EXIT_FAILURE, "did not start %s, because the node has stopped",
                    s->programs.cli->arguments[0]);
        }
        if (s->programs.is_node_active) {
            return 0;
        }
        progress_tick(&progress, client_now_ms());
    }
}

static void stop_node(struct supervised *s)
{
    const struct stop_requests *requests = &s->programs.policy.requests;
    unsigned earlier = requests->count;

    notify("STOPPING=1");
    if (s->node != 0) {
        (void)kill(s->node, SIGRTMIN);
    }
    while (s->node != 0) {
        wait_for_event(s);
        if (requests->count > earlier && requests->count > 1 && s->node != 0) {
            (void)kill(s->node, SIGKILL);
        }
    }
}

static int supervise(struct supervised *s, const char *socket)
{
    int code = wait_for_node(s, socket);

    if (code == 0) {
        programs_start(&s->programs, &socket, 1);
        notify("READY=1");
        while (!programs_are_over(&s->programs)) {
            wait_for_event(s);
        }
        code = s->programs.policy.exit_code;
    }
    stop_node(s);
    return code == 0 && s->has_node_failed ? CMD_EXIT_FAILURE : code;
}

/* Returns in both the supervisor and the node, each with its own exit code. */
static int run_with_program(const struct cli *cli, const struct conf *conf)
{
    struct supervised s = {0};
    char socket[SOCKET_PATH_BYTES];
    struct error err;
    int code = programs_open(&s.programs, cli);

    if (code != CMD_EXIT_DONE) {
        return code;
    }
    if (socket_path(conf->node.socket, socket, &err) != 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "%s", err.text);
    }
    s.node = programs_fork_node(&s.programs);
    if (s.node < 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "cannot start the node: %s", strerror(errno));
    }
    if (s.node > 0) {
        return programs_close(&s.programs, supervise(&s, socket));
    }
    (void)setsid();
    (void)unsetenv("NOTIFY_SOCKET"); /* systemd listens only to the main process. */
    return run_node(conf, wake_supervisor);
}

int cmd_run(const struct cli *cli)
{
    struct settings *s = settings_open(cli, NULL);
    int code;

    if (cli->flag[CLI_QUIET].given && s->conf.log.level < LOG_WARN) {
        s->conf.log.level = LOG_WARN;
    }
    conf_env_warn(environ, stderr);
    conf_check(&s->conf, &s->report);
    bare_address_check(&s->conf, &s->report);
    key_file_check(&s->conf, &s->report);
    code = settings_check(s);
    if (code == CMD_EXIT_DONE) {
        code = cli->arguments_count > 0 ? run_with_program(cli, &s->conf)
                                        : run_node(&s->conf, NULL);
    }
    settings_close(s);
    return code;
}
