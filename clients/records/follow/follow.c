#include "clients/records/follow/follow.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/macros.h"
#include "base/text/format.h"

enum {
    SEARCH_MS = 1000, /* The time between two searches while the live file does not change. */
    CHECK_MS = 1000,
};

static void report(const struct follow *f, bool is_problem, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

static void report(const struct follow *f, bool is_problem, const char *format, ...)
{
    struct error text;
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text.text, sizeof(text.text), format, arguments);
    va_end(arguments);
    f->log.files->report(f->log.files->context, is_problem, text.text);
}

/* Returns FOLLOW_IDLE after a failed search, and the search's error once it has lasted too long. */
static int tolerate(struct follow *f, uint64_t now_ms, int rc)
{
    if (f->trouble_ends_ms == 0) {
        f->trouble_ends_ms = now_ms + FOLLOW_TROUBLE_MS;
    }
    f->search_ms = now_ms;
    return now_ms < f->trouble_ends_ms ? FOLLOW_IDLE : rc;
}

/* --- life cycle --- */

int follow_init(struct follow *f, const struct follow_files *files, struct rows *rows,
        struct follow_options options, struct error *err)
{
    struct follow_listing l;
    int rc;

    *f = (struct follow){.log = {files, rows->options},
            .options = options,
            .rows = rows,
            .state = FOLLOW_READING};
    rows_begin(rows, files->path);
    rc = follow_listing_read(&l, &f->log, err);
    for (size_t i = 0; i < l.count && !l.entries[i].is_live; i++) {
        f->modified_ns = MAX(f->modified_ns, l.entries[i].stat.modified_ns);
    }
    if (rc == 0 && (l.count == 0 || !l.entries[l.count - 1].is_live)) {
        report(f, false, "waiting for %s, which does not exist yet", files->path);
    }
    follow_listing_close(&l);
    return rc;
}

void follow_close(struct follow *f)
{
    follow_file_close(&f->log, &f->file);
    follow_file_close(&f->log, &f->next);
    follow_file_close(&f->log, &f->previous);
}

int follow_resume(
        struct follow *f, struct bytes position, uint64_t skip, size_t line_max, struct error *err)
{
    f->line_max = line_max;
    if (position.size == 0 && skip == 0) {
        if (f->modified_ns != 0) {
            report(f, false,
                    "nothing is committed under this name yet, so the files that were "
                    "rotated before now are not sent");
        }
        return 0;
    }
    if (!follow_position_decode(&f->stored, position)) {
        return error_set(err, ERR_INVALID,
                "this name belongs to a source that did not follow a file; use another --name");
    }
    if (f->stored.settings != follow_position_settings(f->log.rows)) {
        return error_set(err, ERR_INVALID,
                "the flags that select the records and their keys differ from those of the earlier "
                "command; repeat those flags, or use another --name to send %.200s from its "
                "beginning",
                f->log.files->path);
    }
    f->skip = skip;
    f->state = FOLLOW_SEEKING;
    return 0;
}

/* --- positions --- */

static struct follow_place place_of_offset(const struct follow *f)
{
    return (struct follow_place){
            f->file.head, f->offset, follow_window_hash(&f->before_offset), f->modified_ns};
}

static uint64_t parsed_offset(const struct follow *f)
{
    return f->offset - input_unread(&f->rows->input).size;
}

/* A position lies at the beginning of a file or after its first record, and never inside a line
 * that is being skipped. */
struct bytes follow_position(const struct follow *f, uint8_t memory[static FOLLOW_POSITION_BYTES])
{
    const struct input *in = &f->rows->input;
    struct follow_window window = f->before_buffer;
    struct follow_position position = {.settings = follow_position_settings(f->log.rows),
            .line_max = (uint32_t)f->line_max,
            .place = {f->file.head, parsed_offset(f), 0, f->modified_ns},
            .lines = input_line(in) - 1,
            .previous_head = f->previous.head,
            .previous_size = f->previous_size};
    bool is_between_records = f->has_passed_head ? !in->is_skipping && f->rows->lines_to_skip == 0
                                                 : parsed_offset(f) == f->file.begin;

    if (f->state < FOLLOW_READING || f->skip > 0 || f->file.handle == NULL || !is_between_records) {
        return bytes_text("");
    }
    follow_window_add(&window, bytes_of(in->data, in->start));
    position.place.window = follow_window_hash(&window);
    return follow_position_encode(&position, memory);
}

/* --- reports --- */

void follow_report_skipped(struct follow *f)
{
    uint64_t total = f->bad_lines + f->rows->skipped;
    uint64_t count = total - f->reported_lines;
    char texts[2][FORMAT_TEXT_BYTES];

    if (count > 0) {
        report(f, true, "skipped %s line%s (%s since the start)%s%s", format_count(count, texts[0]),
                count == 1 ? "" : "s", format_count(total, texts[1]),
                f->latest_bad.text[0] == '\0' ? " that exceeded the size limit"
                : count == 1                  ? ": "
                                              : "; the latest: ",
                f->latest_bad.text);
    }
    f->reported_lines = total;
    f->latest_bad.text[0] = '\0';
}

/* Reports lines that were appended to the previous file after the follower had left it. */
static void check_previous(struct follow *f)
{
    const struct follow_files *files = f->log.files;
    struct follow_stat stat;
    uint64_t late = 0;
    uint8_t buffer[4096];
    size_t size;
    char count[FORMAT_TEXT_BYTES];

    if (f->previous.handle == NULL) {
        return;
    }
    files->stat(f->previous.handle, &stat);
    while (files->read(f->previous.handle, f->previous_size + late, buffer, sizeof(buffer), &size,
                   NULL) == 0 &&
            size > 0) {
        late += size;
    }
    if (late > 0) {
        report(f, true,
                "gap: %s bytes were appended to the previous file of %.200s after byte %" PRIu64
                ", too late to be sent; make the program reopen its log after each rotation",
                format_count(late, count), files->path, f->previous_size);
        f->previous_size += late;
    }
    if (stat.is_deleted || stat.is_compressed) {
        follow_file_close(&f->log, &f->previous);
    }
}

/* --- changing the file --- */

static void begin_file(struct follow *f, struct follow_file *file)
{
    f->file = *file;
    file->handle = NULL;
    f->offset = f->file.begin;
    f->modified_ns = f->file.stat.modified_ns;
    f->before_offset.size = f->before_buffer.size = 0;
    f->has_passed_head = f->was_truncated = false;
    f->fruitless_listing = f->search_ms = 0;
    f->is_position_due = true;
    rows_begin(f->rows, f->file.name);
    rows_forget_columns(f->rows);
}

/* Continues without a file. The next file is the first one that was modified after `modified_ns`. */
static void abandon_file(struct follow *f)
{
    follow_file_close(&f->log, &f->file);
    follow_file_close(&f->log, &f->next);
    rows_begin(f->rows, f->log.files->path);
    f->skip = 0;
    f->fruitless_listing = f->search_ms = 0;
    f->state = FOLLOW_READING;
}

static int move_to_next_file(struct follow *f)
{
    check_previous(f);
    follow_file_close(&f->log, &f->previous);
    f->previous = f->file.handle != NULL ? f->file : (struct follow_file){.handle = NULL};
    f->previous_size = f->offset;
    if (f->next_warning.text[0] != '\0') {
        report(f, true, "%s", f->next_warning.text);
    }
    if (!f->next.is_live) {
        report(f, false, "sending the rotated file %s", f->next.name);
    }
    begin_file(f, &f->next);
    f->state = FOLLOW_READING;
    return FOLLOW_AGAIN;
}

/* Handles a committed position that is in none of the files. `err` may describe a file that could
 * not be read. */
static int handle_gap(struct follow *f, struct error *err)
{
    const struct error unreadable = *err;
    const char *path = f->log.files->path;

    if (f->options.accepts_gap) {
        report(f, true,
                "gap: the committed position is in none of the files of %.200s; continuing with "
                "the files that were modified after it",
                path);
        f->modified_ns = f->stored.place.modified_ns;
        f->file.head = 0;
        abandon_file(f);
        return FOLLOW_AGAIN;
    }
    return error_set(err, ERR_NOT_FOUND,
            "the committed position is neither in %.150s nor in a rotated file%s%.150s; if that "
            "file is elsewhere, add --rotated PATTERN, or add --accept-gap to continue with the "
            "newer files",
            path, unreadable.text[0] == '\0' ? "" : " that can be read: ", unreadable.text);
}

static int seek(struct follow *f, uint64_t now_ms, struct error *err)
{
    struct follow_listing l;
    struct follow_file found;
    int rc = follow_listing_read(&l, &f->log, err);

    if (rc == 0) {
        rc = follow_search_place(&l, &f->stored.place, &found, err);
    }
    if (rc == 1) {
        begin_file(f, &found);
        f->state = f->stored.place.offset > f->file.begin ? FOLLOW_PRIMING : FOLLOW_READING;
        if (f->stored.previous_head != f->file.head) {
            (void)follow_search_head(&l, f->stored.previous_head, &f->previous);
        }
        f->previous.head = f->stored.previous_head;
        f->previous_size = f->stored.previous_size;
        report(f, false, "resuming at line %" PRIu64 " of %s", f->stored.lines + f->skip + 1,
                f->file.name);
    }
    follow_listing_close(&l);
    if (rc < 0) {
        return tolerate(f, now_ms, rc);
    }
    if (rc == 0 && tolerate(f, now_ms, ERR_NOT_FOUND) == FOLLOW_IDLE) {
        return FOLLOW_IDLE;
    }
    f->trouble_ends_ms = 0;
    return rc == 1 ? FOLLOW_AGAIN : handle_gap(f, err);
}

/* Continues in the copy of a truncated file, if the copy contains all that has been read. */
static int handle_truncation(struct follow *f, uint64_t now_ms, struct error *err)
{
    const struct follow_place place = place_of_offset(f);
    struct follow_listing l;
    struct follow_file copy;
    int rc = follow_listing_read(&l, &f->log, err);

    if (rc == 0) {
        rc = follow_search_place(&l, &place, &copy, err);
    }
    follow_listing_close(&l);
    if (rc < 0) {
        return tolerate(f, now_ms, rc);
    }
    f->trouble_ends_ms = 0;
    report(f, true,
            "%.150s was truncated, so lines that were written just before may be lost%s%.150s; "
            "rotate it by renaming instead",
            f->file.name, rc == 1 ? "; continuing in its copy " : "", rc == 1 ? copy.name : "");
    if (rc == 1) {
        follow_file_close(&f->log, &f->file);
        f->file = copy;
    } else if (f->state == FOLLOW_PRIMING) {
        follow_close(f);
        f->state = FOLLOW_SEEKING;
    } else {
        abandon_file(f);
        f->was_truncated = true;
    }
    return FOLLOW_AGAIN;
}

/* Returns true if the live file has changed since the previous call. */
static bool look_at_live_file(struct follow *f)
{
    const struct follow_stat before = f->live;

    if (f->log.files->stat_path(f->log.files->context, &f->live, NULL) != 0) {
        f->live = (struct follow_stat){.inode = 0};
    }
    return before.inode != f->live.inode || before.size != f->live.size ||
           before.modified_ns != f->live.modified_ns;
}

/* A search may have to decompress a whole file, so it is repeated only if a file has changed. */
static int search_next_file(struct follow *f, uint64_t now_ms, struct error *err)
{
    const struct follow_end end = {.place = place_of_offset(f),
            .inode = f->file.handle != NULL ? f->file.stat.inode : 0,
            .was_truncated = f->was_truncated,
            .accepts_gap = f->options.accepts_gap};
    struct follow_listing l;
    int rc = follow_listing_read(&l, &f->log, err);

    if (rc == 0 && l.sizes_hash != f->fruitless_listing) {
        rc = follow_search_next(&l, &end, &f->next, &f->next_warning, err);
    }
    f->fruitless_listing = rc == 0 ? l.sizes_hash : 0;
    follow_listing_close(&l);
    if (rc < 0) {
        return tolerate(f, now_ms, rc);
    }
    f->trouble_ends_ms = 0;
    f->found_ms = now_ms;
    f->search_ms = rc == 1 ? now_ms : now_ms + SEARCH_MS;
    return rc == 1 ? FOLLOW_AGAIN : FOLLOW_IDLE;
}

/* If the next file has itself been rotated, the program has long left this one. */
static bool is_finished(const struct follow *f, uint64_t now_ms)
{
    return f->file.handle == NULL || f->file.stat.is_compressed || !f->next.is_live ||
           now_ms >= f->found_ms + FOLLOW_QUIET_MS;
}

/* Handles a file that ends before its committed records do, for example after a power failure. New
 * lines must not be skipped in their place. */
static int handle_lost_records(struct follow *f, struct error *err)
{
    int rc = error_set(err, ERR_NOT_FOUND, "%.300s has lost its last %" PRIu64 " committed records",
            f->file.name, f->skip);
    const struct error what = *err;

    if (!f->options.accepts_gap) {
        return error_set(err, rc, "%.400s; add --accept-gap to continue at its end", what.text);
    }
    report(f, true, "%.400s; continuing at its end", what.text);
    f->skip = 0;
    return FOLLOW_AGAIN;
}

/* Decides what to do when the file has nothing more to read. */
static int handle_end(struct follow *f, uint64_t now_ms, bool is_committed, struct error *err)
{
    bool has_rest = input_unread(&f->rows->input).size > 0;

    if (f->skip > 0 && (!has_rest || f->state == FOLLOW_FINISHING)) {
        return handle_lost_records(f, err);
    }
    if (f->next.handle == NULL) {
        bool has_changed = look_at_live_file(f);
        bool is_rotated = f->file.handle == NULL || f->live.inode != f->file.stat.inode;

        return is_rotated && (has_changed || now_ms >= f->search_ms)
                       ? search_next_file(f, now_ms, err)
                       : FOLLOW_IDLE;
    }
    if (!is_finished(f, now_ms) || !is_committed) {
        return FOLLOW_IDLE;
    }
    if (f->state == FOLLOW_READING && has_rest) {
        rows_end(f->rows);
        f->state = FOLLOW_FINISHING;
        return FOLLOW_AGAIN;
    }
    return move_to_next_file(f);
}

/* --- reading --- */

/* Returns 1 if the file still contains the bytes before `offset`, 0 if not, or an error. */
static int is_intact(struct follow *f, struct error *err)
{
    const struct follow_place place = place_of_offset(f);

    if (f->file.stat.is_compressed) {
        return 1;
    }
    return f->offset == f->file.begin ? follow_file_has_same_head(&f->log, &f->file, err)
                                      : follow_file_contains(&f->log, &f->file, &place, err);
}

/* Leaves out everything between the first record and the stored position. */
static int jump_to_position(struct follow *f, struct error *err)
{
    int rc;

    rows_jump(f->rows, f->stored.lines);
    f->offset = f->stored.place.offset;
    rc = follow_file_read_window(&f->log, &f->file, f->offset, &f->before_offset, err);
    if (rc < 0) {
        return rc;
    }
    f->before_buffer = f->before_offset;
    f->has_passed_head = true;
    f->state = FOLLOW_READING;
    if (rc == 0 || follow_window_hash(&f->before_offset) != f->stored.place.window) {
        follow_close(f); /* The file has been truncated since it was found. */
        f->state = FOLLOW_SEEKING;
    }
    return FOLLOW_AGAIN;
}

static int read_more(struct follow *f, uint64_t now_ms, bool is_committed, struct error *err)
{
    const struct follow_files *files = f->log.files;
    struct input *in = &f->rows->input;
    struct follow_stat stat;
    uint8_t *room;
    size_t size;
    int rc;

    if (f->file.handle == NULL || f->state == FOLLOW_FINISHING) {
        return handle_end(f, now_ms, is_committed, err);
    }
    follow_window_add(&f->before_buffer, bytes_of(in->data, in->start));
    room = input_room(in, &size);
    files->stat(f->file.handle, &stat);
    rc = files->read(f->file.handle, f->offset, room, INPUT_READ_BYTES, &size, err);
    rc = rc == 0 ? is_intact(f, err) : rc;
    if (rc != 1) {
        return rc < 0 ? rc : handle_truncation(f, now_ms, err);
    }
    f->modified_ns = stat.modified_ns;
    if (size == 0) {
        return f->state == FOLLOW_PRIMING ? jump_to_position(f, err)
                                          : handle_end(f, now_ms, is_committed, err);
    }
    rows_filled(f->rows, size);
    follow_window_add(&f->before_offset, bytes_of(room, size));
    f->offset += size;
    f->read_ms = now_ms;
    follow_file_close(&f->log, &f->next); /* The file is not quiet, so the wait begins again. */
    return FOLLOW_AGAIN;
}

/* An earlier command has already dealt with the bad lines among its committed records. */
static int handle_bad_line(struct follow *f, int rc, struct error *err)
{
    bool is_new = f->state != FOLLOW_PRIMING && f->skip == 0;
    const struct error bad = *err;

    if (!rows_can_skip_error(f->rows)) {
        return rc;
    }
    if (is_new && !f->options.skips_bad) {
        return error_set(err, rc, "%.450s; add --skip-bad to skip and report such lines", bad.text);
    }
    rows_skip_error(f->rows);
    f->has_passed_head = true;
    if (is_new) {
        f->bad_lines++;
        f->latest_bad = bad;
    }
    return FOLLOW_AGAIN;
}

static int handle_record(struct follow *f, struct error *err)
{
    f->has_passed_head = true;
    if (f->state == FOLLOW_PRIMING) {
        return jump_to_position(f, err);
    }
    if (f->skip > 0) {
        f->skip--;
        return FOLLOW_AGAIN;
    }
    return FOLLOW_RECORD;
}

bool follow_is_streaming(const struct follow *f)
{
    return f->state == FOLLOW_READING && f->has_passed_head && f->skip == 0 &&
           !f->is_position_due && f->rows->lines_to_skip == 0;
}

/* Does all that must precede the next row. Returns FOLLOW_RECORD if that row may be read now. */
static int prepare(struct follow *f, uint64_t now_ms, struct error *err)
{
    if (f->state == FOLLOW_SEEKING) {
        return seek(f, now_ms, err);
    }
    if (f->state == FOLLOW_PRIMING && parsed_offset(f) >= f->stored.place.offset) {
        return jump_to_position(f, err);
    }
    if (f->state == FOLLOW_PRIMING || f->skip > 0) {
        f->rows->input.line_max = f->stored.line_max;
    } else if (f->is_position_due) {
        f->rows->input.line_max = f->line_max;
        f->is_position_due = false;
        return FOLLOW_POSITION;
    }
    return FOLLOW_RECORD;
}

int follow_next(
        struct follow *f, uint64_t now_ms, bool is_committed, struct row *row, struct error *err)
{
    int rc = follow_is_streaming(f) ? FOLLOW_RECORD : prepare(f, now_ms, err);

    if (rc != FOLLOW_RECORD) {
        return rc;
    }
    rc = rows_next(f->rows, row, err);
    if (rc < 0) {
        return handle_bad_line(f, rc, err);
    }
    if (rc != ROWS_MORE) {
        return rc == ROWS_HEADER ? FOLLOW_HEADER : handle_record(f, err);
    }
    if (now_ms >= f->check_ms) {
        f->check_ms = now_ms + CHECK_MS;
        follow_report_skipped(f);
        check_previous(f);
    }
    return read_more(f, now_ms, is_committed, err);
}

int follow_wait_ms(const struct follow *f, uint64_t now_ms)
{
    return (int)MIN(2 + (now_ms - f->read_ms) / 4, FOLLOW_POLL_MS);
}
