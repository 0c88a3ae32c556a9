#include "connectors/formats/text.h"

#include "connectors/formats/block.h"

enum {
    DEL = 0x7F,
    HEAD_BYTES = 256,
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
    if (continues_run) {
        return;
    }
    t->size++;
    if ((c < ' ' || c == DEL) && memchr(USUAL, c, sizeof(USUAL) - 1) == NULL) {
        t->strays++;
        t->kinds |= UINT64_C(1) << (c % 64);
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
    if (has_many_kinds(t)) {
        return 50 * t->strays >= t->size;
    }
    if (t->size < DENSE_BYTES_MIN) {
        return t->size == 1 && t->is_after_nul; /* The file consists of NUL bytes. */
    }
    return 4 * t->strays >= t->size;
}

/* Examines bytes until the sample has `size_max` of them. Returns the rest. */
static struct bytes add_bytes(struct text *t, struct bytes next, uint64_t size_max)
{
    size_t at = 0;

    while (at < next.size && t->size < size_max) {
        if (next.size - at >= BLOCK_BYTES && is_ordinary(block_load(next.data + at))) {
            t->size += BLOCK_BYTES;
            t->is_after_nul = false;
            at += BLOCK_BYTES;
        } else {
            add_byte(t, next.data[at++]);
        }
    }
    return bytes_skip(next, at);
}

enum text_verdict text_examine(struct text *t, struct bytes next, bool is_last)
{
    if (t->verdict == TEXT_UNDECIDED && t->size < HEAD_BYTES) {
        next = add_bytes(t, next, HEAD_BYTES);
        if (has_many_kinds(t)) {
            t->verdict = TEXT_IS_BINARY;
        }
    }
    if (t->verdict != TEXT_UNDECIDED) {
        return t->verdict;
    }
    (void)add_bytes(t, next, TEXT_SAMPLE_BYTES);
    if (is_last || t->size >= TEXT_SAMPLE_BYTES) {
        t->verdict = is_binary(t) ? TEXT_IS_BINARY : TEXT_IS_TEXT;
    }
    return t->verdict;
}

bool text_may_be_binary(const struct text *t)
{
    return t->verdict == TEXT_UNDECIDED && is_binary(t);
}
