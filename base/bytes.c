#include "base/bytes.h"

#include <string.h>

#include "base/macros.h"

struct bytes bytes_text(const char *text)
{
    return bytes_of(text, strlen(text));
}

bool bytes_equal(struct bytes a, struct bytes b)
{
    return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

bool bytes_equal_text(struct bytes a, const char *text)
{
    return bytes_equal(a, bytes_text(text));
}

int bytes_compare(struct bytes a, struct bytes b)
{
    size_t common = MIN(a.size, b.size);
    int order = common == 0 ? 0 : memcmp(a.data, b.data, common);

    if (order != 0) {
        return order;
    }
    return (a.size > b.size) - (a.size < b.size);
}

bool bytes_starts_with(struct bytes whole, struct bytes prefix)
{
    return whole.size >= prefix.size && bytes_equal(bytes_of(whole.data, prefix.size), prefix);
}

/* Returns the number of continuation bytes that follow the non-ASCII byte `lead`, or -1 if no
 * sequence starts with that byte. Sets `*point` to the bits that `lead` contributes, and `*least`
 * to the smallest code point that needs a sequence of this length. */
static int continuation_bytes(uint8_t lead, uint32_t *point, uint32_t *least)
{
    if ((lead & 0xe0) == 0xc0) {
        *point = lead & 0x1f;
        *least = 0x80;
        return 1;
    }
    if ((lead & 0xf0) == 0xe0) {
        *point = lead & 0x0f;
        *least = 0x800;
        return 2;
    }
    if ((lead & 0xf8) == 0xf0) {
        *point = lead & 0x07;
        *least = 0x10000;
        return 3;
    }
    return -1;
}

/* Skips ASCII text from `at`, eight bytes at a time. The returned offset may therefore be up to
 * seven bytes before the end of the ASCII text. */
static size_t skip_ascii(struct bytes b, size_t at)
{
    uint64_t word = 0;

    while (b.size - at >= sizeof(word)) {
        memcpy(&word, b.data + at, sizeof(word));
        if ((word & UINT64_C(0x8080808080808080)) != 0) {
            break;
        }
        at += sizeof(word);
    }
    return at;
}

/* Returns the size of the longest prefix that is well-formed UTF-8. */
static size_t valid_utf8_size(struct bytes b)
{
    size_t i = 0;

    while ((i = skip_ascii(b, i)) < b.size) {
        size_t start = i;
        uint32_t point;
        uint32_t least;
        int more;

        if (b.data[i] < 0x80) { /* the usual case: ASCII */
            i++;
            continue;
        }
        more = continuation_bytes(b.data[i], &point, &least);
        i++;
        if (more < 0 || (size_t)more > b.size - i) {
            return start;
        }
        for (; more > 0; more--, i++) {
            if ((b.data[i] & 0xc0) != 0x80) {
                return start;
            }
            point = point << 6 | (b.data[i] & 0x3f);
        }
        if (point < least || point > 0x10ffff || (point >= 0xd800 && point <= 0xdfff)) {
            return start;
        }
    }
    return b.size;
}

bool bytes_is_utf8(struct bytes b)
{
    return valid_utf8_size(b) == b.size;
}

struct bytes bytes_trim_partial_utf8(struct bytes text)
{
    return bytes_of(text.data, valid_utf8_size(text));
}

struct bytes bytes_shorten_utf8(struct bytes text, size_t size_max)
{
    return bytes_trim_partial_utf8(bytes_of(text.data, MIN(text.size, size_max)));
}

struct bytes bytes_cut(struct bytes *text, uint8_t end)
{
    const uint8_t *found = text->size == 0 ? NULL : memchr(text->data, end, text->size);
    struct bytes before;

    if (found == NULL) {
        return bytes_of(NULL, 0);
    }
    before = bytes_of(text->data, (size_t)(found - text->data));
    *text = bytes_skip(*text, before.size + 1);
    return before;
}

bool bytes_to_u64(struct bytes digits, uint64_t *value)
{
    uint64_t sum = 0;

    if (digits.size == 0 || digits.size > 20 || (digits.data[0] == '0' && digits.size > 1)) {
        return false;
    }
    for (size_t i = 0; i < digits.size; i++) {
        unsigned digit = (unsigned)digits.data[i] - '0';

        if (digit > 9 || sum > (UINT64_MAX - digit) / 10) {
            return false;
        }
        sum = sum * 10 + digit;
    }
    *value = sum;
    return true;
}
