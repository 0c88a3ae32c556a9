#include "gossip/wire/blocks.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#define ZSTD_STATIC_LINKING_ONLY /* for ZSTD_initStaticCCtx */
#include <zstd.h>
#include <zstd_errors.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/xmalloc.h"

enum {
    DEFAULT_LEVEL = 3,
    FAST_LEVEL = -1,
    TAG_AND_LENGTH_BYTES = 3,
    END_BYTES = 1,
    PENDING_MAX_BYTES = GOSSIP_BLOCK_BYTES + GOSSIP_BLOCKS_MAX_BYTES,
};

void gossip_blocks_reader_init(struct gossip_blocks_reader *b, size_t plain_max_bytes)
{
    *b = (struct gossip_blocks_reader){
            .zstd = xmalloc_check(ZSTD_createDCtx()),
            .plain = xmalloc(plain_max_bytes + GOSSIP_BLOCK_PLAIN_MAX_BYTES),
            .plain_max_bytes = plain_max_bytes,
    };
}

void gossip_blocks_reader_close(struct gossip_blocks_reader *b)
{
    ZSTD_freeDCtx(b->zstd);
    free(b->plain);
    *b = (struct gossip_blocks_reader){.zstd = NULL};
}

/* Decompresses one block into the buffer at offset `size`. The buffer always has room for one more
 * block. */
static enum gossip_drop inflate(
        struct gossip_blocks_reader *b, size_t size, struct bytes block, size_t *inflated)
{
    *inflated = ZSTD_decompressDCtx(
            b->zstd, b->plain + size, GOSSIP_BLOCK_PLAIN_MAX_BYTES, block.data, block.size);
    if (!ZSTD_isError(*inflated)) {
        return GOSSIP_DROP_NONE;
    }
    return ZSTD_getErrorCode(*inflated) == ZSTD_error_dstSize_tooSmall ? GOSSIP_DROP_BLOCK_LARGE
                                                                       : GOSSIP_DROP_BLOCK_ZSTD;
}

enum gossip_drop gossip_blocks_read(
        struct gossip_blocks_reader *b, struct reader *r, struct bytes *plain, bool *is_truncated)
{
    size_t size = 0;

    *is_truncated = false;
    *plain = bytes_of(b->plain, 0);
    for (;;) {
        uint8_t tag = reader_u8(r);
        enum gossip_drop why = GOSSIP_DROP_NONE;
        struct bytes block;
        size_t added = 0;

        if (!r->failed && tag == GOSSIP_BLOCK_END) {
            return GOSSIP_DROP_NONE;
        }
        if (tag > GOSSIP_BLOCK_RAW) {
            return GOSSIP_DROP_BLOCK_TAG;
        }
        block = reader_string16(r);
        if (r->failed) {
            return GOSSIP_DROP_BLOCK;
        }
        if (tag == GOSSIP_BLOCK_RAW) {
            /* A raw block is copied too, because an item may span blocks. */
            memcpy(b->plain + size, block.data, block.size);
            added = block.size;
        } else {
            why = inflate(b, size, block, &added);
        }
        if (why != GOSSIP_DROP_NONE) {
            return why;
        }
        if (added > b->plain_max_bytes - size) {
            *is_truncated = true;
            return GOSSIP_DROP_NONE;
        }
        size += added;
        *plain = bytes_of(b->plain, size);
    }
}

/* The zstd context is placed in memory that is allocated once. By default, zstd frees its workspace
 * after 128 consecutive small blocks, and allocates it again for the next large block. Gossip mixes
 * small and large messages, so that would happen constantly. */
void gossip_blocks_writer_init(struct gossip_blocks_writer *b)
{
    size_t zstd_bytes = ZSTD_estimateCCtxSize_usingCParams(
            ZSTD_getCParams(DEFAULT_LEVEL, GOSSIP_BLOCK_BYTES, 0));

    *b = (struct gossip_blocks_writer){
            .zstd_memory = xmalloc(zstd_bytes),
            .pending = xmalloc(PENDING_MAX_BYTES),
    };
    b->zstd = xmalloc_check(ZSTD_initStaticCCtx(b->zstd_memory, zstd_bytes));
}

void gossip_blocks_writer_close(struct gossip_blocks_writer *b)
{
    free(b->zstd_memory); /* This frees the zstd context too. */
    free(b->pending);
    *b = (struct gossip_blocks_writer){.zstd = NULL};
}

void gossip_blocks_begin(
        struct gossip_blocks_writer *b, void *memory, size_t budget_bytes, size_t threshold_bytes)
{
    assert(budget_bytes >= END_BYTES);
    assert(budget_bytes <= GOSSIP_BLOCKS_MAX_BYTES);
    assert(threshold_bytes > 0 && threshold_bytes <= GOSSIP_BLOCK_BYTES);
    b->pending_size = 0;
    b->is_fast = false;
    b->threshold_bytes = threshold_bytes;
    b->out = writer_of(memory, budget_bytes);
}

/* Returns how much incompressible data fits into `bytes` of the stream, allowing for block headers
 * and the end tag. */
static size_t room_in(const struct gossip_blocks_writer *b, size_t bytes)
{
    size_t block_bytes = TAG_AND_LENGTH_BYTES + b->threshold_bytes;
    size_t last = (bytes - END_BYTES) % block_bytes;
    size_t room = (bytes - END_BYTES) / block_bytes * b->threshold_bytes;

    return last > TAG_AND_LENGTH_BYTES ? room + last - TAG_AND_LENGTH_BYTES : room;
}

size_t gossip_blocks_room(const struct gossip_blocks_writer *b)
{
    return room_in(b, b->out.capacity);
}

struct writer gossip_blocks_item(struct gossip_blocks_writer *b)
{
    size_t room = room_in(b, b->out.capacity - b->out.size);

    return writer_of(b->pending + b->pending_size, room - b->pending_size);
}

/* Writes one block from the pending bytes. The block always fits, because each item was checked
 * when it was appended. */
static void flush(struct gossip_blocks_writer *b)
{
    size_t size = MIN(b->pending_size, b->threshold_bytes);
    uint8_t *body = b->out.data + b->out.size + TAG_AND_LENGTH_BYTES;
    size_t stored;

    assert(b->out.size + TAG_AND_LENGTH_BYTES + size + END_BYTES <= b->out.capacity);
    stored = ZSTD_compressCCtx(
            b->zstd, body, size, b->pending, size, b->is_fast ? FAST_LEVEL : DEFAULT_LEVEL);
    if (ZSTD_isError(stored)) {
        writer_u8(&b->out, GOSSIP_BLOCK_RAW);
        writer_string16(&b->out, bytes_of(b->pending, size));
    } else {
        writer_u8(&b->out, GOSSIP_BLOCK_ZSTD);
        writer_u16le(&b->out, (uint16_t)stored);
        b->out.size += stored;
    }
    array_remove(b->pending, &b->pending_size, 0, size, sizeof(*b->pending));
}

bool gossip_blocks_append(struct gossip_blocks_writer *b, const struct writer *item)
{
    assert(item->data == b->pending + b->pending_size);
    if (item->failed) {
        return false;
    }
    b->pending_size += item->size;
    while (b->pending_size > b->threshold_bytes) {
        flush(b);
    }
    return true;
}

struct bytes gossip_blocks_finish(struct gossip_blocks_writer *b)
{
    if (b->pending_size > 0) {
        flush(b);
    }
    writer_u8(&b->out, GOSSIP_BLOCK_END);
    assert(!b->out.failed);
    return writer_bytes(&b->out);
}
