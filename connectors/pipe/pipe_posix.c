#include "connectors/pipe/pipe_posix.h"

#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <string.h>
#include <sys/eventfd.h>

#include "api/client_posix.h"
#include "base/files/descriptor_posix.h"
#include "base/hash.h"
#include "base/text/json_walk.h"
#include "clients/c/batches/batches_posix.h"
#include "connectors/common/cmd.h"
#include "connectors/common/executable_posix.h"
#include "connectors/common/progress_posix.h"
#include "connectors/pipe/dead_letters_posix.h"
#include "connectors/pipe/handover_posix.h"
#include "connectors/pipe/pipe_directory_posix.h"
#include "connectors/pipe/runner_posix.h"
#include "shuffle/wire/passed_position.h"

enum {
    FENCE_MS = 1000, /* How often an idle pipe checks that the directory is still its own. */
    ANSWER_MS = 1000, /* How long a standby waits for its node before it reports that. */
    FINAL_ANSWER_MS = 30000, /* The node of the final check has only just sent a frame. */
    DRAIN_MS = 20, /* The pause between two checks for output that is not committed yet. */
    HANDOVER_MIN_MS = 5, /* The first pause between two checks of the other pipes. */
    HANDOVER_MAX_MS = 250, /* The longest pause between two checks of the other pipes. */
    NOTICE_MS = 3000, /* A wait for the other pipes is reported once it has taken this long. */
    /* The default commit interval. Each batch starts the program, so a pipe needs a longer pause
     * than a batch reader. With shorter pauses, batches only wait for the processor. */
    INTERVAL_MS = 16,
    /* Used in place of an exit code: the pipe must unlock its directory and wait for its node. */
    NODE_ABSENT = -1,
};

struct pipe {
    const struct pipe_options *options;
    struct pipe_directory dir;
    struct dead_letters dead_letters; /* Only the thread of a reporter uses this. */
    struct handover handover; /* used only without a partition */
    uint64_t deadline_ms; /* the end of the waits that follow the lock */
    bool has_seen_node;
    struct supervisor supervisor;
    struct runner runner;
    int stop_fd; /* an eventfd that tells the runner's thread to exit */
    pthread_t thread;
    int exit; /* the exit code that the runner's thread reports */
};

static bool has_partition(const struct pipe *p)
{
    return p->options->partition.count > 0;
}

/* --- reports to the node --- */

static uint64_t count_failed(void *context)
{
    return dead_letters_count(&((struct pipe *)context)->dead_letters);
}

static uint64_t find_passed(void *context, uint64_t settled_epoch)
{
    return handover_find_passed(&((struct pipe *)context)->handover, settled_epoch);
}

static struct status_subject subject_of(struct pipe *p)
{
    return (struct status_subject){.socket = p->options->send.socket,
            .stage = p->options->stage,
            .kind = "pipe",
            .directory = p->options->directory,
            .batches = p->dir.in,
            .to = p->options->send.files.stage,
            .partition = p->options->partition,
            .count_failed = count_failed,
            .find_passed = has_partition(p) ? NULL : find_passed,
            .context = p};
}

/* Sends the last report, with a `refusal` unless that is NULL. The reporter belongs to the batches,
 * so a pipe that has not opened them uses one of its own. */
static void report_exit(struct pipe *p, const char *refusal)
{
    struct status_subject subject = subject_of(p);
    struct status_reporter *reporter = batches_reporter(p->dir.batches);
    struct status_reporter own;

    status_reporter_init(&own, &subject);
    reporter = reporter != NULL ? reporter : &own;
    if (refusal != NULL) {
        status_report_refusal(reporter, refusal);
    } else {
        status_reporter_start(reporter);
    }
    status_reporter_stop(reporter, refusal == NULL);
    status_reporter_close(&own);
}

/* --- outdated copies of a partition's directory ---
 *
 * The partition check refuses a copy that lacks the partition's last commit. A copy can have that
 * commit, however, and still contain input or output that the original has passed on since. The
 * pipe therefore tells the cluster the input epoch of each output that it sends
 * (shuffle/wire/passed_position.h). A directory is outdated if it would send the output of that
 * epoch or an earlier epoch again.
 *
 * The pipe checks this before it claims the partition, so that a copy receives no records, and for
 * as long as it waits for the grant. The cluster's answer is final only once the pipe's source has
 * its name, because until then the original may commit more. That can take long, so the program
 * already runs. */

/* Asks the node, and returns ERR_DENIED if the directory is outdated, because it would send the
 * epoch `unsent` again. Returns CLIENT_TIMED_OUT if the node has not answered by `deadline_ms`, and
 * ERR_IO if the connection has failed. */
static int check_outdated(const struct pipe_directory *d, struct client *client,
        uint64_t deadline_ms, uint64_t unsent, struct error *err)
{
    struct commit_partition own = d->options->partition;
    struct client_answer answer;
    uint64_t partitions;
    uint64_t passed;
    int rc;

    /* A hash below the number of partitions is the index of its own partition. */
    client_call(client, &(struct request){.command = REQUEST_OWNER,
                                .stage = bytes_text(d->unsent.stage),
                                .hash = own.index});
    rc = client_wait_answer(client, deadline_ms, &answer, err);
    if (rc != 0) {
        return error_set(err, rc == CLIENT_TIMED_OUT ? rc : ERR_IO, "the node is not responding");
    }
    if (!bytes_to_u64(json_walk_field(answer.json, "partitions"), &partitions) ||
            partitions != own.count || !json_walk_digits(answer.json, "passed_epoch", &passed)) {
        passed = 0; /* The cluster has no record of this partition. */
    }
    if (unsent > passed) {
        return 0;
    }
    return error_set(err, ERR_DENIED,
            "%.150s is an outdated copy: it would pass on epoch %" PRIu64
            " again, but partition %" PRIu32 "/%" PRIu32 " has already passed on epoch %" PRIu64
            "; use the current directory, or accept duplicates with: weft forget partition %s "
            "%" PRIu32,
            d->path, unsent, own.index, own.count, passed, d->unsent.stage, own.index);
}

/* The final check. `committed` is the number of records under the source's name. */
static int check_finally(struct pipe_directory *d, uint64_t committed, struct error *err)
{
    uint64_t unsent = unsent_first(&d->unsent, committed > 0);
    struct client client;
    int rc;

    if (unsent == UNSENT_NONE) {
        return 0;
    }
    if (client_connect(&client, d->options->send.socket, err) != 0) {
        return ERR_IO;
    }
    rc = check_outdated(d, &client, client_now_ms() + FINAL_ANSWER_MS, unsent, err);
    client_close(&client);
    return rc == 0 ? unsent_mark_checked(&d->unsent, err) : ERR_DENIED;
}

/* --- the thread --- */

static bool is_still_owner(const struct pipe *p)
{
    struct error err;

    return pipe_directory_exit_code(fence_check(&p->dir.fence, &err), &err) == CMD_EXIT_DONE;
}

/* Waits for the next batches. Returns WEFT_AGAIN if the thread must exit. */
static int next_batches(const struct pipe *p, uint64_t *epoch)
{
    bool needs_operator = false;
    struct error explained = {.text = ""};
    int rc;

    while ((rc = weft_batches_next_all(p->dir.batches, epoch)) == WEFT_AGAIN) {
        struct weft_poll batches = weft_batches_poll(p->dir.batches);
        struct pollfd fds[] = {{batches.fd, batches.events, 0}, {p->stop_fd, POLLIN, 0}};

        if (needs_operator && p->options->send.shows_progress &&
                batches_need_operator(p->dir.batches) &&
                strcmp(explained.text, weft_batches_error(p->dir.batches)) != 0) {
            (void)error_set(&explained, 0, "%s", weft_batches_error(p->dir.batches));
            cmd_notice("%s", explained.text);
        }
        if ((poll(fds, 2, FENCE_MS) == 0 && !is_still_owner(p)) || fds[1].revents != 0) {
            return WEFT_AGAIN;
        }
        needs_operator = batches_need_operator(p->dir.batches);
    }
    return rc;
}

/* Waits until the first run cannot overtake another pipe. Returns false if the thread must exit.
 *
 * Pipes that receive their first batches together all wait for each other's reports, so each of
 * them reports more often for a while. */
static bool await_handover(const struct pipe *p)
{
    struct status_reporter *reporter = batches_reporter(p->dir.batches);
    struct pollfd stop = {p->stop_fd, POLLIN, 0};
    uint64_t notice_ms = client_now_ms() + NOTICE_MS;
    int pause_ms = HANDOVER_MIN_MS;
    struct error why;

    if (has_partition(p)) {
        return true;
    }
    status_hurry(reporter);
    while (!handover_is_complete(&p->handover, &why)) {
        status_set_text(reporter, why.text);
        if (client_now_ms() >= notice_ms && p->options->send.shows_progress) {
            cmd_notice("%s", why.text);
            notice_ms = UINT64_MAX;
        }
        if (poll(&stop, 1, pause_ms) > 0 || !is_still_owner(p)) {
            return false;
        }
        pause_ms = MIN(pause_ms + pause_ms / 4, HANDOVER_MAX_MS);
    }
    status_set_text(reporter, "");
    return true;
}

/* Waits until the output of the completed runs is committed. Returns false if the thread must exit
 * before then. */
static bool drain_output(const struct pipe *p)
{
    struct pollfd stop = {p->stop_fd, POLLIN, 0};

    while (spool_bytes(&p->dir.spool) > 0 && poll(&stop, 1, DRAIN_MS) <= 0) {
    }
    return spool_bytes(&p->dir.spool) == 0;
}

/* A retried job stays incomplete while its failed files remain. The operator may remove them until
 * the rest of the output is committed. Returns false if the thread must exit. */
static bool inherit_failure(struct pipe *p)
{
    struct error err;
    int rc = 0;

    if (!pipe_files_has_failed_input(&p->dir.files)) {
        return true;
    }
    if (!drain_output(p)) {
        return false;
    }
    if (pipe_files_has_failed_input(&p->dir.files)) {
        rc = pipe_files_mark_incomplete(&p->dir.files, &err);
    }
    return pipe_directory_exit_code(rc, &err) == CMD_EXIT_DONE;
}

static bool end_input(struct pipe *p)
{
    struct error err;
    int rc = pipe_files_end_input(&p->dir.files, &err);

    return pipe_directory_exit_code(rc, &err) == CMD_EXIT_DONE;
}

static void *run_batches(void *context)
{
    struct pipe *p = context;
    uint64_t epoch;
    bool must_drain;
    bool may_end;
    int rc = next_batches(p, &epoch);

    if (rc == WEFT_OK && !await_handover(p)) {
        rc = WEFT_AGAIN;
    }
    while (rc == WEFT_OK) {
        rc = runner_run(&p->runner, epoch) ? next_batches(p, &epoch) : WEFT_AGAIN;
    }
    if (rc == WEFT_ERROR) {
        p->exit = cmd_fail(CMD_EXIT_FAILURE, "%s", weft_batches_error(p->dir.batches));
    }
    /* An error of the batches, such as a lost history, may recur at every start. In an
     * incomplete job, the position of the last output must be committed before on_finish replaces it. */
    must_drain = rc == WEFT_ERROR || (rc == WEFT_END && pipe_files_is_incomplete(&p->dir.files));
    may_end = (!must_drain || drain_output(p)) && batches_are_over(p->dir.batches) &&
              inherit_failure(p);
    if (!runner_is_interrupted(&p->runner)) {
        spool_finish(&p->dir.spool, may_end && end_input(p));
    }
    return NULL;
}

static void open_batches(struct pipe *p)
{
    uint32_t interval_ms = p->options->interval_ms;
    struct status_subject subject = subject_of(p);

    subject.separators = send_input_separator(&p->options->send.files);
    p->dir.batches = batches_open_for_pipe(&subject, p->options->sources,
            (struct job_list){.names = p->options->source_names},
            interval_ms != 0 ? interval_ms : INTERVAL_MS);
    weft_batches_set_timeout(p->dir.batches, 0);
    weft_batches_set_max_bytes(p->dir.batches, p->options->part_bytes);
}

/* The pipe of a partition must not wait for its node while it holds the lock, because a standby on
 * another node could take over. */
static int connect_node(struct pipe *p, struct client *client)
{
    int rc = has_partition(p) ? client_connect(client, p->options->send.socket, NULL) : ERR_IO;

    if (rc == ERR_NOT_FOUND) {
        return NODE_ABSENT;
    }
    p->has_seen_node = true;
    return rc == 0 ? CMD_EXIT_DONE
                   : p->options->connect(p->options->context, p->deadline_ms, client);
}

/* Returns true if the directory is accepted or `code` has been set, and false to try again. */
static bool try_partition(struct pipe *p, struct client *client, struct error *reason, int *code)
{
    int rc = check_outdated(&p->dir, client, client_now_ms() + ANSWER_MS,
            unsent_first(&p->dir.unsent, true), reason);

    if (rc == ERR_DENIED) {
        report_exit(p, reason->text);
    }
    if (rc != 0) {
        *code = rc == ERR_DENIED ? cmd_fail(CMD_EXIT_FAILURE, "%s", reason->text) : NODE_ABSENT;
        return rc != CLIENT_TIMED_OUT;
    }
    if (p->dir.batches == NULL) {
        open_batches(p);
    }
    rc = batches_check_partition(p->dir.batches);
    (void)error_set(reason, 0, "%s", weft_batches_error(p->dir.batches));
    if (rc == WEFT_OK && unsent_mark_unchecked(&p->dir.unsent, reason) != 0) {
        rc = WEFT_ERROR;
    }
    *code = rc == WEFT_ERROR ? cmd_fail(CMD_EXIT_FAILURE, "%s", reason->text) : CMD_EXIT_DONE;
    return rc != WEFT_AGAIN;
}

/* An outdated copy of the directory contains input and output that have already been passed on. The
 * pipe therefore neither runs its program nor sends anything until the directory is accepted. */
static int await_partition(struct pipe *p)
{
    struct progress progress;
    struct error reason;
    struct client client;
    int code = connect_node(p, &client);

    if (code != CMD_EXIT_DONE) {
        return code;
    }
    progress_init(&progress, p->options->send.shows_progress, false, NULL);
    while (!try_partition(p, &client, &reason, &code)) {
        if (!progress_stand_by(&progress, reason.text, p->deadline_ms)) {
            code = CMD_EXIT_TIMED_OUT;
            break;
        }
    }
    progress_clear(&progress);
    client_close(&client);
    return code;
}

static int start_thread(struct pipe *p, int signal_fd)
{
    if (p->dir.batches == NULL) {
        open_batches(p);
    }
    p->stop_fd = eventfd(0, EFD_CLOEXEC);
    p->runner = (struct runner){.filter = {.options = p->options,
                                        .batches = p->dir.batches,
                                        .supervisor = &p->supervisor,
                                        .stop_fd = p->stop_fd},
            .dir = &p->dir,
            .reporter = batches_reporter(p->dir.batches),
            .signal_fd = signal_fd};
    runner_init(&p->runner);
    return p->stop_fd >= 0 && pthread_create(&p->thread, NULL, run_batches, p) == 0
                   ? CMD_EXIT_DONE
                   : cmd_fail(CMD_EXIT_FAILURE,
                             "cannot start a thread: out of threads or file descriptors");
}

/* --- the sender's hooks --- */

static int on_take(void *context, struct error *err)
{
    const struct pipe *p = context;

    return fence_check(&p->dir.fence, err);
}

static int on_named(void *context, uint64_t committed, struct error *err)
{
    struct pipe *p = context;
    int rc = fence_check(&p->dir.fence, err);

    if (rc != 0 || !has_partition(p)) {
        return rc;
    }
    rc = check_finally(&p->dir, committed, err);
    if (rc == ERR_DENIED) {
        report_exit(p, err->text);
    }
    return rc;
}

/* Tells the cluster that the records of the spool's file at `path` follow. The flush puts the
 * position ahead of the records, so no cut can commit them without it. */
static void on_send(void *context, struct weft_source *source, const char *path)
{
    const struct pipe *p = context;
    const struct shuffle_passed passed = {.stage_hash = hash_xxh3(bytes_text(p->options->stage)),
            .partition = p->options->partition.index,
            .epoch = unsent_taken_epoch(strrchr(path, '/') + 1)};
    uint8_t memory[SHUFFLE_PASSED_BYTES];

    if (has_partition(p) && passed.epoch != UNSENT_NONE) {
        struct bytes position = shuffle_passed_encode(&passed, memory);

        (void)weft_source_put_position(source, position.data, position.size);
        (void)weft_source_flush(source);
    }
}

/* The input has ended, so an exit code other than 0 means that it has lost a source. The
 * thread no longer uses the files. */
static void on_finish(void *context, struct weft_source *source)
{
    struct pipe *p = context;

    if (p->exit != CMD_EXIT_DONE || pipe_files_is_incomplete(&p->dir.files)) {
        (void)weft_source_put_position(
                source, SHUFFLE_INCOMPLETE_POSITION, strlen(SHUFFLE_INCOMPLETE_POSITION));
    }
}

/* --- the command --- */

static int send_output(struct pipe *p)
{
    const struct send_input_hooks hooks = {on_named, on_take, on_send, on_finish, p};
    struct send_options options = p->options->send;
    struct client client;
    int code;

    options.files.rows.is_unchecked = true;
    options.files.spool = &p->dir.spool;
    options.files.hooks = &hooks;
    options.files.name = p->dir.spool.source;
    options.deadline_ms = cmd_deadline_ms(p->options->timeout_ms);
    p->deadline_ms = options.deadline_ms;
    code = has_partition(p) && !p->dir.has_ended ? await_partition(p) : CMD_EXIT_DONE;
    if (code == CMD_EXIT_DONE) {
        code = connect_node(p, &client);
    }
    if (code == CMD_EXIT_DONE) {
        options.stop_fd = cmd_catch_signals();
        code = p->dir.has_ended ? CMD_EXIT_DONE : start_thread(p, options.stop_fd);
    }
    if (code == CMD_EXIT_DONE) {
        code = send_run(client_release(&client), &options);
        if (!p->dir.has_ended) {
            (void)eventfd_write(p->stop_fd, 1);
            (void)pthread_join(p->thread, NULL);
        }
    }
    if (code == CMD_EXIT_DONE && (p->dir.has_ended || batches_are_over(p->dir.batches))) {
        report_exit(p, NULL);
    }
    weft_batches_close(p->dir.batches);
    p->dir.batches = NULL;
    runner_close(&p->runner);
    if (code == CMD_EXIT_DONE) {
        code = pipe_directory_finish_job(&p->dir, &p->exit);
    }
    if (code != CMD_EXIT_DONE) {
        return code;
    }
    spool_end_source(&p->dir.spool);
    supervisor_close(&p->supervisor, true);
    return p->exit;
}

static int recover(struct pipe *p)
{
    struct error err;
    int rc = pipe_files_recover(&p->dir.files, &err);

    if (rc == 0 && has_partition(p)) {
        p->dir.unsent =
                (struct unsent){.directory = p->dir.files.directory, .stage = p->dir.files.stage};
        rc = unsent_survey(&p->dir.unsent, &err);
    }
    return pipe_directory_exit_code(rc, &err);
}

static int open_directory(struct pipe *p)
{
    struct status_subject subject = subject_of(p);
    struct status_reporter standby;
    int code;

    p->handover = (struct handover){.dir = &p->dir};
    status_reporter_init(&standby, &subject);
    code = pipe_directory_open(&p->dir, p->options, &standby);
    status_reporter_stop(&standby, false);
    status_reporter_close(&standby);
    p->dead_letters = (struct dead_letters){.fd = p->dir.fd,
            .stage = p->options->stage,
            .terminator = rows_terminator(&p->options->send.files.rows)};
    return code;
}

/* Runs the pipe from locking its directory to unlocking it. Returns an exit code or NODE_ABSENT. */
static int run_pipe(struct pipe *p)
{
    int code = open_directory(p);

    if (code == CMD_EXIT_DONE) {
        code = pipe_directory_resume_job(&p->dir, &p->exit);
    }
    if (code == CMD_EXIT_DONE) {
        p->dir.spool.is_pipe_output = true;
        atomic_store(&p->dir.spool.is_followed, !p->dir.has_ended);
        code = recover(p);
    }
    if (code == CMD_EXIT_DONE) {
        code = send_output(p);
    }
    if (code != NODE_ABSENT) {
        supervisor_close(&p->supervisor, false);
    }
    pipe_directory_close(&p->dir);
    return code;
}

static bool is_node_absent(const struct pipe *p, struct error *why)
{
    struct client client;
    int rc = client_connect(&client, p->options->send.socket, why);

    if (rc == 0) {
        client_close(&client);
    }
    return rc == ERR_NOT_FOUND;
}

/* A node that has answered before may be restarting, so only --timeout limits the wait for it. */
static int await_restart(const struct pipe *p)
{
    struct progress progress;
    struct error reason = {.text = "the node has closed the connection"};

    progress_init(&progress, p->options->send.shows_progress, false, NULL);
    do {
        if (!progress_stand_by(&progress, reason.text, p->deadline_ms)) {
            return CMD_EXIT_TIMED_OUT;
        }
    } while (is_node_absent(p, &reason));
    progress_clear(&progress);
    return CMD_EXIT_DONE;
}

static int await_first_start(const struct pipe *p)
{
    struct client client;
    int code = p->options->connect(p->options->context, p->deadline_ms, &client);

    if (code == CMD_EXIT_DONE) {
        client_close(&client);
    }
    return code;
}

int pipe_run(const struct pipe_options *options)
{
    struct pipe p = {.options = options, .supervisor = SUPERVISOR_CLOSED, .stop_fd = -1};
    struct error err;
    int code = CMD_EXIT_DONE;

    if (executable_check(options->command[0], &err) != 0 ||
            supervisor_open(&p.supervisor, &err) != 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "%s", err.text);
    }
    while (code == CMD_EXIT_DONE && (code = run_pipe(&p)) == NODE_ABSENT) {
        code = p.has_seen_node ? await_restart(&p) : await_first_start(&p);
    }
    supervisor_close(&p.supervisor, false);
    descriptor_close(&p.stop_fd);
    return code;
}
