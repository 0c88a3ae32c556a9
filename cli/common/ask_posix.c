#include "cli/common/ask.h"

#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/deadline.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "cli/common/cli_verbs.h"
#include "cli/common/show.h"
#include "connectors/common/progress_posix.h"

enum {
    HINT_BYTES = 1024,
};

/* --- how to start a node that is missing --- */

static const char machine_socket[] = "/run/weft/weft.sock";

static bool exists(const char *path)
{
    return access(path, F_OK) == 0;
}

bool cmd_has_service(void)
{
    static const char *const units[] = {
            "/etc/systemd/system/weft.service",
            "/usr/local/lib/systemd/system/weft.service",
            "/usr/lib/systemd/system/weft.service",
            "/lib/systemd/system/weft.service",
    };
    size_t i = 0;

    while (i < COUNT_OF(units) && !exists(units[i])) {
        i++;
    }
    return i < COUNT_OF(units) && exists("/run/systemd/system");
}

/* Appends a flag to the suggested `weft run`, so that the node starts where this command looks
 * for it. */
static void add_flag(char hint[static HINT_BYTES], const char *flag, const char *value)
{
    char word[HINT_BYTES / 2];

    format_append(hint, HINT_BYTES, " %s %s", flag, format_shell_word(value, word, sizeof(word)));
}

static void add_run(const struct cli *cli, char hint[static HINT_BYTES])
{
    const struct cli_value *config = &cli->flag[CLI_CONFIG];
    bool is_usual = !config->given && !cli->flag[CLI_SOCKET].given && cli->sets_count == 0;

    (void)snprintf(hint, HINT_BYTES, "; start %s with `weft run",
            is_usual ? "a local cluster with `weft dev` or a single node" : "one");
    if (config->given) {
        add_flag(hint, "-c", config->text);
    }
    for (size_t i = 0; i < cli->sets_count; i++) {
        add_flag(hint, "-s", cli->sets[i]);
    }
    if (cli->flag[CLI_SOCKET].given) {
        add_flag(hint, "-S", cli->flag[CLI_SOCKET].text);
    }
    format_append(hint, HINT_BYTES, "`%s%s", is_usual ? "" : " or a local cluster with `weft dev`",
            config->given
                    ? ""
                    : ", or select a running node's configuration file with -c or $WEFT_CONFIG");
}

/* Writes the text that follows the message that no node answers. */
static void write_hint(const struct cli *cli, char hint[static HINT_BYTES])
{
    bool is_machines = strcmp(cli->socket, machine_socket) == 0;

    if (is_machines && cmd_has_service()) {
        (void)strcpy(hint, "; start it with `systemctl start weft`, and check `journalctl -u "
                           "weft` if it fails to start");
    } else if (!is_machines && !cli->flag[CLI_CONFIG].given && !cli->flag[CLI_SOCKET].given &&
               exists(machine_socket)) {
        (void)snprintf(hint, HINT_BYTES,
                "; this machine has a node at %s, which is open to root and to members of its "
                "node.socket_group; to use it, add -S %s",
                machine_socket, machine_socket);
    } else {
        add_run(cli, hint);
    }
}

/* --- requests --- */

/* Describes the event that a command was waiting for, or returns NULL if it only waits for an
 * answer. */
static const char *missing_event(const struct cli *cli)
{
    if (cli->flag[CLI_WAIT].given) {
        return "too few members are live and active";
    }
    if (cli->flag[CLI_WAIT_VOTERS].given) {
        return "too few voters are present";
    }
    return cli_verbs[cli->verb].missing_event;
}

int cmd_fail_answer(const struct client_answer *answer)
{
    struct json_object *json = json_parse(answer->json);
    struct bytes error = json_text(json, "error");
    int exit = answer->exit;

    if (exit == 0 || error.size == 0) {
        exit = cmd_fail(CMD_EXIT_NO_NODE, "cannot parse the answer: the program at this socket is "
                                          "not a compatible Weft node");
    } else {
        (void)cmd_fail(exit, "%.*s", (int)error.size, (const char *)error.data);
    }
    json_close(json);
    return exit;
}

int cmd_timed_out(const struct cli *cli)
{
    const char *text =
            cli->flag[CLI_TIMEOUT].given ? cli->flag[CLI_TIMEOUT].text : "the default timeout";
    const char *event = missing_event(cli);

    if (event == NULL) {
        return cmd_fail(CMD_EXIT_NO_NODE,
                "the node did not answer within %s; it may be paused or overloaded", text);
    }
    return cmd_fail(CMD_EXIT_TIMED_OUT, "%s (timed out after %s)", event, text);
}

/* While a socket is being created its permissions may be wrong too, so ERR_DENIED is
 * retried for CMD_GRACE_MS. */
static uint64_t retry_until_ms(
        const struct cli *cli, int rc, uint64_t began_ms, uint64_t deadline_ms)
{
    bool has_timeout = cli->flag[CLI_TIMEOUT].given;
    uint64_t until_ms = began_ms;

    if (rc == CLIENT_BUSY || (has_timeout && rc == ERR_NOT_FOUND)) {
        return deadline_ms;
    }
    if (has_timeout || cli_waits_for_cluster(cli)) {
        until_ms += CMD_GRACE_MS;
    }
    return MIN(until_ms, deadline_ms);
}

/* Reports, only once, that the command is still waiting for its node. */
static void report_wait(const struct cli *cli, int rc, const struct error *err, uint64_t waited_ms,
        bool *is_reported)
{
    if (waited_ms >= CMD_REPORT_MS && !*is_reported && !cli->flag[CLI_QUIET].given) {
        cmd_notice("%s; still trying",
                rc == CLIENT_BUSY ? "the node is not accepting connections" : err->text);
        *is_reported = true;
    }
}

int cmd_connect(const struct cli *cli, uint64_t deadline_ms, struct client *client)
{
    uint64_t began_ms = client_now_ms();
    char waited[FORMAT_TEXT_BYTES];
    struct error err;
    char hint[HINT_BYTES] = "";
    bool is_reported = false;
    int rc;

    while ((rc = client_connect(client, cli->socket, &err)) != 0 &&
            client_remaining_ms(retry_until_ms(cli, rc, began_ms, deadline_ms)) != 0) {
        report_wait(cli, rc, &err, client_now_ms() - began_ms, &is_reported);
        (void)poll(NULL, 0, CMD_RETRY_MS);
    }
    if (rc == 0) {
        if (is_reported) {
            cmd_notice("connected to the node");
        }
        return CMD_EXIT_DONE;
    }
    if (rc == CLIENT_BUSY) {
        return cmd_timed_out(cli);
    }
    if (rc == ERR_NOT_FOUND) {
        write_hint(cli, hint);
    }
    if (!cli->flag[CLI_TIMEOUT].given) {
        return cmd_fail(CMD_EXIT_NO_NODE, "%s%s", err.text, hint);
    }
    return cmd_fail(CMD_EXIT_NO_NODE, "%s%s (waited %s)", err.text, hint,
            format_ms(client_now_ms() - began_ms, waited));
}

int cmd_await_answer(const struct cli *cli, struct client *client, uint64_t deadline_ms,
        struct client_answer *answer, struct error *err)
{
    struct progress progress = {.is_wanted = !cli->flag[CLI_QUIET].given, .socket = cli->socket};
    const char *event = missing_event(cli);
    uint64_t began_ms = client_now_ms();
    uint64_t report_ms = began_ms + CMD_REPORT_MS;
    struct error sentence;

    (void)error_set(
            &sentence, 0, "still waiting: %s", event != NULL ? event : "no answer has arrived");
    progress_wait(&progress, began_ms, bytes_text(sentence.text));
    for (;;) {
        int rc = client_wait_full_answer(
                client, deadline_earlier(deadline_ms, report_ms), answer, err);

        if (rc != CLIENT_TIMED_OUT || deadline_ms <= report_ms) {
            return rc;
        }
        progress_tick(&progress, client_now_ms());
        report_ms = client_now_ms() + PROGRESS_LONG_MS;
    }
}

static int fail_call(const struct cli *cli, int rc, const struct error *err)
{
    if (rc == CLIENT_TIMED_OUT) {
        return cmd_timed_out(cli);
    }
    if (cli->verb == CLI_LEAVE) {
        return cmd_fail(CMD_EXIT_FAILURE, "%s, so it may not have shut down cleanly", err->text);
    }
    return cmd_fail(rc == ERR_DENIED ? CMD_EXIT_FAILURE : CMD_EXIT_NO_NODE, "%s", err->text);
}

int cmd_ask(const struct cli *cli, const struct request *request, const char *field,
        uint64_t deadline_ms, struct client *client, struct client_answer *answer)
{
    struct error err;
    int code = cmd_connect(cli, deadline_ms, client);
    int rc;

    if (code != CMD_EXIT_DONE) {
        return code;
    }
    client_call(client, request);
    rc = cmd_await_answer(cli, client, deadline_ms, answer, &err);
    if (rc != 0) {
        code = fail_call(cli, rc, &err);
    } else if (!answer_has_field(answer->json, field)) {
        code = cmd_fail_answer(answer);
    }
    if (code != CMD_EXIT_DONE) {
        client_close(client);
    }
    return code;
}
