/* The commands that read the cluster's view: `weft stages`, and `weft forget partition|stage`. */
#include "cli/admin/admin.h"

#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>

#include "api/client_posix.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "cli/admin/stages_json.h"

enum {
    /* The time between the two requests. It exceeds the second that lies between two reports of a
     * busy program, so that the answers contain different reports. */
    SAMPLE_MS = 1200,
};

/* Asks the node for the view twice, and prints the second answer with rates. */
int cmd_stages(const struct cli *cli)
{
    const struct request request = {.command = REQUEST_PIPELINE, .stage = cli->request.stage};
    struct client clients[2];
    struct client_answer answers[2];
    uint64_t next_ms = client_now_ms() + SAMPLE_MS;
    int code = cmd_ask(
            cli, &request, "node", cmd_deadline_ms(cli_timeout_ms(cli)), &clients[0], &answers[0]);

    if (code != CMD_EXIT_DONE) {
        return cmd_finish(code);
    }
    (void)poll(NULL, 0, client_remaining_ms(next_ms));
    code = cmd_ask(
            cli, &request, "node", cmd_deadline_ms(cli_timeout_ms(cli)), &clients[1], &answers[1]);
    if (code == CMD_EXIT_DONE) {
        char *json = stages_add_rates(answers[0].json, answers[1].json);

        cmd_print_answer(cli, request.stage.size > 0 ? stages_show_one : stages_show_all,
                bytes_text(json), &clients[1]);
        free(json);
        client_close(&clients[1]);
    }
    client_close(&clients[0]);
    return cmd_finish(code);
}

/* --- forgetting --- */

/* Fetches the cluster's view of the stage. `*view` is NULL if the node does not return one, which
 * does not prevent the command. Returns the exit code of connecting. */
static int fetch_view(const struct cli *cli, struct json_object **view)
{
    const struct request request = {.command = REQUEST_PIPELINE, .stage = cli->request.stage};
    uint64_t deadline_ms = cmd_deadline_ms(cli_timeout_ms(cli));
    struct client client;
    struct client_answer answer;
    int code = cmd_connect(cli, deadline_ms, &client);

    *view = NULL;
    if (code == CMD_EXIT_DONE) {
        client_call(&client, &request);
        if (cmd_await_answer(cli, &client, deadline_ms, &answer, NULL) == 0) {
            *view = json_parse(answer.json);
        }
        client_close(&client);
    }
    return code;
}

/* The commands leave the reports of running programs alone. */
static bool is_forgotten(const struct cli *cli, struct json_object *sink)
{
    if (!json_flag(sink, "is_stale") && !json_flag(sink, "is_missing")) {
        return false;
    }
    return cli->verb == CLI_FORGET_STAGE ||
           (json_field(sink, "partition") != NULL &&
                   json_number(sink, "partition") == cli->request.partition);
}

static void warn_of_directory(struct json_object *sink)
{
    struct bytes directory = json_text(sink, "directory");
    struct bytes node = json_text(sink, "node");
    uint64_t batches = json_number(sink, "batches");
    char size[FORMAT_TEXT_BYTES];

    if (batches > 0) {
        cmd_notice("warning: %.*s on node %.*s was left with %" PRIu64 " unprocessed batch%s (%s); "
                   "those records exist nowhere else, and will not be sent again",
                (int)directory.size, (const char *)directory.data, (int)node.size,
                (const char *)node.data, batches, batches == 1 ? "" : "es",
                format_bytes(json_number(sink, "bytes"), size));
    } else if (json_field(sink, "batches") == NULL && json_flag(sink, "is_missing") &&
               node.size > 0) {
        cmd_notice("partition %" PRIu64 " was last held on node %.*s; any unprocessed batches "
                   "remain in its directory, and will not be sent again",
                json_number(sink, "partition"), (int)node.size, (const char *)node.data);
    }
}

/* The confirmation goes to standard error, because scripts may rely on an empty standard output. */
static void confirm(const struct cli *cli)
{
    if (cli->verb == CLI_FORGET_STAGE && !cli->flag[CLI_QUIET].given && !cli_is_json(cli)) {
        cmd_notice("forgot any crashes, stopped programs and fixed partitions of stage %s",
                cli->arguments[0]);
    }
}

/* These commands delete the reports about the stage's directories, so they first fetch those
 * reports, and afterwards warn of every directory that may still contain unprocessed batches. */
int cmd_forget_partitions(const struct cli *cli)
{
    struct json_object *view;
    struct json_object *sinks;
    int code = fetch_view(cli, &view);

    if (code != CMD_EXIT_DONE) {
        return cmd_finish(code);
    }
    code = cmd_request(cli);
    if (code == CMD_EXIT_DONE) {
        confirm(cli);
    }
    sinks = json_field(json_item(json_field(view, "stages"), 0), "sink_rows");
    for (size_t i = 0; code == CMD_EXIT_DONE && i < json_count(sinks); i++) {
        if (is_forgotten(cli, json_item(sinks, i))) {
            warn_of_directory(json_item(sinks, i));
        }
    }
    json_close(view);
    return code;
}
