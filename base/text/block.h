/* SIMD byte search, 16 bytes at a time, with the vector extensions of GCC and clang. The
 * comparison `b == c` sets all bits of each byte in which the operands are equal. */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <string.h>

enum {
    BLOCK_BYTES = 16,
};

typedef uint8_t block __attribute__((vector_size(BLOCK_BYTES)));

static inline block block_load(const uint8_t *at)
{
    block b;

    memcpy(&b, at, sizeof(b));
    return b;
}

/* Converts the result of a comparison to a mask, in which bit n is set if byte n was equal. */
static inline uint32_t block_bits(block equal)
{
#ifdef __SSE2__
    typedef char chars __attribute__((vector_size(BLOCK_BYTES)));

    return (uint32_t)__builtin_ia32_pmovmskb128((chars)equal);
#else
    uint32_t bits = 0;

    for (unsigned i = 0; i < BLOCK_BYTES; i++) {
        bits |= (uint32_t)(equal[i] & 1) << i;
    }
    return bits;
#endif
}

/* Returns the first occurrence of `c` before `end`, or `end` if there is none. This is faster
 * than memchr alone if the match is close, as in a short field. */
static inline const uint8_t *block_search(const uint8_t *at, const uint8_t *end, uint8_t c)
{
    const uint8_t *found;

    if (end - at >= BLOCK_BYTES) {
        uint32_t bits = block_bits((block)(block_load(at) == c));

        if (bits != 0) {
            return at + __builtin_ctz(bits);
        }
        at += BLOCK_BYTES;
    }
    found = at == end ? NULL : memchr(at, c, (size_t)(end - at));
    return found == NULL ? end : found;
}
