/* Reads fields from borrowed bytes.
 *
 * After the first field that exceeds the input, `failed` is set, and this field and
 * all later ones read as zero or empty. Read all fields, then check `failed` once. */
#pragma once

#include "base/bytes.h"

struct reader {
    struct bytes rest; /* The input that has not been read yet. */
    bool failed;
};

static inline struct reader reader_of(struct bytes input)
{
    return (struct reader){.rest = input, .failed = false};
}

/* Consumes the next `size` bytes and returns them, borrowed from the input. The functions in this
 * file are inline because they run for every field of every frame. */
static inline struct bytes reader_take(struct reader *r, size_t size)
{
    struct bytes taken = bytes_of(r->rest.data, size);

    if (r->failed || size > r->rest.size) {
        r->failed = true;
        return bytes_of(NULL, 0);
    }
    r->rest = bytes_skip(r->rest, size);
    return taken;
}

static inline uint8_t reader_u8(struct reader *r)
{
    struct bytes b = reader_take(r, 1);

    return r->failed ? 0 : b.data[0];
}

static inline uint16_t reader_u16le(struct reader *r)
{
    struct bytes b = reader_take(r, 2);

    return (uint16_t)(r->failed ? 0 : b.data[0] | b.data[1] << 8);
}

static inline uint32_t reader_u32le(struct reader *r)
{
    struct bytes b = reader_take(r, 4);

    return r->failed ? 0
                     : (uint32_t)b.data[0] | (uint32_t)b.data[1] << 8 | (uint32_t)b.data[2] << 16 |
                               (uint32_t)b.data[3] << 24;
}

static inline uint64_t reader_u64be(struct reader *r)
{
    struct bytes b = reader_take(r, 8);
    uint64_t value = 0;

    for (size_t i = 0; i < b.size; i++) {
        value = value << 8 | b.data[i];
    }
    return value;
}

static inline uint64_t reader_u64le(struct reader *r)
{
    struct reader halves = reader_of(reader_take(r, 8));
    uint64_t low = reader_u32le(&halves);

    return low | (uint64_t)reader_u32le(&halves) << 32;
}

/* Read a length (u16 LE or u8) followed by that many bytes, which are borrowed from the input. */
static inline struct bytes reader_string16(struct reader *r)
{
    return reader_take(r, reader_u16le(r));
}

static inline struct bytes reader_string8(struct reader *r)
{
    return reader_take(r, reader_u8(r));
}
