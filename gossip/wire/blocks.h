/* Block stream: chitchat's compressed container for digests and deltas.
 *
 * Items are concatenated into an uncompressed stream, which is then divided into blocks regardless
 * of where the items end. Each block is stored as a zstd frame, or uncompressed if compression
 * would enlarge it:
 *
 *   [1][n u16 LE][n bytes: zstd]  or  [2][n u16 LE][n bytes: raw]  ...  [0]
 *
 * The items of a delta are operations, and the items of a V1 digest are digest entries. See
 * docs/internals/gossip.md, "Gossip: blocks".
 *
 * The reader limits a decompressed block to 65,535 bytes, and a decompressed stream to
 * `plain_max_bytes`. The writer never exceeds its size limit, because it checks each item against
 * the worst case, in which the pending bytes do not compress at all. Unlike chitchat's check, this
 * one includes the extra block headers of an item that spans several blocks.
 *
 * All memory is allocated at init. */
#pragma once

#include "base/bytes.h"
#include "base/reader.h"
#include "base/writer.h"
#include "gossip/wire/counters.h"

enum {
    GOSSIP_BLOCK_BYTES = 16384, /* The uncompressed size of the blocks that this node writes. */
    GOSSIP_BLOCK_PLAIN_MAX_BYTES = 65535, /* The limit on one decompressed block. */
    /* The limit on an encoded stream, which is the size of a datagram. */
    GOSSIP_BLOCKS_MAX_BYTES = 65507,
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
    /* The buffer for decompressed bytes, with room for `plain_max_bytes` plus one block. */
    uint8_t *plain;
    size_t plain_max_bytes;
};

/* Allocates the buffer and a zstd context of about 160 KiB. */
void gossip_blocks_reader_init(struct gossip_blocks_reader *b, size_t plain_max_bytes);

void gossip_blocks_reader_close(struct gossip_blocks_reader *b);

/* Reads a stream up to and including its end tag. The decompressed bytes are valid until the next
 * call. If a block would exceed `plain_max_bytes`, reading stops before it, `*is_truncated` is set,
 * and the position of `r` is undefined. */
enum gossip_drop gossip_blocks_read(
        struct gossip_blocks_reader *b, struct reader *r, struct bytes *plain, bool *is_truncated);

/* Writing. Initialize the writer once. For each stream, call gossip_blocks_begin, add the items,
 * and call gossip_blocks_finish. */

struct gossip_blocks_writer {
    void *zstd_memory; /* The memory that holds the zstd context. */
    struct ZSTD_CCtx_s *zstd;
    uint8_t *pending; /* Uncompressed bytes that have not been written to a block yet. */
    size_t pending_size;
    size_t threshold_bytes;
    /* Selects a compression level that is twice as fast. Use it for digests, which become only 6%
     * larger. Deltas can become three times as large. Set this after gossip_blocks_begin. */
    bool is_fast;
    struct writer out; /* The finished blocks. Its capacity is the size limit of the stream. */
};

/* Allocates an 80 KiB buffer and a zstd context of about 280 KiB. */
void gossip_blocks_writer_init(struct gossip_blocks_writer *b);

void gossip_blocks_writer_close(struct gossip_blocks_writer *b);

/* Begins a stream in `memory`, which is borrowed until gossip_blocks_finish. `budget_bytes` limits
 * the size of the stream. It must be at least 1, for the end tag, and at most
 * GOSSIP_BLOCKS_MAX_BYTES. `threshold_bytes` is the uncompressed size of a block, which is
 * GOSSIP_BLOCK_BYTES except in tests. */
void gossip_blocks_begin(
        struct gossip_blocks_writer *b, void *memory, size_t budget_bytes, size_t threshold_bytes);

/* Returns how many bytes fit into an empty stream if they do not compress. */
size_t gossip_blocks_room(const struct gossip_blocks_writer *b);

/* To add an item, get a writer from gossip_blocks_item, write the item to it, and pass the writer
 * to gossip_blocks_append. If the item does not fit, the writer fails, gossip_blocks_append returns
 * false, and the stream is unchanged. */
struct writer gossip_blocks_item(struct gossip_blocks_writer *b);
bool gossip_blocks_append(struct gossip_blocks_writer *b, const struct writer *item);

/* Returns the whole stream, with its end tag. */
struct bytes gossip_blocks_finish(struct gossip_blocks_writer *b);
