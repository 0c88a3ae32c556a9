#include "commit/tables/delta.h"

#include <assert.h>

enum {
    /* The shortest piece that is copied. It is longer than the numbers that describe a piece. */
    BLOCK_BYTES = 16,
    SLOT_BITS = 12,
};

/* A hash table of the blocks of the base. If blocks collide, the first one keeps the slot. */
struct index {
    struct slot {
        /* The number of the block, counted from 1, or 0 if the slot is free. */
        uint32_t block : 31;
        /* The block occurs more than once, so it does not tell where the text continues. */
        uint32_t is_repeated : 1;
    } slots[1 << SLOT_BITS];
};

/* Bytes that the text and the base have in common. */
struct match {
    size_t text_at;
    size_t base_at;
    size_t size;
};

static size_t hash_block(const uint8_t *block)
{
    const uint64_t odd = UINT64_C(0x9e3779b97f4a7c15);
    uint64_t words[2];

    memcpy(words, block, sizeof(words));
    return (size_t)(((words[0] * odd >> 7) + words[1]) * odd >> (64 - SLOT_BITS));
}

static size_t offset_of(struct slot slot)
{
    return ((size_t)slot.block - 1) * BLOCK_BYTES;
}

static bool holds_block(struct slot slot, struct bytes base, const uint8_t *block)
{
    return slot.block != 0 && memcmp(base.data + offset_of(slot), block, BLOCK_BYTES) == 0;
}

static void fill_index(struct index *index, struct bytes base)
{
    memset(index, 0, sizeof(*index));
    for (size_t at = 0; at + BLOCK_BYTES <= base.size; at += BLOCK_BYTES) {
        struct slot *slot = &index->slots[hash_block(base.data + at)];

        if (slot->block == 0) {
            slot->block = (at / BLOCK_BYTES + 1) & INT32_MAX;
        } else if (holds_block(*slot, base, base.data + at)) {
            slot->is_repeated = 1;
        }
    }
}

/* Extends a match in both directions, but not to the text before `from`. */
static struct match extend(struct match m, struct bytes base, struct bytes text, size_t from)
{
    while (m.text_at > from && m.base_at > 0 &&
            text.data[m.text_at - 1] == base.data[m.base_at - 1]) {
        m = (struct match){m.text_at - 1, m.base_at - 1, m.size + 1};
    }
    while (m.text_at + m.size < text.size && m.base_at + m.size < base.size &&
            text.data[m.text_at + m.size] == base.data[m.base_at + m.size]) {
        m.size++;
    }
    return m;
}

/* Returns the first match at or after `from`, or an empty match at the end of the text. */
static struct match find_match(
        const struct index *index, struct bytes base, struct bytes text, size_t from)
{
    for (size_t at = from; at + BLOCK_BYTES <= text.size; at++) {
        struct slot slot = index->slots[hash_block(text.data + at)];

        if (!slot.is_repeated && holds_block(slot, base, text.data + at)) {
            return extend((struct match){at, offset_of(slot), BLOCK_BYTES}, base, text, from);
        }
    }
    return (struct match){.text_at = text.size};
}

void commit_delta_encode(struct bytes base, struct bytes text, struct writer *w)
{
    struct index index;

    assert(base.size <= INT32_MAX && text.size <= INT32_MAX);
    fill_index(&index, base);
    writer_u32le(w, (uint32_t)text.size);
    for (size_t done = 0; done < text.size;) {
        struct match m = find_match(&index, base, text, done);

        writer_u32le(w, (uint32_t)(m.text_at - done));
        writer_put(w, bytes_of(text.data + done, m.text_at - done));
        writer_u32le(w, (uint32_t)m.base_at);
        writer_u32le(w, (uint32_t)m.size);
        done = m.text_at + m.size;
    }
}

bool commit_delta_decode(struct bytes base, struct reader *r, struct writer *text)
{
    uint64_t end = (uint64_t)text->size + reader_u32le(r);

    while (text->size < end && !r->failed && !text->failed) {
        struct reader copied = reader_of(base);

        writer_put(text, reader_take(r, reader_u32le(r)));
        (void)reader_take(&copied, reader_u32le(r));
        writer_put(text, reader_take(&copied, reader_u32le(r)));
        r->failed |= copied.failed;
    }
    return text->size == end && !r->failed && !text->failed;
}
