/* Fuzz target of the block stream, in both directions.
 *
 * Reading: arbitrary bytes as a stream, under a bound from the input. The
 * decompressed size never exceeds the bound, and a stream that was read
 * completely can be written and read again. Writing: items of any size under
 * any budget and threshold. Accepted items are read back, and the stream is no
 * longer than predicted. */
#include <string.h>

#include "base/macros.h"
#include "gossip/wire/blocks.h"
#include "tests/fuzz/expand.h"

enum {
    PLAIN_MAX = 1 << 20,
    ITEM_MAX = 20000,
};

static const size_t bounds[] = {0, 1, 100, 4096, 65535, 65536, PLAIN_MAX};

enum {
    BOUNDS = COUNT_OF(bounds),
};

struct fuzz {
    struct gossip_blocks_reader readers[BOUNDS]; /* each with its bound */
    struct gossip_blocks_writer writer;
    uint8_t plain[PLAIN_MAX + GOSSIP_BLOCK_PLAIN_MAX_BYTES];
    uint8_t stream[GOSSIP_BLOCKS_MAX_BYTES];
};

/* Contexts are reused for all streams, as in a node. libFuzzer offers no other
 * place to keep state between runs. */
static struct fuzz *fuzz_of_process(void)
{
    static struct fuzz *fuzz;

    if (fuzz == NULL) {
        fuzz = malloc(sizeof(*fuzz));
        assert(fuzz != NULL);
        gossip_blocks_writer_init(&fuzz->writer);
        for (size_t i = 0; i < BOUNDS; i++) {
            gossip_blocks_reader_init(&fuzz->readers[i], bounds[i]);
        }
    }
    return fuzz;
}

/* Asserts that the stream contains `expected` and ends with its bytes. */
static void assert_says(struct fuzz *f, struct bytes stream, struct bytes expected)
{
    uint8_t *copy = fuzz_copy(stream);
    struct reader r = reader_of(bytes_of(copy, stream.size));
    struct bytes plain;
    bool is_over;

    assert(gossip_blocks_read(&f->readers[BOUNDS - 1], &r, &plain, &is_over) == GOSSIP_DROP_NONE);
    assert(!is_over && !r.failed && r.rest.size == 0);
    assert(bytes_equal(plain, expected));
    free(copy);
}

/* Writes `plain` in items of `item_bytes`; false if it does not fit. */
static bool write_all(struct fuzz *f, struct bytes plain, size_t item_bytes)
{
    while (plain.size > 0) {
        size_t size = plain.size < item_bytes ? plain.size : item_bytes;
        struct writer item = gossip_blocks_item(&f->writer);

        writer_put(&item, bytes_of(plain.data, size));
        if (!gossip_blocks_append(&f->writer, &item)) {
            return false;
        }
        plain = bytes_skip(plain, size);
    }
    return true;
}

static void read_any(struct fuzz *f, struct reader *r)
{
    struct gossip_blocks_reader *reader = &f->readers[fuzz_below(r, BOUNDS)];
    struct bytes stream = fuzz_expand(r->rest, FUZZ_EXPANDED_MAX);
    struct reader at = reader_of(stream);
    struct bytes plain = bytes_of(NULL, 0);
    bool is_over = false;
    enum gossip_drop drop = gossip_blocks_read(reader, &at, &plain, &is_over);

    if (drop == GOSSIP_DROP_NONE) {
        assert(plain.size <= reader->plain_max_bytes);
        fuzz_touch(plain);
        memcpy(f->plain, plain.size > 0 ? plain.data : f->stream, plain.size);
        plain.data = f->plain;
        gossip_blocks_begin(&f->writer, f->stream, sizeof(f->stream), GOSSIP_BLOCK_BYTES);
        if (!is_over && write_all(f, plain, 4096)) {
            assert_says(f, gossip_blocks_finish(&f->writer), plain);
        }
    }
    fuzz_free(stream);
}

/* One item: input bytes, repeated so that it may compress, or numbered so that
 * it may not. */
static void fill(struct reader *r, uint8_t *to, size_t size)
{
    struct bytes some = fuzz_bytes(r, 24);
    uint8_t step = reader_u8(r);

    for (size_t i = 0; i < size; i++) {
        uint8_t byte = some.size == 0 ? 0 : some.data[i % some.size];

        to[i] = (uint8_t)(byte + (i * i * step >> 3));
    }
}

static size_t any_size(struct reader *r)
{
    return fuzz_is(r) ? fuzz_below(r, 64) : fuzz_below(r, ITEM_MAX);
}

/* The size of the stream with one more item, if nothing more compresses. */
static size_t bound_of(const struct gossip_blocks_writer *b, size_t item_bytes)
{
    size_t plain = b->pending_size + item_bytes;
    size_t blocks = (plain + b->threshold_bytes - 1) / b->threshold_bytes;

    return b->out.size + 3 * blocks + plain + 1;
}

static void write_any(struct fuzz *f, struct reader *r)
{
    static const size_t thresholds[] = {1, 2, 100, 1000, GOSSIP_BLOCK_BYTES};
    size_t budget = 1 + fuzz_below(r, GOSSIP_BLOCKS_MAX_BYTES);
    size_t threshold = thresholds[fuzz_below(r, 5)];
    size_t size = 0;
    struct bytes written;

    gossip_blocks_begin(&f->writer, f->stream, budget, threshold);
    while (fuzz_continues(r)) {
        size_t item_bytes = any_size(r);
        size_t bound = bound_of(&f->writer, item_bytes);
        struct writer item = gossip_blocks_item(&f->writer);

        assert((item_bytes <= item.capacity) == (bound <= budget));
        if (bound > budget || size + item_bytes > PLAIN_MAX) {
            continue;
        }
        fill(r, f->plain + size, item_bytes);
        writer_put(&item, bytes_of(f->plain + size, item_bytes));
        if (fuzz_below(r, 8) > 0) { /* it was rejected as predicted */
            gossip_blocks_append(&f->writer, &item);
            size += item_bytes;
        }
    }
    written = gossip_blocks_finish(&f->writer);
    assert(written.size <= budget);
    assert_says(f, written, bytes_of(f->plain, size));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(bytes_of(data, size));

    if (fuzz_is(&r)) {
        write_any(fuzz_of_process(), &r);
    } else {
        read_any(fuzz_of_process(), &r);
    }
    return 0;
}
