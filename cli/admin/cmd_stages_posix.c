/* `weft stages`: asks the node for the cluster's view twice, and prints the second with rates. */
#include "cli/admin/admin.h"

#include <poll.h>
#include <stdlib.h>

#include "api/client_posix.h"
#include "cli/admin/stages_json.h"

enum {
    /* The time between the two requests. It exceeds the second that lies between two reports of a
     * busy program, so that the answers contain different reports. */
    SAMPLE_MS = 1200,
};

static void print(
        const struct cli *cli, struct bytes earlier, struct bytes later, struct client *client)
{
    char *json = stages_add_rates(earlier, later);

    if (cli_is_json(cli)) {
        columns_put_json(bytes_text(json), stdout);
        (void)putchar('\n');
    } else {
        cmd_show_with_names(cli->arguments_count > 0 ? stages_show_one : stages_show_all,
                bytes_text(json), client);
    }
    free(json);
}

int cmd_stages(const struct cli *cli)
{
    const struct request request = {.command = REQUEST_PIPELINE,
            .stage = bytes_text(cli->arguments_count > 0 ? cli->arguments[0] : "")};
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
        print(cli, answers[0].json, answers[1].json, &clients[1]);
        client_close(&clients[1]);
    }
    client_close(&clients[0]);
    return cmd_finish(code);
}
