#include "clients/records/recv_posix.h"

#include <poll.h>
#include <unistd.h>

#include "clients/c/history_posix.h"
#include "clients/commands/cmd.h"
#include "clients/commands/progress_posix.h"
#include "clients/commands/settings_posix.h"

enum {
    LAST_OUTCOMES_MS = 5000, /* for outcomes unknown at the end */
    REPEAT = -1, /* not an exit code: the node is not ready for the sink yet */
    PAUSE_MS = 20,
    ANSWER_MS = 2000,
};

/* The state of one attempt to attach, which may take many requests. */
struct attempt {
    struct history history;
    struct progress progress;
    uint64_t deadline_ms; /* for the next request */
};

static int connect_and_receive(const struct cli *cli, const struct recv_options *options)
{
    struct client client;
    int code = cmd_connect(cli, options->deadline_ms, &client);

    return code == CLI_EXIT_DONE ? recv_run(client_release(&client), options) : code;
}

/* --- output into files --- */

/* The command may end at once, which removes the file. */
static void show_continued(const struct run_file *run)
{
    (void)cmd_fail(0, RUN_FILE_CONTINUES "%s/%s%s", run->dir->path, run->dir->path,
            sink_dir_prefix(run->dir, &run->marker), run->marker.name);
}

/* With --follow there is no run that could be continued. */
static int begin_run(const struct recv_options *options, struct client *client,
        const struct client_answer *answer)
{
    bool was_continued = options->run->is_continued;
    struct error err;
    int rc = options->sources == 0
                     ? run_file_migrate(options->run, options->files->files.current.node, &err)
                     : run_file_begin(options->run, false, client, answer, &err);

    if (options->run->is_continued && !was_continued) {
        show_continued(options->run);
    }
    return rc < 0 ? cmd_fail(CLI_EXIT_NO, "%s", err.text)
           : rc == 1 && client_left_ms(options->deadline_ms) != 0 ? REPEAT
                                                                  : CLI_EXIT_DONE;
}

static int check_history(const struct recv_options *options, struct attempt *attempt,
        const struct client_answer *answer)
{
    struct error err;
    int rc = history_check(
            &attempt->history, options->files->dir, options->settle->socket, answer, 0, &err);

    if (rc == HISTORY_UNKNOWN && client_left_ms(options->deadline_ms) != 0) {
        progress_wait(&attempt->progress, client_now_ms(), bytes_text(err.text));
        progress_tick(&attempt->progress, client_now_ms());
        /* If the command times out, it must report this reason and not a late answer. */
        if (attempt->deadline_ms < client_now_ms() + ANSWER_MS) {
            attempt->deadline_ms = client_now_ms() + ANSWER_MS;
        }
        return REPEAT;
    }
    progress_clear(&attempt->progress);
    if (rc == HISTORY_UNKNOWN) {
        return cmd_fail(CLI_EXIT_TIMED_OUT, "timed out %s", err.text);
    }
    return rc < 0 ? cmd_fail(CLI_EXIT_NO, "%s", err.text) : CLI_EXIT_DONE;
}

/* The node's id is a part of the names of new files. */
static int begin_files(struct recv_options *options, struct attempt *attempt, struct client *client,
        const struct client_answer *answer)
{
    int code;

    if (answer->exit == CLI_EXIT_USAGE) {
        return cmd_fail(CLI_EXIT_NO, "the running node is too old for --commit-to; restart the "
                                     "node with this version of Weft");
    }
    options->is_shared = settle_can_share(answer);
    if (!settle_begin(options->settle, answer)) {
        return cmd_fail_answer(answer);
    }
    code = check_history(options, attempt, answer);
    return code == CLI_EXIT_DONE ? begin_run(options, client, answer) : code;
}

/* Requests need a connection of their own. */
static int request_node(
        const struct cli *cli, struct recv_options *options, struct attempt *attempt)
{
    struct client_answer answer;
    struct client client;
    struct error err;
    int code = cmd_connect(cli, attempt->deadline_ms, &client);

    if (code != CLI_EXIT_DONE) {
        return code;
    }
    code = settle_request(&client, &(struct commit_file){0}, attempt->deadline_ms, &answer, &err);
    code = code == 0                  ? begin_files(options, attempt, &client, &answer)
           : code == CLIENT_TIMED_OUT ? cmd_timed_out(cli)
                                      : cmd_fail(CLI_EXIT_NO_NODE, "%s", err.text);
    client_close(&client);
    return code;
}

static int settle_and_attach(const struct cli *cli, struct recv_options *options)
{
    struct attempt attempt = {.deadline_ms = options->deadline_ms};
    struct error err;
    int code;

    progress_init(&attempt.progress, options->shows_progress, false);
    while ((code = request_node(cli, options, &attempt)) == REPEAT) {
        (void)poll(NULL, 0, PAUSE_MS);
    }
    if (code == CLI_EXIT_DONE && settle_files(options->settle, &err) != 0) {
        return cmd_fail(CLI_EXIT_NO, "%s", err.text);
    }
    return code == CLI_EXIT_DONE ? connect_and_receive(cli, options) : code;
}

/* An outcome may become known only when the last records are committed. */
static int settle_last(struct settle *s)
{
    uint64_t deadline_ms = client_now_ms() + LAST_OUTCOMES_MS;
    struct error err;

    while (s->due_ms != UINT64_MAX && client_left_ms(deadline_ms) > 0) {
        (void)poll(NULL, 0, client_left_ms(s->due_ms));
        if (settle_files(s, &err) != 0) {
            return cmd_fail(CLI_EXIT_NO, "%s", err.text);
        }
    }
    return s->left.text[0] == '\0' ? CLI_EXIT_DONE : cmd_fail(CLI_EXIT_NO, "%s", s->left.text);
}

/* All sources have ended: the next command begins a new run. */
static int end_run(const struct recv_options *options, int code)
{
    struct error err;

    if (code == CLI_EXIT_DONE) {
        code = settle_last(options->settle);
        if (code != CLI_EXIT_DONE) {
            return code; /* the next command settles the rest */
        }
    }
    return run_file_end(options->run, &err) == 0 ? code : cmd_fail(CLI_EXIT_NO, "%s", err.text);
}

/* The exit code is 1 if a source was lost at any time. */
static int run_with_files(const struct cli *cli, struct recv_options *options)
{
    int lost = 0;
    int code;

    while (((code = settle_and_attach(cli, options)) & RECV_LEFT_OUT) != 0) {
        lost |= code & ~RECV_LEFT_OUT;
        commit_files_release(options->files);
        options->number = (uint32_t)options->files->files.marked.worker;
        options->deadline_ms = cmd_deadline_ms(cli);
    }
    if ((code & RECV_IS_OVER) != 0) {
        code = end_run(options, code & ~RECV_IS_OVER);
    }
    return code == CLI_EXIT_DONE ? lost : code;
}

/* After an error, unfinished files must be where the next command will look for them. */
static int leave_directory(struct sink_dir *dir, int code)
{
    struct error err;

    if (sink_dir_has_open_files(dir) && sink_dir_follow(dir, &err) != 0) {
        code = cmd_fail(CLI_EXIT_NO, "%s", err.text);
    }
    if (dir->rotation.text[0] != '\0') {
        (void)cmd_fail(0, "%s", dir->rotation.text);
    }
    return code;
}

static int commit_to(const struct cli *cli, const struct recv_options *options)
{
    const struct cli_value *suffix = &cli->flag[CLI_SUFFIX];
    struct recv_options with_files = *options;
    struct commit_directory files;
    char socket[CONF_SOCKET_BYTES];
    struct sink_dir dir;
    struct settle settle;
    struct run_file run;
    struct error err;
    int code = settings_socket(cli, socket);

    if (code != CLI_EXIT_DONE) {
        return code;
    }
    sink_dir_init(&dir, cli->flag[CLI_COMMIT_TO].text, bytes_text(options->stage),
            suffix->given ? suffix->text : "");
    commit_files_bind(&files, &dir);
    settle_init(&settle, &dir, socket, &files.files);
    run_file_init(&run, &dir);
    with_files.files = &files;
    with_files.settle = &settle;
    with_files.run = &run;
    code = sink_dir_open(&dir, &err) == 0 ? leave_directory(&dir, run_with_files(cli, &with_files))
                                          : cmd_fail(CLI_EXIT_NO, "%s", err.text);
    if (code == CLI_EXIT_DONE) {
        sink_dir_hide_latest(&dir);
    }
    sink_dir_close(&dir);
    return code;
}

int cmd_recv(const struct cli *cli)
{
    const struct cli_value *flag = cli->flag;
    bool commits = flag[CLI_COMMIT_TO].given;
    struct recv_options options = {
            .stage = cli->arguments[0],
            .sources = flag[CLI_FOLLOW].given    ? 0
                       : flag[CLI_SOURCES].given ? (uint32_t)flag[CLI_SOURCES].number
                                                 : 1,
            .workers = flag[CLI_WORKERS].given ? (uint32_t)flag[CLI_WORKERS].number : 0,
            .mode = flag[CLI_RAW].given    ? OUTPUT_RAW
                    : flag[CLI_NULL].given ? OUTPUT_NULS
                                           : OUTPUT_LINES,
            .deadline_ms = cmd_deadline_ms(cli),
            .shows_progress = !flag[CLI_QUIET].given,
            .shows_count = commits || isatty(STDOUT_FILENO) == 0,
            .shows_marks = flag[CLI_MARKS].given,
    };

    return commits ? commit_to(cli, &options) : connect_and_receive(cli, &options);
}
