/* The commands that send one request to the node and print its answer. */
#include "cli/admin/admin.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/macros.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "cli/common/cli_verbs.h"
#include "cli/common/show.h"
#include "connectors/common/progress_posix.h"

enum {
    VALUE_MAX = 64 << 10, /* larger than any value that a node accepts */
    BARRIER_GRACE_MS = 4000,
    /* Before a waiting command repeats its request, it pauses for a fraction of the time that it
     * has waited so far, within these limits. */
    REPEAT_FRACTION = 8,
    REPEAT_MIN_MS = 5,
    REPEAT_MAX_MS = 200,
};

static const struct cli_request *kind_of(const struct cli *cli)
{
    static const struct cli_request checkpoints = {REQUEST_CHECKPOINTS, "epoch", show_checkpoints};

    return cli->flag[CLI_CHECKPOINTS].given ? &checkpoints : &cli_verbs[cli->verb].request;
}

static struct request request_of(const struct cli *cli)
{
    struct request r = cli->request;

    r.command = kind_of(cli)->command;
    r.node = cli->flag[CLI_NODE].number;
    r.ttl = cli->flag[CLI_TTL].given;
    r.keep = cli->flag[CLI_KEEP].given;
    r.all = cli->flag[CLI_ALL].given;
    r.dead = cli->flag[CLI_DEAD].given;
    r.force = cli->flag[CLI_FORCE].given;
    return r;
}

static void warn_of_recovery(struct bytes answer)
{
    struct json_object *json = json_parse(answer);

    if (json_flag(json, "recovered")) {
        (void)fflush(stdout);
        cmd_notice(
                "warning: commits that only the absent nodes knew are lost, so recent records may "
                "be missing or duplicated. Those nodes must return with an empty node.data_dir");
    }
    json_close(json);
}

/* --- one answer --- */

/* Returns the command's deadline. The node aborts a checkpoint after align_timeout and reports
 * the reason, so `weft barrier` waits a little longer than that. */
static uint64_t deadline_of(const struct cli *cli)
{
    return cli->verb == CLI_BARRIER && !cli->flag[CLI_TIMEOUT].given
                   ? client_now_ms() + cli->align_timeout_ms + BARRIER_GRACE_MS
                   : cmd_deadline_ms(cli_timeout_ms(cli));
}

/* Waits for a leaving node to exit, which closes the connection. */
static int wait_for_end(const struct cli *cli, struct client *client, uint64_t deadline_ms)
{
    struct client_answer more;
    int rc = 0;

    while (rc == 0) {
        rc = cmd_await_answer(cli, client, deadline_ms, &more, NULL);
    }
    return rc == CLIENT_TIMED_OUT ? rc : 0;
}

static int request(const struct cli *cli, const struct request *request)
{
    uint64_t deadline_ms = deadline_of(cli);
    struct client client;
    struct client_answer answer;
    int code = cmd_ask(cli, request, kind_of(cli)->field, deadline_ms, &client, &answer);

    if (code == CMD_EXIT_DONE) {
        cmd_print_answer(cli, kind_of(cli)->view, answer.json, &client);
        if (cli->verb == CLI_FORGET_NODE) {
            warn_of_recovery(answer.json);
        }
        code = answer.exit;
        if (cli->verb == CLI_LEAVE && code == CMD_EXIT_DONE &&
                wait_for_end(cli, &client, deadline_ms) != 0) {
            code = cmd_timed_out(cli);
        }
        client_close(&client);
    }
    return cmd_finish(code);
}

int cmd_request(const struct cli *cli)
{
    struct request r = request_of(cli);

    r.nodes_count = 0; /* The parser has listed only the nodes that were given by their ids. */
    for (size_t i = 0; cli->verb == CLI_FORGET_NODE && i < cli->arguments_count; i++) {
        char digits[sizeof("18446744073709551615")];
        struct error err;
        uint64_t id = 0;
        int code = cmd_find_node(cli, cli->arguments[i], &id);

        if (code != CMD_EXIT_DONE) {
            return code;
        }
        (void)snprintf(digits, sizeof(digits), "%" PRIu64, id);
        if (request_add_node(&r, bytes_text(digits), &err) != 0) {
            return cmd_fail(CMD_EXIT_USAGE, "%s", err.text);
        }
    }
    return request(cli, &r);
}

/* --- members, which may wait for others --- */

/* Shows what a command is waiting for, and pauses briefly before the command repeats its
 * request. Returns false once the deadline has passed. */
static bool pause_to_repeat(
        struct progress *progress, uint64_t began_ms, uint64_t deadline_ms, const char *sentence)
{
    uint64_t pause_ms = (client_now_ms() - began_ms) / REPEAT_FRACTION;

    /* After such a gap, the latest message is about a slow answer, and must be corrected. */
    if (client_now_ms() >= progress->asked_ms + CMD_REPORT_MS) {
        progress->is_reported = false;
    }
    progress_wait(progress, began_ms, bytes_text(sentence));
    progress_tick(progress, client_now_ms());
    (void)poll(NULL, 0, (int)MIN(MAX(pause_ms, REPEAT_MIN_MS), REPEAT_MAX_MS));
    progress_clear(progress);
    return client_now_ms() < deadline_ms;
}

static bool is_missing(struct cmd_goal *goal, struct bytes json)
{
    struct json_object *answer = json_parse(json);
    FILE *out = xmalloc_check(fmemopen(goal->missing, sizeof(goal->missing), "w"));

    goal->is_missing = goal->show_missing(answer, goal->wanted, out);
    (void)fclose(out);
    json_close(answer);
    return goal->is_missing;
}

int cmd_ask_until(const struct cli *cli, struct cmd_goal *goal, uint64_t deadline_ms,
        struct client *client, struct client_answer *answer)
{
    uint64_t began_ms = client_now_ms();
    struct progress progress;
    int code;

    progress_init(&progress, !cli->flag[CLI_QUIET].given, false, cli->socket);
    code = cmd_ask(cli, &goal->request, goal->field, deadline_ms, client, answer);
    while (code == CMD_EXIT_DONE && is_missing(goal, answer->json) &&
            pause_to_repeat(&progress, began_ms, deadline_ms, goal->missing)) {
        /* A request that begins just before the deadline still gets its answer, so that the command
         * can report what is missing. */
        uint64_t answer_by_ms = MAX(deadline_ms, client_now_ms() + CMD_GRACE_MS);

        client_close(client);
        code = cmd_ask(cli, &goal->request, goal->field, answer_by_ms, client, answer);
    }
    return code;
}

static int await_voters(const struct cli *cli, uint64_t deadline_ms)
{
    struct cmd_goal goal = {.request.command = REQUEST_INFO,
            .field = "id",
            .show_missing = show_missing_voters,
            .wanted = cli->flag[CLI_WAIT_VOTERS].number};
    struct client client;
    struct client_answer answer;
    int code = cmd_ask_until(cli, &goal, deadline_ms, &client, &answer);

    if (code != CMD_EXIT_DONE) {
        return code;
    }
    client_close(&client);
    if (goal.is_missing) {
        return cmd_fail(CMD_EXIT_TIMED_OUT, "%s (timed out after %s)", goal.missing,
                cli->flag[CLI_TIMEOUT].text);
    }
    return CMD_EXIT_DONE;
}

int cmd_members(const struct cli *cli)
{
    struct cmd_goal goal = {.request.command = REQUEST_MEMBERS,
            .field = "gossip_id",
            .show_missing = show_missing,
            .wanted = cli->flag[CLI_WAIT].number};
    uint64_t deadline_ms = cmd_deadline_ms(cli_timeout_ms(cli));
    struct client client;
    struct client_answer answer;
    int code = cli->flag[CLI_WAIT_VOTERS].given ? await_voters(cli, deadline_ms) : CMD_EXIT_DONE;

    if (code == CMD_EXIT_DONE) {
        code = cmd_ask_until(cli, &goal, deadline_ms, &client, &answer);
    }
    if (code != CMD_EXIT_DONE) {
        return code;
    }
    if (goal.is_missing) {
        struct columns_style style = cmd_style(stderr);

        /* The table lets the user see which member is missing. */
        code = cmd_timed_out(cli);
        show_answer(show_members, answer.json, &style, stderr);
    } else {
        cmd_print_answer(cli, show_members, answer.json, &client);
    }
    client_close(&client);
    return cmd_finish(code);
}

/* Reads standard input, without its last line feed. One byte above VALUE_MAX shows that
 * the value is too large. */
static struct bytes read_value(char value[static VALUE_MAX + 2])
{
    size_t size = fread(value, 1, VALUE_MAX + 2, stdin);

    if (size > 0 && size < VALUE_MAX + 2 && value[size - 1] == '\n') {
        size--;
    }
    return bytes_of(value, size);
}

int cmd_kv_set(const struct cli *cli)
{
    struct request r = request_of(cli);
    char *input = NULL;
    int code;

    r.value = bytes_text(cli->arguments[1]);
    if (bytes_equal_text(r.value, "-")) {
        input = xmalloc(VALUE_MAX + 2);
        r.value = read_value(input);
    }
    if (ferror(stdin) != 0) {
        code = cmd_fail(CMD_EXIT_FAILURE, "cannot read standard input: %s", strerror(errno));
    } else if (r.value.size > VALUE_MAX) {
        code = cmd_fail(
                CMD_EXIT_FAILURE, "the value is larger than the limit of %d KiB", VALUE_MAX >> 10);
    } else if (!bytes_is_utf8(r.value)) {
        code = cmd_fail(CMD_EXIT_FAILURE,
                "the value is not valid UTF-8; encode it first, for instance with base64");
    } else {
        code = request(cli, &r);
    }
    free(input);
    return code;
}

/* --- a watch --- */

/* Prints answers until --count is reached, the last answer has arrived, or standard output is
 * closed. */
static int watch(const struct cli *cli, struct client *client, uint64_t deadline_ms)
{
    uint64_t printed = 0;
    struct client_answer answer = {0};

    client->watched_fd = STDOUT_FILENO;
    while (!answer.last) {
        struct error err;
        int rc = client_wait_answer(client, deadline_ms, &answer, &err);

        if (rc == CLIENT_TIMED_OUT) {
            return cmd_timed_out(cli);
        }
        if (rc == CLIENT_OUTPUT_CLOSED) {
            break;
        }
        if (rc != 0) {
            return cmd_fail(CMD_EXIT_FAILURE, "%s",
                    printed > 0 && rc == ERR_IO && client->ended
                            ? "the watch was closed, because the node stopped or because the "
                              "changes were read too slowly"
                            : err.text);
        }
        if (!answer_has_field(answer.json, kind_of(cli)->field)) {
            return cmd_fail_answer(&answer);
        }
        columns_put_json(answer.json, stdout);
        (void)putchar('\n');
        printed++;
        if (fflush(stdout) != 0 || printed == cli->flag[CLI_COUNT].number) {
            break;
        }
    }
    return CMD_EXIT_DONE;
}

int cmd_kv_watch(const struct cli *cli)
{
    uint64_t deadline_ms = cmd_deadline_ms(cli_timeout_ms(cli));
    struct request r = request_of(cli);
    struct client client;
    int code = cmd_connect(cli, deadline_ms, &client);

    if (code != CMD_EXIT_DONE) {
        return code;
    }
    client_call(&client, &r);
    code = watch(cli, &client, deadline_ms);
    client_close(&client);
    return cmd_finish(code);
}
