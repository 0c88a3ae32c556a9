#include "connectors/follow/follow.h"

#include <inttypes.h>
#include <string.h>

#include "base/macros.h"
#include "connectors/follow/follow_watch.h"

enum {
    SEARCH_MS = 1000, /* The time between two searches while the live file does not change. */
    RETRY_MS = 100, /* The same, after a search that has failed or has left a doubt. */
    BACKLOG_MS = 10000, /* How long one listing is used for the files of a backlog. */
    SAMPLES = 2,
};

/* Returns FOLLOW_IDLE after a failed search or read, and its error once it has lasted too long. */
static int tolerate(
        struct follow *f, uint64_t now_ms, uint64_t limit_ms, int rc, const struct error *err)
{
    struct follow_searching *s = &f->searching;

    s->failing_ms = s->failing_ms == 0 ? now_ms : s->failing_ms;
    s->failure = *err;
    s->due_ms = now_ms + MIN(now_ms - s->failing_ms, RETRY_MS);
    return now_ms < s->failing_ms + limit_ms ? FOLLOW_IDLE : rc;
}

static struct follow_stat live_of(const struct follow_listing *l)
{
    return l->count > 0 && l->entries[l->count - 1].kind == FOLLOW_LIVE
                   ? l->entries[l->count - 1].stat
                   : (struct follow_stat){.inode = 0};
}

/* Returns the place at the beginning of a file. */
static struct follow_place beginning_of(uint64_t head, uint64_t modified_ns)
{
    return (struct follow_place){
            head, 0, follow_window_hash(&(struct follow_window){.size = 0}), modified_ns};
}

/* --- life cycle --- */

/* Adds the files before the entry `own` to the history, unless their times contradict the order. */
static void remember_older(
        struct follow *f, const struct follow_listing *l, size_t own, uint64_t until_ns)
{
    for (size_t i = own - MIN(own, FOLLOW_HISTORY_MAX); i < own; i++) {
        struct follow_file file;

        if (((l->order == FOLLOW_BY_TIME && own < l->count) ||
                    l->entries[i].stat.modified_ns <= until_ns) &&
                follow_listing_open(l, i, &file, NULL) == 0) {
            if (follow_entry_is_unchanged(&l->entries[i], &file)) {
                follow_history_presume(&f->history, &f->log, &file, 0);
            }
            follow_file_close(&f->log, &file);
        }
    }
}

int follow_init(struct follow *f, const struct follow_files *files, struct rows *rows,
        struct follow_options options, struct error *err)
{
    struct follow_listing l;
    size_t rotated;
    int rc;

    *f = (struct follow){.log = {files, rows->options},
            .options = options,
            .rows = rows,
            .state = FOLLOW_READING};
    rows_begin(rows, files->path);
    if (options.joins_lines &&
            (rows->options->lines_to_skip > 0 || record_key_has_header(&rows->options->keys))) {
        return error_set(err, ERR_INVALID,
                "--join-lines cannot be used for files that begin with a header or with lines to "
                "skip");
    }
    rc = follow_listing_read(&l, &f->log, err);
    if (rc == 0 && files->is_dated) {
        rc = follow_listing_check_names(&l, err);
    }
    f->live = live_of(&l);
    rotated = l.count - (f->live.inode != 0 ? 1 : 0);
    remember_older(f, &l, rotated, UINT64_MAX);
    for (size_t i = rotated; i-- > 0;) {
        struct follow_file file;

        f->reading.modified_ns = MAX(f->reading.modified_ns, l.entries[i].stat.modified_ns);
        if (f->previous.place.head == 0 && follow_listing_open(&l, i, &file, NULL) == 0) {
            struct follow_window last;

            f->previous.place = beginning_of(file.head, file.stat.modified_ns);
            f->previous.is_cut =
                    !file.stat.is_compressed &&
                    follow_file_read_window(&f->log, &file, file.stat.size, &last, NULL) == 1 &&
                    last.size > 0 && last.data[last.size - 1] != rows->input.terminator;
            follow_file_close(&f->log, &file);
        }
    }
    if (rc == 0 && f->live.inode == 0) {
        follow_watch_report(
                f, FOLLOW_NOTICE, "waiting for %s, which does not exist yet", files->path);
    }
    follow_listing_close(&l);
    return rc;
}

void follow_close(struct follow *f)
{
    follow_file_close(&f->log, &f->reading.file);
    follow_file_close(&f->log, &f->leaving.next.file);
    follow_file_close(&f->log, &f->previous.file);
    follow_history_close(&f->history);
    follow_listing_close(&f->backlog);
    follow_listing_close(&f->watch.matches);
}

int follow_resume(
        struct follow *f, struct bytes position, uint64_t skip, size_t line_max, struct error *err)
{
    f->line_max = line_max;
    if (position.size == 0 && skip == 0) {
        if (f->reading.modified_ns != 0) {
            follow_watch_report(f, FOLLOW_NOTICE,
                    "nothing is committed under this name yet, so the files that were "
                    "rotated before now are not sent");
        }
        if (f->previous.is_cut && f->log.rows->keys.kind != RECORD_KEY_JSON) {
            follow_watch_report(f, FOLLOW_LOSS,
                    "the first line of %.200s may lack its beginning, because the file before it "
                    "ends in the middle of a line",
                    f->log.files->path);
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
    f->previous = (struct follow_previous){
            .place = beginning_of(f->stored.previous_head, 0), .size = f->stored.previous_size};
    follow_history_close(&f->history);
    f->skip = skip;
    f->state = FOLLOW_SEEKING;
    return 0;
}

/* --- positions --- */

static struct follow_place place_of_offset(const struct follow *f)
{
    return (struct follow_place){f->reading.file.head, f->reading.offset,
            follow_window_hash(&f->reading.before_offset), f->reading.modified_ns};
}

static uint64_t parsed_offset(const struct follow *f)
{
    return f->reading.offset - input_unread(&f->rows->input).size;
}

/* A position lies at the beginning of a file or after its first record, and never inside a line
 * that is being skipped. */
struct bytes follow_position(const struct follow *f, uint8_t memory[static FOLLOW_POSITION_BYTES])
{
    const struct input *in = &f->rows->input;
    struct follow_window window = f->reading.before_buffer;
    struct follow_position position = {.settings = follow_position_settings(f->log.rows),
            .line_max = (uint32_t)f->line_max,
            .place = {f->reading.file.head, parsed_offset(f), 0, f->reading.modified_ns},
            .lines = input_line(in) - 1,
            .previous_head = f->previous.size > 0 ? f->previous.place.head : 0,
            .previous_size = f->previous.size,
            .is_finished = f->state == FOLLOW_FINISHED};
    bool is_between_records = f->reading.has_passed_head
                                      ? !in->is_skipping && f->rows->lines_to_skip == 0
                                      : parsed_offset(f) == f->reading.file.begin;

    if (f->state < FOLLOW_READING || f->skip > 0 || f->reading.file.handle == NULL ||
            f->reading.is_joining || !is_between_records) {
        return bytes_text("");
    }
    follow_window_add(&window, bytes_of(in->data, in->start));
    /* The beginning of a joined line is in the buffer, but not in this file. */
    follow_window_limit(&window, position.place.offset - f->reading.file.begin);
    position.place.window = follow_window_hash(&window);
    return follow_position_encode(&position, memory);
}

/* --- changing the file --- */

static void begin_file(struct follow *f, struct follow_file *file, bool is_joining)
{
    f->reading = (struct follow_reading){.file = *file,
            .offset = file->begin,
            .modified_ns = file->stat.modified_ns,
            .begun_ns = file->stat.modified_ns,
            .is_joining = is_joining,
            .is_original = file->head == f->previous.place.head};
    file->handle = NULL;
    f->searching = (struct follow_searching){.due_ms = 0};
    f->state = FOLLOW_READING;
    f->is_position_due = true;
    if (is_joining) {
        f->rows->input.count = f->rows->input.newlines = 0;
    } else {
        rows_begin(f->rows, f->reading.file.name);
    }
    rows_forget_columns(f->rows);
}

/* The current file has more to read after all. */
static void keep_reading(struct follow *f)
{
    follow_file_close(&f->log, &f->leaving.next.file);
    f->state = MIN(f->state, FOLLOW_READING);
}

static int move_to_next_file(struct follow *f, bool is_joining)
{
    struct follow_found *next = &f->leaving.next;

    if (f->reading.file.head != 0) {
        follow_watch_previous(f);
        follow_file_close(&f->log, &f->previous.file);
        f->previous = (struct follow_previous){
                f->reading.file, place_of_offset(f), f->reading.offset, false};
        follow_history_add(
                &f->history, (struct follow_fingerprint){
                                     .start = bytes_of(f->reading.start, f->reading.start_size),
                                     .end = f->previous.place,
                                     .inode = f->reading.file.stat.inode});
    }
    if (next->warning.text[0] != '\0') {
        follow_watch_report(f, FOLLOW_WARNING, "%s", next->warning.text);
    }
    if (next->loss.text[0] != '\0') {
        follow_watch_report(f, FOLLOW_LOSS, "%s", next->loss.text);
    }
    if (!next->file.is_live) {
        follow_watch_report(f, FOLLOW_NOTICE, "sending the rotated file %s", next->file.name);
    }
    f->skip = is_joining ? f->skip : 0;
    begin_file(f, &next->file, is_joining);
    return FOLLOW_AGAIN;
}

/* Handles a committed position that is in none of the files. */
static int handle_gap(struct follow *f, uint64_t now_ms, struct error *err)
{
    const char *path = f->log.files->path;
    bool is_finished = f->stored.is_finished && f->skip == 0;
    int rc = tolerate(f, now_ms, FOLLOW_TROUBLE_MS,
            error_set(err, ERR_NOT_FOUND,
                    "the committed position is neither in %.150s nor in a rotated file; if that "
                    "file is elsewhere, add --rotated PATTERN, or add --accept-gap to continue "
                    "with the "
                    "newer files",
                    path),
            err);

    if (rc == FOLLOW_IDLE || !(is_finished || f->options.accepts_gap)) {
        return rc;
    }
    follow_watch_report(f, FOLLOW_LOSS, "%s of %.200s; continuing with the newer files",
            is_finished ? "possible gap: the last file that was sent has expired, and so may have "
                          "later files"
                        : "gap: the committed position is in none of the files",
            path);
    f->reading = (struct follow_reading){.modified_ns = f->stored.place.modified_ns};
    f->searching = (struct follow_searching){.due_ms = 0};
    rows_begin(f->rows, path);
    if (f->previous.place.head == f->stored.place.head) {
        f->previous.place.head = 0; /* A banner does not identify the previous file. */
    }
    f->skip = 0;
    f->state = FOLLOW_READING;
    return FOLLOW_AGAIN;
}

/* Continues in the file that holds the follower's place. */
static void continue_in(struct follow *f, const struct follow_listing *l, struct follow_file *file)
{
    size_t own = follow_listing_find(l, file->stat.inode);

    if (f->state != FOLLOW_SEEKING) {
        follow_file_close(&f->log, &f->reading.file);
        f->reading.file = *file;
        f->reading.has_successor = false;
        keep_reading(f);
        return;
    }
    begin_file(f, file, false);
    f->reading.begun_ns = f->stored.place.modified_ns;
    f->reading.is_original |=
            f->stored.is_finished || file->stat.modified_ns == f->stored.place.modified_ns;
    f->state = f->stored.place.offset > file->begin ? FOLLOW_PRIMING : FOLLOW_READING;
    remember_older(f, l, own, f->stored.place.modified_ns);
    if (f->previous.place.head != file->head) {
        follow_search_previous(l, own, f->previous.place.head, f->previous.size, &f->previous.file);
    }
    if (f->previous.file.handle != NULL) {
        follow_history_presume(&f->history, &f->log, &f->previous.file, f->previous.size);
    }
    follow_watch_report(f, FOLLOW_NOTICE, "resuming at line %" PRIu64 " of %s",
            f->stored.lines + f->skip + 1, file->name);
}

/* The first of several doubtful files is kept, because it may have gone out of sight since. */
static int begin_leaving(struct follow *f, uint64_t now_ms, struct follow_found *found)
{
    f->searching = (struct follow_searching){.due_ms = now_ms + RETRY_MS};
    if (f->state == FOLLOW_LEAVING && found->is_doubtful && found->is_lost &&
            f->leaving.next.is_lost) {
        follow_file_close(&f->log, &found->file);
        return FOLLOW_AGAIN;
    }
    if (f->state != FOLLOW_LEAVING || found->file.stat.inode != f->leaving.next.file.stat.inode) {
        f->leaving.found_ms = now_ms;
    }
    follow_file_close(&f->log, &f->leaving.next.file);
    f->leaving.next = *found;
    f->reading.has_successor = true;
    f->state = FOLLOW_LEAVING;
    return FOLLOW_AGAIN;
}

static struct follow_end end_of(const struct follow *f)
{
    const struct follow_reading *r = &f->reading;
    struct follow_end end = {
            .place = f->state == FOLLOW_SEEKING ? f->stored.place : place_of_offset(f),
            .previous = f->previous.place,
            .previous_size = f->previous.size,
            .start = bytes_of(r->start, r->start_size),
            .history = &f->history,
            .begun_ns = r->begun_ns,
            .was_live = r->file.is_live,
            .is_original = r->is_original,
            .accepts_gap = f->options.accepts_gap};

    if (r->file.handle != NULL) {
        f->log.files->stat(r->file.handle, &end.stat);
    }
    if (f->state == FOLLOW_SEEKING && !f->stored.is_finished &&
            end.place.head != end.previous.head && f->searching.failing_ms != 0 &&
            f->searching.due_ms > f->searching.failing_ms + SEARCH_MS) {
        end.place.modified_ns = 0; /* The file's time may have been set back. */
    }
    return end;
}

/* A search may have to decompress a whole file, so it is repeated only if a file has changed. */
static int search(struct follow *f, uint64_t now_ms, struct error *err)
{
    const struct follow_end end = end_of(f);
    struct follow_found found = {.is_lost = false};
    struct follow_listing l;
    uint64_t sizes_hash;
    int rc;

    if (now_ms < f->backlog_ms + BACKLOG_MS && follow_search_backlog(&f->backlog, &end, &found)) {
        return begin_leaving(f, now_ms, &found);
    }
    follow_listing_close(&f->backlog);
    rc = follow_listing_read(&l, &f->log, err);
    sizes_hash = l.sizes_hash;
    f->live = live_of(&l);
    if (rc == 0 && sizes_hash != f->searching.fruitless_listing) {
        rc = follow_search(&l, &end, &found, err);
    }
    if (rc == FOLLOW_FOUND_SAME) {
        continue_in(f, &l, &found.file);
    }
    if (rc == FOLLOW_FOUND_NEXT && !found.is_doubtful) {
        f->backlog = l;
        f->backlog_ms = now_ms;
    } else {
        follow_listing_close(&l);
    }
    if (rc == FOLLOW_FOUND_SAME) {
        return FOLLOW_AGAIN;
    }
    if (rc < 0) {
        return tolerate(
                f, now_ms, found.is_doubtful ? FOLLOW_COMPRESSION_MS : FOLLOW_TROUBLE_MS, rc, err);
    }
    if (f->state == FOLLOW_SEEKING) {
        follow_file_close(&f->log, &found.file);
        return handle_gap(f, now_ms, err);
    }
    if (rc == FOLLOW_FOUND_NOTHING) {
        f->searching = (struct follow_searching){.due_ms = now_ms + SEARCH_MS,
                .fruitless_listing = sizes_hash,
                .empty_inode = f->live.inode};
        return FOLLOW_IDLE;
    }
    /* Nothing can lie before a live file that was already the only candidate while it was empty. */
    if (f->state == FOLLOW_FINISHED && found.is_lost && found.file.is_live &&
            found.file.stat.inode == f->searching.empty_inode &&
            now_ms < f->searching.due_ms + SEARCH_MS) {
        found = (struct follow_found){.file = found.file};
    }
    return begin_leaving(f, now_ms, &found);
}

/* Looks at the live file. Only a listing can show whether a dated file is still the live one. */
static bool is_search_due(struct follow *f, uint64_t now_ms)
{
    const struct follow_files *files = f->log.files;
    const struct follow_stat before = f->live;

    if (files->is_dated || f->searching.failing_ms != 0) {
        return now_ms >= f->searching.due_ms;
    }
    if (files->stat_path(files->context, &f->live, NULL) != 0) {
        f->live = (struct follow_stat){.inode = 0};
    }
    if (f->state == FOLLOW_LEAVING) {
        return f->leaving.next.is_doubtful && now_ms >= f->searching.due_ms;
    }
    return (f->reading.file.handle == NULL || f->live.inode != f->reading.file.stat.inode) &&
           (now_ms >= f->searching.due_ms || before.inode != f->live.inode ||
                   before.size != f->live.size || before.modified_ns != f->live.modified_ns);
}

/* If the next file has itself been rotated, the program has long left this one. */
static bool may_leave(const struct follow *f, uint64_t now_ms)
{
    const struct follow_file *file = &f->reading.file;
    const struct follow_found *next = &f->leaving.next;

    if (next->is_doubtful) {
        return now_ms >= f->leaving.found_ms + FOLLOW_TROUBLE_MS && f->searching.failing_ms == 0;
    }
    return file->handle == NULL || file->stat.is_compressed ||
           next->file.stat.inode != f->live.inode ||
           now_ms >= f->leaving.found_ms + FOLLOW_QUIET_MS;
}

/* Handles a file that ends before its committed records do, for example after a power failure. New
 * lines must not be skipped in their place. */
static int handle_lost_records(struct follow *f, struct error *err)
{
    int rc = error_set(err, ERR_NOT_FOUND, "%.300s has lost its last %" PRIu64 " committed records",
            f->reading.file.name, f->skip);
    const struct error what = *err;

    if (!f->options.accepts_gap) {
        return error_set(err, rc, "%.400s; add --accept-gap to continue at its end", what.text);
    }
    follow_watch_report(f, FOLLOW_LOSS, "%.400s; continuing at its end", what.text);
    f->skip = 0;
    return FOLLOW_AGAIN;
}

/* Decides whether the next file continues the line that the current file leaves unfinished.
 *
 * A program such as supervisord rotates between two blocks of output, and so cuts lines in two. A
 * writer that crashes leaves an unfinished line too, but then the next file begins with a new line.
 * JSON shows which of the two has happened. For other lines, the user has to say it. */
static bool is_join_due(const struct follow *f)
{
    /* After a gap, the two parts may belong to different lines. */
    if (f->leaving.next.loss.text[0] != '\0' || f->log.rows->lines_to_skip > 0) {
        return false;
    }
    if (f->log.rows->keys.kind != RECORD_KEY_JSON) {
        return f->options.joins_lines;
    }
    return input_unread(&f->rows->input).size > 0 &&
           follow_file_continues_object(&f->log, &f->leaving.next.file, &f->rows->input);
}

/* Joins or ends the file's unfinished last line. In JSON, a fragment is reported as a bad line. */
static int leave_inside_line(struct follow *f)
{
    bool joins = is_join_due(f);

    if (follow_file_has_same_head(&f->log, &f->leaving.next.file, NULL) != 1) {
        keep_reading(f); /* The next file has been truncated since it was found. */
        return FOLLOW_AGAIN;
    }
    if (joins) {
        return move_to_next_file(f, true);
    }
    if (f->skip == 0 && f->log.rows->keys.kind != RECORD_KEY_JSON) {
        follow_watch_report(f, FOLLOW_LOSS,
                "the file before %.200s ends in the middle of a line, which may arrive in two "
                "parts%s",
                f->leaving.next.file.name,
                f->options.joins_lines ? "" : "; if rotations cut lines, add --join-lines");
    }
    input_end(&f->rows->input);
    f->state = FOLLOW_COMMITTING;
    return FOLLOW_AGAIN;
}

/* Decides what to do when the file has nothing more to read. */
static int handle_end(struct follow *f, uint64_t now_ms, bool is_committed, struct error *err)
{
    bool is_open = f->reading.file.handle != NULL;
    bool has_rest = is_open && (input_unread(&f->rows->input).size > 0 ||
                                       f->rows->input.is_skipping || f->rows->lines_to_skip > 0);

    if (is_open && f->skip > 0 && (!has_rest || f->state == FOLLOW_COMMITTING)) {
        /* The file may be a copy that is still growing. */
        if (!f->reading.file.is_live && now_ms < f->read_ms + FOLLOW_TROUBLE_MS) {
            return FOLLOW_IDLE;
        }
        return handle_lost_records(f, err);
    }
    if (f->state == FOLLOW_COMMITTING) {
        return is_committed ? move_to_next_file(f, false) : FOLLOW_IDLE;
    }
    if (f->state == FOLLOW_LEAVING && is_committed && may_leave(f, now_ms)) {
        if (has_rest) {
            return leave_inside_line(f);
        }
        f->state = FOLLOW_COMMITTING;
        return FOLLOW_AGAIN;
    }
    if (is_search_due(f, now_ms)) {
        return search(f, now_ms, err);
    }
    if (f->state == FOLLOW_READING && is_open && !has_rest && f->searching.failing_ms == 0 &&
            f->live.inode != f->reading.file.stat.inode && now_ms >= f->read_ms + FOLLOW_QUIET_MS) {
        f->state = FOLLOW_FINISHED;
        return FOLLOW_POSITION;
    }
    return FOLLOW_IDLE;
}

/* --- reading --- */

/* Returns 1 if the file still contains the bytes before `offset`, 0 if not, or an error. */
static int is_intact(struct follow *f, struct error *err)
{
    const struct follow_place place = place_of_offset(f);

    if (f->reading.file.stat.is_compressed) {
        return 1;
    }
    return f->reading.offset == f->reading.file.begin
                   ? follow_file_has_same_head(&f->log, &f->reading.file, err)
                   : follow_file_contains(&f->log, &f->reading.file, &place, err);
}

/* Leaves out everything between the first records and the stored position. */
static int jump_to_position(struct follow *f, struct error *err)
{
    int rc;

    rows_jump(f->rows, f->stored.lines);
    f->reading.offset = f->stored.place.offset;
    f->reading.start_size =
            (size_t)MIN(f->reading.start_size, f->reading.offset - f->reading.file.begin);
    rc = follow_file_read_window(
            &f->log, &f->reading.file, f->reading.offset, &f->reading.before_offset, err);
    if (rc < 0) {
        return rc;
    }
    f->reading.before_buffer = f->reading.before_offset;
    f->reading.has_passed_head = true;
    f->state = FOLLOW_READING;
    if (rc == 0 || follow_window_hash(&f->reading.before_offset) != f->stored.place.window) {
        follow_close(f); /* The file has been truncated since it was found. */
        f->state = FOLLOW_SEEKING;
    }
    return FOLLOW_AGAIN;
}

/* Closes a file that was truncated, or whose compression is incomplete, which leads to a search. */
static int drop_file(struct follow *f, uint64_t now_ms, int rc, struct error *err)
{
    if (rc < 0 && !f->reading.file.stat.is_compressed) {
        return rc;
    }
    follow_file_close(&f->log, &f->reading.file);
    keep_reading(f);
    f->searching.due_ms = f->searching.fruitless_listing = 0;
    if (rc < 0) {
        return tolerate(f, now_ms, FOLLOW_COMPRESSION_MS, rc, err);
    }
    if (f->state == FOLLOW_PRIMING) {
        follow_close(f);
        f->state = FOLLOW_SEEKING;
    }
    follow_watch_report(f, FOLLOW_WARNING,
            "%.150s was truncated, so lines that were written just before may be lost; "
            "rotate it by renaming instead",
            f->reading.file.name);
    return FOLLOW_AGAIN;
}

static void add_bytes(struct follow_reading *r, struct bytes next)
{
    if (r->offset == r->file.begin + r->start_size) {
        size_t size = MIN(next.size, sizeof(r->start) - r->start_size);

        memcpy(r->start + r->start_size, next.data, size);
        r->start_size += size;
    }
    follow_window_add(&r->before_offset, next);
    r->offset += next.size;
}

static int read_more(struct follow *f, uint64_t now_ms, bool is_committed, struct error *err)
{
    const struct follow_files *files = f->log.files;
    struct follow_reading *r = &f->reading;
    struct input *in = &f->rows->input;
    struct follow_stat stat;
    uint8_t *room;
    size_t size;
    int rc;

    if (r->file.handle == NULL || f->state == FOLLOW_COMMITTING) {
        return handle_end(f, now_ms, is_committed, err);
    }
    follow_window_add(&r->before_buffer, bytes_of(in->data, in->start));
    room = input_room(in, &size);
    files->stat(r->file.handle, &stat);
    rc = files->read(r->file.handle, r->offset, room, INPUT_READ_BYTES, &size, err);
    rc = rc == 0 ? is_intact(f, err) : rc;
    if (rc != 1) {
        return drop_file(f, now_ms, rc, err);
    }
    r->modified_ns = stat.modified_ns;
    if (size == 0) {
        return f->state == FOLLOW_PRIMING ? jump_to_position(f, err)
                                          : handle_end(f, now_ms, is_committed, err);
    }
    rows_filled(f->rows, size);
    add_bytes(r, bytes_of(room, size));
    f->read_ms = now_ms;
    f->searching.failing_ms = f->searching.fruitless_listing = 0;
    keep_reading(f);
    return FOLLOW_AGAIN;
}

/* Without a header, the first row sets the number of columns. A rotation may have cut that row, so
 * a second row with more fields corrects the number, unless bad lines stop the follower. */
static bool adopt_columns(struct follow *f, struct row *row)
{
    struct record_key_finder *keys = &f->rows->keys;

    if (f->reading.samples != 1 || f->rows->error != ROWS_BAD_KEY ||
            keys->options.kind != RECORD_KEY_CSV || record_key_has_header(&keys->options) ||
            !(f->options.skips_bad || f->options.joins_lines || f->state == FOLLOW_PRIMING ||
                    f->skip > 0)) {
        return false;
    }
    keys->columns = row->record.fields;
    return record_key_find(keys, row->record.body, row->record.fields, &row->key) ==
           RECORD_KEY_FOUND;
}

/* An earlier command has already dealt with the bad lines among its committed records. */
static int handle_bad_line(struct follow *f, int rc, const struct error *bad, struct error *err)
{
    bool is_new = f->state != FOLLOW_PRIMING && f->skip == 0;

    if (f->rows->error == ROWS_BAD_HEADER) {
        return error_set_text(err, rc, bad->text);
    }
    if (is_new && !f->options.skips_bad) {
        return error_set(
                err, rc, "%.450s; add --skip-bad to skip and report such lines", bad->text);
    }
    rows_skip_error(f->rows);
    f->reading.has_passed_head = true;
    if (is_new) {
        f->bad_lines++;
        f->latest_bad = *bad;
    }
    return FOLLOW_AGAIN;
}

static int handle_record(struct follow *f, struct error *err)
{
    const struct record_key_finder *keys = &f->rows->keys;

    f->reading.has_passed_head = true;
    f->reading.is_joining = false;
    if (f->reading.samples < SAMPLES &&
            (keys->options.kind != RECORD_KEY_CSV || keys->columns > 0 || keys->last <= 1)) {
        f->reading.samples++;
    }
    if (f->state == FOLLOW_PRIMING) {
        return f->reading.samples == SAMPLES ? jump_to_position(f, err) : FOLLOW_AGAIN;
    }
    if (f->skip > 0) {
        f->skip--;
        return FOLLOW_AGAIN;
    }
    return FOLLOW_RECORD;
}

bool follow_is_streaming(const struct follow *f)
{
    return f->state == FOLLOW_READING && f->reading.has_passed_head && f->skip == 0 &&
           !f->is_position_due && f->rows->lines_to_skip == 0;
}

/* Does all that must precede the next row. Returns FOLLOW_RECORD if that row may be read now. */
static int prepare(struct follow *f, uint64_t now_ms, struct error *err)
{
    if (f->state == FOLLOW_SEEKING) {
        follow_watch_check(f, now_ms);
        return now_ms >= f->searching.due_ms ? search(f, now_ms, err) : FOLLOW_IDLE;
    }
    if (f->state == FOLLOW_PRIMING && parsed_offset(f) >= f->stored.place.offset) {
        return jump_to_position(f, err);
    }
    if (f->state == FOLLOW_PRIMING || f->skip > 0) {
        f->rows->input.line_max = f->stored.line_max;
    } else if (f->is_position_due && !f->reading.is_joining) {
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
    struct error bad;

    if (rc != FOLLOW_RECORD) {
        return rc;
    }
    rc = rows_next(f->rows, row, &bad);
    if (rc < 0) {
        return adopt_columns(f, row) ? handle_record(f, err) : handle_bad_line(f, rc, &bad, err);
    }
    if (rc != ROWS_MORE) {
        return rc == ROWS_HEADER ? FOLLOW_HEADER : handle_record(f, err);
    }
    follow_watch_check(f, now_ms);
    return read_more(f, now_ms, is_committed, err);
}

int follow_wait_ms(const struct follow *f, uint64_t now_ms)
{
    return (int)MIN(2 + (now_ms - f->read_ms) / 4, FOLLOW_POLL_MS);
}
