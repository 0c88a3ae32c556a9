#include "connectors/formats/wide_text.h"

#include "base/macros.h"

enum {
    SAMPLE_BYTES = 64 << 10,
    CODE_POINT_MAX = 0x10FFFF,
    BYTES_PER_LINE_FEED_MAX = 8, /* How many bytes 0x0A there may be for each wide line feed. */
    CERTAIN_LINES = 16,
};

#define PROBLEM(name, order) "is " name "; convert it with: iconv -f " name order " -t UTF-8"

static const struct encoding {
    unsigned unit_bytes;
    bool is_big_endian;
    const char *problem;
} encodings[WIDE_TEXT_ENCODINGS] = {
        {4, false, PROBLEM("UTF-32", "LE")},
        {4, true, PROBLEM("UTF-32", "BE")},
        {2, false, PROBLEM("UTF-16", "LE")},
        {2, true, PROBLEM("UTF-16", "BE")},
};

/* Checks the structure of UTF-8. The bytes 4 to 6 are valid, but text does not use them, whereas
 * they are half of each Cyrillic, Hebrew or Arabic letter in UTF-16. */
static void check_utf8(struct wide_text *w, uint8_t c)
{
    bool is_continuation = (c & 0xC0) == 0x80;

    if (is_continuation != (w->continuations > 0) || c > 0xF4 || (c >= 4 && c <= 6)) {
        w->is_unlike_utf8 = true;
    } else if (is_continuation) {
        w->continuations--;
    } else if (c >= 0xC0) {
        w->continuations = (uint8_t)(1 + (c >= 0xE0) + (c >= 0xF0));
    }
}

/* Returns the code unit in the lowest bytes of `window`. */
static uint32_t last_unit(const struct encoding *e, uint64_t window)
{
    if (e->unit_bytes == 2) {
        return e->is_big_endian ? (uint16_t)window : __builtin_bswap16((uint16_t)window);
    }
    return e->is_big_endian ? (uint32_t)window : __builtin_bswap32((uint32_t)window);
}

static bool is_valid_unit(uint32_t unit, uint32_t previous)
{
    bool is_low_surrogate = unit >> 10 == 0xDC00 >> 10;
    bool follows_high_surrogate = previous >> 10 == 0xD800 >> 10;

    return unit != 0 && unit <= CODE_POINT_MAX && is_low_surrogate == follows_high_surrogate;
}

static void weigh_last_unit(
        const struct wide_text *w, const struct encoding *e, struct wide_text_evidence *evidence)
{
    uint32_t unit = last_unit(e, w->window);
    uint32_t previous = last_unit(e, w->window >> (8 * e->unit_bytes));

    if ((w->size & (e->unit_bytes - 1)) != 0) {
        evidence->is_refuted = unit == '\n';
    } else if (unit == '\n') {
        evidence->line_feeds++;
        evidence->has_crlf |= previous == '\r';
    } else {
        evidence->is_refuted = !is_valid_unit(unit, previous);
    }
}

static void add_byte(struct wide_text *w, uint8_t c)
{
    w->size++;
    w->window = w->window << 8 | c;
    w->line_feed_bytes += c == '\n' ? 1 : 0;
    check_utf8(w, c);
    for (size_t i = 0; i < COUNT_OF(encodings); i++) {
        if (w->size >= encodings[i].unit_bytes && !w->evidence[i].is_refuted) {
            weigh_last_unit(w, &encodings[i], &w->evidence[i]);
        }
    }
}

/* Ordinary text has no NUL, so its examination ends after a few lines. */
static bool is_ordinary(const struct wide_text *w)
{
    uint32_t line_feeds = 0;

    for (size_t i = 0; i < COUNT_OF(encodings); i++) {
        line_feeds += w->evidence[i].line_feeds;
    }
    return line_feeds == 0 && w->line_feed_bytes > 4 * BYTES_PER_LINE_FEED_MAX;
}

void wide_text_examine(struct wide_text *w, struct bytes next)
{
    for (size_t i = 0; i < next.size && w->size < SAMPLE_BYTES && !is_ordinary(w); i++) {
        add_byte(w, next.data[i]);
    }
}

static bool fits(const struct wide_text *w, size_t index)
{
    const struct wide_text_evidence *evidence = &w->evidence[index];

    if (evidence->is_refuted || evidence->line_feeds == 0 ||
            evidence->line_feeds * BYTES_PER_LINE_FEED_MAX < w->line_feed_bytes) {
        return false;
    }
    return w->is_unlike_utf8 || evidence->has_crlf || encodings[index].unit_bytes == 4;
}

const char *wide_text_problem(const struct wide_text *w)
{
    for (size_t i = 0; i < COUNT_OF(encodings); i++) {
        if (fits(w, i)) {
            return encodings[i].problem;
        }
    }
    return NULL;
}

bool wide_text_is_certain(const struct wide_text *w)
{
    for (size_t i = 0; i < COUNT_OF(encodings); i++) {
        if (fits(w, i)) {
            return w->evidence[i].line_feeds >= CERTAIN_LINES || w->size == SAMPLE_BYTES;
        }
    }
    return false;
}
