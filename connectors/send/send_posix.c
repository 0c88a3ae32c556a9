#include "connectors/send/send_posix.h"

#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "connectors/common/cmd.h"
#include "connectors/common/progress_posix.h"
#include "connectors/follow/send_follow_posix.h"

enum {
    BLOCKER_BYTES = 160,
    BLOCKER_MS = 100, /* The timeout of a request that asks what is blocking the source. */
    BLOCKER_EVERY_MS = 1000, /* The time between two such requests. */
};

enum send_state {
    WAITING,
    SENDING,
    DRAINING,
    GIVING_UP,
    ENDED,
};

struct send {
    const struct send_options *options;
    struct weft_source *source;
    enum send_state state;
    struct send_input files;
    struct send_follow *follower; /* It reads the files if they are followed. Otherwise NULL. */
    unsigned doubts; /* How many kinds of doubtful records a follower has warned of. */
    struct progress progress;
    uint64_t asked_ms; /* the time of the last request for the blocker, or 0 */
    char blocker[BLOCKER_BYTES]; /* what a stalled source waits for, or "" */
    uint64_t deadline_ms;
    uint64_t started_ms; /* when the source was attached */
    uint64_t acked; /* acknowledged records, as the node reports them at the end */
    bool is_confirmed; /* The node has reported `acked`. */
    bool has_reported_skipping;
    bool has_event_error; /* An event handler has failed, and could not give up by itself. */
    uint64_t committed_records;
    uint64_t committed_epoch; /* This is 0 until a checkpoint has committed. */
    char *summary; /* JSON with a row for each sink node, or NULL. */
    struct error failure; /* the error message to print on exit, or "" after success */
    int exit;
};

/* Tells the node why the source is ending. A signal, a timeout before the start and a follower's
 * new connection are not failures. */
static void report_end(struct send *s)
{
    weft_source_report(s->source,
            s->exit == CMD_EXIT_FAILURE ? WEFT_STATUS_FAILED : WEFT_STATUS_STOPPED,
            s->failure.text);
}

/* Fails the source with `failure`. The node may still answer with the number of
 * acknowledged records. */
static void give_up(struct send *s, int exit)
{
    s->exit = exit;
    report_end(s);
    weft_source_fail(s->source, s->failure.text);
    s->state = GIVING_UP;
    s->deadline_ms = client_now_ms() + SEND_GIVE_UP_MS;
}

/* Reports the records that were not sent because they are committed, once they are all skipped.
 * For a pipe, that is an internal detail. */
static void report_skipping(struct send *s)
{
    const struct send_input *f = &s->files;
    const struct spool *spool = s->options->files.spool;
    uint64_t verified = f->committed_verified;
    uint64_t unverified = f->committed - verified;
    char count[FORMAT_TEXT_BYTES];
    struct error caveat = {.text = ""};

    if (s->has_reported_skipping || f->committed == 0 || send_input_is_skipping(f) ||
            (spool != NULL && spool->is_pipe_output)) {
        return;
    }
    s->has_reported_skipping = true;
    if (unverified > 0) {
        (void)error_set(&caveat, 0,
                "; cannot verify that %s%s match this input, because no position was committed "
                "after them",
                verified == 0 ? "they" : "the last ",
                verified == 0 ? "" : format_count(unverified, count));
    }
    progress_show(&s->progress, bytes_text(""));
    cmd_notice("skipped %s record%s already committed as \"%s\"%s",
            format_count(f->committed, count), f->committed == 1 ? "" : "s", s->options->files.name,
            caveat.text);
}

/* Skips the committed records of a named source while it waits for sinks. The source needs no sink
 * if its whole input is committed and it has ended before. */
static void skip_committed(struct send *s)
{
    uint64_t committed;
    int rc;

    if (s->options->files.name == NULL || s->follower != NULL ||
            weft_source_committed(s->source, &committed) != WEFT_OK ||
            (committed == 0 && s->options->files.spool == NULL)) {
        return;
    }
    /* weft_source_committed delivers events, so the source may have started meanwhile, and
     * may have failed to open its first file. */
    if (s->state != WAITING) {
        return;
    }
    rc = send_input_skip_committed(&s->files, committed, &s->failure);
    if (rc < 0) {
        s->exit = CMD_EXIT_FAILURE;
        s->state = ENDED;
    } else if (rc == 1 && weft_source_has_ended(s->source)) {
        s->state = DRAINING;
        s->deadline_ms = UINT64_MAX;
        (void)weft_source_finish(s->source);
    }
}

static void send_files(struct send *s)
{
    int rc = send_input_send(&s->files, &s->failure);

    if (rc < 0) {
        give_up(s, CMD_EXIT_FAILURE);
    } else if (rc == 1) {
        if (s->options->files.hooks != NULL) {
            s->options->files.hooks->on_finish(s->options->files.hooks->context, s->source);
        }
        (void)weft_source_finish(s->source);
        s->state = DRAINING;
    }
}

/* --- the source's events --- */

/* Finishes what give_up began; the reason is already in `failure`. The node stops reading from a
 * source whose sink is slow, so it may not have answered in time. */
static void finish_giving_up(struct send *s)
{
    uint64_t records = s->files.records;
    char acked[FORMAT_TEXT_BYTES] = "an unknown number";
    char sent[FORMAT_TEXT_BYTES];

    s->state = ENDED;
    if (s->is_confirmed) {
        (void)format_count(s->acked, acked);
    }
    if (records > 0) {
        error_append(&s->failure, "; %s of the %s records sent were confirmed", acked,
                format_count(records, sent));
    }
}

/* Shows why the source cannot start. If the stage has no sink, also suggests the command that
 * starts a sink, unless a sink has left because its disk is full. */
static void show_missing_sink(struct send *s, const char *text)
{
    const struct send_input_options *files = &s->options->files;
    struct error sentence;

    (void)error_set(&sentence, 0, "%s", text);
    if ((weft_source_progress(s->source).flags & WEFT_SOURCE_LACKS_SINK) != 0) {
        error_append(&sentence, "; start one%s with: weft recv %s%s",
                files->to == 0 ? "" : " there", files->stage,
                files->name == NULL ? "" : " --commit-to DIR");
    }
    progress_wait(&s->progress, client_now_ms(), bytes_text(sentence.text));
}

static void on_waiting(struct send *s, const char *text)
{
    if (s->state == WAITING) {
        show_missing_sink(s, text);
    } else if (*text != '\0') {
        progress_stall(&s->progress, text);
    } else {
        progress_report_resumed(&s->progress, s->options->files.stage);
    }
}

static void on_start(struct send *s, const char *sinks)
{
    if (s->state == WAITING) {
        s->state = SENDING;
        s->deadline_ms = UINT64_MAX;
        s->started_ms = client_now_ms();
        progress_report_resumed(&s->progress, s->options->files.stage);
        s->has_event_error =
                (s->follower != NULL ? send_follow_begin(s->follower, &s->failure)
                                     : send_input_begin(&s->files, sinks, &s->failure)) != 0;
    }
}

static void on_report(struct send *s, const char *json)
{
    struct json_object *rows = json_parse(bytes_text(json));
    bool is_valid = rows != NULL;

    for (size_t i = 0; i < json_count(rows); i++) {
        is_valid &= json_text(json_item(rows, i), "node").size > 0;
    }
    json_close(rows);
    if (is_valid) {
        free(s->summary);
        s->summary = xmalloc_check(strdup(json));
    } else if (s->failure.text[0] == '\0') {
        s->exit = CMD_EXIT_FAILURE;
        (void)error_set(&s->failure, ERR_INVALID, "cannot parse the node's report of the sinks");
    }
}

/* Records the progress of a commit. The late outcome of an earlier checkpoint is ignored. */
static void on_commit(struct send *s, const struct weft_event *event)
{
    if (event->records != WEFT_NO_MARK &&
            send_input_committed(&s->files, event->records, &s->failure) != 0) {
        s->has_event_error = true;
    }
    if (event->records != WEFT_NO_MARK && event->records >= s->committed_records) {
        s->committed_records = event->records;
        s->committed_epoch = event->epoch;
    }
    if (s->follower != NULL) {
        s->follower->committed = s->committed_records;
    }
}

static int on_source_event(void *context, const struct weft_event *event)
{
    struct send *s = context;

    switch (event->type) {
    case WEFT_WAITING:
        on_waiting(s, event->text);
        break;
    case WEFT_STARTED:
        on_start(s, event->text);
        break;
    case WEFT_REPORT:
        on_report(s, event->text);
        break;
    case WEFT_COMMITTED:
        on_commit(s, event);
        break;
    case WEFT_CONFIRMED:
        s->acked = event->records;
        s->is_confirmed = true;
        break;
    case WEFT_ATTACHED:
    case WEFT_MARK:
    case WEFT_ABORTED:
    case WEFT_UNKNOWN:
    case WEFT_SOURCE_LOST:
    case WEFT_LEFT_OUT:
    case WEFT_HEADER:
    case WEFT_NUMBER:
        break;
    }
    return 0;
}

/* Ends the command after the source has failed. If the node exited without confirming a count, the
 * message reports the records that are known to be committed. */
static void end_failed(struct send *s)
{
    char count[FORMAT_TEXT_BYTES];

    s->state = ENDED;
    s->exit = error_set(&s->failure, CMD_EXIT_FAILURE, "%s", weft_source_error(s->source));
    if (!s->is_confirmed && s->committed_records > 0) {
        error_append(&s->failure, " (at least %s %s committed)",
                format_count(s->committed_records, count),
                s->committed_records == 1 ? "was" : "were");
    }
}

static void advance(struct send *s)
{
    int rc = weft_source_advance(s->source);

    if (rc == WEFT_END) {
        if (send_input_committed(&s->files, s->files.records, &s->failure) != 0) {
            s->exit = CMD_EXIT_FAILURE;
        }
        s->state = ENDED;
    } else if (rc == WEFT_ERROR && s->state == GIVING_UP) {
        finish_giving_up(s);
    } else if (rc == WEFT_ERROR) {
        end_failed(s);
    } else if (s->has_event_error) {
        s->has_event_error = false;
        give_up(s, CMD_EXIT_FAILURE);
    }
}

/* --- the loop --- */

static void on_deadline(struct send *s)
{
    if (s->state == GIVING_UP) {
        finish_giving_up(s);
        return;
    }
    s->state = ENDED;
    s->exit = error_set(&s->failure, CMD_EXIT_TIMED_OUT, "timed out before anything was sent: %s",
            s->progress.waiting.text[0] == '\0' ? "the source was not attached"
                                                : s->progress.waiting.text);
}

/* Handles SIGINT or SIGTERM by failing the source. A second signal ends the process at once. */
static void on_signal(struct send *s)
{
    bool has_begun = s->state != WAITING;

    if (s->options->files.spool != NULL) {
        atomic_store(&s->options->files.spool->is_interrupted, true);
    }
    progress_clear(&s->progress);
    (void)error_set(&s->failure, ERR_IO, "interrupted");
    give_up(s, CMD_EXIT_SIGNAL + cmd_accept_signal(s->options->stop_fd));
    if (!has_begun) {
        finish_giving_up(s);
    }
}

static bool wants_input(const struct send *s)
{
    return s->state <= SENDING && s->files.needs_input && s->files.fd >= 0;
}

/* True if decompressed bytes are waiting, whether or not the descriptor is readable. */
static bool has_pending_input(const struct send *s)
{
    return wants_input(s) && input_file_is_pending(&s->files.file);
}

/* Returns the input descriptor to wait for, or -1 if there is none. */
static int input_fd(const struct send *s)
{
    return wants_input(s) ? s->files.fd : s->files.is_idle ? s->options->files.spool->wake_fd : -1;
}

static int wait_ms(const struct send *s)
{
    bool can_send = s->state == SENDING && !wants_input(s) && !s->files.is_idle &&
                    weft_source_is_ready(s->source);
    int left_ms = progress_left_ms(&s->progress, client_remaining_ms(s->deadline_ms));

    if (s->follower != NULL) {
        return send_follow_wait_ms(s->follower, left_ms);
    }
    return can_send || has_pending_input(s) ? 0
           : s->files.is_idle               ? spool_wait_ms(s->options->files.spool, left_ms)
                                            : left_ms;
}

static void wait_and_act(struct send *s)
{
    struct weft_poll source = weft_source_poll(s->source);
    struct pollfd fds[] = {
            {source.fd, source.events, 0},
            {input_fd(s), POLLIN, 0},
            {s->state == GIVING_UP ? -1 : s->options->stop_fd, POLLIN, 0},
    };

    if (poll(fds, COUNT_OF(fds), wait_ms(s)) < 0) {
        return;
    }
    if (fds[2].revents != 0) {
        on_signal(s);
    }
    if (fds[1].revents != 0 && s->files.is_idle) {
        spool_clear_wake(s->options->files.spool);
    } else if ((fds[1].revents != 0 || has_pending_input(s)) && wants_input(s) &&
               send_input_read(&s->files, &s->failure) != 0) {
        give_up(s, CMD_EXIT_FAILURE);
    }
    if (s->state != ENDED && client_remaining_ms(s->deadline_ms) == 0) {
        on_deadline(s);
    }
}

/* --- progress --- */

/* Writes "waiting for node 2 (loom)", or "" if all records of the stage's local sources
 * are acknowledged. */
static void request_blocker(const char *socket, const char *stage, char text[static BLOCKER_BYTES])
{
    struct json_object *info =
            cmd_query(socket, &(struct request){.command = REQUEST_INFO}, BLOCKER_MS);
    struct bytes id = json_text(
            json_find_item(json_field(info, "stages"), "name", bytes_text(stage)), "waits_for");

    text[0] = '\0';
    if (info == NULL) {
        (void)snprintf(text, BLOCKER_BYTES, "waiting for the local node");
    } else if (id.size > 0) {
        struct json_object *members =
                cmd_query(socket, &(struct request){.command = REQUEST_MEMBERS}, BLOCKER_MS);
        struct bytes name = json_text(json_find_item(members, "id", id), "name");

        (void)snprintf(text, BLOCKER_BYTES, "waiting for node %.*s%s%.*s%s", (int)id.size,
                (const char *)id.data, name.size == 0 ? "" : " (", (int)name.size,
                (const char *)name.data, name.size == 0 ? "" : ")");
        json_close(members);
    }
    json_close(info);
}

/* Returns what a stalled source is waiting for. The node knows this only while records are in
 * flight. */
static const char *describe_blocker(struct send *s, uint64_t now_ms)
{
    const struct send_options *options = s->options;

    if (!progress_is_stalled(&s->progress)) {
        s->asked_ms = 0;
        return "";
    }
    if (wants_input(s) || (s->follower != NULL && s->follower->is_idle)) {
        (void)snprintf(s->blocker, BLOCKER_BYTES, "waiting for %s", s->files.rows.name);
    } else if (options->files.to != 0) {
        (void)snprintf(s->blocker, BLOCKER_BYTES, "waiting for node %llu",
                (unsigned long long)options->files.to);
    } else if (options->socket != NULL &&
               (s->asked_ms == 0 || now_ms - s->asked_ms >= BLOCKER_EVERY_MS)) {
        s->asked_ms = now_ms;
        request_blocker(options->socket, options->files.stage, s->blocker);
    }
    return s->blocker;
}

static void show_progress(struct send *s)
{
    uint64_t now_ms = client_now_ms();
    const struct send_input *sent = &s->files;
    char waits[BLOCKER_BYTES + 16];
    const char *name;

    progress_tick(&s->progress, now_ms);
    if ((s->state == SENDING || s->state == DRAINING) &&
            progress_is_due(&s->progress, now_ms, sent->records)) {
        name = describe_blocker(s, now_ms);
        (void)snprintf(waits, sizeof(waits), "%s%s",
                s->state == DRAINING && *name != '\0' ? "all sent, " : "", name);
        progress_count(&s->progress, sent->bytes, waits);
    }
}

/* --- the end --- */

static void print_report(const struct send *s, uint64_t took_ms)
{
    const struct send_input *f = &s->files;

    (void)printf("{\"records\":%llu,\"bytes\":%llu,\"seconds\":%llu,"
                 "\"duration_ms\":%llu,\"without_key\":%llu,"
                 "\"skipped\":%llu,\"committed_before\":%llu,"
                 "\"confirmed\":%llu,",
            (unsigned long long)f->records, (unsigned long long)f->bytes,
            (unsigned long long)took_ms / 1000, (unsigned long long)took_ms,
            (unsigned long long)f->rows.keyless.count, (unsigned long long)f->rows.skipped,
            (unsigned long long)f->committed, (unsigned long long)s->acked);
    if (s->committed_epoch != 0) {
        (void)printf("\"committed_records\":%llu,\"committed_epoch\":\"%llu\",",
                (unsigned long long)s->committed_records, (unsigned long long)s->committed_epoch);
    } else {
        (void)printf("\"committed_records\":null,\"committed_epoch\":null,");
    }
    (void)printf("\"sinks\":%s}\n", s->summary == NULL ? "[]" : s->summary);
}

/* Prints, for example, "1,204 records, 35.1 KiB in 4.2 s, 286/s". */
static void print_total(const struct send_input *sent, uint64_t took_ms)
{
    char records[FORMAT_TEXT_BYTES];
    char size[FORMAT_TEXT_BYTES];
    char took[FORMAT_TEXT_BYTES];
    char rate[FORMAT_TEXT_BYTES];

    cmd_notice("%s record%s, %s in %s, %s/s", format_count(sent->records, records),
            sent->records == 1 ? "" : "s", format_bytes(sent->bytes, size),
            format_ms(took_ms, took), format_count(sent->records * 1000 / (took_ms + 1), rate));
}

/* Reports the records that were sent although they, or their keys, may be wrong. */
static void warn_of_doubtful_records(const struct send_input *f)
{
    const struct rows *r = &f->rows;
    char field[ROWS_FIELD_BYTES];
    char count[FORMAT_TEXT_BYTES];
    char total[FORMAT_TEXT_BYTES];

    if (f->unterminated != NULL && f->records > 0) {
        cmd_notice(
                "the last line of %s has no line end and was sent as a record; if that line grows, "
                "the input cannot be resumed under this name",
                f->unterminated);
    }
    if (r->keyless.count > 0) {
        cmd_notice("%s of %s lines have no field %s, so they were all sent to one sink with an "
                   "empty key; the first is line %" PRIu64 " of %s",
                format_count(r->keyless.count, count),
                format_count(f->committed_skipped + f->records - f->headers, total),
                rows_field(r, field), r->keyless.line, r->keyless.file);
    }
    if (r->bad_encoding.count > 0 && !f->options->accepts_binary) {
        cmd_notice("line %" PRIu64 " of %s is not UTF-8, so its key differs from the same text in "
                   "UTF-8; iconv converts the file, for example from WINDOWS-1252",
                r->bad_encoding.line, r->bad_encoding.file);
    }
    if (r->quoted.count > 0) {
        cmd_notice("line %" PRIu64 " of %s has a delimiter inside quotes, before or in the key "
                   "field; lines are split at every delimiter, so keys may be wrong. If the input "
                   "is CSV, add --csv",
                r->quoted.line, r->quoted.file);
    }
    if (r->reordered.count > 0) {
        cmd_notice("%s begins with the same fields as the first file, in a different order; if "
                   "these lines are headers, add --header so that such files are rejected",
                r->reordered.file);
    }
    if (r->irregular.count > 0) {
        cmd_notice("%s line%s misplaced quotes or a different number of fields from the header, so "
                   "the key may be wrong; the first is line %" PRIu64 " of %s",
                format_count(r->irregular.count, count),
                r->irregular.count == 1 ? " has" : "s have", r->irregular.line, r->irregular.file);
    }
}

/* Tells the user how to get past a file of the spool that cannot be sent. */
static void print_remedy(const struct send *s)
{
    const struct send_input_options *files = &s->options->files;

    if (files->spool != NULL && files->spool->is_pipe_output) {
        bool needs_header =
                files->rows.keys.kind != RECORD_KEY_JSON && files->rows.keys.name != NULL;

        cmd_notice("that file holds the program's output, in which the pipe looks for the keys%s",
                needs_header ? "; for --key-field NAME, every run must print the header line "
                               "first, so if the program drops it, use a column number instead"
                             : "");
    }
    cmd_notice("correct %s without changing the lines before the error, and run the command again",
            s->files.kept_path);
}

static void print_end(const struct send *s)
{
    const struct spool *spool = s->options->files.spool;
    uint64_t took_ms = s->started_ms == 0 ? 0 : client_now_ms() - s->started_ms;
    const struct rows *rows = &s->files.rows;
    char count[FORMAT_TEXT_BYTES];
    char most[FORMAT_TEXT_BYTES];

    if (s->options->is_json) {
        print_report(s, took_ms);
    }
    if (rows->skipped > 0 && s->follower == NULL) {
        cmd_notice("%s line%s longer than %s bytes and skipped", format_count(rows->skipped, count),
                rows->skipped == 1 ? " was" : "s were", format_count(rows->input.line_max, most));
    }
    if (s->failure.text[0] != '\0') {
        (void)cmd_fail(s->exit, "%s", s->failure.text);
        if (s->files.kept_path != NULL) {
            print_remedy(s);
        } else if (spool != NULL && spool->queue.remedy[0] != '\0') {
            cmd_notice("%s", spool->queue.remedy);
        }
        return;
    }
    warn_of_doubtful_records(&s->files);
    if (s->options->shows_progress && !s->options->is_json && isatty(STDERR_FILENO) != 0) {
        print_total(&s->files, took_ms);
    }
}

/* Prints a message about the input. --quiet suppresses notices, but not problems. */
static void print_input_message(void *context, bool is_problem, const char *text)
{
    struct send *s = context;

    if (is_problem || s->options->shows_progress) {
        progress_show(&s->progress, bytes_text(""));
        cmd_notice("%s", text);
    }
}

static void send_followed_file(struct send *s)
{
    int rc = send_follow_send(s->follower, &s->failure);

    if (rc == SEND_FOLLOW_OTHER_HEADER) {
        (void)error_set(&s->failure, 0, "its file has new columns, and it resumes with those");
        give_up(s, SEND_AGAIN);
    } else if (rc < 0) {
        give_up(s, CMD_EXIT_FAILURE);
    }
    /* A follower never reaches the end of its input, so it warns whenever a new doubt arises. */
    if (s->files.rows.warning_kinds > s->doubts) {
        s->doubts = s->files.rows.warning_kinds;
        progress_show(&s->progress, bytes_text(""));
        warn_of_doubtful_records(&s->files);
    }
}

static bool is_terminal(const char *path)
{
    struct stat st;
    int fd;
    bool is_tty;

    if (send_input_is_stdin(path)) {
        return isatty(STDIN_FILENO) != 0;
    }
    if (stat(path, &st) != 0 || !S_ISCHR(st.st_mode)) {
        return false;
    }
    fd = open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    is_tty = isatty(fd) != 0;
    (void)close(fd);
    return is_tty;
}

static bool has_terminal(const struct send_input_options *options)
{
    for (size_t i = 0; i < options->paths_count; i++) {
        if (is_terminal(options->paths[i])) {
            return true;
        }
    }
    return false;
}

void send_set_node(struct weft_source *source, const struct send_options *options)
{
    if (options->files.to != 0 && !options->files.rows.is_raw) {
        (void)weft_source_set_node(source, options->files.to); /* An error fails the source. */
    }
}

int send_run(int fd, const struct send_options *options)
{
    struct send_follow follower;
    struct send s = {
            .options = options,
            .deadline_ms = options->deadline_ms,
    };

    send_input_init(&s.files, &options->files);
    s.files.print = print_input_message;
    s.files.context = &s;
    progress_init(
            &s.progress, options->shows_progress, has_terminal(&options->files), options->socket);
    if (options->files.spool != NULL && !options->files.spool->is_pipe_output) {
        options->files.spool->report =
                (struct spool_report){.print = print_input_message, .context = &s};
    }
    if (options->files.is_followed) {
        s.follower = &follower;
        if (send_follow_open(&follower, &s.files, options->stop_fd, &s.failure) != 0) {
            s.exit = CMD_EXIT_FAILURE;
            s.state = ENDED;
        }
    }
    s.source = weft_source_attach_named(
            fd, options->files.stage, options->sinks, s.files.format, options->files.name);
    send_set_node(s.source, options);
    s.files.source = s.source;
    weft_source_trust_separator(s.source, send_input_separator(&options->files));
    weft_source_report_to(s.source, options->socket);
    weft_source_set_timeout(s.source, 0);
    weft_source_on_event(s.source, on_source_event, &s);
    weft_source_omit_empty_commits(s.source);
    while (s.state != ENDED) {
        bool was_waiting = s.state == WAITING;

        if (was_waiting) {
            skip_committed(&s);
        } else if (s.state == SENDING && s.follower != NULL) {
            send_followed_file(&s);
        } else if (s.state == SENDING) {
            send_files(&s);
        }
        report_skipping(&s);
        if (s.state != ENDED) {
            show_progress(&s);
            advance(&s);
        }
        /* Do not wait right after the source has started. Its spool may be empty and finished, and
         * then nothing would end the wait. */
        if (s.state != ENDED && !(was_waiting && s.state == SENDING)) {
            wait_and_act(&s);
        }
    }
    report_end(&s);
    if (s.follower != NULL) {
        send_follow_close(s.follower);
    }
    progress_clear(&s.progress);
    if (s.failure.text[0] == '\0') {
        progress_report_resumed(&s.progress, options->files.stage);
    }
    if (s.exit <= CMD_EXIT_SIGNAL) {
        cmd_release_signals();
    }
    if (s.exit != SEND_AGAIN) {
        print_end(&s);
    }
    weft_source_close(s.source);
    send_input_close(&s.files);
    free(s.summary);
    return s.exit;
}
