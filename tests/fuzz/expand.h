/* Run-length expansion, with which a short input stands for a long one.
 *
 * A fuzzer is quick only with inputs of a few KiB, but the buffers behind a socket hold up to a
 * MiB. Every target therefore expands what it passes on as bytes from the network or the local
 * socket. A repeat in the input has six bytes, and all other bytes stand for themselves:
 *
 *   | "<*>" | unit (u8) | exponent (u8) | offset (i8) |
 *
 * It stands for copies of the preceding 1 + unit % 128 bytes, or of a zero if nothing precedes it.
 * They fill about 2^exponent + offset bytes, because the sizes of buffers are near powers of two.
 * If `unit` is 128 or more, each copy stands between two serial numbers, so that the items of a
 * list differ. run.py gives the fuzzer the repeats in dict/repeats.dict to begin with. */
#pragma once

#include <stdio.h>
#include <string.h>

#include "base/writer.h"
#include "tests/fuzz/fuzz.h"

enum {
    FUZZ_EXPONENT_MAX = 20,
    FUZZ_EXPANDED_MAX = 2 << FUZZ_EXPONENT_MAX, /* This exceeds the longest frame of any target. */
    FUZZ_REPEAT_BYTES = 6,
    FUZZ_NUMBERED = 128,
};

/* Fills `w` with as many whole copies of `unit` as fit. */
static inline void fuzz_put_copies(struct writer *w, struct bytes unit)
{
    size_t wanted = w->capacity - w->capacity % unit.size;

    writer_put(w, bytes_of(unit.data, MIN(unit.size, wanted)));
    while (w->size < wanted) {
        writer_put(w, bytes_of(w->data, MIN(w->size, wanted - w->size)));
    }
}

/* Fills `w` with 0, `unit`, 1, `unit`, 2 and so on, ending with a number. */
static inline void fuzz_put_numbered_copies(struct writer *w, struct bytes unit)
{
    for (size_t i = 0;; i++) {
        char number[24];
        size_t digits = (size_t)snprintf(number, sizeof(number), "%zu", i);
        struct bytes copy = i == 0 ? bytes_of(NULL, 0) : unit;

        if (copy.size + digits > w->capacity - w->size) {
            return;
        }
        writer_put(w, copy);
        writer_put(w, bytes_of(number, digits));
    }
}

/* Reads the three numbers of a repeat, and appends at most `room` bytes of its copies to `w`. */
static inline void fuzz_put_repeat(struct writer *w, struct reader *r, size_t room)
{
    uint8_t how = reader_u8(r);
    long power = 1L << reader_u8(r) % (FUZZ_EXPONENT_MAX + 1);
    long wanted = power + (int8_t)reader_u8(r);
    size_t unit_bytes = MIN(1U + how % FUZZ_NUMBERED, w->size);
    struct bytes unit = bytes_of(w->data + w->size - unit_bytes, unit_bytes);
    struct writer copies = writer_of(w->data + w->size, MIN((size_t)MAX(wanted, 0), room));

    if (unit.size == 0) {
        unit = bytes_of("\0", 1);
    }
    if (how >= FUZZ_NUMBERED) {
        fuzz_put_numbered_copies(&copies, unit);
    } else {
        fuzz_put_copies(&copies, unit);
    }
    w->size += copies.size;
}

/* Returns what `input` stands for, in memory of its exact size, which the caller releases with
 * fuzz_free. Repeats are shortened so that the result has at most `max` bytes, and a longer input
 * is cut off. */
static inline struct bytes fuzz_expand(struct bytes input, size_t max)
{
    static uint8_t expanded[FUZZ_EXPANDED_MAX];
    struct reader r = reader_of(bytes_of(input.data, MIN(input.size, max)));
    struct writer w = writer_of(expanded, max);

    assert(max <= sizeof(expanded));
    while (r.rest.size > 0) {
        const uint8_t *at = r.rest.data;

        if (r.rest.size >= FUZZ_REPEAT_BYTES && at[0] == '<' && at[1] == '*' && at[2] == '>') {
            size_t room = max - w.size - (r.rest.size - FUZZ_REPEAT_BYTES);

            (void)reader_take(&r, 3);
            fuzz_put_repeat(&w, &r, room);
        } else {
            writer_u8(&w, reader_u8(&r));
        }
    }
    return bytes_of(fuzz_copy(writer_bytes(&w)), w.size);
}

static inline void fuzz_free(struct bytes expanded)
{
    free((void *)(uintptr_t)expanded.data);
}

/* The body of a target whose whole input is one message of at most `max` bytes. */
static inline int fuzz_run_expanded(void (*run)(struct bytes), struct bytes input, size_t max)
{
    struct bytes expanded = fuzz_expand(input, max);

    run(expanded);
    fuzz_free(expanded);
    return 0;
}
