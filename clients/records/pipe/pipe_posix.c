#include "clients/records/pipe/pipe_posix.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "base/xmalloc.h"
#include "clients/c/batches_posix.h"
#include "clients/c/files/batch_files_posix.h"
#include "clients/c/files/directory_lock_posix.h"
#include "clients/c/run_file_posix.h"
#include "clients/commands/cmd.h"
#include "clients/commands/settings_posix.h"
#include "clients/protocol/client_posix.h"
#include "clients/records/pipe/outdated_posix.h"
#include "clients/records/pipe/pipe_names.h"
#include "clients/records/pipe/runner_posix.h"
#include "clients/records/send_posix.h"
#include "clients/records/standby_posix.h"

enum {
    DIRECTORY_MODE = 0777,
    PATH_BYTES = 4096,
    NAME_BYTES = 256,
    RUN_BYTES = PATH_BYTES + NAME_BYTES,
    FENCE_MS = 1000, /* How often an idle pipe checks that the directory is still its own. */
    ANSWER_MS = 1000, /* How long a standby waits for its node before it reports that. */
    /* Used in place of an exit code: the pipe must unlock its directory and wait for its node. */
    NODE_ABSENT = -1,
};

static const char DONE[] = "done-";
static const char ENDED[] = "ended";

struct pipe {
    const struct cli *cli;
    const char *path; /* the pipe's directory */
    int fd; /* the pipe's directory, opened */
    int lock_fd; /* the directory's lock file, or -1 */
    struct fence fence;
    struct outdated outdated; /* used only with a partition */
    char socket[CONF_SOCKET_BYTES];
    char in[PATH_BYTES]; /* directory of the input batches */
    char out[PATH_BYTES]; /* directory of the output spool */
    uint64_t deadline_ms; /* the end of the waits that follow the lock */
    bool has_seen_node;
    uint64_t part_bytes; /* size limit for each of `in` and `out` */
    struct spool spool;
    char **command; /* the program, with its arguments and NULL */
    struct weft_batches *batches;
    struct supervisor supervisor;
    struct set_aside set_aside;
    struct output_check check;
    struct runner runner;
    bool has_ended; /* the input ended during an earlier invocation */
    bool is_finished; /* the input has ended, and all output is committed */
    int signal_fd; /* a signalfd, which only the main thread reads */
    int stop_fd; /* an eventfd that tells the runner's thread to exit */
    pthread_t thread;
    int exit; /* the exit code that the runner's thread reports */
};

static int fail_in_directory(const struct pipe *p, const char *action, const char *name)
{
    return cmd_fail(CLI_EXIT_NO, "cannot %s %s/%s: %s", action, p->path, name, strerror(errno));
}

static int check_fence(const struct pipe *p)
{
    struct error err;

    return fence_check(&p->fence, &err) == 0 ? CLI_EXIT_DONE
                                             : cmd_fail(CLI_EXIT_NO, "%s", err.text);
}

/* --- output --- */

static void format_done_name(uint64_t epoch, char name[static NAME_BYTES])
{
    (void)snprintf(name, NAME_BYTES, "%s%020" PRIu64, DONE, epoch);
}

/* Moves completed output into the spool, or deletes it if it is empty. Its input batches must
 * have been removed. */
static int release_output(const struct pipe *p, uint64_t epoch)
{
    char name[NAME_BYTES];
    struct stat file;

    format_done_name(epoch, name);
    if (fstatat(p->fd, name, &file, 0) != 0 ||
            (file.st_size == 0
                            ? unlinkat(p->fd, name, 0)
                            : renameat(p->fd, name, p->spool.fd, name + sizeof(DONE) - 1)) != 0 ||
            fsync(p->spool.fd) != 0 || fsync(p->fd) != 0) {
        return fail_in_directory(p, "release", name);
    }
    spool_wake(&p->spool);
    return CLI_EXIT_DONE;
}

/* Finds a name in the directory that matches `pattern`. Returns false if there is none. */
static bool find_name(const char *path, const char *pattern, char name[static NAME_BYTES])
{
    DIR *list = opendir(path);
    const struct dirent *entry = NULL;

    while (list != NULL && (entry = readdir(list)) != NULL &&
            fnmatch(pattern, entry->d_name, 0) != 0) {
    }
    (void)snprintf(name, NAME_BYTES, "%s", entry == NULL ? "" : entry->d_name);
    if (list != NULL) {
        (void)closedir(list);
    }
    return *name != '\0';
}

/* Finds the path of the batches' run file (run_file_posix.h). Returns false if there is none. */
static bool find_run(const struct pipe *p, char path[static RUN_BYTES])
{
    char name[NAME_BYTES];
    bool is_found = find_name(p->in, ".*" RUN_FILE_SUFFIX, name);

    (void)snprintf(path, RUN_BYTES, "%s/%s", p->in, name);
    return is_found;
}

/* Records the end of the input by renaming the run file. All output must have been released. */
static int end_input(const struct pipe *p)
{
    char path[RUN_BYTES];

    if (check_fence(p) != CLI_EXIT_DONE) {
        return CLI_EXIT_NO;
    }
    return !find_run(p, path) || (renameat(AT_FDCWD, path, p->fd, ENDED) == 0 && fsync(p->fd) == 0)
                   ? CLI_EXIT_DONE
                   : fail_in_directory(p, "create", ENDED);
}

static int remove_batches(const struct pipe *p, uint64_t epoch)
{
    struct batch_files files;
    struct error err;
    int rc = batch_files_open(&files, p->in, p->cli->arguments[0], &err);

    if (rc == 0) {
        rc = batch_files_list(&files, &err);
        rc = rc == 0 ? batch_files_remove(&files, epoch, &err) : rc;
        batch_files_close(&files);
    }
    return rc == 0 ? CLI_EXIT_DONE : cmd_fail(CLI_EXIT_NO, "%s", err.text);
}

/* --- the program --- */

/* The commit point of a run: gives the runner's file its `name`, and removes the batches up to
 * `epoch`. */
static int commit_run(const struct pipe *p, const char *name, uint64_t epoch)
{
    if (check_fence(p) != CLI_EXIT_DONE) {
        return CLI_EXIT_NO;
    }
    if (renameat(p->fd, p->fence.output, p->fd, name) != 0 || fsync(p->fd) != 0) {
        return fail_in_directory(p, "complete", name);
    }
    return weft_batches_remove(p->batches, epoch) == WEFT_OK
                   ? CLI_EXIT_DONE
                   : cmd_fail(CLI_EXIT_NO, "%s", weft_batches_error(p->batches));
}

/* Processes the current batches, up to `epoch`. Returns false if the thread must exit. */
static bool process_batches(struct pipe *p, uint64_t epoch)
{
    char name[NAME_BYTES];

    switch (runner_run(&p->runner)) {
    case RUNNER_DONE:
        format_done_name(epoch, name);
        return commit_run(p, name, epoch) == CLI_EXIT_DONE &&
               release_output(p, epoch) == CLI_EXIT_DONE;
    case RUNNER_GAVE_UP:
        set_aside_name(epoch, p->runner.outcome.records, name);
        return commit_run(p, name, epoch) == CLI_EXIT_DONE &&
               set_aside_publish(&p->set_aside, name) == CLI_EXIT_DONE;
    case RUNNER_STOPPED:
        break;
    }
    return false;
}

/* Waits for the next batches. Returns WEFT_AGAIN if the thread must exit. */
static int next_batches(const struct pipe *p, uint64_t *epoch)
{
    int rc;

    while ((rc = weft_batches_next_all(p->batches, epoch)) == WEFT_AGAIN) {
        struct weft_poll batches = weft_batches_poll(p->batches);
        struct pollfd fds[] = {{batches.fd, batches.events, 0}, {p->stop_fd, POLLIN, 0}};

        if ((poll(fds, 2, FENCE_MS) == 0 && check_fence(p) != CLI_EXIT_DONE) ||
                fds[1].revents != 0) {
            return WEFT_AGAIN;
        }
    }
    return rc;
}

/* --- the thread --- */

static void *run_batches(void *context)
{
    struct pipe *p = context;
    uint64_t epoch;
    int rc = WEFT_OK;

    while (rc == WEFT_OK && (rc = next_batches(p, &epoch)) == WEFT_OK) {
        rc = process_batches(p, epoch) ? WEFT_OK : WEFT_AGAIN;
    }
    if (rc == WEFT_ERROR) {
        p->exit = cmd_fail(CLI_EXIT_NO, "%s", weft_batches_error(p->batches));
    }
    runner_report_unread(&p->runner);
    if (!runner_is_interrupted(&p->runner)) {
        spool_finish(&p->spool, batches_are_over(p->batches) && end_input(p) == CLI_EXIT_DONE);
    }
    return NULL;
}

static struct runner runner_of(struct pipe *p)
{
    return (struct runner){.filter = {.cli = p->cli,
                                   .command = p->command,
                                   .batches = p->batches,
                                   .supervisor = &p->supervisor,
                                   .stop_fd = p->stop_fd},
            .fence = &p->fence,
            .reporter = batches_reporter(p->batches),
            .spool = &p->spool,
            .set_aside = &p->set_aside,
            .check = &p->check,
            .part_bytes = p->part_bytes,
            .signal_fd = p->signal_fd};
}

static void open_batches(struct pipe *p)
{
    const struct cli_value *flag = p->cli->flag;
    uint32_t sources = flag[CLI_FOLLOW].given    ? 0
                       : flag[CLI_SOURCES].given ? (uint32_t)flag[CLI_SOURCES].number
                                                 : 1;
    struct status_subject subject = {.socket = p->socket,
            .stage = p->cli->arguments[0],
            .kind = "pipe",
            .directory = p->path,
            .batches = p->in,
            .to = p->cli->arguments[1],
            .partition = standby_partition(p->cli)};

    p->batches = batches_open_for_pipe(&subject, sources, cli_commit_interval_ms(p->cli));
    weft_batches_set_timeout(p->batches, 0);
    weft_batches_set_max_bytes(p->batches, p->part_bytes);
}

static bool has_partition(const struct pipe *p)
{
    return p->cli->flag[CLI_PARTITION].given;
}

/* The pipe of a partition must not wait for its node while it holds the lock, because a standby on
 * another node could take over. */
static int connect_node(struct pipe *p, struct client *client)
{
    int rc = has_partition(p) ? client_connect(client, p->socket, NULL) : ERR_IO;

    if (rc == ERR_NOT_FOUND) {
        return NODE_ABSENT;
    }
    p->has_seen_node = true;
    return rc == 0 ? CLI_EXIT_DONE : cmd_connect(p->cli, p->deadline_ms, client);
}

/* Returns true if the directory is accepted or `code` has been set, and false to try again. */
static bool try_partition(struct pipe *p, struct client *client, struct error *reason, int *code)
{
    int rc = outdated_check(&p->outdated, client, client_now_ms() + ANSWER_MS, reason);

    if (rc != 0) {
        *code = rc == ERR_DENIED ? cmd_fail(CLI_EXIT_NO, "%s", reason->text) : NODE_ABSENT;
        return rc != CLIENT_TIMED_OUT;
    }
    if (p->batches == NULL) {
        open_batches(p);
    }
    rc = batches_check_partition(p->batches);
    (void)error_set(reason, 0, "%s", weft_batches_error(p->batches));
    if (rc == WEFT_OK && outdated_defer(&p->outdated, reason) != 0) {
        rc = WEFT_ERROR;
    }
    *code = rc == WEFT_ERROR ? cmd_fail(CLI_EXIT_NO, "%s", reason->text) : CLI_EXIT_DONE;
    return rc != WEFT_AGAIN;
}

/* An outdated copy of the directory contains input and output that have already been passed on. The
 * pipe therefore neither runs its program nor sends anything until the directory is accepted. */
static int await_partition(struct pipe *p)
{
    struct standby standby;
    struct client client;
    int code = connect_node(p, &client);

    if (code != CLI_EXIT_DONE) {
        return code;
    }
    standby_init(&standby, p->cli, p->path, p->deadline_ms);
    while (!try_partition(p, &client, &standby.reason, &code)) {
        if (!standby_pause(&standby)) {
            code = CLI_EXIT_TIMED_OUT;
            break;
        }
    }
    standby_end(&standby);
    client_close(&client);
    return code;
}

static int start_thread(struct pipe *p)
{
    if (p->batches == NULL) {
        open_batches(p);
    }
    p->stop_fd = eventfd(0, EFD_CLOEXEC);
    p->runner = runner_of(p);
    return p->stop_fd >= 0 && pthread_create(&p->thread, NULL, run_batches, p) == 0
                   ? CLI_EXIT_DONE
                   : cmd_fail(CLI_EXIT_NO,
                             "cannot start a thread: out of threads or file descriptors");
}

static void stop_thread(struct pipe *p)
{
    const uint64_t one = 1;

    if (!p->has_ended) {
        (void)!write(p->stop_fd, &one, sizeof(one));
        (void)pthread_join(p->thread, NULL);
    }
}

/* --- the sender's hooks --- */

static int on_take(void *context, struct error *err)
{
    const struct pipe *p = context;

    return fence_check(&p->fence, err);
}

static int on_named(void *context, uint64_t committed, struct error *err)
{
    const struct pipe *p = context;
    int rc = fence_check(&p->fence, err);

    return rc == 0 && has_partition(p)
                   ? outdated_check_finally(&p->outdated, p->socket, committed, err)
                   : rc;
}

static void on_send(void *context, struct weft_source *source, const char *path)
{
    const struct pipe *p = context;

    if (has_partition(p)) {
        outdated_announce(&p->outdated, source, path);
    }
}

/* --- the command --- */

/* Removes DIR/ended, so that the next command with this directory starts a new job. */
static int finish_job(const struct pipe *p)
{
    if (check_fence(p) != CLI_EXIT_DONE) {
        return CLI_EXIT_NO;
    }
    return (unlinkat(p->fd, ENDED, 0) == 0 ? fsync(p->fd) == 0 : errno == ENOENT)
                   ? CLI_EXIT_DONE
                   : fail_in_directory(p, "remove", ENDED);
}

static int send_output(struct pipe *p)
{
    const struct files_hooks hooks = {on_named, on_take, on_send, p};
    struct send_options options = send_options_of(p->cli);
    struct client client;
    int code;

    options.files.stage = p->cli->arguments[1];
    options.files.rows.is_unchecked = true;
    options.files.spool = &p->spool;
    options.files.hooks = &hooks;
    options.files.name = p->spool.source;
    output_check_init(&p->check, &options.files.rows, &p->spool);
    p->deadline_ms = options.deadline_ms;
    code = has_partition(p) && !p->has_ended ? await_partition(p) : CLI_EXIT_DONE;
    if (code == CLI_EXIT_DONE) {
        code = connect_node(p, &client);
    }
    if (code == CLI_EXIT_DONE) {
        options.stop_fd = cmd_catch_signals();
        options.socket = p->socket;
        p->signal_fd = options.stop_fd;
        code = p->has_ended ? CLI_EXIT_DONE : start_thread(p);
    }
    if (code == CLI_EXIT_DONE) {
        code = send_run(client_release(&client), &options);
        stop_thread(p);
    }
    if (code == CLI_EXIT_DONE && batches_are_over(p->batches)) {
        status_reporter_stop(batches_reporter(p->batches), true);
    }
    weft_batches_close(p->batches);
    p->batches = NULL;
    output_check_close(&p->check);
    code = code == CLI_EXIT_DONE ? finish_job(p) : code;
    if (code != CLI_EXIT_DONE) {
        return code;
    }
    spool_end_source(&p->spool);
    p->is_finished = true;
    return set_aside_report(&p->set_aside) == CLI_EXIT_DONE ? p->exit : CLI_EXIT_NO;
}

/* Rejects the directory of another partition. The batches would do so too, but only after the pipe
 * had waited for the lock. */
static int check_partition(const struct pipe *p)
{
    struct sink_dir dir;
    struct error err;
    int rc;

    sink_dir_init(&dir, p->in, bytes_text(p->cli->arguments[0]), NULL);
    dir.partition = standby_partition(p->cli);
    rc = sink_dir_open(&dir, &err);
    if (rc == 0) {
        rc = sink_dir_check_partition(&dir, &err);
    }
    sink_dir_close(&dir);
    return rc == 0 ? CLI_EXIT_DONE : cmd_fail(CLI_EXIT_NO, "%s", err.text);
}

static bool is_directory_at_its_path(const struct pipe *p)
{
    struct stat opened;
    struct stat named;

    return fstat(p->fd, &opened) == 0 && stat(p->path, &named) == 0 &&
           opened.st_dev == named.st_dev && opened.st_ino == named.st_ino;
}

/* The pipe of a partition waits here, as a standby, while another pipe uses the directory. */
static int lock_directory(struct pipe *p)
{
    struct standby standby;
    struct error err;

    standby_init(&standby, p->cli, p->path, cmd_deadline_ms(p->cli));
    while (directory_lock(p->fd, p->fd, &p->lock_fd) != 0) {
        if (errno != EWOULDBLOCK) {
            return fail_in_directory(p, "lock", DIRECTORY_LOCK_FILE);
        }
        if (!has_partition(p)) {
            return cmd_fail(CLI_EXIT_NO, "another pipe is using %s; each pipe needs its own --dir",
                    p->path);
        }
        if (!standby_pause(&standby)) {
            return CLI_EXIT_TIMED_OUT;
        }
    }
    standby_end(&standby);
    if (!is_directory_at_its_path(p)) {
        return cmd_fail(CLI_EXIT_NO,
                "%s was moved or replaced while this pipe waited for its lock; start it again",
                p->path);
    }
    return fence_raise(&p->fence, p->path, p->fd, &err) == 0
                   ? CLI_EXIT_DONE
                   : cmd_fail(CLI_EXIT_NO, "%s", err.text);
}

static int open_directory(struct pipe *p)
{
    struct error err;
    int code;

    (void)snprintf(p->in, sizeof(p->in), "%s/in", p->path);
    (void)snprintf(p->out, sizeof(p->out), "%s/out", p->path);
    if (mkdir(p->path, DIRECTORY_MODE) != 0 && errno != EEXIST) {
        return fail_in_directory(p, "create", "");
    }
    p->fd = open(p->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (p->fd < 0) {
        return fail_in_directory(p, "open", "");
    }
    if (access(p->path, W_OK) != 0 || (mkdir(p->in, DIRECTORY_MODE) != 0 && errno != EEXIST)) {
        return fail_in_directory(p, "create files in", "");
    }
    code = check_partition(p);
    if (code == CLI_EXIT_DONE) {
        code = lock_directory(p);
    }
    if (code != CLI_EXIT_DONE) {
        return code;
    }
    p->set_aside = (struct set_aside){.path = p->path, .fd = p->fd, .stage = p->cli->arguments[0]};
    return spool_open(&p->spool, p->out, NULL, &err) == 0 ? CLI_EXIT_DONE
                                                          : cmd_fail(CLI_EXIT_NO, "%s", err.text);
}

static char **command_of(const struct cli *cli)
{
    size_t count = cli->arguments_count - 2;
    char **command = xcalloc(count + 1, sizeof(*command));

    memcpy(command, cli->arguments + 2, count * sizeof(*command));
    return command;
}

/* Returns a third of --max-bytes, rounded up. */
static uint64_t part_bytes_of(const struct cli *cli)
{
    const struct cli_value *max = &cli->flag[CLI_MAX_BYTES];

    return ((max->given ? max->number : WEFT_BATCHES_MAX_BYTES) - 1) / 3 + 1;
}

/* Finishes the steps of a pipe that crashed after the commit point of a run. */
static int recover(struct pipe *p)
{
    char name[NAME_BYTES];
    uint64_t epoch;
    int code;

    if (find_name(p->path, SET_ASIDE_PENDING, name)) {
        code = remove_batches(p, set_aside_epoch(name));
        return code == CLI_EXIT_DONE ? set_aside_publish(&p->set_aside, name) : code;
    }
    if (!find_name(p->path, "done-[0-9]*", name)) {
        return CLI_EXIT_DONE;
    }
    epoch = strtoull(name + sizeof(DONE) - 1, NULL, 10);
    code = remove_batches(p, epoch);
    return code == CLI_EXIT_DONE ? release_output(p, epoch) : code;
}

/* Resumes the unfinished job of an earlier pipe, if there is one. With --follow, there is no job
 * to resume. */
static int resume_job(struct pipe *p)
{
    char path[RUN_BYTES];
    struct stat ended;

    if (p->cli->flag[CLI_FOLLOW].given) {
        /* This pipe never reaches the end of its input, so it reports earlier files now. */
        (void)set_aside_report(&p->set_aside);
        return finish_job(p);
    }
    (void)snprintf(path, sizeof(path), "%s/%s", p->path, ENDED);
    p->has_ended = stat(path, &ended) == 0;
    p->exit = CLI_EXIT_DONE;
    if (p->has_ended || find_run(p, path)) {
        cmd_notice(RUN_FILE_RESUMING "%s", p->path, path);
    }
    if (p->has_ended && ended.st_size == RUN_ENDED_WITH_LOSS) {
        p->exit = cmd_fail(CLI_EXIT_NO, RUN_FILE_LOSS);
    }
    return CLI_EXIT_DONE;
}

/* Rejects a directory with batches of another stage, because they would never be processed. */
static int check_stage(const struct pipe *p)
{
    struct bytes stage = bytes_text(p->cli->arguments[0]);
    DIR *list = opendir(p->in);
    const struct dirent *entry;
    int code = CLI_EXIT_DONE;

    if (list == NULL) {
        return fail_in_directory(p, "list", "in");
    }
    while (code == CLI_EXIT_DONE && (entry = readdir(list)) != NULL) {
        if (pipe_names_is_foreign_batch(stage, entry->d_name)) {
            code = cmd_fail(CLI_EXIT_NO,
                    "%s/%s is a batch of another stage; each pipe needs its own --dir", p->in,
                    entry->d_name);
        }
    }
    (void)closedir(list);
    return code;
}

static int prepare_program(struct pipe *p)
{
    struct error err;

    return filter_check(p->command[0], &err) == 0 && supervisor_open(&p->supervisor, &err) == 0
                   ? CLI_EXIT_DONE
                   : cmd_fail(CLI_EXIT_NO, "%s", err.text);
}

static int survey_backlog(struct pipe *p)
{
    struct error err;

    p->outdated = (struct outdated){.path = p->path,
            .fd = p->fd,
            .stage = p->cli->arguments[0],
            .partition = standby_partition(p->cli)};
    return outdated_survey(&p->outdated, &err) == 0 ? CLI_EXIT_DONE
                                                    : cmd_fail(CLI_EXIT_NO, "%s", err.text);
}

/* Runs the pipe from locking its directory to unlocking it. Returns an exit code or NODE_ABSENT. */
static int run_pipe(struct pipe *p)
{
    int code = open_directory(p);

    if (code == CLI_EXIT_DONE) {
        code = check_stage(p);
    }
    if (code == CLI_EXIT_DONE) {
        code = resume_job(p);
    }
    if (code == CLI_EXIT_DONE) {
        p->spool.is_pipe_output = true;
        atomic_store(&p->spool.is_followed, !p->has_ended);
        code = recover(p);
    }
    if (code == CLI_EXIT_DONE && has_partition(p)) {
        code = survey_backlog(p);
    }
    if (code == CLI_EXIT_DONE) {
        code = send_output(p);
    }
    if (code != NODE_ABSENT) {
        supervisor_close(&p->supervisor, p->is_finished);
    }
    spool_close(&p->spool);
    descriptor_close(&p->lock_fd);
    descriptor_close(&p->fd);
    return code;
}

static bool is_node_absent(const struct pipe *p, struct error *why)
{
    struct client client;
    int rc = client_connect(&client, p->socket, why);

    if (rc == 0) {
        client_close(&client);
    }
    return rc == ERR_NOT_FOUND;
}

/* A node that has answered before may be restarting, so only --timeout limits the wait for it. */
static int await_node(const struct pipe *p)
{
    struct standby standby;
    struct client client;
    int code;

    standby_init(&standby, p->cli, p->path, p->deadline_ms);
    while (p->has_seen_node && is_node_absent(p, &standby.reason)) {
        if (!standby_pause(&standby)) {
            return CLI_EXIT_TIMED_OUT;
        }
    }
    standby_end(&standby);
    code = cmd_connect(p->cli, p->deadline_ms, &client);
    if (code == CLI_EXIT_DONE) {
        client_close(&client);
    }
    return code;
}

int cmd_pipe(const struct cli *cli)
{
    struct pipe p = {.cli = cli,
            .path = cli->flag[CLI_DIR].text,
            .fd = -1,
            .lock_fd = -1,
            .part_bytes = part_bytes_of(cli),
            .command = command_of(cli),
            .spool = SPOOL_CLOSED,
            .supervisor = SUPERVISOR_CLOSED,
            .stop_fd = -1};
    int code = settings_socket(cli, p.socket);

    if (code == CLI_EXIT_DONE) {
        code = prepare_program(&p);
    }
    while (code == CLI_EXIT_DONE && (code = run_pipe(&p)) == NODE_ABSENT) {
        code = await_node(&p);
    }
    supervisor_close(&p.supervisor, false);
    free(p.command);
    descriptor_close(&p.stop_fd);
    return cmd_finish(code);
}
