#include "connectors/formats/text.h"

#include "base/text/block.h"

enum {
    DEL = 0x7F,
    KINDS_MIN = 4,
    DENSE_BYTES_MIN = 16, /* The share of stray bytes means nothing in a shorter file. */
};

/* The control characters of text. Hive, FIX and IRC use ^A to ^C, and ^\ to ^_ are ASCII's
 * separators. */
static const char USUAL[] = "\t\n\f\r\a\b\x1B\x01\x02\x03\x1C\x1D\x1E\x1F";

static void add_byte(struct text *t, uint8_t c)
{
    bool continues_run = c == 0 && t->is_after_nul;

    t->is_after_nul = c == 0;
    t->is_after_line_feed = c == '\n';
    t->is_in_junk_line &= c != '\n';
    if (continues_run) {
        return;
    }
    t->size++;
    if ((c < ' ' || c == DEL) && memchr(USUAL, c, sizeof(USUAL) - 1) == NULL) {
        t->strays++;
        t->kinds |= UINT64_C(1) << (c % 64);
        t->junk_lines += t->is_in_junk_line ? 0 : 1;
        t->is_in_junk_line = true;
    }
}

/* A quick test that nearly all blocks of text pass. */
static bool is_ordinary(block b)
{
    block line_controls = (block)(b == '\t') | (block)(b == '\n') | (block)(b == '\r');

    return block_bits(((block)(b < ' ') & ~line_controls) | (block)(b == DEL)) == 0;
}

static bool has_many_kinds(const struct text *t)
{
    return __builtin_popcountll(t->kinds) >= KINDS_MIN;
}

static bool is_binary(const struct text *t)
{
    bool has_one_junk_line = t->junk_lines == 1 && t->is_after_line_feed;

    if (has_many_kinds(t) && !has_one_junk_line) {
        return 50 * t->strays >= t->size;
    }
    if (t->size < DENSE_BYTES_MIN) {
        return t->size == 1 && t->is_after_nul; /* The file consists of NUL bytes. */
    }
    return 4 * t->strays >= t->size;
}

/* Examines bytes until the sample is complete. */
static void add_bytes(struct text *t, struct bytes next)
{
    size_t at = 0;

    while (at < next.size && t->size < TEXT_SAMPLE_BYTES) {
        if (!t->is_in_junk_line && next.size - at >= BLOCK_BYTES &&
                is_ordinary(block_load(next.data + at))) {
            at += BLOCK_BYTES;
            t->size += BLOCK_BYTES;
            t->is_after_nul = false;
            t->is_after_line_feed = next.data[at - 1] == '\n';
        } else {
            add_byte(t, next.data[at++]);
        }
    }
}

static enum text_verdict judge(const struct text *t)
{
    if (wide_text_problem(&t->wide) != NULL) {
        return TEXT_IS_WIDE;
    }
    return is_binary(t) ? TEXT_IS_BINARY : TEXT_IS_TEXT;
}

enum text_verdict text_examine(struct text *t, struct bytes next, bool is_last)
{
    if (t->verdict != TEXT_UNDECIDED) {
        return t->verdict;
    }
    wide_text_examine(&t->wide, next);
    add_bytes(t, next);
    if (is_last || t->size >= TEXT_SAMPLE_BYTES || wide_text_is_certain(&t->wide)) {
        t->verdict = judge(t);
    }
    return t->verdict;
}

bool text_is_doubtful(const struct text *t)
{
    return t->verdict == TEXT_UNDECIDED && judge(t) != TEXT_IS_TEXT;
}
