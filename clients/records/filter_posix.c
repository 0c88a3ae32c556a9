#define _GNU_SOURCE /* pipe2, splice */
#include "clients/records/filter_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/text/xmalloc.h"
#include "base/files/writeback_posix.h"

enum {
    BUFFER_BYTES = 256 << 10, /* also of each pipe, if the system allows it */
    COPY_BYTES = 32 << 10,
};

struct run {
    const struct filter *filter;
    bool has_exited;
    int status; /* as waitpid reports it; valid if has_exited is set */
    int to; /* the program's standard input; -1 = closed */
    int from; /* the program's standard output; -1 = closed */
    char *input; /* records that it has yet to read */
    size_t start;
    size_t end;
    size_t capacity;
    size_t pending_bytes; /* of the output, for base/files/writeback_posix.h */
    bool is_over; /* no other records follow */
};

static void close_end(int *fd)
{
    if (*fd >= 0) {
        (void)close(*fd);
    }
    *fd = -1;
}

/* --- starting --- */

/* 0, or the errno of starting it. */
static int check_file(const char *path)
{
    struct stat file;

    if (stat(path, &file) != 0 || access(path, X_OK) != 0) {
        return errno;
    }
    return S_ISDIR(file.st_mode) ? EISDIR : 0;
}

/* Searches as posix_spawnp does. An empty entry is the working directory. */
static int check_in_path(const char *name, const char *directories)
{
    char path[PATH_MAX];
    int reason = ENOENT;

    for (const char *at = directories; reason != 0; at++) {
        int size = (int)strcspn(at, ":");
        int found;

        (void)snprintf(path, sizeof(path), "%.*s%s%s", size, at,
                size == 0 ? "" : "/", name);
        found = check_file(path);
        reason = found == 0 || found == EACCES ? found : reason;
        at += size;
        if (*at == '\0') {
            break;
        }
    }
    return reason;
}

int filter_check(const char *name, struct error *err)
{
    const char *directories = getenv("PATH");
    int reason = strchr(name, '/') != NULL ? check_file(name)
                 : directories != NULL     ? check_in_path(name, directories)
                                           : 0;

    return reason == 0 ? 0
                       : error_set(err, ERR_INVALID, "cannot start %s: %s",
                                 name, strerror(reason));
}

static int start_program(struct run *r, struct error *err)
{
    int in[2];
    int out[2];
    int rc;

    if (pipe2(in, O_CLOEXEC) != 0) {
        return error_set(err, ERR_IO, "no pipe is left: %s", strerror(errno));
    }
    if (pipe2(out, O_CLOEXEC) != 0) {
        rc = error_set(err, ERR_IO, "no pipe is left: %s", strerror(errno));
        (void)close(in[0]);
        (void)close(in[1]);
        return rc;
    }
    rc = supervisor_start(r->filter->supervisor, r->filter->command,
            &(struct supervisor_files){.in_fd = in[0],
                    .out_fd = out[1],
                    .lock_fd = r->filter->out_fd});
    (void)close(in[0]);
    (void)close(out[1]);
    r->to = in[1];
    r->from = out[0];
    (void)fcntl(r->to, F_SETFL, O_NONBLOCK);
    (void)fcntl(r->to, F_SETPIPE_SZ, BUFFER_BYTES);
    (void)fcntl(r->from, F_SETPIPE_SZ, BUFFER_BYTES);
    return rc == 0 ? 0
                   : error_set(err, FILTER_FAILED, "cannot start %s: %s",
                             r->filter->command[0], strerror(rc));
}

/* --- input --- */

static void add_record(struct run *r, const struct weft_record *record)
{
    size_t size = record->size + 1;

    if (r->end + size > r->capacity) {
        r->capacity = r->end + size > BUFFER_BYTES ? r->end + size
                                                   : (size_t)BUFFER_BYTES;
        r->input = xrealloc(r->input, r->capacity);
    }
    memcpy(r->input + r->end, record->data, record->size);
    r->input[r->end + record->size] = r->filter->terminator;
    r->end += size;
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

    r->start = 0;
    r->end = 0;
    while (r->end < BUFFER_BYTES / 2 &&
            (rc = weft_batches_record(r->filter->batches, &record)) ==
                    WEFT_OK) {
        add_record(r, &record);
    }
    r->is_over = rc != WEFT_OK;
    return rc == WEFT_ERROR ? error_set(err, ERR_IO, "%s",
                                      weft_batches_error(r->filter->batches))
                            : 0;
}

/* A program that closes its input needs no more of it. */
static int feed(struct run *r, struct error *err)
{
    ssize_t written = write(r->to, r->input + r->start, r->end - r->start);

    if (written < 0 && errno != EAGAIN && errno != EINTR) {
        close_end(&r->to);
        return 0;
    }
    r->start += written > 0 ? (size_t)written : 0;
    if (r->start < r->end) {
        return 0;
    }
    if (r->is_over) {
        close_end(&r->to);
        return 0;
    }
    return fill(r, err);
}

/* --- output --- */

int filter_result_of(int reason)
{
    return reason == ENOSPC || reason == EDQUOT ? FILTER_FAILED : ERR_IO;
}

/* For file systems without splice; returns the same. */
static ssize_t copy_output(const struct run *r)
{
    char output[COPY_BYTES];
    ssize_t size = read(r->from, output, sizeof(output));
    ssize_t written = 0;

    for (ssize_t at = 0; at < size && written >= 0; at += written) {
        written = write(r->filter->out_fd, output + at, (size_t)(size - at));
    }
    return written < 0 ? -1 : size;
}

static int take_output(struct run *r, struct error *err)
{
    int fd = r->filter->out_fd;
    ssize_t size = splice(r->from, NULL, fd, NULL, BUFFER_BYTES, 0);

    if (size < 0 && (errno == EINVAL || errno == ENOSYS)) {
        size = copy_output(r);
    }
    if (size < 0) {
        return error_set(err, filter_result_of(errno),
                "cannot write the output of %s: %s", r->filter->command[0],
                strerror(errno));
    }
    if (size == 0) {
        close_end(&r->from);
    }
    writeback_add(fd, &r->pending_bytes, (size_t)size);
    return 0;
}

/* --- the end --- */

static int explain_exit(const struct run *r, struct error *err)
{
    const char *name = r->filter->command[0];

    if (WIFSIGNALED(r->status)) {
        return error_set(err, FILTER_FAILED, "%s was ended by signal %d", name,
                WTERMSIG(r->status));
    }
    return WEXITSTATUS(r->status) == 0
                   ? FILTER_DONE
                   : error_set(err, FILTER_FAILED, "%s has exited with %d",
                             name, WEXITSTATUS(r->status));
}

/* A run that has failed is over at once, even if a child of the program keeps its output open. */
static int take_status(struct run *r, struct error *err)
{
    r->has_exited = supervisor_read_status(r->filter->supervisor, &r->status);
    return r->has_exited
                   ? explain_exit(r, err)
                   : error_set(err, ERR_IO,
                             "the supervisor process of %s was killed; "
                             "stop what is left of the program, and start "
                             "the pipe again",
                             r->filter->command[0]);
}

/* A program that has closed its output may still read its input, and a child of a program that
 * has exited may still write output. */
static int exchange(struct run *r, struct error *err)
{
    int rc = 0;

    while (rc == 0 && (r->from >= 0 || !r->has_exited)) {
        struct pollfd fds[] = {{r->from, POLLIN, 0}, {r->to, POLLOUT, 0},
                {r->has_exited ? -1 : r->filter->supervisor->fd, POLLIN, 0},
                {r->filter->stop_fd, POLLIN, 0}};

        (void)poll(fds, 4, -1);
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

int filter_run(const struct filter *filter, struct error *err)
{
    struct run r = {.filter = filter, .to = -1, .from = -1};
    int rc = start_program(&r, err);

    if (rc == 0) {
        add_header(&r);
        rc = exchange(&r, err);
    }
    /* Signal the program before closing its input, or it would take that for the real end. */
    if (rc != FILTER_DONE) {
        supervisor_terminate(filter->supervisor);
    }
    close_end(&r.to);
    close_end(&r.from);
    free(r.input);
    return rc;
}
