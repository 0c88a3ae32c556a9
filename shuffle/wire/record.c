#include "shuffle/wire/record.h"

#include "base/reader.h"

#include <assert.h>

enum {
    /* Prefetch distance. The records form a chain, because each header locates the next record. */
    PREFETCH_BYTES = 256,
};

bool shuffle_record_is_format(uint8_t format)
{
    return format >= SHUFFLE_FORMAT_WHOLE && format <= SHUFFLE_FORMAT_HASHED;
}

size_t shuffle_record_head_bytes(uint8_t format)
{
    static const size_t bytes[] = {
            [SHUFFLE_FORMAT_WHOLE] = SHUFFLE_WHOLE_HEAD_BYTES,
            [SHUFFLE_FORMAT_KEYED] = SHUFFLE_KEYED_HEAD_BYTES,
            [SHUFFLE_FORMAT_LAMINAR] = SHUFFLE_LAMINAR_HEAD_BYTES,
            [SHUFFLE_FORMAT_HASHED] = SHUFFLE_HASHED_HEAD_BYTES,
    };

    assert(shuffle_record_is_format(format));
    return bytes[format];
}

void shuffle_record_put_whole(struct writer *w, struct bytes body)
{
    writer_u32le(w, (uint32_t)body.size);
    writer_put(w, body);
}

void shuffle_record_put_laminar_head(
        struct writer *w, uint64_t node, uint32_t vnode, size_t body_bytes)
{
    writer_u32le(w, (uint32_t)body_bytes);
    writer_u64le(w, node);
    writer_u32le(w, vnode);
}

void shuffle_record_put_hashed(struct writer *w, uint64_t hash, struct bytes body)
{
    writer_u64le(w, hash);
    shuffle_record_put_whole(w, body);
}

/* Reads a record of format 4, which is a hash followed by a record of format 1. */
static bool next_hashed(struct shuffle_records *r, struct shuffle_record *record)
{
    struct reader in = reader_of(bytes_of(r->at, (size_t)(r->end - r->at)));
    struct bytes hash;
    struct shuffle_records rest;

    if (in.rest.size == 0) {
        return false;
    }
    hash = reader_take(&in, sizeof(uint64_t));
    rest = shuffle_records_of(in.rest, SHUFFLE_FORMAT_WHOLE, r->record_max - sizeof(uint64_t));
    if (in.failed || !shuffle_records_next_keyed(&rest, record)) {
        r->failed = true;
        return false;
    }
    record->key = hash;
    r->at = rest.at;
    return true;
}

static bool next_laminar(struct shuffle_records *r, struct shuffle_record *record)
{
    struct reader in = reader_of(bytes_of(r->at, (size_t)(r->end - r->at)));
    size_t length;

    if (in.rest.size == 0) {
        return false;
    }
    length = reader_u32le(&in);
    record->node = reader_u64le(&in);
    record->vnode = reader_u32le(&in);
    record->body = reader_take(&in, length);
    if (in.failed || length > r->record_max - SHUFFLE_LAMINAR_HEAD_BYTES) {
        r->failed = true;
        return false;
    }
    record->whole = bytes_of(r->at, SHUFFLE_LAMINAR_HEAD_BYTES + length);
    record->key = bytes_of(NULL, 0);
    r->at += record->whole.size;
    return true;
}

bool shuffle_records_next(struct shuffle_records *r, struct shuffle_record *record)
{
    assert(shuffle_record_is_format(r->format));
    if (r->format == SHUFFLE_FORMAT_LAMINAR) {
        return next_laminar(r, record);
    }
    record->node = 0;
    record->vnode = 0;
    return r->format == SHUFFLE_FORMAT_HASHED ? next_hashed(r, record)
                                              : shuffle_records_next_keyed(r, record);
}

/* Always inlined, so that the compiler produces one loop for formats 1 and 2, whose reader is
 * inline too, and another loop for the remaining formats. */
__attribute__((always_inline)) static inline uint32_t skip(
        struct shuffle_records *r, uint64_t records_max, uint64_t bytes_max, const bool is_keyed)
{
    struct shuffle_records next = *r;
    struct shuffle_record record;
    const uint8_t *at = r->at;
    uint32_t count = 0;

    while (count < records_max &&
            (is_keyed ? shuffle_records_next_outline(&next, &record)
                      : shuffle_records_next(&next, &record)) &&
            (size_t)(next.at - r->at) <= bytes_max) {
        __builtin_prefetch(next.at + PREFETCH_BYTES);
        at = next.at;
        count++;
    }
    r->at = at;
    r->failed = next.failed;
    return count;
}

uint32_t shuffle_records_skip(struct shuffle_records *r, uint64_t records_max, uint64_t bytes_max)
{
    return r->format == SHUFFLE_FORMAT_WHOLE || r->format == SHUFFLE_FORMAT_KEYED
                   ? skip(r, records_max, bytes_max, true)
                   : skip(r, records_max, bytes_max, false);
}

size_t shuffle_records_prefix(struct bytes records, uint8_t format, uint64_t records_max,
        uint64_t bytes_max, uint32_t *count)
{
    struct shuffle_records r = shuffle_records_of(records, format, SIZE_MAX);

    *count = shuffle_records_skip(&r, records_max, bytes_max);
    return (size_t)(r.at - records.data);
}

bool shuffle_records_count(struct bytes records, uint8_t format, size_t record_max, size_t *count)
{
    struct shuffle_records r = shuffle_records_of(records, format, record_max);

    *count = shuffle_records_skip(&r, UINT64_MAX, UINT64_MAX);
    return !r.failed;
}
