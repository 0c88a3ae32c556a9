/* Record framing: the four length-prefixed formats of records inside a DATA frame, and a reader
 * for them.
 *
 *   1  length u32, bytes                               the key is the line
 *   2  length u32, key_at u32, key_length u32, bytes   the key is a part of it
 *   3  length u32, node u64, vnode u32, bytes          from LaminarDB, no key
 *   4  hash u64, length u32, bytes                     XXH3-64 of the key
 *
 * `length` counts only `bytes`, and all integers are little-endian (docs/internals/streams.md,
 * "Streams"). A record of format 1, 2 or 4 holds at most 16 MiB. A record is called *large* if it
 * exceeds 256 KiB with its header. A large record gets its own frame and block, and the receiver
 * reserves memory for it before it is sent. A record of format 3 is limited by `max_frame`, like
 * the VNODE_DATA frame that carries it.
 *
 * In format 1 the key excludes a trailing carriage return and a leading byte-order mark. Format 4
 * is for keys whose normalised text is not part of the record. Local sources use it: their node
 * routes by the hash and forwards the rest as a record of format 1. Only exactly-once sinks receive
 * the hash too, since their records may have to be routed again.
 *
 * The reader checks bounds and is inline, because each record passes it twice on
 * its way through a node: once for routing and once for counting. */
#pragma once

#include "base/bytes.h"
#include "base/writer.h"

enum {
    /* The largest body of a record in format 1, 2 or 4. */
    SHUFFLE_BODY_MAX = 16 << 20,
    SHUFFLE_RECORD_MAX = SHUFFLE_BODY_MAX + 12, /* including the longest header */
    SHUFFLE_RECORD_COMMON_MAX = 256 << 10, /* a record above this size is called large */
};

enum shuffle_format {
    SHUFFLE_FORMAT_WHOLE = 1,
    SHUFFLE_FORMAT_KEYED = 2,
    SHUFFLE_FORMAT_LAMINAR = 3,
    SHUFFLE_FORMAT_HASHED = 4,
};

enum {
    SHUFFLE_WHOLE_HEAD_BYTES = 4,
    SHUFFLE_KEYED_HEAD_BYTES = 12,
    SHUFFLE_LAMINAR_HEAD_BYTES = 16,
    SHUFFLE_HASHED_HEAD_BYTES = 12,
};

bool shuffle_record_is_format(uint8_t format);

/* Returns the size of a record's header in this format. */
size_t shuffle_record_head_bytes(uint8_t format);

/* These functions write one record each. For format 3, the caller appends the body. */
void shuffle_record_put_whole(struct writer *w, struct bytes body);
void shuffle_record_put_laminar_head(
        struct writer *w, uint64_t node, uint32_t vnode, size_t body_bytes);
void shuffle_record_put_hashed(struct writer *w, uint64_t hash, struct bytes body);

struct shuffle_record {
    struct bytes whole; /* with its header, as it is forwarded */
    struct bytes body;
    struct bytes key; /* the key in formats 1 and 2, or its 8-byte hash in format 4 */
    uint64_t node; /* format 3 only */
    uint32_t vnode; /* format 3 only */
};

/* A reader over a sequence of records. `shuffle_records_of` initialises it. */
struct shuffle_records {
    const uint8_t *at;
    const uint8_t *end;
    size_t record_max; /* the size limit for a record, including its header */
    uint8_t format;
    bool failed; /* a record was truncated, too long, or had its key outside of it */
};

static inline struct shuffle_records shuffle_records_of(
        struct bytes records, uint8_t format, size_t record_max)
{
    return (struct shuffle_records){
            .at = records.data,
            .end = records.size == 0 ? records.data : records.data + records.size,
            .record_max = record_max,
            .format = format,
    };
}

static inline uint32_t shuffle_record_u32(const uint8_t *at)
{
    return (uint32_t)at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16 | (uint32_t)at[3] << 24;
}

/* Like shuffle_records_next_keyed, but never reads the body, which may be an alias (block.h). The
 * key of a record in format 1 therefore remains unset. */
__attribute__((always_inline)) static inline bool shuffle_records_next_outline(
        struct shuffle_records *r, struct shuffle_record *record)
{
    size_t left = (size_t)(r->end - r->at);
    size_t head =
            r->format == SHUFFLE_FORMAT_WHOLE ? SHUFFLE_WHOLE_HEAD_BYTES : SHUFFLE_KEYED_HEAD_BYTES;
    size_t length;

    if (left == 0) {
        return false;
    }
    if (left < head) {
        r->failed = true;
        return false;
    }
    length = shuffle_record_u32(r->at);
    if (length > left - head || length > r->record_max - head) {
        r->failed = true;
        return false;
    }
    record->whole = (struct bytes){r->at, head + length};
    record->body = (struct bytes){r->at + head, length};
    if (r->format != SHUFFLE_FORMAT_WHOLE) {
        size_t key_at = shuffle_record_u32(r->at + 4);
        size_t key_size = shuffle_record_u32(r->at + 8);

        if ((uint64_t)key_at + key_size > length) {
            r->failed = true;
            return false;
        }
        record->key = (struct bytes){record->body.data + key_at, key_size};
    }
    r->at += head + length;
    return true;
}

/* Reads the next record of format 1 or 2. Returns false at the end or at a malformed record. */
__attribute__((always_inline)) static inline bool shuffle_records_next_keyed(
        struct shuffle_records *r, struct shuffle_record *record)
{
    if (!shuffle_records_next_outline(r, record)) {
        return false;
    }
    if (r->format == SHUFFLE_FORMAT_WHOLE) {
        record->key = bytes_line(record->body);
    }
    return true;
}

/* Reads the next record of any format. Returns false at the end or at a malformed record. */
bool shuffle_records_next(struct shuffle_records *r, struct shuffle_record *record);

/* Skips at most `records_max` records that together fit in `bytes_max`, and returns their number.
 * If it finds a malformed record, it stops there and sets `failed`. */
uint32_t shuffle_records_skip(struct shuffle_records *r, uint64_t records_max, uint64_t bytes_max);

/* Returns the size of the longest prefix of well-formed records that stays within `records_max`
 * and `bytes_max`. Sets `count` to the number of records in that prefix. */
size_t shuffle_records_prefix(struct bytes records, uint8_t format, uint64_t records_max,
        uint64_t bytes_max, uint32_t *count);

/* Counts the records. Returns false if one of them is malformed. */
bool shuffle_records_count(struct bytes records, uint8_t format, size_t record_max, size_t *count);
