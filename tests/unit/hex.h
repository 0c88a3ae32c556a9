/* Bytes from hexadecimal text, in which spaces are skipped. */
#pragma once

#include <assert.h>
#include <string.h>

#include "base/writer.h"

static inline uint8_t hex_digit(char c)
{
    const char *digits = "0123456789abcdef";
    const char *at = strchr(digits, c);

    assert(c != '\0' && at != NULL);
    return (uint8_t)(at - digits);
}

static inline void put_hex(struct writer *w, const char *hex)
{
    for (hex += strspn(hex, " "); *hex != '\0'; hex += 2 + strspn(hex + 2, " ")) {
        writer_u8(w, (uint8_t)(hex_digit(hex[0]) << 4 | hex_digit(hex[1])));
    }
    assert(!w->failed);
}

static inline struct bytes hex_decode(const char *hex, uint8_t *memory, size_t capacity)
{
    struct writer w = writer_of(memory, capacity);

    put_hex(&w, hex);
    return writer_bytes(&w);
}
