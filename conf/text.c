#include "conf/text.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/edit_distance.h"
#include "base/macros.h"

enum {
    SHOWN_BYTES = 200, /* How much of a rejected text an error message shows. */
};

static int shown_size(struct bytes text)
{
    return (int)MIN(text.size, SHOWN_BYTES);
}

int conf_text_reject(struct bytes text, struct error *err, const char *format, ...)
{
    struct error sentence;
    va_list args;

    va_start(args, format);
    (void)vsnprintf(sentence.text, sizeof(sentence.text), format, args);
    va_end(args);
    return error_set(err, ERR_INVALID, "\"%.*s\" %s", shown_size(text), (const char *)text.data,
            sentence.text);
}

/* --- space, comments and quotes --- */

static const char *const spaces[] = {" ", "\t", "\r", "\n", "\xc2\xa0", /* U+00A0 no-break space */
        "\xe2\x80\x89", /* U+2009 thin space */
        "\xe2\x80\x8b", /* U+200B zero-width space */
        "\xe2\x80\xaf", /* U+202F narrow no-break space */
        "\xe3\x80\x80", /* U+3000 ideographic space */
        "\xef\xbb\xbf"}; /* U+FEFF byte-order mark */

static const struct quotes {
    const char *open;
    const char *close;
} quotes[] = {{"\"", "\""}, {"'", "'"}, {"\xe2\x80\x9c", "\xe2\x80\x9d"}, /* “ ” */
        {"\xe2\x80\x9e", "\xe2\x80\x9c"}, /* „ “ */
        {"\xe2\x80\x98", "\xe2\x80\x99"}, /* ‘ ’ */
        {"\xc2\xab", "\xc2\xbb"}}; /* « » */

/* Returns the size of the whitespace character at the start or end of `text`, or 0 if there is
 * none. */
static size_t space_size(struct bytes text, bool at_end)
{
    for (size_t i = 0; i < COUNT_OF(spaces); i++) {
        struct bytes space = bytes_text(spaces[i]);

        if (text.size >= space.size &&
                bytes_starts_with(bytes_skip(text, at_end ? text.size - space.size : 0), space)) {
            return space.size;
        }
    }
    return 0;
}

struct bytes conf_text_skip(struct bytes text)
{
    size_t size;

    while ((size = space_size(text, false)) > 0) {
        text = bytes_skip(text, size);
    }
    return text;
}

struct bytes conf_text_trim(struct bytes text)
{
    size_t size;

    text = conf_text_skip(text);
    while ((size = space_size(text, true)) > 0) {
        text.size -= size;
    }
    return text;
}

size_t conf_text_before_comment(struct bytes text)
{
    struct bytes rest = conf_text_skip(text);
    bool is_after_space = true;

    while (rest.size > 0) {
        struct bytes next = conf_text_skip(bytes_skip(rest, 1));

        if (is_after_space && (rest.data[0] == ';' || rest.data[0] == '#')) {
            return text.size - rest.size;
        }
        is_after_space = next.size < rest.size - 1;
        rest = next;
    }
    return text.size;
}

/* Returns the length of the first line, which ends at `\n` or `\r`. */
static size_t line_size(struct bytes text)
{
    size_t size = 0;

    while (size < text.size && text.data[size] != '\n' && text.data[size] != '\r') {
        size++;
    }
    return size;
}

bool conf_text_next_line(struct conf_lines *lines)
{
    while (lines->rest.size > 0) {
        size_t size = line_size(lines->rest);
        struct bytes end = bytes_skip(lines->rest, size);
        size_t end_size = bytes_starts_with(end, bytes_text("\r\n")) ? 2 : MIN(end.size, 1);

        lines->line = conf_text_trim(bytes_of(lines->rest.data, size));
        lines->rest = bytes_skip(end, end_size);
        lines->number++;
        if (conf_text_before_comment(lines->line) > 0) {
            return true;
        }
    }
    return false;
}

struct bytes conf_text_uncomment(struct bytes text)
{
    size_t size;

    text = conf_text_trim(text);
    size = conf_text_before_comment(text);
    if (size + line_size(bytes_skip(text, size)) < text.size) {
        return text;
    }
    return conf_text_trim(bytes_of(text.data, size));
}

static const struct quotes *find_quotes(struct bytes text)
{
    for (size_t i = 0; i < COUNT_OF(quotes); i++) {
        if (bytes_starts_with(text, bytes_text(quotes[i].open))) {
            return &quotes[i];
        }
    }
    return NULL;
}

/* Strips a pair of quotes. Returns false if the closing quote is missing, or is followed by
 * anything but a comment. */
static bool remove_quotes(struct bytes *text, const struct quotes *pair)
{
    struct bytes close = bytes_text(pair->close);
    struct bytes inner = bytes_skip(*text, strlen(pair->open));
    struct bytes rest = inner;

    while (rest.size > 0 && !bytes_starts_with(rest, close)) {
        rest = bytes_skip(rest, 1);
    }
    if (rest.size == 0) {
        return false;
    }
    *text = conf_text_trim(bytes_of(inner.data, inner.size - rest.size));
    return conf_text_uncomment(bytes_skip(rest, close.size)).size == 0;
}

int conf_text_unquote(struct bytes *text, struct error *err)
{
    struct bytes plain = conf_text_trim(*text);
    const struct quotes *pair;

    while ((pair = find_quotes(plain)) != NULL) {
        if (!remove_quotes(&plain, pair)) {
            return error_set(err, ERR_INVALID,
                    "the quotes in %.*s do not enclose the whole value; remove them",
                    shown_size(*text), (const char *)text->data);
        }
    }
    *text = plain;
    return 0;
}

bool conf_text_item(struct bytes *text, struct bytes *item)
{
    struct bytes rest = conf_text_skip(*text);

    while (rest.size > 0 && (rest.data[0] == ',' || conf_text_before_comment(rest) == 0)) {
        rest = conf_text_skip(bytes_skip(rest, rest.data[0] == ',' ? 1 : line_size(rest)));
    }
    *item = bytes_of(rest.data, 0);
    while (rest.size > 0 && rest.data[0] != ',' && space_size(rest, false) == 0) {
        rest = bytes_skip(rest, 1);
        item->size++;
    }
    *text = rest;
    return item->size > 0;
}

/* --- numbers --- */

struct unit {
    const char *name;
    uint64_t factor;
    const char *spellings;
};

/* In descending order: formatting uses the first unit that divides the number, and a
 * duration must have its units in this order. */
static const struct unit durations[] = {
        {"w", 604800000, "w week weeks"},
        {"d", 86400000, "d day days"},
        {"h", 3600000, "h hr hrs hour hours"},
        {"m", 60000, "m min mins minute minutes"},
        {"s", 1000, "s sec secs second seconds"},
        {"ms", 1, "ms msec msecs millisecond milliseconds"},
};

static const struct unit sizes[] = {
        {"TiB", UINT64_C(1) << 40, "tib ti t"},
        {"GiB", UINT64_C(1) << 30, "gib gi g"},
        {"MiB", UINT64_C(1) << 20, "mib mi m"},
        {"KiB", UINT64_C(1) << 10, "kib ki k"},
        {"", 1, "b byte bytes"},
};

/* The ambiguous units, with their decimal factors. */
static const struct unit decimal_sizes[] = {
        {"TB", UINT64_C(1000000000000), "tb terabyte terabytes"},
        {"GB", 1000000000, "gb gigabyte gigabytes"},
        {"MB", 1000000, "mb megabyte megabytes"},
        {"KB", 1000, "kb kilobyte kilobytes"},
};

enum {
    DURATIONS = COUNT_OF(durations),
    HOURS = 2, /* The index of the largest unit used for formatting. */
    SIZES = COUNT_OF(sizes),
    DECIMAL_SIZES = COUNT_OF(decimal_sizes),
    DECIMALS_MAX = 18,
};

bool conf_text_is_one_of(struct bytes text, const char *words)
{
    while (*words != '\0') {
        size_t size = strcspn(words, " ");

        if (edit_is_same(text, bytes_of(words, size))) {
            return true;
        }
        words += size;
        words += strspn(words, " ");
    }
    return false;
}

static size_t count_digits(struct bytes text)
{
    size_t digits = 0;

    while (digits < text.size && text.data[digits] >= '0' && text.data[digits] <= '9') {
        digits++;
    }
    return digits;
}

/* A number that has been parsed but not yet multiplied by its unit. */
struct number {
    uint64_t whole;
    double fraction;
};

static bool take_number(struct bytes *text, struct number *number)
{
    size_t digits = count_digits(*text);
    bool has_fraction = digits < text->size && text->data[digits] == '.';
    double scale = 1;

    *number = (struct number){0};
    if ((digits > 0 || !has_fraction) &&
            !bytes_to_u64(bytes_of(text->data, digits), &number->whole)) {
        return false;
    }
    *text = bytes_skip(*text, digits);
    if (!has_fraction) {
        return true;
    }
    *text = bytes_skip(*text, 1);
    digits = count_digits(*text);
    for (size_t i = 0; i < digits && digits <= DECIMALS_MAX; i++) {
        number->fraction = number->fraction * 10 + (text->data[i] - '0');
        scale *= 10;
    }
    number->fraction /= scale;
    *text = bytes_skip(*text, digits);
    return digits > 0 && digits <= DECIMALS_MAX;
}

/* Consumes and returns the next word, which ends at whitespace or at the start of a number. */
static struct bytes take_word(struct bytes *text)
{
    struct bytes rest = conf_text_skip(*text);
    struct bytes word = bytes_of(rest.data, 0);

    while (rest.size > 0 && count_digits(rest) == 0 && rest.data[0] != '.' &&
            space_size(rest, false) == 0) {
        rest = bytes_skip(rest, 1);
        word.size++;
    }
    *text = conf_text_skip(rest);
    return word;
}

static const struct unit *find_unit(struct bytes word, const struct unit *units, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (bytes_equal_text(word, units[i].name) ||
                conf_text_is_one_of(word, units[i].spellings)) {
            return &units[i];
        }
    }
    return NULL;
}

/* Scales a number by its unit. Returns false on overflow, or if a nonzero number would be rounded
 * to 0. */
static bool multiply(struct number number, uint64_t factor, uint64_t *value)
{
    uint64_t part = (uint64_t)(number.fraction * (double)factor + 0.5);

    if (number.whole > (UINT64_MAX - part) / factor) {
        return false;
    }
    *value = number.whole * factor + part;
    return *value > 0 || number.fraction == 0;
}

static const char *format(uint64_t value, const struct unit *units, size_t count, char *text)
{
    const struct unit *unit = units;

    while (unit < units + count - 1 && (value == 0 || value % unit->factor != 0)) {
        unit++;
    }
    (void)snprintf(text, CONF_TEXT_BYTES, "%llu%s", (unsigned long long)(value / unit->factor),
            unit->name);
    return text;
}

bool conf_text_to_duration(struct bytes text, uint64_t *ms)
{
    const struct unit *last = NULL;

    *ms = 0;
    if (bytes_equal_text(text, "0")) {
        return true;
    }
    do {
        const struct unit *unit;
        struct number number;
        uint64_t part;

        if (!take_number(&text, &number)) {
            return false;
        }
        unit = find_unit(take_word(&text), durations, DURATIONS);
        if (unit == NULL || (last != NULL && unit <= last) ||
                !multiply(number, unit->factor, &part) || part > UINT64_MAX - *ms) {
            return false;
        }
        *ms += part;
        last = unit;
    } while (text.size > 0);
    return true;
}

/* Parses a text that consists of exactly one number and one of the given units. */
static bool read_size(struct bytes text, const struct unit *units, size_t count,
        struct number *number, const struct unit **unit)
{
    if (!take_number(&text, number)) {
        return false;
    }
    *unit = find_unit(take_word(&text), units, count);
    return *unit != NULL && text.size == 0;
}

bool conf_text_to_size(struct bytes text, uint64_t *size_bytes)
{
    const struct unit *unit;
    struct number number;

    return read_size(text, sizes, SIZES, &number, &unit) &&
           multiply(number, unit->factor, size_bytes);
}

bool conf_text_to_both_sizes(struct bytes text, uint64_t *binary_bytes, uint64_t *decimal_bytes)
{
    const struct unit *unit;
    struct number number;

    return read_size(text, decimal_sizes, DECIMAL_SIZES, &number, &unit) &&
           multiply(number, unit->factor, decimal_bytes) &&
           multiply(number, sizes[unit - decimal_sizes].factor, binary_bytes);
}

/* strtod also accepts signs, exponents, "inf" and hexadecimal, so check first. */
bool conf_text_to_ratio(struct bytes text, double *ratio)
{
    char copy[CONF_TEXT_BYTES];
    size_t whole = count_digits(text);
    struct bytes rest = bytes_skip(text, whole);

    if (whole == 0 || text.size >= sizeof(copy)) {
        return false;
    }
    if (rest.size > 0 && (rest.data[0] != '.' || rest.size == 1 ||
                                 count_digits(bytes_skip(rest, 1)) != rest.size - 1)) {
        return false;
    }
    memcpy(copy, text.data, text.size);
    copy[text.size] = '\0';
    *ratio = strtod(copy, NULL);
    return true;
}

const char *conf_text_duration(uint64_t ms, char text[static CONF_TEXT_BYTES])
{
    return format(ms, durations + HOURS, DURATIONS - HOURS, text);
}

const char *conf_text_size(uint64_t size_bytes, char text[static CONF_TEXT_BYTES])
{
    return format(size_bytes, sizes, SIZES, text);
}

/* Uses the fewest decimals that parse back to the same number. */
const char *conf_text_ratio(double ratio, char text[static CONF_TEXT_BYTES])
{
    for (int decimals = 1; decimals <= 17; decimals++) {
        (void)snprintf(text, CONF_TEXT_BYTES, "%.*f", decimals, ratio);
        if (strtod(text, NULL) == ratio) {
            break;
        }
    }
    return text;
}

/* Tries the smallest unit first. */
bool conf_text_add_unit(
        struct bytes text, uint64_t min_ms, uint64_t max_ms, char written[static CONF_TEXT_BYTES])
{
    uint64_t number;

    if (!bytes_to_u64(text, &number)) {
        return false;
    }
    for (size_t i = DURATIONS; i > 0; i--) {
        const struct unit *unit = &durations[i - 1];

        if (number <= max_ms / unit->factor && number * unit->factor >= min_ms) {
            (void)snprintf(
                    written, CONF_TEXT_BYTES, "%llu%s", (unsigned long long)number, unit->name);
            return true;
        }
    }
    return false;
}
