#include "connectors/input/send_input_posix.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "connectors/formats/magic.h"
#include "shuffle/wire/record.h"

enum {
    INSPECTION_READS_MAX = 8, /* The most reads between two checks for signals and events. */
    LINES_MAX = 64, /* The most lines that are sent in one call. */
    SHORT_FILE_BYTES = 16 << 10, /* The records of such a file usually fit into one frame. */
};

/* Returns the number of records of the current file that have been sent or skipped. */
static uint64_t records_in_file(const struct send_input *f)
{
    return f->committed_skipped + f->records - f->headers - f->records_before_file;
}

/* --- positions of a named source (connectors/input/resume.h) --- */

static int refuse_input(const struct send_input *f, const char *reason, struct error *err)
{
    const char *name = f->options->name;

    return error_set(err, ERR_INVALID,
            "the input is not the one that was committed as \"%s\": %s; restore it, or to send "
            "all of it again, run weft forget source %s %s and repeat this command",
            name, reason, f->options->stage, name);
}

/* Prepares to verify the input, or the current file of a spool, if the source's committed position
 * lies in it. A position without committed records protects nothing, so it is ignored. */
static int expect_position(struct send_input *f, struct error *err)
{
    struct weft_record stored;
    struct bytes position;
    struct resume_file file;
    uint64_t committed;
    uint64_t skip;

    if (!f->has_positions || !send_input_is_skipping(f) ||
            weft_source_committed(f->source, &committed) != WEFT_OK ||
            weft_source_position(f->source, &stored, &skip) != WEFT_OK || stored.size == 0) {
        return 0;
    }
    position = bytes_of(stored.data, stored.size);
    file = resume_file_of(position);
    if (file.begin != f->resume.file.begin || file.serial != f->resume.file.serial) {
        return 0;
    }
    if (!resume_expect(&f->resume, position, committed - skip - file.begin)) {
        return refuse_input(f, "its position was stored by a program, not by weft send", err);
    }
    f->resume.is_cover_due &= skip > 0;
    return 0;
}

/* Committed records are read with the limit that was committed with them, so that --skip-long
 * leaves out the same lines again. Only new records must fit the limit of the current sinks. */
static void set_line_limit(struct send_input *f)
{
    size_t *line_max = &f->rows.input.line_max;
    size_t committed_max = f->resume.committed.line_max;

    if (f->resume.is_verifying && !f->options->rows.skips_long) {
        *line_max = SHUFFLE_BODY_MAX;
    } else if (committed_max != 0 && (send_input_is_skipping(f) || f->sinks == NULL)) {
        *line_max = committed_max;
    } else if (!f->options->rows.is_raw) {
        *line_max = weft_source_record_max(f->source);
    }
}

/* Accounts for `size` bytes that have been written after the end of the row buffer. */
static void add_bytes(struct send_input *f, size_t size, bool is_added_end)
{
    size_t allowed = size;

    if (f->has_positions) {
        allowed = resume_limit(&f->resume, size);
        resume_filled(&f->resume, allowed, is_added_end);
    }
    f->withheld_bytes = size - allowed;
    rows_filled(&f->rows, allowed);
}

/* Compares the input with the committed position, and releases the withheld bytes if it matches. */
static int verify(struct send_input *f, struct error *err)
{
    struct error reason;
    enum resume_result result = resume_verify(&f->resume, &f->rows.input, f->rows.skipped, &reason);

    if (result != RESUME_MATCHES && f->options->spool != NULL) {
        return spool_queue_refuse_changed(&f->options->spool->queue, reason.text, err);
    }
    switch (result) {
    case RESUME_OTHER_BYTES:
        return refuse_input(f, reason.text, err);
    case RESUME_OTHER_RECORDS:
        return error_set(err, ERR_INVALID,
                "cannot resume the input that was committed as \"%s\": %s, because the flags or "
                "the files differ from the earlier command's",
                f->options->name, reason.text);
    case RESUME_MATCHES:
        break;
    }
    f->committed_verified = f->resume.committed_records;
    f->committed_skipped += f->committed_verified;
    set_line_limit(f);
    add_bytes(f, f->withheld_bytes, false);
    return 0;
}

/* Compares the committed records after the position. They lie in one file, which for an input
 * other than a spool may be the next one. Returns ROWS_MORE if more bytes are needed, ROWS_RECORD
 * if they match, or an error. */
static int verify_cover(struct send_input *f, struct error *err)
{
    struct spool *spool = f->options->spool;
    size_t size = input_unread(&f->rows.input).size;
    struct error reason;

    if (size < f->resume.committed.covered_bytes && (f->fd >= 0 || (size == 0 && spool == NULL))) {
        return ROWS_MORE;
    }
    if (resume_verify_cover(&f->resume, &f->rows.input, &reason)) {
        return ROWS_RECORD;
    }
    return spool != NULL ? spool_queue_refuse_changed(&spool->queue, reason.text, err)
                         : refuse_input(f, reason.text, err);
}

static void put_position(struct send_input *f, bool covers)
{
    uint8_t memory[RESUME_POSITION_MAX];
    struct bytes position = resume_encode(&f->resume, &f->rows.input, covers, memory);

    /* This fails only if the source has failed, which its next call reports. */
    (void)weft_source_put_position(f->source, position.data, position.size);
}

/* Puts a position before the row that has just been read, which covers the rest of the buffer. The
 * source has no open frame, so it sends the position before that row. */
static void cover_buffer(struct send_input *f, const struct row *row)
{
    const struct input *in = &f->rows.input;
    const uint8_t *start = row->record.body.data;

    /* The record lacks any byte-order mark that begins its line. */
    while (start > in->data && start[-1] != in->terminator) {
        start--;
    }
    resume_advance(&f->resume, in, start);
    put_position(f, true);
    f->needs_cover = false;
}

/* Notes that all records before `end` in the row buffer have been sent or skipped. Unless
 * `is_boundary` is set, `end` lies inside a line that is being skipped, where a source cannot
 * resume. A file of a spool has no position until it has a record, because that position would
 * replace the last one of the previous file. */
static void note_progress(struct send_input *f, const uint8_t *end, bool is_boundary)
{
    if (!f->has_positions) {
        return;
    }
    resume_advance(&f->resume, &f->rows.input, end);
    if (is_boundary && !send_input_is_skipping(f) && f->sinks != NULL &&
            (f->options->spool == NULL || records_in_file(f) > 0)) {
        put_position(f, false);
    }
}

/* --- checking the content ---
 *
 * The rules are in connectors/formats/text.h and connectors/formats/magic.h. After an error, the
 * file cannot be sent. */

/* A spool deletes its files, so it checks each one before it sends any of it: it reads enough to
 * know whether the file is text, and all of a compressed file, whose checksum comes last. */
static int inspect_file(struct send_input *f, struct error *err)
{
    size_t size;
    uint8_t *room = input_room(&f->rows.input, &size);

    for (int i = 0; i < INSPECTION_READS_MAX; i++) {
        int rc = input_file_read(&f->file, room, INPUT_READ_BYTES, &size, err);
        enum text_verdict verdict;

        if (rc < 0) {
            return rc;
        }
        verdict = text_examine(&f->text, bytes_of(room, size), rc == INPUT_FILE_END);
        if (rc == INPUT_FILE_END || verdict == TEXT_IS_BINARY || verdict == TEXT_IS_WIDE ||
                (verdict == TEXT_IS_TEXT && f->file.compression == COMPRESSION_NONE)) {
            f->is_inspecting = false;
            return input_file_rewind(&f->file, err);
        }
    }
    return 0;
}

/* True if the first line may turn out to be a whole file with carriage returns as line ends. Only a
 * regular file is read further to find out, because the next line of a pipe may never come. */
static bool awaits_end_of_file(const struct send_input *f, struct bytes begin)
{
    return f->file.opened_bytes > 0 && !f->rows.input.ended && !f->is_inside_line &&
           magic_has_only_returns(begin);
}

/* Checks the first bytes of a file before any of its lines is sent. `needs_input` is
 * set if more bytes are needed. */
static int check_format(struct send_input *f, struct error *err)
{
    const struct input *in = &f->rows.input;
    struct bytes begin = input_unread(in);
    const char *format;

    f->needs_input = f->is_inspecting;
    if (f->is_inspecting || in->count > 0 || in->is_skipping || f->resume.is_verifying ||
            !send_input_are_checked(f->options)) {
        return 0;
    }
    if (begin.size > 0 && in->ended && f->resume.added_end == f->resume.read_bytes &&
            f->has_positions) {
        begin.size--; /* This line feed is not part of the file. */
    }
    format = magic_find(begin, in->ended, &f->options->rows.keys);
    if (format != NULL) {
        return input_file_refuse(f->rows.name, f->file.compression, format, err);
    }
    f->needs_input = (begin.size == 0 && !in->ended) || awaits_end_of_file(f, begin);
    return 0;
}

/* The verdict on a pipe may take until its end, so its lines wait while they look binary. */
static int check_content(struct send_input *f, struct error *err)
{
    int rc = check_format(f, err);

    if (rc != 0 || f->needs_input) {
        return rc;
    }
    if (f->text.verdict == TEXT_IS_WIDE) {
        return input_file_refuse(
                f->rows.name, f->file.compression, wide_text_problem(&f->text.wide), err);
    }
    if (f->text.verdict == TEXT_IS_BINARY) {
        return error_set(err, ERR_INVALID, "%.300s " TEXT_REFUSAL "; %s" TEXT_REMEDY, f->rows.name,
                f->options->spool != NULL ? "move it out of the directory, or " : "");
    }
    if (text_is_doubtful(&f->text) && !send_input_is_skipping(f) &&
            input_unread(&f->rows.input).size < SHUFFLE_BODY_MAX) {
        f->needs_input = true;
    }
    return 0;
}

/* --- reading --- */

void send_input_init(struct send_input *f, const struct send_input_options *options)
{
    *f = (struct send_input){.options = options,
            .fd = -1,
            .format = send_input_format(options),
            .has_positions = options->name != NULL &&
                             (options->spool == NULL || !options->spool->is_pipe_output)};
    resume_init(&f->resume);
    rows_init(&f->rows, &options->rows, SHUFFLE_BODY_MAX);
}

static void close_file(struct send_input *f)
{
    if (f->fd != STDIN_FILENO && f->fd >= 0) {
        (void)close(f->fd);
    }
    f->fd = -1;
}

void send_input_close(struct send_input *f)
{
    close_file(f);
    input_file_close(&f->file);
    resume_close(&f->resume);
    rows_close(&f->rows);
    free(f->sinks);
    free(f->header);
}

/* Starts reading `fd`, which is already open. `name` is used in messages. */
static void begin_file(struct send_input *f, const char *name)
{
    f->records_before_file += records_in_file(f);
    rows_begin(&f->rows, name);
    input_file_close(&f->file);
    input_file_init(&f->file, f->fd, name, send_input_are_decompressed(f->options));
    f->text = (struct text){
            .verdict = send_input_are_checked(f->options) ? TEXT_UNDECIDED : TEXT_IS_TEXT};
    f->is_inspecting = f->options->spool != NULL && send_input_are_decompressed(f->options);
}

/* Opens the spool's next file, or sets `is_idle` if no file is ready. */
static int open_spooled(struct send_input *f, struct error *err)
{
    struct spool *spool = f->options->spool;
    const struct send_input_hooks *hooks = f->options->hooks;
    const struct spool_file *file;
    int rc = spool_next(spool, &f->fd, err);

    if (hooks != NULL && hooks->on_take(hooks->context, err) != 0) {
        rc = ERR_DENIED;
    }
    f->is_announcement_due = rc == 1 && hooks != NULL;
    f->next = 1;
    f->is_idle = rc != 1;
    if (rc != 1) {
        return rc;
    }
    begin_file(f, spool->queue.shown);
    file = spool_queue_current(&spool->queue);
    resume_begin_file(&f->resume, (struct resume_file){file->begin, file->serial});
    rc = expect_position(f, err);
    set_line_limit(f);
    return rc;
}

/* Opens the next file. Without O_NONBLOCK, opening a named pipe would block until it has a writer.
 * The caller waits with poll instead, so that it also notices signals. */
static int open_next(struct send_input *f, struct error *err)
{
    const char *path;

    if (f->options->spool != NULL) {
        return open_spooled(f, err);
    }
    path = f->options->paths[f->next++];
    f->fd = send_input_is_stdin(path) ? STDIN_FILENO
                                      : open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (f->fd < 0) {
        return error_set(
                err, ERR_IO, "cannot read %s: %s", send_input_shown_name(path), strerror(errno));
    }
    begin_file(f, send_input_shown_name(path));
    return 0;
}

/* Opens the first file, if none is open yet. */
static int open_first(struct send_input *f, uint64_t committed, struct error *err)
{
    const struct send_input_hooks *hooks = f->options->hooks;
    int rc;

    if (f->next > 0) {
        return 0;
    }
    if (hooks != NULL && hooks->on_named(hooks->context, committed, err) != 0) {
        return ERR_DENIED;
    }
    f->committed = committed;
    rc = f->options->spool != NULL ? spool_begin(f->options->spool, committed, &f->committed, err)
                                   : expect_position(f, err);
    set_line_limit(f);
    return rc == 0 ? open_next(f, err) : rc;
}

int send_input_committed(struct send_input *f, uint64_t records, struct error *err)
{
    struct spool *spool = f->options->spool;
    uint64_t before;

    return spool == NULL || weft_source_committed(f->source, &before) != WEFT_OK
                   ? 0
                   : spool_queue_committed(&spool->queue, before + records, err);
}

int send_input_begin(struct send_input *f, const char *sinks, struct error *err)
{
    uint64_t committed = 0;
    int rc;

    (void)weft_source_committed(f->source, &committed);
    f->sinks = xmalloc_check(strdup(sinks));
    rc = open_first(f, committed, err);
    set_line_limit(f);
    return rc;
}

/* Handles an error in the current file, unless `rc` is 0. A spool restores the file's name if none
 * of its records was sent. */
static int reject_file(struct send_input *f, int rc)
{
    struct spool *spool = f->options->spool;

    if (rc != 0 && spool != NULL &&
            (records_in_file(f) > 0 || !spool_queue_restore_name(&spool->queue))) {
        f->kept_path = spool->queue.file;
    }
    return rc;
}

/* A named source ends an unterminated last line itself, so that the position after that line
 * stays valid if the file later gains the line feed. */
static void end_file(struct send_input *f, uint8_t *room)
{
    if (f->has_positions && f->is_inside_line) {
        if (f->unterminated == NULL && !f->resume.is_verifying && f->options->spool == NULL) {
            f->unterminated = f->rows.name;
        }
        *room = f->rows.input.terminator;
        add_bytes(f, 1, true);
    }
    f->is_inside_line = false;
    input_end(&f->rows.input);
    close_file(f);
}

static int read_rows(struct send_input *f, struct error *err)
{
    struct input *in = &f->rows.input;
    size_t size;
    uint8_t *room = input_room(in, &size);
    int rc = input_file_read(&f->file, room, INPUT_READ_BYTES, &size, err);

    assert(f->withheld_bytes == 0);
    if (rc < 0) {
        return rc;
    }
    (void)text_examine(&f->text, bytes_of(room, size), rc == INPUT_FILE_END);
    if (rc == INPUT_FILE_END) {
        end_file(f, room);
    } else if (size > 0) {
        f->has_content = true;
        f->is_inside_line = room[size - 1] != in->terminator;
        add_bytes(f, size, false);
    }
    return 0;
}

int send_input_read(struct send_input *f, struct error *err)
{
    return reject_file(f, f->is_inspecting ? inspect_file(f, err) : read_rows(f, err));
}

/* --- sending --- */

/* Returns ERR_INVALID if the source has rejected the latest row, and ERR_IO if it has failed. */
static int refuse_row(const struct send_input *f, struct error *err)
{
    if (!weft_source_is_ready(f->source)) {
        return error_set(err, ERR_IO, "%s", weft_source_error(f->source));
    }
    return error_set(err, ERR_INVALID, "cannot send record %llu of %.250s: %s",
            (unsigned long long)f->rows.input.count, f->rows.name, weft_source_error(f->source));
}

/* The source is ready, so the call does not wait. `hash` is the hash of the
 * key, if the format needs it. This function is inline because it runs for every record. */
static inline int send_row(
        struct send_input *f, const struct row *row, uint64_t hash, struct error *err)
{
    const uint8_t *data = row->record.body.data;
    size_t size = row->record.body.size;
    int rc = WEFT_ERROR;

    switch (f->format) {
    case WEFT_WHOLE:
        rc = weft_source_send(f->source, data, size);
        break;
    case WEFT_KEYED:
        rc = weft_source_send_keyed(
                f->source, data, size, (size_t)(row->key.data - data), row->key.size);
        break;
    case WEFT_HASHED:
        rc = weft_source_send_hashed(f->source, data, size, hash);
        break;
    case WEFT_LAMINAR:
        rc = weft_source_send_laminar(f->source, data, size, f->options->to, row->record.vnode);
        break;
    }
    if (rc != WEFT_OK) {
        return refuse_row(f, err);
    }
    f->records++;
    f->bytes += size;
    return 0;
}

int send_input_put_row(struct send_input *f, const struct row *row, struct error *err)
{
    return send_row(f, row, f->format == WEFT_HASHED ? hash_xxh3(row->key) : 0, err);
}

/* The first file's header goes to every sink, so that each of them writes a complete CSV file: it
 * is sent as a HEADER frame, and also as a record for at-most-once sinks.
 * Exactly-once sinks recognize that record by the frame. */
void send_input_put_header(struct send_input *f, struct bytes header)
{
    weft_source_set_header(f->source, header.data, header.size);
    if (f->options->name != NULL) {
        return;
    }
    f->header_bytes = header.size;
    f->header = xmemdup(header.data, header.size);
    f->sinks_at = f->sinks;
}

/* Sends the header to the next sink, or frees it if every sink has received it. */
static int send_header_to_next_sink(struct send_input *f, struct error *err)
{
    const struct row row = {.record.body = bytes_of(f->header, f->header_bytes)};
    char *end;
    uint64_t vnode = strtoull(f->sinks_at, &end, 10);

    if (end == f->sinks_at) {
        free(f->header);
        f->header = NULL;
        return 0;
    }
    f->sinks_at = end;
    f->headers++;
    return send_row(f, &row, vnode, err);
}

/* The hot path: sends lines that are their own keys. Stops at the first line that needs send_next,
 * or when the source is no longer ready. */
void send_input_put_lines(struct send_input *f)
{
    struct weft_record lines[LINES_MAX];
    struct bytes line;
    size_t count;
    size_t sent;

    do {
        for (count = 0; count < LINES_MAX && input_next_line(&f->rows.input, &line); count++) {
            rows_check_key(&f->rows, line);
            lines[count].data = (const char *)line.data;
            lines[count].size = line.size;
            f->bytes += line.size;
        }
        if (weft_source_send_many(f->source, lines, count, &sent) == WEFT_ERROR) {
            /* send_next deals with a rejected line, so the source must not take it for lost. */
            (void)weft_source_error(f->source);
        }
        f->records += sent;
    } while (sent == LINES_MAX);
    while (count > sent) {
        count--;
        f->bytes -= lines[count].size;
        input_return_line(&f->rows.input, lines[count].size);
    }
}

/* Reads one row, and sends, skips or verifies it. Returns enum rows_status, or an error. */
static int send_next(struct send_input *f, struct error *err)
{
    const struct input *in = &f->rows.input;
    const uint8_t *start = in->data + in->start;
    bool was_skipping = in->is_skipping;
    struct row row;
    int status = rows_next(&f->rows, &row, err);
    int rc = 0;

    if (status < 0) {
        /* The position excludes the bad row, so that the user can correct it and resume. */
        note_progress(f, start, !was_skipping);
        return reject_file(f, status);
    }
    if (status == ROWS_HEADER) {
        send_input_put_header(f, row.record.body);
    } else if (status == ROWS_RECORD && f->resume.is_verifying) {
        resume_count(&f->resume, row.record.body.size);
    } else if (status == ROWS_RECORD && send_input_is_skipping(f)) {
        f->committed_skipped++;
        f->committed_verified += resume_is_covered(&f->resume, in) ? 1 : 0;
        set_line_limit(f);
    } else if (status == ROWS_RECORD) {
        if (f->needs_cover) {
            cover_buffer(f, &row);
        }
        rc = send_input_put_row(f, &row, err);
        if (rc == ERR_INVALID) {
            note_progress(f, start, !was_skipping);
            return reject_file(f, rc);
        }
    } else if (resume_is_due(&f->resume)) {
        rc = verify(f, err);
        status = ROWS_RECORD; /* The withheld bytes may contain more rows. */
    }
    return rc == 0 ? status : rc;
}

/* Returns 1, or an error if committed records are missing or no record had the key field. */
static int end_of_input(struct send_input *f, struct error *err)
{
    char counts[2][FORMAT_TEXT_BYTES];
    int rc;

    if (f->resume.is_verifying) {
        return verify(f, err); /* It fails, because the input is too short. */
    }
    if (f->committed_skipped < f->committed) {
        struct error reason;

        (void)error_set(&reason, 0, "it has %s records, and %s were committed",
                format_count(f->committed_skipped, counts[0]),
                format_count(f->committed, counts[1]));
        return refuse_input(f, reason.text, err);
    }
    rc = rows_check_end(&f->rows, f->committed_skipped + f->records - f->headers, err);
    return rc == 0 ? 1 : rc;
}

static int next_spooled(struct send_input *f, struct error *err)
{
    int rc;

    if (f->resume.is_verifying) {
        return verify(f, err); /* It fails, because the file is too short. */
    }
    rc = f->is_idle ? 0 : spool_queue_end_file(&f->options->spool->queue, records_in_file(f), err);
    if (atomic_load(&f->options->spool->has_failed)) {
        return error_set(err, ERR_IO, "the pipe stopped before the end of its input");
    }
    if (rc == 0) {
        rc = open_next(f, err);
    }
    return rc == 0 && f->is_idle && f->options->spool->is_exhausted ? end_of_input(f, err) : rc;
}

/* A filter often prints only a header, so only regular files are reported, and not those that hold
 * the output of `weft pipe`. */
static void warn_if_without_records(struct send_input *f)
{
    const struct spool *spool = f->options->spool;
    struct error warning;

    if (f->has_content && f->file.opened_bytes > 0 && records_in_file(f) == 0 &&
            !f->resume.is_verifying && (spool == NULL || !spool->is_pipe_output)) {
        (void)error_set(&warning, 0,
                "%.300s contains no records, but only a header or lines that are skipped%s",
                f->rows.name, spool == NULL ? "" : "; it is deleted");
        f->print(f->context, true, warning.text);
    }
    f->has_content = false;
}

/* Moves on after the current file has been read completely. */
static int next_input(struct send_input *f, struct error *err)
{
    warn_if_without_records(f);
    if (f->options->spool != NULL) {
        return next_spooled(f, err);
    }
    return f->next < f->options->paths_count ? open_next(f, err) : end_of_input(f, err);
}

/* Committed records are only skipped, so reading them does not have to wait for a sink. */
static bool can_process_row(const struct send_input *f)
{
    return send_input_is_skipping(f) || weft_source_is_ready(f->source);
}

/* Without a position, only the sinks can tell which lines --skip-long has left out. If the next
 * read could complete such a line, counting it as a record would send a later record twice. */
static bool needs_line_limit(const struct send_input *f)
{
    static_assert(RESUME_SHORT_BYTES + INPUT_READ_BYTES <
                          SHUFFLE_RECORD_COMMON_MAX - SHUFFLE_LAMINAR_HEAD_BYTES,
            "one read cannot make a short line too long");

    return f->options->rows.skips_long && f->resume.committed.line_max == 0 &&
           input_unread(&f->rows.input).size > RESUME_SHORT_BYTES;
}

int send_input_skip_committed(struct send_input *f, uint64_t committed, struct error *err)
{
    int rc = open_first(f, committed, err);

    if (rc == 0) {
        rc = send_input_send(f, err);
    }
    if (needs_line_limit(f)) {
        f->needs_input = false;
    }
    if (rc != 0 || send_input_is_skipping(f) || input_unread(&f->rows.input).size > 0) {
        return rc;
    }
    /* The remaining files may be empty, which only reading them can show. */
    rc = f->fd < 0 ? next_input(f, err) : 0;
    f->needs_input = f->fd >= 0;
    return rc;
}

/* The first record of an input is sent alone, so that its position follows it at once. A commit
 * within the first read would otherwise not show how the input is divided into records. A short
 * file of a spool needs no such step, because the position at its end follows as quickly. */
static bool sends_one_record(const struct send_input *f)
{
    if (f->options->spool == NULL) {
        return f->has_positions && f->committed == 0 && f->records == 0;
    }
    return f->has_positions && !send_input_is_skipping(f) && records_in_file(f) == 0 &&
           input_unread(&f->rows.input).size > SHORT_FILE_BYTES;
}

int send_input_send(struct send_input *f, struct error *err)
{
    bool sends_one = sends_one_record(f);
    uint64_t sent_before = f->records;
    int status = ROWS_RECORD;
    int rc = f->is_idle ? next_input(f, err) : reject_file(f, check_content(f, err));

    if (rc != 0 || f->needs_input || f->is_idle) {
        return rc;
    }
    if (f->is_announcement_due && f->sinks != NULL) {
        f->is_announcement_due = false;
        f->options->hooks->on_send(
                f->options->hooks->context, f->source, f->options->spool->queue.file);
    }
    f->needs_cover = f->has_positions;
    while (status > ROWS_MORE && can_process_row(f) && !(sends_one && f->records > sent_before)) {
        if (f->header != NULL) {
            rc = send_header_to_next_sink(f, err);
            status = rc == 0 ? status : rc;
            continue;
        }
        if (f->resume.is_cover_due && !f->resume.is_verifying) {
            status = verify_cover(f, err);
            continue;
        }
        if (f->format == WEFT_WHOLE && f->rows.lines_to_skip == 0 && !f->needs_cover &&
                !send_input_is_skipping(f)) {
            send_input_put_lines(f);
        }
        if (can_process_row(f)) {
            status = send_next(f, err);
        }
    }
    f->needs_input = status == ROWS_MORE;
    if (status < 0) {
        return status;
    }
    note_progress(f, input_unread(&f->rows.input).data, !f->rows.input.is_skipping);
    return status == ROWS_MORE && f->fd < 0 ? next_input(f, err) : 0;
}
