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

/* Returns the size of the multibyte character with which `b` begins, or 0 if it is malformed. */
static size_t multibyte_size(struct bytes b)
{
    /* The smallest code point that needs a sequence of each size. */
    static const uint32_t least[] = {[2] = 0x80, [3] = 0x800, [4] = 0x10000};
    uint8_t lead = b.data[0];
    size_t size = (size_t)2 + (lead >= 0xe0) + (lead >= 0xf0);
    uint32_t point = lead & (0x7fU >> size);

    if (lead < 0xc0 || lead >= 0xf8 || size > b.size) {
        return 0;
    }
    for (size_t i = 1; i < size; i++) {
        if ((b.data[i] & 0xc0) != 0x80) {
            return 0;
        }
        point = point << 6 | (b.data[i] & 0x3f);
    }
    if (point < least[size] || point > 0x10ffff || (point >= 0xd800 && point <= 0xdfff)) {
        return 0;
    }
    return size;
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
        size_t size = 1;

        if (b.data[i] >= 0x80) {
            size = multibyte_size(bytes_skip(b, i));
        }
        if (size == 0) {
            return i;
        }
        i += size;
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

struct bytes bytes_take_field(struct bytes *text, uint8_t separator)
{
    struct bytes all = *text;
    struct bytes field = bytes_cut(text, separator);

    if (text->size < all.size) {
        return field;
    }
    text->size = 0;
    return all;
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
