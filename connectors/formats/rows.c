#include "connectors/formats/rows.h"

#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "base/text/format.h"
#include "base/text/block.h"
#include "connectors/formats/json_error.h"
#include "shuffle/wire/wire.h"

void rows_init(struct rows *r, const struct rows_options *options, size_t record_max)
{
    const struct record_key_options *keys = &options->keys;

    *r = (struct rows){.options = options};
    if (options->is_raw) {
        input_init(&r->input, 0);
    } else if (keys->kind == RECORD_KEY_CSV) {
        input_init_csv(&r->input, record_max, keys->format);
    } else {
        input_init(&r->input, record_max);
    }
    r->input.terminator = rows_terminator(options);
    record_key_init(&r->keys, keys);
}

void rows_close(struct rows *r)
{
    input_close(&r->input);
    record_key_close(&r->keys);
}

void rows_begin(struct rows *r, const char *name)
{
    r->name = name;
    r->lines_to_skip = r->options->lines_to_skip;
    r->leading_blanks = 0;
    r->input.start = r->input.end;
    input_begin(&r->input);
}

void rows_forget_columns(struct rows *r)
{
    record_key_close(&r->keys);
    record_key_init(&r->keys, &r->options->keys);
}

void rows_jump(struct rows *r, uint64_t lines)
{
    rows_begin(r, r->name);
    r->lines_to_skip = 0;
    r->input.count = lines;
}

void rows_skip_error(struct rows *r)
{
    if (r->error == ROWS_BAD_KEY) {
        return;
    }
    csv_end_next(&r->input.csv);
    r->input.is_skipping = r->options->ends_with_nul;
    r->lines_to_skip = r->options->ends_with_nul ? 0 : 1;
}

enum {
    HEADER_LINES_MAX = 30, /* lines searched for a header, to suggest --skip-lines */
    ENCODING_SAMPLE_BYTES = 4 << 20, /* Only the keys in this much input are checked for UTF-8. */
};

/* --- error messages --- */

/* Returns advice for a record in which a quote or a delimiter was probably meant literally. */
static const char *advice(const struct rows *r, struct bytes record)
{
    const uint8_t *at = record.data;
    const uint8_t *end = at + record.size;

    while (r->keys.options.format.escape == 0 && at != end &&
            (at = memchr(at, '\\', (size_t)(end - at))) != NULL && ++at != end) {
        if (*at == '"' || *at == r->keys.options.format.delimiter) {
            return "if \\ is an escape character in this file, add --escape '\\'";
        }
    }
    return "put quotes around a field that contains delimiters, and double any quote inside it";
}

static int refuse_quote(const struct rows *r, enum input_status status, struct error *err)
{
    unsigned long long line = (unsigned long long)input_quote_line(&r->input);
    char most[FORMAT_TEXT_BYTES];

    if (status == INPUT_TOO_LONG) {
        return error_set(err, ERR_INVALID,
                "the quote in line %llu of %s is not closed within the record limit of %s bytes",
                line, r->name, format_count(r->input.line_max, most));
    }
    return error_set(err, ERR_INVALID, "the quote in line %llu of %s is %s; %s", line, r->name,
            status == INPUT_TRUNCATED ? "never closed"
                                      : "closed on a later line, in the middle of a field",
            advice(r, input_unread(&r->input)));
}

/* Explains why no record could be split from the input. */
__attribute__((noinline)) static int refuse_input(
        const struct rows *r, enum input_status status, struct error *err)
{
    const struct input *in = &r->input;
    unsigned long long line = (unsigned long long)input_line(in);
    char most[FORMAT_TEXT_BYTES];

    if (in->csv.state == CSV_QUOTED || status == INPUT_MISQUOTED) {
        return refuse_quote(r, status, err);
    }
    if (status == INPUT_TRUNCATED) {
        return error_set(err, ERR_INVALID, "%s ends in the middle of record %llu", r->name, line);
    }
    if (in->kind == INPUT_RAW) {
        return error_set(err, ERR_INVALID,
                "record %llu of %s has a length above 1 GiB; each record must be a vnode (u32), a "
                "length (u32) and the bytes, little-endian",
                line, r->name);
    }
    return error_set(err, ERR_INVALID,
            "line %llu of %s is longer than the limit of %s bytes; use --skip-long to skip such "
            "lines",
            line, r->name, format_count(in->line_max, most));
}

/* Explains why the record has no usable key. */
__attribute__((noinline)) static int refuse_key(const struct rows *r, enum record_key_status status,
        const struct input_record *record, struct error *err)
{
    const struct record_key_finder *k = &r->keys;
    unsigned long long line = (unsigned long long)input_last_line(&r->input);

    if (status == RECORD_KEY_SHIFTED) {
        return error_set(err, ERR_INVALID, "line %llu of %s has %llu fields, but %s %llu; %s", line,
                r->name, (unsigned long long)record->fields,
                record_key_has_header(&k->options) ? "the header has" : "the earlier lines have",
                (unsigned long long)k->columns, advice(r, record->body));
    }
    if (status == RECORD_KEY_NOT_OBJECT) {
        (void)json_error_explain(bytes_line(record->body), err);
        return error_prefix(err, ERR_INVALID, "line %llu of %s ", line, r->name);
    }
    return error_set(err, ERR_INVALID,
            status == RECORD_KEY_NOT_SCALAR
                    ? "line %llu of %s has an array or an object in its field "
                      "\"%s\"; a key must be a string, a number, true or false"
                    : "line %llu of %s has an unpaired surrogate (\\uD800 to "
                      "\\uDFFF) in its field \"%s\"; a key must be valid Unicode",
            line, r->name, k->options.name);
}

const char *rows_field(const struct rows *r, char text[static ROWS_FIELD_BYTES])
{
    const struct record_key_options *keys = &r->keys.options;

    if (keys->numbers != NULL) {
        (void)snprintf(text, ROWS_FIELD_BYTES, "%.64s", keys->numbers);
    } else if (keys->name == NULL) {
        (void)snprintf(text, ROWS_FIELD_BYTES, "%llu", (unsigned long long)keys->field);
    } else {
        (void)snprintf(text, ROWS_FIELD_BYTES, "\"%.64s\"", keys->name);
    }
    return text;
}

int rows_check_end(const struct rows *r, uint64_t records, struct error *err)
{
    char field[ROWS_FIELD_BYTES];

    if (records == 0 || r->keyless.count < records) {
        return 0;
    }
    return error_set(err, ERR_INVALID, "no line contains the key field %s%s", rows_field(r, field),
            r->keys.options.kind == RECORD_KEY_JSON
                    ? ""
                    : "; if fields are separated by another character, set --delimiter");
}

/* --- reading --- */

/* Skips lines that are too long if the options say so, but never a CSV header. */
static enum input_status next_record(struct rows *r, struct input_record *record)
{
    enum input_status status = input_next(&r->input, record);

    while (status == INPUT_TOO_LONG && r->options->skips_long &&
            (r->input.count > 0 || !record_key_has_header(&r->keys.options))) {
        input_skip(&r->input);
        r->skipped++;
        status = input_next(&r->input, record);
    }
    return status;
}

/* --- headers --- */

/* Returns true if the line would be a valid header, because it contains the key's columns. */
static bool is_header(const struct rows *r, struct bytes line, struct csv_format format)
{
    struct record_key_options options = r->keys.options;
    struct record_key_finder keys;
    bool is_first;
    bool is_right;

    options.format = format;
    record_key_init(&keys, &options);
    is_right = record_key_take_header(&keys, line, &is_first, NULL) == 0 && keys.columns > 1;
    record_key_close(&keys);
    return is_right;
}

/* Appends the flags that would read the file to the message in `err`. */
static void suggest_flags(
        const struct rows *r, uint64_t lines_to_skip, uint8_t delimiter, struct error *err)
{
    const char given[] = {(char)delimiter, '\0'};
    bool is_other_delimiter = delimiter != r->keys.options.format.delimiter;

    if (lines_to_skip > 0 || is_other_delimiter) {
        error_append(err, "; to read this file, add");
    }
    if (lines_to_skip > 0) {
        error_append(err, " --skip-lines %llu", (unsigned long long)lines_to_skip);
    }
    if (is_other_delimiter) {
        error_append(err, " --delimiter '%s'", delimiter == '\t' ? "\\t" : given);
    }
}

/* Searches for the real header of a table that begins with other lines or uses another
 * delimiter, and suggests the flags that would read it. The search begins at the line that was
 * rejected as the header. */
static void suggest_header(const struct rows *r, const uint8_t *rejected, struct error *err)
{
    static const char delimiters[] = CSV_COMMON_DELIMITERS;
    struct bytes text = bytes_of(rejected, (size_t)(r->input.data + r->input.end - rejected));
    struct csv_format given = r->keys.options.format;

    for (uint64_t i = r->options->lines_to_skip;
            i < r->options->lines_to_skip + HEADER_LINES_MAX && text.size > 0; i++) {
        struct bytes line = bytes_cut(&text, '\n');

        for (size_t d = 0; d < sizeof(delimiters); d++) {
            struct csv_format format = given;

            format.delimiter = d == 0 ? given.delimiter : (uint8_t)delimiters[d - 1];
            if (is_header(r, line, format)) {
                suggest_flags(r, i, format.delimiter, err);
                return;
            }
        }
    }
}

/* Rejects a first line such as `sep=;`, which tells Excel the delimiter and is not a record. */
static int reject_excel_sep_line(const struct rows *r, struct bytes record, struct error *err)
{
    struct bytes line = bytes_line(record);

    if (line.size != 5 || !bytes_starts_with(line, bytes_text("sep="))) {
        return 0;
    }
    (void)error_set(err, 0, "%s begins with Excel's delimiter line \"%.5s\"", r->name,
            (const char *)line.data);
    suggest_flags(r, r->options->lines_to_skip + 1, line.data[4], err);
    return ERR_INVALID;
}

static void note_warning(struct rows *r, struct rows_warning *d)
{
    if (d->count++ == 0) {
        r->warning_kinds++;
        d->line = input_last_line(&r->input);
        (void)snprintf(d->file, sizeof(d->file), "%s", r->name);
    }
}

static bool has_quote(struct bytes text)
{
    return memchr(text.data, '"', text.size) != NULL;
}

void rows_filled(struct rows *r, size_t size)
{
    struct input *in = &r->input;
    struct bytes text = bytes_of(in->data + in->end, size);

    r->checks_quotes = r->keys.options.kind == RECORD_KEY_FIELD && r->quoted.count == 0 &&
                       ((r->checks_quotes && has_quote(input_unread(in))) || has_quote(text));
    input_filled(in, size);
    r->checks_encoding =
            r->filled_bytes < ENCODING_SAMPLE_BYTES && !bytes_is_utf8(input_unread(in));
    r->filled_bytes += size;
}

/* Raw and NUL-terminated records need not be text, so their encoding is not reported. */
void rows_note_bad_encoding(struct rows *r, struct bytes key)
{
    if (!r->options->is_raw && !r->options->ends_with_nul && !bytes_is_utf8(key)) {
        note_warning(r, &r->bad_encoding);
    }
}

/* Without a header, detects a file whose columns are in another order: its first line has the
 * same fields as that of the first file, but is not equal to it. */
static void check_column_order(struct rows *r, struct bytes record)
{
    struct csv_fields fields = csv_fields_of(record, r->keys.options.format);
    uint64_t line = hash_xxh3(bytes_line(record));
    uint64_t sum = 0;
    struct bytes field;

    while (csv_next_field(&fields, &field)) {
        sum += hash_xxh3(field);
    }
    if (r->first_line_hash == 0) {
        r->first_line_hash = line;
        r->first_fields_hash = sum;
    } else if (sum == r->first_fields_hash && line != r->first_line_hash) {
        note_warning(r, &r->reordered);
    }
}

/* True if the field begins with a quote that it does not close. Quotes inside a field, as in
 * `5" pipe`, are ordinary text. */
static bool opens_quote(const uint8_t *at, const uint8_t *end)
{
    bool is_open = false;

    while (at < end && *at == ' ') {
        at++;
    }
    if (at == end || *at != '"') {
        return false;
    }
    for (; at < end; at = block_search(at + 1, end, '"')) {
        is_open ^= !is_open || at[-1] != '\\' || at + 1 == end;
    }
    return is_open;
}

/* Notes the first line in which a quoted delimiter comes before the end of the key. A line that
 * lacks the key's field is reported for that reason instead. */
__attribute__((noinline)) static void check_quotes(struct rows *r, const struct row *row)
{
    struct bytes line = bytes_line(row->record.body);
    uint8_t delimiter = r->keys.options.format.delimiter;
    struct bytes last = row->key;

    if (r->keys.fields_count > 1) {
        (void)csv_plain_field(line, r->keys.last, delimiter, &last);
    }
    for (const uint8_t *at = line.data; r->checks_quotes && at < last.data + last.size; at++) {
        const uint8_t *end = block_search(at, line.data + line.size, delimiter);

        if (opens_quote(at, end) && has_quote(bytes_skip(line, (size_t)(end - line.data)))) {
            note_warning(r, &r->quoted);
            r->checks_quotes = false;
        }
        at = end;
    }
}

enum {
    /* A header that repeats the first file's header, and is not sent. */
    REPEATED_HEADER = ROWS_HEADER + 1,
};

/* The first record of a file may be a header. Not inline, so that the hot path stays
 * short. */
__attribute__((noinline)) static int take_first(
        struct rows *r, const struct row *row, struct error *err)
{
    bool is_first = false;

    if (r->input.kind != INPUT_CSV) {
        return ROWS_RECORD;
    }
    if (reject_excel_sep_line(r, row->record.body, err) != 0) {
        return ERR_INVALID;
    }
    if (!record_key_has_header(&r->keys.options)) {
        check_column_order(r, row->record.body);
        return ROWS_RECORD;
    }
    if (row->record.body.size > SHUFFLE_HEADER_MAX) {
        return error_set(err, ERR_INVALID,
                "the header of %.300s is larger than 64 KiB; to send the rows without it, use "
                "--skip-lines 1, omit --header, and select the key by number",
                r->name);
    }
    if (record_key_take_header(&r->keys, row->record.body, &is_first, err) != 0) {
        suggest_header(r, row->record.body.data, err);
        return error_prefix(err, ERR_INVALID, "%s ", r->name);
    }
    return is_first ? ROWS_HEADER : REPEATED_HEADER;
}

static bool skip_leading_lines(struct rows *r)
{
    while (r->lines_to_skip > 0 && input_drop_line(&r->input)) {
        r->lines_to_skip--;
    }
    return r->lines_to_skip > 0;
}

static bool is_first_record(const struct rows *r)
{
    return r->input.count == r->leading_blanks + 1;
}

/* A blank line is never a header. An export without rows often consists of just such a line. */
static bool skip_leading_blank(struct rows *r, const struct row *row)
{
    bool is_skipped = r->input.kind == INPUT_CSV && record_key_has_header(&r->keys.options) &&
                      bytes_line(row->record.body).size == 0;

    r->leading_blanks += is_skipped ? 1 : 0;
    return is_skipped;
}

/* A byte-order mark belongs to the start of a file. Readers of CSV and JSON reject or misread one
 * in any other place, where it would end up among the records of other files. */
static void drop_bom(const struct rows *r, struct bytes *record)
{
    if (record->size > 0 && record->data[0] == 0xEF && bytes_has_bom(*record) &&
            (r->keys.options.kind == RECORD_KEY_CSV || r->keys.options.kind == RECORD_KEY_JSON)) {
        *record = bytes_skip(*record, BYTES_BOM_SIZE);
    }
}

int rows_next(struct rows *r, struct row *row, struct error *err)
{
    enum input_status status;
    enum record_key_status found;

    if (r->lines_to_skip > 0 && skip_leading_lines(r)) {
        return ROWS_MORE;
    }
    do {
        status = next_record(r, &row->record);
    } while (status == INPUT_RECORD && is_first_record(r) && skip_leading_blank(r, row));
    if (status == INPUT_MORE) {
        return ROWS_MORE;
    }
    if (status != INPUT_RECORD) {
        r->error = r->input.count == r->leading_blanks && record_key_has_header(&r->keys.options)
                           ? ROWS_BAD_HEADER
                           : ROWS_BAD_RECORD;
        return refuse_input(r, status, err);
    }
    if (is_first_record(r)) {
        int rc = take_first(r, row, err);

        if (rc != ROWS_RECORD) {
            r->error = ROWS_BAD_HEADER;
            return rc == REPEATED_HEADER ? rows_next(r, row, err) : rc;
        }
    }
    drop_bom(r, &row->record.body);
    if (record_key_is_whole(&r->keys.options)) {
        rows_check_key(r, row->record.body);
        return ROWS_RECORD;
    }
    found = record_key_find(&r->keys, row->record.body, row->record.fields, &row->key);
    if (found > RECORD_KEY_MISSING) {
        r->error = ROWS_BAD_KEY;
        return refuse_key(r, found, &row->record, err);
    }
    rows_check_key(r, row->key);
    if (found == RECORD_KEY_MISSING) {
        note_warning(r, &r->keyless);
    } else if (r->checks_quotes) {
        check_quotes(r, row);
    }
    if (found == RECORD_KEY_UNEVEN ||
            (r->input.kind == INPUT_CSV && row->record.has_irregular_quotes)) {
        note_warning(r, &r->irregular);
    }
    return ROWS_RECORD;
}
