#include "connectors/listen/body.h"

#include "base/macros.h"
#include "base/text/json_walk.h"
#include "shuffle/wire/separators.h"
#include "connectors/formats/json_error.h"
#include "connectors/formats/magic.h"
#include "connectors/formats/text.h"
#include "shuffle/wire/wire.h"

#define LINES_HINT "to send one record on each line, use the content type application/x-ndjson"

void body_reader_init(
        struct body_reader *r, const struct rows_options *options, const struct body *body)
{
    assert(!record_key_has_header(&options->keys));
    *r = (struct body_reader){.options = options, .body = body};
    record_key_init(&r->keys, &options->keys);
}

void body_reader_close(struct body_reader *r)
{
    record_key_close(&r->keys);
}

static bool contains(struct bytes text, uint8_t byte)
{
    return memchr(text.data, byte, text.size) != NULL;
}

/* Consumes the next line, or the whole body, and returns it without its final separator. */
static struct bytes split(struct body_reader *r)
{
    struct bytes text = bytes_of(r->body->data + r->at, r->body->size - r->at);
    uint8_t end = r->body->has_lines ? '\n' : rows_terminator(r->options);
    const uint8_t *found = r->body->has_lines ? memchr(text.data, end, text.size) : NULL;

    if (found != NULL) {
        text.size = (size_t)(found - text.data) + 1;
    }
    r->at += text.size;
    r->line++;
    if (text.data[text.size - 1] == end) {
        text.size--;
    }
    return text;
}

/* The messages of the following functions continue "the body" or "line 7". */

/* Validates a JSON object, and puts it on one line. In valid JSON, every line break is white space. */
static int flatten_json(struct body_reader *r, struct bytes record, struct error *err)
{
    enum json_walk_fault fault = json_walk_check_object(record).fault;
    uint8_t *text = r->body->data + (record.data - r->body->data);

    if (fault == JSON_WALK_TRAILING && contains(record, '\n')) {
        return error_set(err, ERR_INVALID, "continues after its JSON object; " LINES_HINT);
    }
    if (fault != JSON_WALK_VALID) {
        return json_error_explain(record, err);
    }
    if (!bytes_is_utf8(record)) {
        return error_set(err, ERR_INVALID, "is not valid UTF-8, which JSON requires");
    }
    for (size_t i = 0; i < record.size; i++) {
        if (text[i] == '\n' || text[i] == '\r') {
            text[i] = ' ';
        }
    }
    return 0;
}

static int count_csv_fields(
        const struct body_reader *r, struct bytes record, uint64_t *fields, struct error *err)
{
    struct csv_end end = {.format = r->options->keys.format};
    size_t size;

    (void)csv_end_find(&end, record, &size);
    if (end.state == CSV_QUOTED || end.is_escaped) {
        return error_set(
                err, ERR_INVALID, "ends inside a quoted field, or with an escape character");
    }
    *fields = end.delimiters + 1;
    return 0;
}

static int find_key(
        struct body_reader *r, struct body_record *record, uint64_t fields, struct error *err)
{
    switch (record_key_find(&r->keys, record->data, fields, &record->key)) {
    case RECORD_KEY_FOUND:
    case RECORD_KEY_UNEVEN:
        break;
    case RECORD_KEY_MISSING:
        if (r->options->keys.name != NULL) {
            return error_set(err, ERR_INVALID, "lacks the key field \"%s\"", r->options->keys.name);
        }
        return error_set(err, ERR_INVALID, "lacks the key field, or uses another delimiter");
    case RECORD_KEY_NOT_OBJECT:
        return json_error_explain(record->data, err);
    case RECORD_KEY_NOT_SCALAR:
    case RECORD_KEY_SURROGATE:
        return error_set(err, ERR_INVALID,
                "has an invalid key in its field \"%s\"; a key must be a string of valid Unicode, "
                "a number, true or false",
                r->options->keys.name);
    case RECORD_KEY_SHIFTED:
        return error_set(err, ERR_INVALID,
                "has more fields than the first line; put quotes around a field that contains "
                "delimiters");
    }
    return 0;
}

static int parse(struct body_reader *r, struct body_record *record, struct error *err)
{
    enum record_key_kind kind = r->options->keys.kind;
    uint64_t fields = 0;

    if (kind == RECORD_KEY_JSON && flatten_json(r, record->data, err) != 0) {
        return ERR_INVALID;
    }
    if (contains(record->data, rows_terminator(r->options))) {
        return error_set(err, ERR_INVALID, "contains %s",
                r->options->ends_with_nul ? "a NUL, which separates records"
                                          : "a line feed, which separates records; " LINES_HINT);
    }
    if (kind == RECORD_KEY_CSV && count_csv_fields(r, record->data, &fields, err) != 0) {
        return ERR_INVALID;
    }
    record->key = r->body->key;
    if (r->body->has_key) {
        return 0;
    }
    record->key = bytes_line(record->data);
    return record_key_is_whole(&r->options->keys) ? 0 : find_key(r, record, fields, err);
}

int body_next(struct body_reader *r, struct body_record *record, struct error *err)
{
    enum record_key_kind kind = r->options->keys.kind;

    /* Blank lines between JSON objects are not records. */
    do {
        if (r->at == r->body->size) {
            return 0;
        }
        record->data = split(r);
    } while (kind == RECORD_KEY_JSON && bytes_line(record->data).size == 0);
    if (kind == RECORD_KEY_JSON) {
        record->data = bytes_line(record->data);
    } else if (kind == RECORD_KEY_CSV && bytes_has_bom(record->data)) {
        record->data = bytes_skip(record->data, BYTES_BOM_SIZE);
    }
    if (parse(r, record, err) == 0) {
        return 1;
    }
    if (r->body->has_lines) {
        return error_prefix(err, ERR_INVALID, "line %llu ", (unsigned long long)r->line);
    }
    return error_prefix(err, ERR_INVALID, "the body ");
}

static int check_records(const struct rows_options *options, struct body *body, struct error *err)
{
    /* A record with the listener's own separator is invalid, so only the other one can split it. */
    bool may_split = body->size > 0 && contains(bytes_of(body->data, body->size),
                                               options->ends_with_nul ? '\n' : '\0');
    struct body_reader r;
    struct body_record record;
    bool is_empty = true;
    int rc;

    body_reader_init(&r, options, body);
    while ((rc = body_next(&r, &record, err)) == 1) {
        is_empty = false;
        body->longest_bytes = MAX(body->longest_bytes, record.data.size);
        if (may_split) {
            body->splitting |= separators_splitting(record.data, SHUFFLE_GRANT_SEPARATORS);
        }
    }
    body_reader_close(&r);
    return rc == 0 && is_empty ? error_set(err, ERR_INVALID, "the body contains no record") : rc;
}

/* Rejects the formats for which a file is rejected. A single record is not treated as a whole file,
 * because its carriage returns are not line ends. */
static int check_format(
        const struct rows_options *options, const struct body *body, struct error *err)
{
    const char *format =
            magic_find(bytes_of(body->data, body->size), body->has_lines, &options->keys);

    return format == NULL ? 0 : error_set(err, ERR_INVALID, "the body %s", format);
}

/* Replaces the message in `err` if the body is in UTF-16 or UTF-32. */
static void explain_wide_text(const struct body *body, struct error *err)
{
    struct wide_text wide = {0};

    wide_text_examine(&wide, bytes_of(body->data, body->size));
    if (wide_text_problem(&wide) != NULL) {
        (void)error_set(err, ERR_INVALID, "the body %s", wide_text_problem(&wide));
    }
}

static bool must_be_text(const struct rows_options *options, const struct body *body)
{
    return !options->ends_with_nul && (body->has_lines || options->keys.kind != RECORD_KEY_LINE);
}

int body_check(const struct rows_options *options, struct body *body, struct error *err)
{
    if (must_be_text(options, body) && check_format(options, body, err) != 0) {
        return ERR_INVALID;
    }
    if (check_records(options, body, err) != 0) {
        /* If the body has a foreign format, that is the better explanation. */
        if (check_format(options, body, err) == 0) {
            explain_wide_text(body, err);
        }
        return ERR_INVALID;
    }
    return 0;
}

int body_check_text(const struct rows_options *options, const struct body *body, struct error *err)
{
    struct text text = {.verdict = TEXT_UNDECIDED};

    if (!body->has_lines || !must_be_text(options, body) ||
            text_examine(&text, bytes_of(body->data, body->size), true) == TEXT_IS_TEXT) {
        return 0;
    }
    if (text.verdict == TEXT_IS_WIDE) {
        return error_set(err, ERR_INVALID, "the body %s", wide_text_problem(&text.wide));
    }
    return error_set(err, ERR_INVALID,
            "the body is not text, but binary or damaged data; a listener accepts such lines only "
            "with --binary");
}
