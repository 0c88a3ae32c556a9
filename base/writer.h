/* Writes fields into a buffer that the caller provides.
 *
 * A field that does not fit is not written, `failed` is set, and all later fields
 * are skipped. Write all fields, then check `failed` once. */
#pragma once

#include <string.h>

#include "base/bytes.h"

struct writer {
    uint8_t *data;
    size_t size; /* The number of bytes written so far. */
    size_t capacity;
    bool failed;
};

static inline struct writer writer_of(void *data, size_t capacity)
{
    return (struct writer){.data = (uint8_t *)data, .capacity = capacity};
}

/* The functions in this file are inline because they run for every field of every frame. */
static inline void writer_put(struct writer *w, struct bytes b)
{
    if (w->failed || b.size > w->capacity - w->size) {
        w->failed = true;
        return;
    }
    if (b.size > 0) {
        memcpy(w->data + w->size, b.data, b.size);
        w->size += b.size;
    }
}

/* Writes bytes, which must fit, and returns the copy. */
static inline struct bytes writer_copy(struct writer *w, struct bytes b)
{
    writer_put(w, b);
    assert(!w->failed);
    return bytes_of(w->data + w->size - b.size, b.size);
}

/* Like writer_copy, for structs or numbers. The caller must keep the position aligned. */
static inline void *writer_copy_array(struct writer *w, const void *items, size_t bytes)
{
    void *copy = w->data + w->size;

    writer_put(w, bytes_of(items, bytes));
    return copy;
}

static inline void writer_u8(struct writer *w, uint8_t value)
{
    writer_put(w, bytes_of(&value, 1));
}

static inline void writer_u16le(struct writer *w, uint16_t value)
{
    const uint8_t field[2] = {(uint8_t)value, (uint8_t)(value >> 8)};

    writer_put(w, bytes_of(field, sizeof(field)));
}

static inline void writer_u32le(struct writer *w, uint32_t value)
{
    const uint8_t field[4] = {
            (uint8_t)value, (uint8_t)(value >> 8), (uint8_t)(value >> 16), (uint8_t)(value >> 24)};

    writer_put(w, bytes_of(field, sizeof(field)));
}

static inline void writer_u32be(struct writer *w, uint32_t value)
{
    const uint8_t field[4] = {
            (uint8_t)(value >> 24), (uint8_t)(value >> 16), (uint8_t)(value >> 8), (uint8_t)value};

    writer_put(w, bytes_of(field, sizeof(field)));
}

static inline void writer_u64be(struct writer *w, uint64_t value)
{
    writer_u32be(w, (uint32_t)(value >> 32));
    writer_u32be(w, (uint32_t)value);
}

static inline void writer_u64le(struct writer *w, uint64_t value)
{
    const uint8_t field[8] = {(uint8_t)value, (uint8_t)(value >> 8), (uint8_t)(value >> 16),
            (uint8_t)(value >> 24), (uint8_t)(value >> 32), (uint8_t)(value >> 40),
            (uint8_t)(value >> 48), (uint8_t)(value >> 56)};

    writer_put(w, bytes_of(field, sizeof(field)));
}

/* Write a length (u16 LE or u8) followed by the bytes. The writer fails if they do not fit, or if
 * the length is too large for its field. */
static inline void writer_string16(struct writer *w, struct bytes b)
{
    w->failed |= b.size > UINT16_MAX || b.size + 2 > w->capacity - w->size;
    writer_u16le(w, (uint16_t)b.size);
    writer_put(w, b);
}

static inline void writer_string8(struct writer *w, struct bytes b)
{
    w->failed |= b.size > UINT8_MAX || b.size + 1 > w->capacity - w->size;
    writer_u8(w, (uint8_t)b.size);
    writer_put(w, b);
}

/* Returns the bytes written so far. They are valid until the next write. */
static inline struct bytes writer_bytes(const struct writer *w)
{
    return bytes_of(w->data, w->size);
}
