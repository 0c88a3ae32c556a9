/* `weft send` checks its input before it waits for sinks, and then runs the source of send_posix.c.
 * `weft pipe` only reads its flags, and runs the pipe of connectors/pipe/pipe_posix.h. */
#include "cli/send/cmd_send_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "cli/common/ask.h"
#include "clients/c/sources_sinks/source_status_posix.h"
#include "connectors/formats/magic.h"
#include "connectors/formats/text.h"
#include "connectors/listen/listen_posix.h"
#include "connectors/pipe/dead_letters_posix.h"
#include "connectors/pipe/pipe_posix.h"
#include "connectors/send/send_posix.h"
#include "shuffle/wire/record.h"

enum {
    FAIL_MS = 500, /* How long to wait for sinks that have just started, and for the answers. */
    NAME_MS = 5000, /* How long a run with unreadable input waits for its name. */
};

/* --- flags --- */

static enum record_key_kind kind_of(const struct cli_value *flag)
{
    return flag[CLI_JSON].given        ? RECORD_KEY_JSON
           : flag[CLI_CSV].given       ? RECORD_KEY_CSV
           : flag[CLI_KEY_FIELD].given ? RECORD_KEY_FIELD
                                       : RECORD_KEY_LINE;
}

static struct record_key_options keys_of(const struct cli_value *flag)
{
    const struct cli_value *field = &flag[CLI_KEY_FIELD];
    struct record_key_options keys = {.kind = kind_of(flag),
            .field = field->number,
            .has_header = flag[CLI_HEADER].given,
            .format = {.delimiter = flag[CLI_CSV].given ? ',' : '\t',
                    .escape = (uint8_t)flag[CLI_ESCAPE].number}};

    if (flag[CLI_DELIMITER].given) {
        keys.format.delimiter = (uint8_t)flag[CLI_DELIMITER].number;
    }
    if (flag[CLI_JSON].given) {
        keys.name = flag[CLI_JSON].text;
    } else if (cli_is_number_list(field)) {
        keys.numbers = field->text;
    } else if (field->number == 0) {
        keys.name = field->text;
    }
    return keys;
}

/* Returns the options that the command's flags specify. The caller adds the files. */
static struct send_options send_options_of(const struct cli *cli)
{
    const struct cli_value *flag = cli->flag;

    return (struct send_options){.files = {.stage = cli->arguments[0],
                                         .rows = {.keys = keys_of(flag),
                                                 .is_raw = flag[CLI_RAW].given,
                                                 .ends_with_nul = flag[CLI_NULL].given,
                                                 .skips_long = flag[CLI_SKIP_LONG].given,
                                                 .lines_to_skip = flag[CLI_SKIP_LINES].number},
                                         .accepts_binary = flag[CLI_BINARY].given,
                                         .to = flag[CLI_TO].number,
                                         .name = flag[CLI_NAME].text},
            .sinks = flag[CLI_SINKS].given ? (uint32_t)flag[CLI_SINKS].number : 1,
            .deadline_ms = cmd_deadline_ms(cli_timeout_ms(cli)),
            .is_json = cli_is_json(cli),
            .shows_progress = !flag[CLI_QUIET].given,
            .socket = cli->socket,
            .stop_fd = -1};
}

/* --- checking the input files --- */

/* Returns 0 if the file can be read, and otherwise an errno value. */
static int check_readable(const char *path)
{
    int flags = send_input_is_stdin(path) ? fcntl(STDIN_FILENO, F_GETFL) : 0;
    struct stat st;

    if (flags == -1 || (!send_input_is_stdin(path) && access(path, R_OK) != 0) ||
            (send_input_is_stdin(path) ? fstat(STDIN_FILENO, &st) : stat(path, &st)) != 0) {
        return errno;
    }
    return (flags & O_ACCMODE) == O_WRONLY ? EBADF : S_ISDIR(st.st_mode) ? EISDIR : 0;
}

/* Accepts a pipe or a file that is mostly NULs, which are checked as they are read. */
static int check_text(const char *path, const char *name, struct error *err)
{
    const size_t capacity = (size_t)2 * TEXT_SAMPLE_BYTES;
    uint8_t *sample = xmalloc(capacity);
    struct input_file_preview preview = input_file_peek(path, true, sample, capacity);
    struct text text = {.verdict = TEXT_UNDECIDED};

    (void)text_examine(&text, bytes_of(sample, preview.size), preview.is_complete);
    free(sample);
    if (text.verdict == TEXT_IS_WIDE) {
        return input_file_refuse(name, preview.compression, wide_text_problem(&text.wide), err);
    }
    if (text.verdict == TEXT_IS_BINARY) {
        return error_set(err, ERR_INVALID, "%.300s " TEXT_REFUSAL "; " TEXT_REMEDY, name);
    }
    return 0;
}

/* Reads the first rows as they will be read when they are sent. */
static int check_rows(const struct send_input_options *options, const char *path, struct rows *rows,
        struct error *err)
{
    size_t room;
    uint8_t *text;
    struct input_file_preview preview;
    const char *format;
    struct row row;
    int rc;

    rows_begin(rows, send_input_shown_name(path));
    text = input_room(&rows->input, &room);
    preview = input_file_peek(path, send_input_are_decompressed(options), text, room);
    input_filled(&rows->input, preview.size);
    if (preview.is_complete) {
        input_end(&rows->input);
    }
    format = magic_find(bytes_of(text, preview.size), preview.is_complete, &options->rows.keys);
    if (send_input_are_checked(options) && format != NULL) {
        return input_file_refuse(rows->name, preview.compression, format, err);
    }
    if (send_input_are_checked(options) && check_text(path, rows->name, err) != 0) {
        return ERR_INVALID;
    }
    while ((rc = rows_next(rows, &row, err)) > ROWS_MORE) {
    }
    return rc;
}

/* Checks that the files can be read, that they are text, and that their first rows have keys. */
static int check_input(const struct send_input_options *options, struct error *err)
{
    struct rows rows;
    int rc = 0;

    rows_init(&rows, &options->rows, SHUFFLE_BODY_MAX);
    for (size_t i = 0; rc == 0 && i < options->paths_count; i++) {
        const char *path = options->paths[i];
        int reason = check_readable(path);

        if (reason == 0) {
            rc = check_rows(options, path, &rows, err);
        } else {
            rc = error_set(err, ERR_IO, "cannot read %s: %s", send_input_shown_name(path),
                    strerror(reason));
        }
    }
    rows_close(&rows);
    return rc;
}

/* --- reporting unreadable input to the sinks --- */

static int fail_when_started(void *context, const struct weft_event *event)
{
    struct weft_source *source = context;

    if (event->type == WEFT_STARTED) {
        weft_source_fail(source, "its input cannot be read");
    }
    return 0;
}

/* Sinks that are waiting for this source must not receive the records of the next job instead. They
 * are therefore given a source that fails without sending a record, which ends their input. This
 * function prints nothing. */
static void fail_at_sinks(const struct send_options *options)
{
    uint64_t deadline_ms = client_now_ms() + FAIL_MS;
    struct weft_source *source;
    struct client client;

    if (client_connect(&client, options->socket, NULL) != 0) {
        return;
    }
    source = weft_source_attach(client_release(&client), options->files.stage, options->sinks,
            send_input_format(&options->files));
    send_set_node(source, options);
    weft_source_set_timeout(source, 0);
    weft_source_on_event(source, fail_when_started, source);
    /* Wait until the node has forwarded the failure to the sinks. */
    while (weft_source_advance(source) == WEFT_OK && client_remaining_ms(deadline_ms) > 0) {
        struct weft_poll next = weft_source_poll(source);

        (void)poll(&(struct pollfd){next.fd, next.events, 0}, 1, client_remaining_ms(deadline_ms));
    }
    weft_source_close(source);
}

static bool has_name_finished(const char *socket, const struct send_input_options *files)
{
    struct json_object *info =
            cmd_query(socket, &(struct request){.command = REQUEST_INFO}, FAIL_MS);
    struct json_object *names = json_field(json_field(info, "commits"), "names");
    bool is_so = false;

    for (size_t i = 0; i < json_count(names); i++) {
        struct json_object *row = json_item(names, i);

        is_so |= bytes_equal_text(json_text(row, "stage"), files->stage) &&
                 bytes_equal_text(json_text(row, "name"), files->name) &&
                 json_text(row, "ended").size > 0;
    }
    json_close(info);
    return is_so;
}

/* A finished name whose next run fails counts as unfinished, so this run must take the name although
 * it has nothing to send. It asks for the largest number of sinks, so that it waits and opens no stream. */
static void reopen_name(const char *socket, const struct send_input_options *files)
{
    struct weft_source *source;
    uint64_t committed;

    if (files->name == NULL || !has_name_finished(socket, files)) {
        return;
    }
    source = weft_source_open_named(socket, files->stage, SHUFFLE_SINKS_MAX, files->name);
    weft_source_set_timeout(source, NAME_MS);
    (void)weft_source_committed(source, &committed);
    weft_source_close(source);
}

/* Tells the cluster that a source has failed before it was attached. `weft stages` shows why. */
static void report_failure(const struct send_options *options, const char *why)
{
    struct source_status status;

    fail_at_sinks(options);
    reopen_name(options->socket, &options->files);
    source_status_init(&status, options->files.stage, options->files.name);
    source_status_enable(&status, options->socket);
    source_status_end(&status, why);
}

/* --- running --- */

static int connect_and_send(const struct cli *cli, struct send_options options)
{
    struct client client;
    int code = cmd_connect(cli, options.deadline_ms, &client);

    if (code != CMD_EXIT_DONE) {
        return code;
    }
    options.stop_fd = cmd_catch_signals();
    code = send_run(client_release(&client), &options);
    if (code == SEND_AGAIN) {
        (void)close(options.stop_fd);
        return code;
    }
    return cmd_finish(code);
}

static int send_from_spool(const struct cli *cli, struct send_options options)
{
    struct spool spool;
    struct error err;
    int code;

    if (spool_open(&spool, cli->flag[CLI_FROM].text, options.files.name, &err) != 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "%s", err.text);
    }
    if (spool.was_created && options.shows_progress) {
        cmd_notice("created the directory %s, which did not exist", spool.path);
    }
    spool.listing.include = cli->flag[CLI_INCLUDE].text;
    spool.listing.terminator = rows_terminator(&options.files.rows);
    if (cli->flag[CLI_FOLLOW].given) {
        spool_follow(&spool);
    }
    options.files.spool = &spool;
    options.files.name = spool.source;
    code = connect_and_send(cli, options);
    if (code == CMD_EXIT_DONE) {
        spool_end_source(&spool);
        if (spool_check_all_sent(&spool, &err) != 0) {
            code = cmd_fail(CMD_EXIT_FAILURE, "%s", err.text);
        }
    }
    spool_close(&spool);
    return code;
}

static int follow_file(const struct cli *cli, struct send_options options)
{
    int code;

    options.files.is_followed = true;
    options.files.rotated = cli->flag[CLI_ROTATED].text;
    options.files.skips_bad = cli->flag[CLI_SKIP_BAD].given;
    options.files.accepts_gap = cli->flag[CLI_ACCEPT_GAP].given;
    options.files.joins_lines = cli->flag[CLI_JOIN_LINES].given;
    while ((code = connect_and_send(cli, options)) == SEND_AGAIN) {
        options.deadline_ms = UINT64_MAX;
    }
    return code;
}

int cmd_send(const struct cli *cli)
{
    static char *const only_stdin[] = {"-"};
    struct send_options options = send_options_of(cli);
    struct error err;
    int code;

    if (cli->flag[CLI_LISTEN].given) {
        return listen_run(&options, cli->flag[CLI_LISTEN].text, cli->flag[CLI_TOKEN_FILE].text,
                cli->flag[CLI_TIMEOUT].number);
    }
    options.files.paths = cli->arguments + 1;
    options.files.paths_count = cli->arguments_count - 1;
    code = dead_letters_check_replay(&options.files, cli->flag[CLI_FROM].text);
    if (code != CMD_EXIT_DONE) {
        return code;
    }
    if (cli->flag[CLI_FROM].given) {
        return send_from_spool(cli, options);
    }
    if (cli->flag[CLI_FOLLOW].given) {
        return follow_file(cli, options);
    }
    if (options.files.paths_count == 0) {
        options.files.paths = only_stdin;
        options.files.paths_count = 1;
    }
    if (check_input(&options.files, &err) != 0) {
        cmd_notice("%s", err.text);
        report_failure(&options, err.text);
        return CMD_EXIT_FAILURE;
    }
    return connect_and_send(cli, options);
}

/* --- weft pipe --- */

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
            .timeout_ms = cli_timeout_ms(cli),
            .send = send_options_of(cli),
            .connect = connect_node,
            .context = cli};
    int code;

    (void)cli_read_partition(
            &flag[CLI_PARTITION], &options.partition.index, &options.partition.count);
    (void)cli_read_exit_codes(&flag[CLI_OK_EXIT], options.is_ok_exit);
    options.send.files.stage = cli->arguments[1];
    code = pipe_run(&options);
    free(command);
    return cmd_finish(code);
}
