/* Borrowed bytes: a pointer with a size.
 *
 * A `struct bytes` never owns its memory; the function that returns one documents
 * how long it is valid. Text is UTF-8 with a size and need not end in a NUL. */
#pragma once

#include <assert.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct bytes {
    const uint8_t *data; /* may be NULL if size is 0 */
    size_t size;
};

/* This function and bytes_skip are inline because they run for every field of every frame. */
static inline struct bytes bytes_of(const void *data, size_t size)
{
    return (struct bytes){.data = (const uint8_t *)data, .size = size};
}

/* Returns the bytes of a C string, excluding its NUL. */
struct bytes bytes_text(const char *text);

bool bytes_equal(struct bytes a, struct bytes b);
bool bytes_equal_text(struct bytes a, const char *text);

/* Compares lexicographically, like memcmp. A prefix sorts before the longer text. */
int bytes_compare(struct bytes a, struct bytes b);

bool bytes_starts_with(struct bytes whole, struct bytes prefix);

/* Returns `b` without its first `from` bytes. `from` must not exceed the size. */
static inline struct bytes bytes_skip(struct bytes b, size_t from)
{
    assert(from <= b.size);
    return bytes_of(b.size == 0 ? b.data : b.data + from, b.size - from);
}

enum {
    BYTES_BOM_SIZE = 3,
};

/* True if the text begins with a UTF-8 byte-order mark. */
static inline bool bytes_has_bom(struct bytes text)
{
    return text.size >= BYTES_BOM_SIZE && text.data[0] == 0xEF && text.data[1] == 0xBB &&
           text.data[2] == 0xBF;
}

/* Strips a leading byte-order mark and a trailing carriage return from a line. Inline because it
 * runs for every record. */
static inline struct bytes bytes_line(struct bytes line)
{
    if (line.size == 0) {
        return line;
    }
    if (line.data[line.size - 1] == '\r') {
        line.size--;
    }
    if (line.data[0] == 0xEF && bytes_has_bom(line)) {
        line = bytes_of(line.data + BYTES_BOM_SIZE, line.size - BYTES_BOM_SIZE);
    }
    return line;
}

/* True if `b` is well-formed UTF-8 (RFC 3629): it has no surrogates, no overlong forms and nothing
 * above U+10FFFF. NUL is allowed. libunistring is not used, because it checks ASCII text, the usual
 * case, at 4.4 instead of 31 GB/s. */
bool bytes_is_utf8(struct bytes b);

/* Returns the longest prefix that is well-formed UTF-8. This strips an incomplete character from
 * the end of a text that has been truncated. */
struct bytes bytes_trim_partial_utf8(struct bytes text);

/* Returns the longest prefix of at most `size_max` bytes that is well-formed UTF-8. */
struct bytes bytes_shorten_utf8(struct bytes text, size_t size_max);

/* Returns the text before the first `end` byte, and advances `*text` past that byte. If there is no
 * such byte, returns an empty result and leaves `*text` unchanged. */
struct bytes bytes_cut(struct bytes *text, uint8_t end);

/* Like bytes_cut, but without such a byte, it returns the whole text and leaves `*text` empty. */
struct bytes bytes_take_field(struct bytes *text, uint8_t separator);

/* Parses a decimal number from 0 to 2^64-1. Returns false if it has a sign, a leading zero or
 * spaces. */
bool bytes_to_u64(struct bytes digits, uint64_t *value);
