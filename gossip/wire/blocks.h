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
 * When reading, a block may decompress to at most 65,535 bytes, and a stream to at most
 * `plain_max_bytes`. The writer never exceeds its budget, because it accepts an item only if the
 * stream would fit even if the pending bytes did not compress at all. Unlike chitchat, it counts
 * the header of every block that a long item needs.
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
    uint8_t *plain; /* plain_max_bytes, and room for one more block */
    size_t plain_max_bytes;
};

/* Memory: `plain_max_bytes`, one more block, and zstd's context of about 160
 * KiB. Returns 0, or ERR_FULL without memory. */
int gossip_blocks_reader_init(struct gossip_blocks_reader *b, size_t plain_max_bytes);

void gossip_blocks_reader_close(struct gossip_blocks_reader *b);

/* Reads a stream up to and including its end tag. The decompressed bytes are valid until the next
 * call. If a block would exceed `plain_max_bytes`, reading stops before it, `*is_truncated` is set,
 * and the position of `r` is undefined. */
enum gossip_drop gossip_blocks_read(
        struct gossip_blocks_reader *b, struct reader *r, struct bytes *plain, bool *is_truncated);

/* Writing: init; then for each stream begin, { item, append }, finish. */

struct gossip_blocks_writer {
    void *zstd_memory; /* holds zstd's context */
    struct ZSTD_CCtx_s *zstd;
    uint8_t *pending; /* plain bytes that are not in a block yet */
    size_t pending_size;
    size_t threshold_bytes;
    /* Use faster compression. This halves the time and makes a digest 6% larger, but triples the
     * size of a delta with many entries. Set it after gossip_blocks_begin. */
    bool is_fast;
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

/* Returns how many bytes fit into an empty stream if they do not compress. */
size_t gossip_blocks_room(const struct gossip_blocks_writer *b);

/* To add an item, write it to the writer from gossip_blocks_item, and pass that writer to
 * gossip_blocks_append. If the item does not fit, the writer fails, gossip_blocks_append returns
 * false, and the stream is unchanged. */
struct writer gossip_blocks_item(struct gossip_blocks_writer *b);
bool gossip_blocks_append(struct gossip_blocks_writer *b, const struct writer *item);

/* Returns the whole stream, with its end tag. */
struct bytes gossip_blocks_finish(struct gossip_blocks_writer *b);
