/* The interface of all fuzz targets, and helpers to derive choices from the input.
 *
 * There are two kinds. For a decoder, the input is what a remote peer sends, byte
 * for byte. For a state machine, the input is a list of choices among valid calls
 * and arguments, so that every byte matters. Both assert the invariants, and no
 * state survives a run: the same input gives the same run. Bytes from the network
 * or the local socket first pass through expand.h, so that they can exceed the
 * buffers behind the target.
 *
 * A target is a file NAME_fuzz.c, linked with the folder that the first word of
 * NAME gives. `./dev fuzz` builds it with libFuzzer and searches; `./dev test --all`
 * builds it with replay.c and runs every file in corpus/NAME. */
#pragma once

#include <assert.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "base/reader.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* True if there is input left for choices. */
static inline bool fuzz_continues(const struct reader *r)
{
    return !r->failed && r->rest.size > 0;
}

/* A number from 0 to bound-1; always 0 after the end of the input. */
static inline size_t fuzz_below(struct reader *r, size_t bound)
{
    return bound > 256 ? reader_u16le(r) % bound : reader_u8(r) % bound;
}

static inline bool fuzz_is(struct reader *r)
{
    return (reader_u8(r) & 1) != 0;
}

/* A small number, one at a boundary, or any. */
static inline uint64_t fuzz_number(struct reader *r)
{
    static const uint64_t edges[] = {0, UINT8_MAX, UINT16_MAX, INT32_MAX, UINT32_MAX,
            UINT64_C(1) << 32, UINT64_C(1) << 53, INT64_MAX, UINT64_C(1) << 63, UINT64_MAX - 1,
            UINT64_MAX};
    uint8_t choice = reader_u8(r);

    if (choice < 0xe0) {
        return choice % 32;
    }
    if (choice - 0xe0U < COUNT_OF(edges)) {
        return edges[choice - 0xe0U];
    }
    return reader_u64le(r);
}

/* Up to `max` bytes of the input, borrowed from it. */
static inline struct bytes fuzz_bytes(struct reader *r, size_t max)
{
    size_t size = fuzz_below(r, max + 1);

    return reader_take(r, size < r->rest.size ? size : r->rest.size);
}

/* Reads all bytes, so that the sanitizer detects invalid ones. */
static inline void fuzz_touch(struct bytes b)
{
    volatile uint8_t sum = 0;

    for (size_t i = 0; i < b.size; i++) {
        sum = (uint8_t)(sum + b.data[i]);
    }
}

/* A copy in memory of its exact size, so that the sanitizer detects a read beyond
 * it. The caller frees it. */
static inline uint8_t *fuzz_copy(struct bytes b)
{
    uint8_t *copy = malloc(b.size > 0 ? b.size : 1);

    assert(copy != NULL);
    if (b.size > 0) {
        memcpy(copy, b.data, b.size);
    }
    return copy;
}

/* For targets with a harness of the unit tests: prints a failed assertion of cmocka
 * and aborts. */
static inline void fuzz_fail_aloud(void)
{
    assert(setenv("CMOCKA_TEST_ABORT", "1", 1) == 0);
}
