/* Block stream: chitchat's compressed container for digests and deltas.
 *
 * Items are written one after another into a plain stream. The stream is cut
 * into blocks regardless of where items end. A block is a zstd frame if that is
 * not larger than the plain bytes, else it is raw:
 *
 *   [1][n u16 LE][n bytes: zstd]  or  [2][n u16 LE][n bytes: raw]  ...  [0]
 *
 * A delta is a stream of operations, a V1 digest a stream of entries. See
 * docs/wire.md, "Gossip: blocks".
 *
 * Bounds. For the reader, a block decompresses to at most 65,535 bytes and a
 * stream to `plain_max_bytes`. The writer never exceeds its budget: it takes an
 * item only if the stream would fit even if the pending bytes did not compress.
 * (chitchat's estimate is too low for an item longer than a block; ours counts
 * every block that such an item needs.)
 *
 * All memory is allocated at init. */
#pragma once

#include "base/bytes.h"
#include "base/reader.h"
#include "base/writer.h"
#include "gossip/wire/counters.h"

enum {
    GOSSIP_BLOCK_BYTES = 16384, /* where a writer cuts, except in tests */
    GOSSIP_BLOCK_PLAIN_MAX_BYTES = 65535, /* of one block, decompressed */
    GOSSIP_BLOCKS_MAX_BYTES = 65507, /* of a stream: that of a datagram */
};

enum gossip_block_tag {
    GOSSIP_BLOCK_END = 0,
    GOSSIP_BLOCK_ZSTD = 1,
    GOSSIP_BLOCK_RAW = 2,
};

struct ZSTD_CCtx_s;
struct ZSTD_DCtx_s;

/* Reading. */

struct gossip_blocks_reader {
    struct ZSTD_DCtx_s *zstd;
    uint8_t *plain; /* plain_max_bytes, and room for one more block */
    size_t plain_max_bytes;
};

/* Memory: `plain_max_bytes`, one more block, and zstd's context of about 160
 * KiB. Returns 0, or ERR_FULL without memory. */
int gossip_blocks_reader_init(struct gossip_blocks_reader *b, size_t plain_max_bytes);

void gossip_blocks_reader_close(struct gossip_blocks_reader *b);

/* Reads a stream with its end tag. The plain bytes are borrowed until the next
 * call. At a block that exceeds `plain_max_bytes` reading stops and `*is_over` is
 * true; the position of `r` is undefined then. */
enum gossip_drop gossip_blocks_read(
        struct gossip_blocks_reader *b, struct reader *r, struct bytes *plain, bool *is_over);

/* Writing: init; then for each stream begin, { item, append }, finish. */

struct gossip_blocks_writer {
    void *zstd_memory; /* holds zstd's context */
    struct ZSTD_CCtx_s *zstd;
    uint8_t *pending; /* plain bytes that are not in a block yet */
    size_t pending_size;
    size_t threshold_bytes;
    bool is_fast; /* half the time for 6 % more bytes of a digest, but three times
            the bytes of many keys; set after begin */
    struct writer out; /* finished blocks; its capacity is the budget */
};

/* Memory: 80 KiB, and zstd's context for 16 KiB blocks, of about 280 KiB.
 * Returns 0, or ERR_FULL without memory. */
int gossip_blocks_writer_init(struct gossip_blocks_writer *b);

void gossip_blocks_writer_close(struct gossip_blocks_writer *b);

/* Writes to `memory`, borrowed until finish. `budget_bytes` is from 1, for the
 * end tag, to GOSSIP_BLOCKS_MAX_BYTES. Blocks are cut at `threshold_bytes`,
 * which is GOSSIP_BLOCK_BYTES except in tests. */
void gossip_blocks_begin(
        struct gossip_blocks_writer *b, void *memory, size_t budget_bytes, size_t threshold_bytes);

/* The plain bytes that fit into an empty stream without compression. */
size_t gossip_blocks_room(const struct gossip_blocks_writer *b);

/* Returns the writer for an item, which fails if the item does not fit. The item is in
 * the stream only after it was written completely and appended; append returns false
 * for one that failed. */
struct writer gossip_blocks_item(struct gossip_blocks_writer *b);
bool gossip_blocks_append(struct gossip_blocks_writer *b, const struct writer *item);

/* Returns the whole stream, with its end tag. */
struct bytes gossip_blocks_finish(struct gossip_blocks_writer *b);
