#define _GNU_SOURCE /* pipe2, splice */
#include "connectors/pipe/filter_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdbool.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/byte_queue.h"
#include "base/files/descriptor_posix.h"
#include "base/xmalloc.h"
#include "connectors/common/cmd.h"
#include "connectors/common/executable_posix.h"

enum {
    BUFFER_BYTES = 256 << 10, /* also the size of each pipe, if the system allows it */
    COPY_BYTES = 32 << 10,
    /* If the program has exited and its output stays open but idle for this long, report that. */
    LINGER_MS = 2000,
};

struct run {
    const struct filter *filter;
    struct filter_outcome outcome; /* counts the input as it is buffered */
    bool has_exited;
    bool has_reported_lingering;
    int stdin_fd; /* The pipe to the program's standard input, or -1 once it is closed. */
    int unread_fd; /* the program's end of that pipe, which shows what it has not read */
    int stdout_fd; /* The pipe from the program's standard output, or -1 once it is closed. */
    struct byte_queue input; /* The bytes that have yet to be written. */
    uint64_t written_bytes; /* input written to the program so far */
    size_t pending_bytes; /* output not yet written back (base/files/descriptor_posix.h) */
    bool is_input_buffered; /* the last record has been buffered */
};

static struct run run_of(const struct filter *filter)
{
    return (struct run){.filter = filter, .stdin_fd = -1, .unread_fd = -1, .stdout_fd = -1};
}

/* --- starting --- */

static int start_program(struct run *r, struct error *err)
{
    int in[2];
    int out[2];
    int rc;

    if (pipe2(in, O_CLOEXEC) != 0) {
        return error_set(err, ERR_IO, "cannot create a pipe: %s", strerror(errno));
    }
    r->unread_fd = in[0];
    r->stdin_fd = in[1];
    if (pipe2(out, O_CLOEXEC) != 0) {
        return error_set(err, ERR_IO, "cannot create a pipe: %s", strerror(errno));
    }
    r->stdout_fd = out[0];
    rc = supervisor_start(
            r->filter->supervisor, r->filter->options->command, in[0], out[1], r->filter->out_fd);
    (void)close(out[1]);
    (void)fcntl(r->stdin_fd, F_SETFL, O_NONBLOCK);
    (void)fcntl(r->stdin_fd, F_SETPIPE_SZ, BUFFER_BYTES);
    (void)fcntl(r->stdout_fd, F_SETPIPE_SZ, BUFFER_BYTES);
    return rc == 0 ? 0
                   : executable_explain(
                             r->filter->options->command[0], rc, FILTER_UNAVAILABLE, err);
}

/* --- input --- */

static void add_record(struct run *r, const struct weft_record *record)
{
    size_t size = record->size + 1;
    uint8_t *to = xmalloc_check(byte_queue_reserve(&r->input, size));

    memcpy(to, record->data, record->size);
    to[record->size] = rows_terminator(&r->filter->options->send.files.rows);
    r->input.end += size;
    r->outcome.bytes += size;
}

/* The header of CSV records is the first line. */
static void add_header(struct run *r)
{
    const char *header = weft_batches_header(r->filter->batches);

    if (*header != '\0') {
        add_record(r, &(struct weft_record){header, strlen(header)});
    }
}

static int fill(struct run *r, struct error *err)
{
    struct weft_record record;
    int rc = WEFT_OK;

    r->input.start = 0;
    r->input.end = 0;
    while (r->input.end < BUFFER_BYTES / 2 &&
            (rc = weft_batches_record(r->filter->batches, &record)) == WEFT_OK) {
        add_record(r, &record);
        r->outcome.records++;
    }
    r->is_input_buffered = rc != WEFT_OK;
    return rc == WEFT_ERROR ? error_set(err, ERR_IO, "%s", weft_batches_error(r->filter->batches))
                            : 0;
}

/* The write cannot fail with EPIPE, because `unread_fd` is a reader. If the program closes its
 * input, the pipe just stays full. */
static int feed(struct run *r, struct error *err)
{
    struct bytes rest = byte_queue_peek(&r->input);
    ssize_t written = write(r->stdin_fd, rest.data, rest.size);

    if (written < 0) {
        return errno == EAGAIN || errno == EINTR
                       ? 0
                       : error_set(err, ERR_IO, "cannot write the input of %s: %s",
                                 r->filter->options->command[0], strerror(errno));
    }
    r->input.start += (size_t)written;
    r->written_bytes += (size_t)written;
    if (byte_queue_size(&r->input) > 0) {
        return 0;
    }
    if (r->is_input_buffered) {
        descriptor_close(&r->stdin_fd);
        return 0;
    }
    return fill(r, err);
}

/* After the run: counts the rest of the input, and the bytes that the program has not read. */
static int measure_input(struct run *r, struct error *err)
{
    int buffered_bytes = 0;
    int rc = 0;

    while (rc == 0 && !r->is_input_buffered) {
        rc = fill(r, err);
    }
    (void)ioctl(r->unread_fd, FIONREAD, &buffered_bytes);
    r->outcome.unread_bytes = r->outcome.bytes - r->written_bytes + (uint64_t)buffered_bytes;
    return rc;
}

int filter_copy_input(const struct filter *filter, struct error *err)
{
    struct run r = run_of(filter);
    int rc = FILTER_DONE;

    add_header(&r);
    while (rc == FILTER_DONE) {
        if (!descriptor_write_all(filter->out_fd, bytes_of(r.input.data, r.input.end))) {
            rc = error_set_system(
                    err, filter_result_of(errno), errno, "cannot write a copy of the input");
        } else if (r.is_input_buffered) {
            break;
        } else {
            rc = fill(&r, err);
        }
    }
    byte_queue_close(&r.input);
    return rc;
}

/* --- output --- */

int filter_result_of(int reason)
{
    return reason == ENOSPC || reason == EDQUOT ? FILTER_UNAVAILABLE : ERR_IO;
}

/* Replaces splice on file systems that lack it, and returns what splice would. */
static ssize_t copy_output(const struct run *r)
{
    uint8_t output[COPY_BYTES];
    ssize_t size = read(r->stdout_fd, output, sizeof(output));

    if (size > 0 && !descriptor_write_all(r->filter->out_fd, bytes_of(output, (size_t)size))) {
        return -1;
    }
    return size;
}

static int take_output(struct run *r, struct error *err)
{
    int fd = r->filter->out_fd;
    ssize_t size = splice(r->stdout_fd, NULL, fd, NULL, BUFFER_BYTES, 0);

    if (size < 0 && (errno == EINVAL || errno == ENOSYS)) {
        size = copy_output(r);
    }
    if (size < 0) {
        return error_set_system(err, filter_result_of(errno), errno,
                "cannot write the output of %s", r->filter->options->command[0]);
    }
    if (size == 0) {
        descriptor_close(&r->stdout_fd);
    }
    descriptor_write_back(fd, &r->pending_bytes, (size_t)size);
    return 0;
}

/* --- the end --- */

static int explain_exit(const struct run *r, struct error *err)
{
    const char *name = r->filter->options->command[0];
    int status = r->outcome.status;
    int code = WEXITSTATUS(status);

    if (WIFSIGNALED(status)) {
        return error_set(err, FILTER_FAILED, "%s was killed by signal %d", name, WTERMSIG(status));
    }
    if (r->filter->options->is_ok_exit[code]) {
        return FILTER_DONE;
    }
    if (code == CMD_EXIT_CANNOT_EXECUTE || code == CMD_EXIT_NOT_FOUND) {
        return error_set(err, FILTER_UNAVAILABLE,
                "%s exited with %d, which means that a command is missing or cannot be executed",
                name, code);
    }
    return error_set(err, FILTER_FAILED, "%s exited with %d", name, code);
}

/* A run that has failed is over at once, even if a child of the program keeps its output open. */
static int take_status(struct run *r, struct error *err)
{
    r->has_exited = supervisor_read_status(r->filter->supervisor, &r->outcome.status);
    return r->has_exited ? explain_exit(r, err)
                         : error_set(err, ERR_IO,
                                   "the supervisor process of %s was killed; stop what is left of "
                                   "the program, and start the pipe again",
                                   r->filter->options->command[0]);
}

/* A program that has closed its output may still read its input, and a child of a program that
 * has exited may still write output. */
static int exchange(struct run *r, struct error *err)
{
    int rc = 0;

    while (rc == 0 && (r->stdout_fd >= 0 || !r->has_exited)) {
        struct pollfd fds[] = {{r->stdout_fd, POLLIN, 0}, {r->stdin_fd, POLLOUT, 0},
                {r->has_exited ? -1 : r->filter->supervisor->fd, POLLIN, 0},
                {r->filter->stop_fd, POLLIN, 0}};
        bool may_linger = r->has_exited && !r->has_reported_lingering;

        if (poll(fds, 4, may_linger ? LINGER_MS : -1) == 0) {
            r->has_reported_lingering = true;
            cmd_notice("%s has exited, but a process that it started still has its output open, "
                       "and the pipe waits for that process; if it is meant to keep running, start "
                       "it with >/dev/null",
                    r->filter->options->command[0]);
        }
        if (fds[0].revents != 0) {
            rc = take_output(r, err);
        }
        if (rc == 0 && fds[1].revents != 0) {
            rc = feed(r, err);
        }
        if (rc == 0 && fds[2].revents != 0) {
            rc = take_status(r, err);
        }
        if (rc == 0 && fds[3].revents != 0) {
            rc = FILTER_STOPPED;
        }
    }
    return rc;
}

int filter_run(const struct filter *filter, struct filter_outcome *outcome, struct error *err)
{
    struct run r = run_of(filter);
    int rc = start_program(&r, err);

    if (rc == 0) {
        add_header(&r);
        rc = exchange(&r, err);
    }
    /* Signal the program before closing its input, or it would take that for the real end. */
    if (rc != FILTER_DONE) {
        supervisor_terminate(filter->supervisor);
    }
    if ((rc == FILTER_DONE || rc == FILTER_FAILED) && measure_input(&r, err) != 0) {
        rc = ERR_IO;
    }
    *outcome = r.outcome;
    descriptor_close(&r.stdin_fd);
    descriptor_close(&r.unread_fd);
    descriptor_close(&r.stdout_fd);
    byte_queue_close(&r.input);
    return rc;
}
