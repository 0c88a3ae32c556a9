#include "connectors/pipe/pipe_directory_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "base/files/directory_posix.h"
#include "base/keyring.h"
#include "base/text/format.h"
#include "clients/c/exactly_once/files/batch_files_posix.h"
#include "clients/c/exactly_once/files/directory_lock_posix.h"
#include "clients/c/exactly_once/job_list_posix.h"
#include "clients/c/exactly_once/run_file_posix.h"
#include "clients/c/exactly_once/status_posix.h"
#include "connectors/common/cmd.h"
#include "connectors/common/progress_posix.h"

static int fail_in_directory(const struct pipe_directory *d, const char *action, const char *name)
{
    return cmd_fail(
            CMD_EXIT_FAILURE, "cannot %s %s/%s: %s", action, d->path, name, strerror(errno));
}

int pipe_directory_exit_code(int rc, const struct error *err)
{
    return rc == 0 ? CMD_EXIT_DONE : cmd_fail(CMD_EXIT_FAILURE, "%s", err->text);
}

/* --- what the cores call --- */

static int remove_batches(void *context, uint64_t epoch, struct error *err)
{
    const struct pipe_directory *d = context;
    struct batch_files files;
    int rc;

    if (d->batches != NULL) {
        return weft_batches_remove(d->batches, epoch) == WEFT_OK
                       ? 0
                       : error_set(err, ERR_IO, "%s", weft_batches_error(d->batches));
    }
    rc = batch_files_open(&files, d->in, d->files.stage, err);
    if (rc == 0) {
        rc = batch_files_list(&files, UINT64_MAX, err);
        rc = rc == 0 ? batch_files_remove(&files, epoch, err) : rc;
        batch_files_close(&files);
    }
    return rc;
}

static void on_set_aside(void *context, const char *name, uint64_t records)
{
    struct pipe_directory *d = context;
    char count[FORMAT_TEXT_BYTES];

    d->records_set_aside += records;
    cmd_notice("set aside %s unprocessed record%s in %s/%s; continuing with the next records; when "
               "you send that file again, repeat the flags of its first send",
            format_count(records, count), records == 1 ? "" : "s", d->path, name);
}

/* --- jobs --- */

static int report_failed(struct pipe_directory *d)
{
    uint64_t files = pipe_files_measure_failed(&d->files).files;
    uint64_t records = d->records_set_aside;
    char count[FORMAT_TEXT_BYTES];

    if (files > 0) {
        return cmd_fail(CMD_EXIT_FAILURE,
                "%s/" PIPE_FAILED
                " holds %s file%s of records that were set aside; correct the records, send them "
                "to %s again with the flags of their first send, and remove the file%s",
                d->path, format_count(files, count), files == 1 ? "" : "s", d->files.stage,
                files == 1 ? "" : "s");
    }
    if (records > 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "the output is incomplete, because %s record%s set aside",
                format_count(records, count), records == 1 ? " was" : "s were");
    }
    if (d->files.has_job && pipe_files_is_incomplete(&d->files)) {
        return cmd_fail(CMD_EXIT_FAILURE, "the output is incomplete, because an earlier run of "
                                          "this job set records aside or lost a source");
    }
    return CMD_EXIT_DONE;
}

static int open_input(const struct pipe_directory *d, struct sink_dir *dir, struct error *err)
{
    sink_dir_init(dir, d->in, bytes_text(d->options->stage), NULL);
    dir->partition = d->options->partition;
    return sink_dir_open(dir, err);
}

int pipe_directory_finish_job(struct pipe_directory *d, int *exit)
{
    struct sink_dir in;
    struct error err;
    int rc;

    if (report_failed(d) != CMD_EXIT_DONE) {
        *exit = CMD_EXIT_FAILURE;
    }
    rc = pipe_files_finish_job(&d->files, &err);
    if (rc == 0) {
        rc = open_input(d, &in, &err);
        if (rc == 0) {
            job_list_forget(&in);
        }
        sink_dir_close(&in);
    }
    return pipe_directory_exit_code(rc, &err);
}

/* True if the pipe lists a source whose end its directory has not seen. */
static bool lacks_listed_source(const struct pipe_directory *d)
{
    struct sink_dir in;
    const struct job_list list = {.names = d->options->source_names, .dir = &in};
    struct shuffle_job_names names;

    if (list.names == NULL) {
        return false;
    }
    (void)open_input(d, &in, NULL); /* An unreadable directory remembers nothing. */
    job_list_recall(&list, &names);
    sink_dir_close(&in);
    return shuffle_job_names_count(&names, SHUFFLE_NAME_MISSING) > 0;
}

/* The input of an earlier job has ended, but its output has not. Ending that output now would end
 * the jobs downstream too early, so it becomes part of the output of the present job. */
static int continue_earlier_job(struct pipe_directory *d, const struct pipe_job *job)
{
    struct error err;
    int rc = job->end == RUN_ENDED_WITH_LOSS ? pipe_files_mark_incomplete(&d->files, &err) : 0;

    return pipe_directory_exit_code(rc == 0 ? pipe_files_reopen_input(&d->files, &err) : rc, &err);
}

/* A crash at the very end of a job can leave DIR/ended without DIR/incomplete. */
static bool lacks_incomplete_marker(struct pipe_directory *d)
{
    return pipe_files_has_failed_input(&d->files) && !pipe_files_is_incomplete(&d->files);
}

int pipe_directory_resume_job(struct pipe_directory *d, int *exit)
{
    struct pipe_job job;
    struct error err;

    if (d->options->sources == 0) {
        /* This pipe never reaches the end of its input, so it reports earlier files now. */
        (void)report_failed(d);
        return pipe_directory_exit_code(pipe_files_finish_job(&d->files, &err), &err);
    }
    if (pipe_files_find_job(&d->files, &job, &err) != 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "%s", err.text);
    }
    if (job.is_unfinished) {
        cmd_notice(RUN_FILE_RESUMING, d->path);
    } else if (pipe_files_is_incomplete(&d->files) && pipe_files_finish_job(&d->files, &err) != 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "%s", err.text); /* The marker was of an abandoned job. */
    }
    if (job.has_ended && (lacks_listed_source(d) || lacks_incomplete_marker(d))) {
        return continue_earlier_job(d, &job);
    }
    d->has_ended = job.has_ended;
    *exit = job.end == RUN_ENDED_WITH_LOSS ? cmd_fail(CMD_EXIT_FAILURE, RUN_FILE_LOSS)
                                           : CMD_EXIT_DONE;
    return CMD_EXIT_DONE;
}

/* --- opening --- */

/* Rejects the directory of another partition. The batches would do so too, but only after the pipe
 * had waited for the lock. */
static int check_partition(const struct pipe_directory *d)
{
    struct sink_dir dir;
    struct error err;
    int rc = open_input(d, &dir, &err);

    if (rc == 0) {
        rc = sink_dir_check_partition(&dir, &err);
    }
    sink_dir_close(&dir);
    return pipe_directory_exit_code(rc, &err);
}

/* The pipe of a partition waits here, as a standby, while another pipe uses the directory. */
static int lock_directory(struct pipe_directory *d, struct status_reporter *reporter)
{
    uint64_t deadline_ms = cmd_deadline_ms(d->options->timeout_ms);
    struct progress progress;
    struct error reason;

    progress_init(&progress, d->options->send.shows_progress, false, NULL);
    (void)error_set(&reason, 0, SINK_DIR_AWAITED, d->path);
    while (directory_lock(d->fd, PRIVATE_FILE_MODE, &d->lock_fd) != 0) {
        if (errno != EWOULDBLOCK) {
            return fail_in_directory(d, "lock", DIRECTORY_LOCK_FILE);
        }
        if (d->options->partition.count == 0) {
            return cmd_fail(CMD_EXIT_FAILURE,
                    "another pipe is using %s; each pipe needs its own --dir", d->path);
        }
        status_reporter_stand_by(reporter);
        if (!progress_stand_by(&progress, reason.text, deadline_ms)) {
            return CMD_EXIT_TIMED_OUT;
        }
    }
    progress_clear(&progress);
    if (!descriptor_has_name(d->fd, AT_FDCWD, d->path, 0)) {
        return cmd_fail(CMD_EXIT_FAILURE,
                "%s was moved or replaced while this pipe waited for its lock; start it again",
                d->path);
    }
    return CMD_EXIT_DONE;
}

static int take_over(struct pipe_directory *d, struct error *err)
{
    struct directory directory = directory_posix(d->fd, d->path);
    uint64_t token;
    int rc;

    directory.is_private = true;
    d->fence = (struct fence){.directory = directory};
    d->files = (struct pipe_files){.directory = directory,
            .fence = &d->fence,
            .stage = d->options->stage,
            .has_job = d->options->sources > 0,
            .list = d->options->source_names,
            .remove_batches = remove_batches,
            .on_set_aside = on_set_aside,
            .context = d};
    keyring_random(&token, sizeof(token));
    rc = fence_raise(&d->fence, token, err);
    /* The source's name is loaded only behind the fence, because that may have to store it. */
    rc = rc == 0 ? spool_open(&d->spool, d->out, "", err) : rc;
    if (rc != 0) {
        return rc;
    }
    d->spool.directory.is_private = true;
    fence_guard(&d->fence, &d->files.directory);
    fence_guard(&d->fence, &d->spool.directory);
    rc = spool_load_source(&d->spool, err);
    return rc == 0 ? pipe_files_check_stage(&d->files, err) : rc;
}

static bool make_subdirectory(const char *path)
{
    return mkdir(path, PRIVATE_SUBDIRECTORY_MODE) == 0 || errno == EEXIST;
}

int pipe_directory_open(struct pipe_directory *d, const struct pipe_options *options,
        struct status_reporter *reporter)
{
    struct error err;
    int code;

    *d = (struct pipe_directory){.options = options,
            .path = options->directory,
            .fd = -1,
            .lock_fd = -1,
            .spool = SPOOL_CLOSED};
    (void)snprintf(d->in, sizeof(d->in), "%s/" PIPE_IN, d->path);
    (void)snprintf(d->out, sizeof(d->out), "%s/" PIPE_OUT, d->path);
    if (mkdir(d->path, PRIVATE_DIRECTORY_MODE) != 0 && errno != EEXIST) {
        return fail_in_directory(d, "create", "");
    }
    d->fd = open(d->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d->fd < 0) {
        return fail_in_directory(d, "open", "");
    }
    if (access(d->path, W_OK) != 0 || !make_subdirectory(d->in) || !make_subdirectory(d->out)) {
        return fail_in_directory(d, "create files in", "");
    }
    code = check_partition(d);
    if (code == CMD_EXIT_DONE) {
        code = lock_directory(d, reporter);
    }
    return code == CMD_EXIT_DONE ? pipe_directory_exit_code(take_over(d, &err), &err) : code;
}

void pipe_directory_close(struct pipe_directory *d)
{
    spool_close(&d->spool);
    descriptor_close(&d->lock_fd);
    descriptor_close(&d->fd);
}
