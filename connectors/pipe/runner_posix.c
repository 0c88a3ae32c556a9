#include "connectors/pipe/runner_posix.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "connectors/common/cmd.h"
#include "connectors/pipe/dead_letters_posix.h"
#include "shuffle/wire/record.h"

enum {
    RETRY_MS = 1000,
    RETRY_MAX_MS = 60000,
    WAIT_MS = 50, /* The pause between two checks for room or for a lock. */
    /* How long after the program a shutdown may signal the pipe. */
    SHUTDOWN_MS = 1000,
    /* timeout(1) and shells use this exit code and all higher ones for their own errors. */
    EXIT_TIMED_OUT = 124,
};

/* Waits for up to `for_ms`. Returns true if the thread must exit. */
static bool wait_for_stop(const struct runner *r, int for_ms)
{
    struct pollfd stop = {r->filter.stop_fd, POLLIN, 0};

    return poll(&stop, 1, for_ms) > 0;
}

/* The main thread sets the flag before it reads the signal. */
bool runner_is_interrupted(const struct runner *r)
{
    struct pollfd pending = {r->signal_fd, POLLIN, 0};

    return poll(&pending, 1, 0) > 0 || atomic_load(&r->dir->spool.is_interrupted);
}

static const char *program_of(const struct runner *r)
{
    return r->filter.options->command[0];
}

/* --- checking the output ---
 *
 * Validates the output of a run by parsing it as the sender will.
 *
 * Once an output is complete its input is gone, so a line that the sender refuses can only make the
 * run fail before that. The sender takes the CSV columns from its first file, and requires them of
 * all later files. The runner's parser therefore keeps the columns of the first output that will be
 * sent, and forgets the columns of any other output. */

/* Returns the file's next row as rows_next does, but ROWS_MORE only at the end of the file.
 * `offset` is the number of bytes that have been read, or -1 after the end. */
static int next_row(struct rows *rows, int fd, off_t *offset, struct row *row, struct error *err)
{
    int rc;

    while ((rc = rows_next(rows, row, err)) == ROWS_MORE && *offset >= 0) {
        size_t room;
        uint8_t *to = input_room(&rows->input, &room);
        ssize_t size = pread(fd, to, room, *offset);

        if (size < 0) {
            return error_set(err, ERR_IO, "cannot read %s: %s", rows->name, strerror(errno));
        }
        if (size == 0) {
            input_end(&rows->input);
        }
        rows_filled(rows, (size_t)size);
        *offset = size == 0 ? -1 : *offset + size;
    }
    return rc;
}

/* Returns FILTER_DONE, FILTER_FAILED if the sender would refuse the output, or ERR_IO. */
static int check_output(struct runner *r, struct error *err)
{
    bool had_columns = r->rows.keys.columns != 0;
    struct row row;
    off_t offset = 0;
    int rc;

    rows_begin(&r->rows, r->output_name);
    while ((rc = next_row(&r->rows, r->filter.out_fd, &offset, &row, err)) > ROWS_MORE) {
    }
    if (!had_columns) {
        rows_forget_columns(&r->rows);
    }
    return rc == ROWS_MORE ? FILTER_DONE : rc == ERR_IO ? ERR_IO : FILTER_FAILED;
}

/* Reports that the file will be sent, so that it defines the columns if none are known yet. */
static void remember_columns(struct rows *rows, int fd)
{
    struct row row;
    off_t offset = 0;

    rows_begin(rows, "the output");
    while (rows->input.kind == INPUT_CSV && rows->keys.columns == 0) {
        if (next_row(rows, fd, &offset, &row, NULL) <= ROWS_MORE) {
            rows_forget_columns(rows);
            return;
        }
    }
}

static int is_output(const struct dirent *entry)
{
    return entry->d_name[0] != '.' ||
           bytes_starts_with(bytes_text(entry->d_name), bytes_text(SPOOL_TAKEN_PREFIX));
}

/* The files are sent in the order of their names. */
void runner_init(struct runner *r)
{
    struct dirent **entries = NULL;
    int count = scandir(r->dir->spool.path, &entries, is_output, alphasort);

    (void)snprintf(r->output_name, sizeof(r->output_name), "the output of %.200s", program_of(r));
    rows_init(&r->rows, &r->dir->options->send.files.rows, SHUFFLE_BODY_MAX);
    for (int i = 0; i < count; i++) {
        int fd = openat(r->dir->spool.fd, entries[i]->d_name, O_RDONLY | O_CLOEXEC);

        if (fd >= 0) {
            remember_columns(&r->rows, fd);
            (void)close(fd);
        }
        free(entries[i]);
    }
    free((void *)entries);
}

void runner_close(struct runner *r)
{
    rows_close(&r->rows);
}

/* --- the output file --- */

static int fail_output(const struct runner *r, const char *action, struct error *err)
{
    return error_set_system(err, filter_result_of(errno), errno, "cannot %s %s/%s", action,
            r->dir->path, r->dir->fence.output);
}

static void remove_output(const struct runner *r)
{
    (void)unlinkat(r->dir->fd, r->dir->fence.output, 0);
}

/* If an earlier pipe was killed, its supervisor holds the lock on its output until it has stopped
 * the program. Returns false if the thread must exit. */
static bool remove_earlier_output(const struct runner *r)
{
    int fd = openat(r->dir->fd, r->dir->fence.output, O_RDWR | O_CLOEXEC);
    bool is_stopped = false;

    while (fd >= 0 && !is_stopped && flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
        is_stopped = wait_for_stop(r, WAIT_MS);
    }
    descriptor_close(&fd);
    if (!is_stopped) {
        remove_output(r);
    }
    return !is_stopped;
}

/* Returns as filter_run does. */
static int open_output(struct runner *r, struct error *err)
{
    if (!remove_earlier_output(r)) {
        return FILTER_STOPPED;
    }
    if (fence_check(&r->dir->fence, err) != 0) {
        return ERR_DENIED;
    }
    r->filter.out_fd =
            descriptor_create(r->dir->fd, r->dir->fence.output, O_RDWR | O_EXCL, PRIVATE_FILE_MODE);
    if (r->filter.out_fd < 0) {
        return fail_output(r, "create", err);
    }
    (void)flock(r->filter.out_fd, LOCK_EX | LOCK_NB);
    return FILTER_DONE;
}

/* Syncs the file if `rc` is FILTER_DONE. Ctrl-C and service managers signal the program too, and
 * it may then exit with 0 in the middle of its input, so an interruption overrides any result. */
static int sync_output(struct runner *r, int rc, struct error *err)
{
    if (runner_is_interrupted(r)) {
        rc = FILTER_STOPPED;
    }
    if (rc == FILTER_DONE && fsync(r->filter.out_fd) != 0) {
        rc = fail_output(r, "sync", err);
    }
    return rc;
}

/* --- one run --- */

/* A run that leaves input unread has failed, because its input is deleted afterwards. */
static int check_input_was_read(const struct runner *r, struct error *err)
{
    if (r->outcome.unread_bytes == 0) {
        return FILTER_DONE;
    }
    return error_set(err, FILTER_FAILED,
            "%s exited with %d without reading all of its input; make it read to the end, or "
            "discard the rest with cat >/dev/null",
            program_of(r), WEXITSTATUS(r->outcome.status));
}

/* Returns as filter_run does. */
static int run_once(struct runner *r, struct error *err)
{
    int rc = open_output(r, err);

    if (rc != FILTER_DONE) {
        return rc;
    }
    rc = filter_run(&r->filter, &r->outcome, err);
    if (rc == FILTER_DONE) {
        rc = check_input_was_read(r, err);
    }
    if (rc == FILTER_DONE && r->filter.options->failures_max > 0) {
        rc = check_output(r, err);
    }
    rc = sync_output(r, rc, err);
    if (rc == FILTER_DONE) {
        remember_columns(&r->rows, r->filter.out_fd);
    }
    (void)close(r->filter.out_fd);
    if (rc == FILTER_DONE) {
        supervisor_release(r->filter.supervisor);
        return rc;
    }
    if (!supervisor_stop(r->filter.supervisor)) {
        cmd_notice(
                "some processes of %s could not be killed, and are still running", program_of(r));
    }
    remove_output(r);
    return rc;
}

/* --- failures --- */

static int rewind_input(const struct runner *r, struct error *err)
{
    return weft_batches_repeat(r->filter.batches) == WEFT_OK
                   ? FILTER_DONE
                   : error_set(err, ERR_IO, "%s", weft_batches_error(r->filter.batches));
}

/* Checks that DIR/failed has room for the input. Its first file may have any size, so that one
 * bad record never blocks the stage. */
static int check_room_for_input(const struct runner *r, struct error *err)
{
    uint64_t used_bytes = pipe_files_measure_failed(&r->dir->files).bytes;
    char limit[FORMAT_TEXT_BYTES];

    if (used_bytes > 0 && used_bytes + r->outcome.bytes > r->filter.options->part_bytes) {
        return error_set(err, FILTER_UNAVAILABLE,
                "%.300s/" PIPE_FAILED " would exceed %s, a third of --max-bytes; move its "
                "files elsewhere, or raise the limit",
                r->dir->path, format_bytes(r->filter.options->part_bytes, limit));
    }
    return FILTER_DONE;
}

/* Returns true if a record of the input would belong to another partition if it were its own key.
 * A pipe without a partition cannot tell. */
static bool has_separate_keys(const struct runner *r)
{
    struct commit_partition own = r->filter.options->partition;
    struct weft_record record;

    while (own.count > 1 && weft_batches_record(r->filter.batches, &record) == WEFT_OK) {
        if (hash_xxh3(bytes_of(record.data, record.size)) % own.count != own.index) {
            return true;
        }
    }
    return false;
}

static int prepare_failed_directory(const struct runner *r, struct error *err)
{
    bool has_header = *weft_batches_header(r->filter.batches) != '\0';
    int rc = pipe_files_prepare_failed(&r->dir->files, err);

    rc = rc == 0 ? pipe_files_update_note(&r->dir->files, DEAD_LETTERS_HAS_HEADER, has_header, err)
                 : rc;
    rc = rc == 0 ? pipe_files_update_note(
                           &r->dir->files, DEAD_LETTERS_HAS_KEYS, has_separate_keys(r), err)
                 : rc;
    return rc == 0 ? FILTER_DONE : filter_result_of(r->dir->files.directory.error);
}

/* Writes the input into the output file. Returns as filter_run does. */
static int copy_input(struct runner *r, struct error *err)
{
    int status = r->outcome.status;
    bool was_signalled = WIFSIGNALED(status) || WEXITSTATUS(status) > CMD_EXIT_SIGNAL;
    int rc;

    /* A shutdown may signal the program shortly before it signals the pipe. */
    if (wait_for_stop(r, was_signalled ? SHUTDOWN_MS : 0)) {
        return FILTER_STOPPED;
    }
    rc = fence_check(&r->dir->fence, err);
    rc = rc == FILTER_DONE ? check_room_for_input(r, err) : rc;
    rc = rc == FILTER_DONE ? rewind_input(r, err) : rc;
    rc = rc == FILTER_DONE ? prepare_failed_directory(r, err) : rc;
    rc = rc == FILTER_DONE ? rewind_input(r, err) : rc;
    rc = rc == FILTER_DONE ? open_output(r, err) : rc;
    if (rc != FILTER_DONE) {
        return rc;
    }
    rc = sync_output(r, filter_copy_input(&r->filter, err), err);
    (void)close(r->filter.out_fd);
    if (rc != FILTER_DONE) {
        remove_output(r);
    }
    return rc;
}

/* Returns true if the exit code may be a result instead of an error. grep, diff and similar
 * programs use small exit codes for results. That is less likely if the program exited before
 * the end of its input. */
static bool may_mean_success(const struct runner *r)
{
    int code = WEXITSTATUS(r->outcome.status);

    return WIFEXITED(r->outcome.status) && code < EXIT_TIMED_OUT &&
           !r->filter.options->is_ok_exit[code] && (code == 1 || r->outcome.unread_bytes == 0);
}

/* Prints what has happened, and the flags that may help. `failures` counts the failures of this
 * input, and is 0 if the input is not the cause. */
static void report_failure(const struct runner *r, const char *what, uint64_t failures)
{
    const char *listed = r->filter.options->ok_exits;
    int code = WEXITSTATUS(r->outcome.status);
    struct error ok_exit = {.text = ""};

    if (failures > 0 && may_mean_success(r)) {
        (void)error_set(&ok_exit, 0, "; if exit code %d is not an error%s, use --ok-exit %s%s%d",
                code, code == 1 ? ", as with grep when nothing matches" : "",
                listed != NULL ? listed : "", listed != NULL ? "," : "", code);
    }
    cmd_notice("%s%s%s", what, ok_exit.text,
            failures > 1 && r->filter.options->failures_max == 0
                    ? "; to set aside input that keeps failing, add --max-failures 3"
                    : "");
}

/* Returns FILTER_DONE if the input is ready to be set aside, and FILTER_FAILED if the program has
 * to run again because there is no room for that. */
static int give_up(struct runner *r, uint64_t failures, struct error *err)
{
    struct error why;
    int rc = copy_input(r, &why);

    if (rc == FILTER_DONE) {
        (void)error_set(&why, 0, "%s; giving up on this input after %llu failed run%s", err->text,
                (unsigned long long)failures, failures == 1 ? "" : "s");
        report_failure(r, why.text, failures);
    } else if (rc == FILTER_UNAVAILABLE) {
        cmd_notice("cannot set the input aside: %s", why.text);
        rc = FILTER_FAILED;
    } else if (rc < 0) {
        *err = why;
    }
    return rc;
}

/* Reports a failure, and waits until the next run is due. */
static int prepare_retry(struct runner *r, uint64_t failures, int pause_ms, struct error *err)
{
    struct error status;

    /* The node's text omits the pause, so that its age counts from the first failure. */
    (void)error_set(&status, 0, "%s; retrying", err->text);
    status_set_text(r->reporter, status.text);
    (void)error_set(&status, 0, "%s; retrying in %d s", err->text, pause_ms / 1000);
    report_failure(r, status.text, failures);
    return wait_for_stop(r, pause_ms) ? FILTER_STOPPED : rewind_input(r, err);
}

/* Returns FILTER_DONE, FILTER_STOPPED or an error. Sets `has_given_up` if the file holds the
 * program's input instead of its output. */
static int run_with_retries(struct runner *r, bool *has_given_up, struct error *err)
{
    uint64_t failures_max = r->filter.options->failures_max;
    uint64_t failures = 0;

    for (int pause_ms = RETRY_MS;; pause_ms = MIN(2 * pause_ms, RETRY_MAX_MS)) {
        int rc = run_once(r, err);

        if (rc != FILTER_FAILED && rc != FILTER_UNAVAILABLE) {
            return rc;
        }
        status_add_failure(
                r->reporter, STATUS_PROGRAM, status_is_disk_full(err) ? NULL : err->text, "");
        failures += rc == FILTER_FAILED;
        if (rc == FILTER_FAILED && failures_max > 0 && failures >= failures_max) {
            rc = give_up(r, failures, err);
            if (rc != FILTER_FAILED) {
                *has_given_up = true;
                return rc;
            }
        }
        rc = prepare_retry(r, rc == FILTER_FAILED ? failures : 0, pause_ms, err);
        if (rc != FILTER_DONE) {
            return rc;
        }
    }
}

/* --- room --- */

/* Waiting output shares its third of --max-bytes with the input that was set aside. That input
 * alone never blocks the program, because only the user can remove it. */
static bool has_room(const struct runner *r)
{
    uint64_t waiting_bytes = spool_bytes(&r->dir->spool);

    return waiting_bytes == 0 || waiting_bytes + pipe_files_measure_failed(&r->dir->files).bytes <
                                         r->filter.options->part_bytes;
}

/* Output piles up if the second stage is slow, or has no sink. Returns false if the thread must
 * exit. */
static bool wait_for_room(struct runner *r)
{
    char limit[FORMAT_TEXT_BYTES];
    struct error status;
    bool is_ready;

    (void)error_set(&status, 0,
            "%s is paused, because its unsent output for %s%s has reached %s, a third of "
            "--max-bytes",
            program_of(r), r->filter.options->send.files.stage,
            pipe_files_measure_failed(&r->dir->files).bytes == 0
                    ? ""
                    : ", together with the input that was set aside,",
            format_bytes(r->filter.options->part_bytes, limit));
    status_set_text(r->reporter, status.text);
    while (!(is_ready = has_room(r)) && !wait_for_stop(r, WAIT_MS)) {
    }
    return is_ready;
}

/* The spool reads the directory that it has opened, so it would miss output in a replacement. */
static int commit_output(struct pipe_directory *d, uint64_t epoch, struct error *err)
{
    int rc = pipe_files_commit_output(&d->files, epoch, err);

    if (rc == 0 && !descriptor_has_name(d->spool.fd, d->fd, PIPE_OUT, 0)) {
        rc = error_set(err, ERR_IO, "%.300s was replaced; start the pipe again", d->out);
    }
    spool_wake(&d->spool);
    return rc;
}

bool runner_run(struct runner *r, uint64_t epoch)
{
    bool has_given_up = false;
    struct error status;
    struct error err;
    int rc;

    if (!has_room(r) && !wait_for_room(r)) {
        return false;
    }
    (void)error_set(&status, 0, "%s is running", program_of(r));
    status_set_text(r->reporter, status.text);
    rc = run_with_retries(r, &has_given_up, &err);
    status_set_text(r->reporter, "");
    if (rc == FILTER_DONE) {
        status_end_failures(r->reporter, STATUS_PROGRAM, 0);
        if (has_given_up) {
            rc = pipe_files_set_aside(&r->dir->files, epoch, r->outcome.records, &err);
        } else {
            rc = commit_output(r->dir, epoch, &err);
        }
    }
    if (rc < 0) {
        cmd_notice("%s", err.text);
    }
    return rc == 0;
}
