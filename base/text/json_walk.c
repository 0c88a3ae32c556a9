#include "base/text/json_walk.h"

#include <string.h>

/* Errors are sticky: once `failed` is set, every function below stops consuming text. */

/* Records an error in the token that begins at `from`. Any error at the end of the text means
 * that the text is truncated. */
static void fail_from(struct json_walk *s, struct bytes from, enum json_walk_fault fault)
{
    if (!s->failed) {
        s->fault = s->rest.size == 0 ? JSON_WALK_TRUNCATED : fault;
        s->fault_distance = s->rest.size == 0 ? 0 : from.size;
    }
    s->failed = true;
    s->rest = bytes_of(NULL, 0);
}

static void fail(struct json_walk *s, enum json_walk_fault fault)
{
    fail_from(s, s->rest, fault);
}

static int peek(const struct json_walk *s)
{
    return s->rest.size > 0 ? s->rest.data[0] : -1;
}

static bool take(struct json_walk *s, int c)
{
    if (peek(s) != c) {
        return false;
    }
    s->rest = bytes_skip(s->rest, 1);
    return true;
}

static void expect(struct json_walk *s, int c, enum json_walk_fault fault)
{
    if (!take(s, c)) {
        fail(s, fault);
    }
}

static void skip_space(struct json_walk *s)
{
    int c;

    while ((c = peek(s)) == ' ' || c == '\t' || c == '\n' || c == '\r') {
        s->rest = bytes_skip(s->rest, 1);
    }
}

static bool is_digit(int c)
{
    return c >= '0' && c <= '9';
}

static void skip_digits(struct json_walk *s, struct bytes number)
{
    if (!is_digit(peek(s))) {
        fail_from(s, number, JSON_WALK_BAD_VALUE);
    }
    while (is_digit(peek(s))) {
        s->rest = bytes_skip(s->rest, 1);
    }
}

static void skip_number(struct json_walk *s)
{
    struct bytes number = s->rest;

    (void)take(s, '-');
    if (!take(s, '0')) {
        skip_digits(s, number);
    } else if (is_digit(peek(s))) {
        fail_from(s, number, JSON_WALK_LEADING_ZERO);
    }
    if (take(s, '.')) {
        skip_digits(s, number);
    }
    if (take(s, 'e') || take(s, 'E')) {
        (void)(take(s, '+') || take(s, '-'));
        skip_digits(s, number);
    }
}

static uint32_t take_hex4(struct json_walk *s)
{
    uint32_t code = 0;

    for (int i = 0; i < 4; i++) {
        int c = peek(s);
        int letter = c | 0x20; /* in lower case */

        if (!is_digit(c) && (letter < 'a' || letter > 'f')) {
            fail(s, JSON_WALK_BAD_ESCAPE);
            return 0;
        }
        code = code << 4 | (uint32_t)(is_digit(c) ? c - '0' : letter - 'a' + 10);
        s->rest = bytes_skip(s->rest, 1);
    }
    return code;
}

/* Consumes the character after a backslash and returns its value. For a \uXXXX escape it returns
 * `u`, and leaves the digits to the caller. */
static int take_escape(struct json_walk *s)
{
    static const char names[] = "\"\\/bfnrtu";
    static const char values[] = "\"\\/\b\f\n\r\tu";

    for (size_t i = 0; names[i] != '\0'; i++) {
        if (take(s, names[i])) {
            return values[i];
        }
    }
    fail(s, JSON_WALK_BAD_ESCAPE);
    return -1;
}

/* Skips the bytes of a string that have no special meaning. */
static void skip_plain(struct json_walk *s)
{
    const uint8_t *at = s->rest.data;
    size_t left = s->rest.size;

    while (left > 0 && *at >= ' ' && *at != '"' && *at != '\\') {
        at++;
        left--;
    }
    s->rest = bytes_of(at, left);
}

static void skip_string(struct json_walk *s)
{
    expect(s, '"', JSON_WALK_BAD_NAME);
    while (skip_plain(s), !s->failed && !take(s, '"')) {
        expect(s, '\\', JSON_WALK_CONTROL);
        if (!s->failed && take_escape(s) == 'u') {
            (void)take_hex4(s);
        }
    }
}

/* Returns the text from `from` up to the current position. */
static struct bytes consumed_since(const struct json_walk *s, struct bytes from)
{
    return bytes_of(from.data, from.size - s->rest.size);
}

/* Consumes a field's name and the colon after it, and returns the name. */
static struct bytes take_name(struct json_walk *s)
{
    struct bytes from = s->rest;
    struct bytes name;

    skip_string(s);
    name = consumed_since(s, from);
    skip_space(s);
    expect(s, ':', JSON_WALK_NO_COLON);
    skip_space(s);
    return name;
}

/* Moves to the next item. Returns false at the closing bracket or brace, which is not consumed. */
static bool skip_comma(struct json_walk *s, int end)
{
    skip_space(s);
    if (peek(s) == end) {
        return false;
    }
    expect(s, ',', JSON_WALK_NO_COMMA);
    skip_space(s);
    return !s->failed;
}

static void skip_value(struct json_walk *s, int depth);

static void skip_group(struct json_walk *s, int depth)
{
    int begin = peek(s);
    int end = begin == '{' ? '}' : ']';

    if (depth == JSON_WALK_DEPTH_MAX) {
        fail(s, JSON_WALK_TOO_DEEP);
        return;
    }
    (void)take(s, begin);
    skip_space(s);
    if (peek(s) != end) {
        do {
            if (begin == '{') {
                (void)take_name(s);
            }
            skip_value(s, depth + 1);
        } while (skip_comma(s, end));
    }
    expect(s, end, JSON_WALK_NO_COMMA);
}

static void skip_word(struct json_walk *s, const char *word)
{
    struct bytes from = s->rest;

    for (; *word != '\0'; word++) {
        if (!take(s, *word)) {
            fail_from(s, from, JSON_WALK_BAD_VALUE);
        }
    }
}

static void skip_value(struct json_walk *s, int depth)
{
    switch (peek(s)) {
    case '{':
    case '[':
        skip_group(s, depth);
        break;
    case '"':
        skip_string(s);
        break;
    case 't':
        skip_word(s, "true");
        break;
    case 'f':
        skip_word(s, "false");
        break;
    case 'n':
        skip_word(s, "null");
        break;
    default:
        skip_number(s);
        break;
    }
}

bool json_walk_document(struct bytes text, struct bytes *value)
{
    struct json_walk s = {.rest = text};
    struct bytes from;

    skip_space(&s);
    from = s.rest;
    skip_value(&s, 0);
    *value = consumed_since(&s, from);
    skip_space(&s);
    return !s.failed && s.rest.size == 0 && bytes_is_utf8(text);
}

bool json_walk_enter(struct bytes value, char begin, struct json_walk *walk)
{
    bool is_right;

    *walk = (struct json_walk){.rest = value};
    is_right = take(walk, begin);
    skip_space(walk);
    return is_right;
}

bool json_walk_next(struct json_walk *s, struct bytes *name, struct bytes *value)
{
    int end = name != NULL ? '}' : ']';
    struct bytes from;

    if (peek(s) == end) {
        return false;
    }
    if (name != NULL) {
        *name = take_name(s);
    }
    from = s->rest;
    skip_value(s, 0);
    *value = consumed_since(s, from);
    if (skip_comma(s, end) && peek(s) == end) {
        fail(s, name != NULL ? JSON_WALK_BAD_NAME : JSON_WALK_BAD_VALUE);
    }
    return !s->failed;
}

bool json_walk_is_complete(const struct json_walk *walk)
{
    struct json_walk s = *walk;
    bool is_end = take(&s, '}') || take(&s, ']');

    skip_space(&s);
    return is_end && s.rest.size == 0;
}

struct json_walk_error json_walk_check_object(struct bytes text)
{
    struct json_walk s = {.rest = text};
    struct bytes name;
    struct bytes value;

    skip_space(&s);
    expect(&s, '{', JSON_WALK_NOT_OBJECT);
    skip_space(&s);
    while (json_walk_next(&s, &name, &value)) {
    }
    expect(&s, '}', JSON_WALK_NO_COMMA);
    skip_space(&s);
    if (s.rest.size > 0) {
        fail(&s, JSON_WALK_TRAILING);
    }
    return (struct json_walk_error){s.fault, text.size - s.fault_distance};
}

bool json_walk_bool(struct bytes value, bool *is_true)
{
    *is_true = bytes_equal_text(value, "true");
    return *is_true || bytes_equal_text(value, "false");
}

bool json_walk_i64(struct bytes value, int64_t *number)
{
    bool is_negative = value.size > 0 && value.data[0] == '-';
    uint64_t size;

    if (!bytes_to_u64(bytes_skip(value, is_negative ? 1 : 0), &size) ||
            (is_negative && size == 0) || size > (uint64_t)INT64_MAX + (is_negative ? 1 : 0)) {
        return false;
    }
    /* -INT64_MIN does not fit, so negate size - 1 and subtract 1. */
    *number = is_negative ? -(int64_t)(size - 1) - 1 : (int64_t)size;
    return true;
}

static void put_utf8(struct writer *w, uint32_t code)
{
    static const uint8_t marks[] = {0, 0xC0, 0xE0, 0xF0};
    int more = code < 0x80 ? 0 : code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;

    writer_u8(w, (uint8_t)(marks[more] | code >> 6 * more));
    while (more-- > 0) {
        writer_u8(w, (uint8_t)(0x80 | (code >> 6 * more & 0x3F)));
    }
}

/* Decodes the digits after \u, and the second half of a surrogate pair. */
static void decode_unicode_escape(struct json_walk *s, struct writer *w)
{
    uint32_t code = take_hex4(s);

    if (code >= 0xD800 && code <= 0xDBFF) {
        uint32_t low;

        expect(s, '\\', JSON_WALK_BAD_ESCAPE);
        expect(s, 'u', JSON_WALK_BAD_ESCAPE);
        low = take_hex4(s);
        code = low >= 0xDC00 && low <= 0xDFFF ? 0x10000 + ((code - 0xD800) << 10) + (low - 0xDC00)
                                              : 0xDC00; /* invalid */
    }
    if (code >= 0xDC00 && code <= 0xDFFF) {
        fail(s, JSON_WALK_BAD_ESCAPE);
        return;
    }
    put_utf8(w, code);
}

bool json_walk_text(struct bytes value, struct writer *w)
{
    struct json_walk s = {.rest = value};

    expect(&s, '"', JSON_WALK_BAD_VALUE);
    while (!s.failed && !w->failed && !take(&s, '"')) {
        int c = peek(&s);

        if (c < 0) {
            return false;
        }
        s.rest = bytes_skip(s.rest, 1);
        if (c == '\\' && (c = take_escape(&s)) == 'u') {
            decode_unicode_escape(&s, w);
        } else if (c >= 0) {
            writer_u8(w, (uint8_t)c);
        }
    }
    return !s.failed && !w->failed;
}

struct bytes json_walk_field(struct bytes object, const char *name)
{
    struct bytes last = bytes_of(NULL, 0);
    struct json_walk walk;
    struct bytes found;
    struct bytes value;

    if (json_walk_enter(object, '{', &walk)) {
        while (json_walk_next(&walk, &found, &value)) {
            if (found.size == strlen(name) + 2 &&
                    memcmp(found.data + 1, name, found.size - 2) == 0) {
                last = value;
            }
        }
    }
    return last;
}

bool json_walk_digits(struct bytes object, const char *name, uint64_t *number)
{
    struct bytes value = json_walk_field(object, name);

    return value.size > 2 && value.data[0] == '"' &&
           bytes_to_u64(bytes_of(value.data + 1, value.size - 2), number);
}
