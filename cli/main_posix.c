/* The program `weft`: parses the command line and runs the command. */
#include <signal.h>

#include "cli/admin/admin.h"
#include "cli/common/cli_verbs.h"
#include "cli/common/settings_posix.h"
#include "cli/recv/recv_posix.h"
#include "cli/run/run.h"
#include "cli/send/cmd_send_posix.h"

/* The commands that need more than cmd_request. */
static int (*const commands[CLI_VERBS])(const struct cli *cli) = {
        [CLI_DEV] = cmd_dev,
        [CLI_RUN] = cmd_run,
        [CLI_MEMBERS] = cmd_members,
        [CLI_STAGES] = cmd_stages,
        [CLI_KV_SET] = cmd_kv_set,
        [CLI_KV_WATCH] = cmd_kv_watch,
        [CLI_KEYS_GEN] = cmd_keys_gen,
        [CLI_KEYS_ADD] = cmd_keys_change,
        [CLI_KEYS_USE] = cmd_keys_change,
        [CLI_KEYS_REMOVE] = cmd_keys_change,
        [CLI_KEYS_ROTATE] = cmd_keys_change,
        [CLI_SEND] = cmd_send,
        [CLI_RECV] = cmd_recv,
        [CLI_PIPE] = cmd_pipe,
        [CLI_FORGET_PARTITION] = cmd_forget_partitions,
        [CLI_FORGET_STAGE] = cmd_forget_partitions,
        [CLI_SIM] = cmd_sim,
        [CLI_CHECK_CONFIG] = cmd_check_config,
        [CLI_VERSION] = cmd_version,
};

/* Buffers standard error by line, so that each message is one write and messages of
 * several processes do not mix. */
static void buffer_stderr_by_line(void)
{
    static char line[16 << 10];

    (void)setvbuf(stderr, line, _IOLBF, sizeof(line));
}

/* Runs the command, once its socket and the names of nodes in its flags have been resolved. */
static int run_command(struct cli *cli)
{
    struct cli_value *node = &cli->flag[cli->flag[CLI_TO].given ? CLI_TO : CLI_NODE];
    int code = CMD_EXIT_DONE;

    if (!cli_verbs[cli->verb].is_standalone) {
        settings_await_node(cli);
        code = settings_apply(cli);
    }
    if (code == CMD_EXIT_DONE) {
        code = cmd_find_node(cli, node->text, &node->number);
    }
    if (code != CMD_EXIT_DONE) {
        return code;
    }
    return commands[cli->verb] != NULL ? commands[cli->verb](cli) : cmd_request(cli);
}

int main(int argc, char **argv)
{
    struct error err;
    struct cli cli;

    buffer_stderr_by_line();
    cmd_fill_closed_stdio();
    if (argc <= 1) {
        cli_help(&(struct cli){0}, stdout);
        return cmd_finish(CMD_EXIT_USAGE);
    }
    if (cli_parse(&cli, argc, argv, &err) != 0) {
        return cmd_fail(CMD_EXIT_USAGE, "%s", err.text);
    }
    if (signal(SIGPIPE, SIG_IGN) == SIG_ERR) {
        return cmd_fail(CMD_EXIT_FAILURE, "cannot ignore SIGPIPE");
    }
    if (cli.flag[CLI_HELP].given) {
        cli_help(&cli, stdout);
        return cmd_finish(CMD_EXIT_DONE);
    }
    if (cli.flag[CLI_PROGRAM_VERSION].given) {
        return cmd_version(&cli);
    }
    cmd_exit_on_signals();
    if (cli_verb_is_launcher(cli.verb)) {
        /* A code above 128 comes from a program, and is no signal for this process to raise. */
        return run_command(&cli);
    }
    return cmd_end(run_command(&cli));
}
