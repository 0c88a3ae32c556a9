#include "cli/formats/text.h"

#include "cli/formats/block.h"

enum {
    DEL = 0x7F,
    /* Control characters are their own bit numbers. These two follow them. */
    DEL_BIT = 32,
    HIGH_BIT = 33,
    MARKS_MIN = 5,
    HEAD_BYTES = 256,
    LONE_BYTES_MIN = 3,
    DENSE_BYTES_MIN = 16, /* The share of stray bytes means nothing in a shorter file. */
};

#define BIT(n) (UINT64_C(1) << (n))

/* Hive and FIX separate fields with ^A. */
static const uint64_t COMMON =
        BIT('\t') | BIT('\n') | BIT('\f') | BIT('\r') | BIT(0x1B) | BIT(0x01);
/* These are stray, but no marks: Hive nests values with them, and IRC marks up text. */
static const uint64_t MARKUP = BIT(0x02) | BIT(0x03);
/* These are marks, but not stray: terminal codes, the end of a DOS file, and ASCII's separators. */
static const uint64_t OCCASIONAL = BIT('\a') | BIT('\b') | BIT('\v') | BIT(0x1A) | BIT(0x1C) |
                                   BIT(0x1D) | BIT(0x1E) | BIT(0x1F);

static void end_line(struct text *t, uint64_t end)
{
    t->stray_lines_size += t->is_line_stray ? end - t->line_begin : 0;
    t->line_begin = end;
    t->is_line_stray = false;
}

/* `at` is the size before the control character. */
static void note_control(struct text *t, uint8_t c, uint64_t at)
{
    uint64_t bit = BIT(c == DEL ? DEL_BIT : c);

    t->marks |= bit;
    if (c == '\n') {
        end_line(t, at + 1);
    }
    if ((bit & (COMMON | OCCASIONAL)) != 0) {
        return;
    }
    t->is_line_stray = true;
    t->head_strays |= at < HEAD_BYTES ? bit : 0;
    if (c != 0) {
        t->stray_controls++;
    } else if (t->nul_runs == 0 || at > t->nul_run_at) {
        t->lone_bytes += t->nul_runs > 0 && at == t->nul_run_at + 1 ? 1 : 0;
        t->nul_runs++;
        t->nul_run_at = at;
    }
}

/* Examines the first `size` bytes of a block, whose other bytes are spaces. */
static inline void examine_block(struct text *t, const uint8_t *data, size_t size)
{
    block b = block_load(data);
    size_t nuls = 0;

    t->marks |= block_bits((block)(b > DEL)) == 0 ? 0 : BIT(HIGH_BIT);
    for (uint32_t bits = block_bits((block)(b < ' ') | (block)(b == DEL)); bits != 0;
            bits &= bits - 1) {
        size_t i = (size_t)__builtin_ctz(bits);

        note_control(t, data[i], t->size + i - nuls);
        nuls += data[i] == 0 ? 1 : 0;
    }
    t->size += size - nuls;
}

static bool has_binary_lines(const struct text *t)
{
    bool has_open_line = t->line_begin < t->size;
    uint64_t stray_size = t->stray_lines_size + (t->is_line_stray ? t->size - t->line_begin : 0);
    int marks = __builtin_popcountll(t->marks & ~(COMMON | MARKUP)) + (t->line_begin == 0 ? 1 : 0) +
                (has_open_line && t->size < TEXT_SAMPLE_BYTES ? 1 : 0);

    return marks >= MARKS_MIN &&
           (3 * stray_size >= t->size || (stray_size > 0 && t->size < HEAD_BYTES));
}

static bool has_wide_characters(const struct text *t)
{
    uint64_t units = t->size + t->nul_runs;
    /* In UTF-16, every ASCII character is a lone byte, so a few of them in ASCII text are fields. */
    uint64_t lone_share = (t->marks & BIT(HIGH_BIT)) == 0 && t->stray_controls == 0 ? 4 : 16;

    return (units >= DENSE_BYTES_MIN && 5 * (t->stray_controls + t->nul_runs) >= 2 * units) ||
           (t->lone_bytes >= LONE_BYTES_MIN && lone_share * t->lone_bytes >= t->size);
}

static bool is_binary(const struct text *t)
{
    return has_binary_lines(t) || __builtin_popcountll(t->head_strays) >= MARKS_MIN ||
           has_wide_characters(t) || (t->size == 0 && t->nul_runs > 0);
}

enum text_verdict text_examine(struct text *t, struct bytes next, bool is_last)
{
    if (t->verdict != TEXT_UNDECIDED) {
        return t->verdict;
    }
    for (; next.size >= BLOCK_BYTES && t->size < TEXT_SAMPLE_BYTES; next.size -= BLOCK_BYTES) {
        examine_block(t, next.data, BLOCK_BYTES);
        next.data += BLOCK_BYTES;
    }
    if (next.size > 0 && t->size < TEXT_SAMPLE_BYTES) {
        uint8_t padded[BLOCK_BYTES];

        memset(padded, ' ', sizeof(padded));
        memcpy(padded, next.data, next.size);
        examine_block(t, padded, next.size);
    }
    if (is_last || t->size >= TEXT_SAMPLE_BYTES) {
        t->verdict = is_binary(t) ? TEXT_IS_BINARY : TEXT_IS_TEXT;
    }
    return t->verdict;
}

bool text_may_be_binary(const struct text *t)
{
    return t->verdict == TEXT_UNDECIDED && is_binary(t);
}
