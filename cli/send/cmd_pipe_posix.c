/* The command `weft pipe`: reads its flags, and runs the pipe of connectors/pipe/pipe_posix.h. */
#include "cli/send/cmd_send_posix.h"

#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"
#include "cli/common/ask.h"
#include "cli/common/settings_posix.h"
#include "connectors/pipe/pipe_posix.h"

static int connect_node(const void *cli, uint64_t deadline_ms, struct client *client)
{
    return cmd_connect(cli, deadline_ms, client);
}

int cmd_pipe(const struct cli *cli)
{
    const struct cli_value *flag = cli->flag;
    uint64_t max_bytes =
            flag[CLI_MAX_BYTES].given ? flag[CLI_MAX_BYTES].number : WEFT_BATCHES_MAX_BYTES;
    size_t words = cli->arguments_count - 2;
    char **command = xcalloc(words + 1, sizeof(*command));
    struct pipe_options options = {.stage = cli->arguments[0],
            .directory = flag[CLI_DIR].text,
            .command = memcpy(command, cli->arguments + 2, words * sizeof(*command)),
            .sources = cli_sources(cli),
            .source_names = cli_source_names(cli),
            .interval_ms = (uint32_t)flag[CLI_COMMIT_INTERVAL].number,
            .part_bytes = (max_bytes - 1) / 3 + 1,
            .failures_max = flag[CLI_MAX_FAILURES].number,
            .is_ok_exit = {[0] = true},
            .ok_exits = flag[CLI_OK_EXIT].text,
            .terminator = flag[CLI_NULL].given ? '\0' : '\n',
            .timeout_ms = cli_timeout_ms(cli),
            .send = send_options_of(cli),
            .connect = connect_node,
            .context = cli};
    char socket[CONF_SOCKET_BYTES];
    int code = settings_socket(cli, socket);

    (void)cli_read_partition(
            &flag[CLI_PARTITION], &options.partition.index, &options.partition.count);
    (void)cli_read_exit_codes(&flag[CLI_OK_EXIT], options.is_ok_exit);
    options.send.files.stage = cli->arguments[1];
    options.send.socket = socket;
    if (code == CMD_EXIT_DONE) {
        code = pipe_run(&options);
    }
    free(command);
    return cmd_finish(code);
}
