#include "shuffle/peers/envelopes.h"

#include "shuffle/wire/peer_frames.h"
#include "shuffle/wire/record.h"

static struct shuffle_records records_of(const struct block *block)
{
    return shuffle_records_of(block_bytes(block), SHUFFLE_FORMAT_WHOLE, SHUFFLE_RECORD_MAX);
}

uint32_t shuffle_envelopes_count_to_gap(const struct block *block)
{
    struct shuffle_records records = records_of(block);
    struct shuffle_record record;
    uint32_t count = 0;

    while (shuffle_records_next_keyed(&records, &record)) {
        count++;
        if (shuffle_is_envelope(record.body) &&
                shuffle_envelope_kind(record.body) == SHUFFLE_ENVELOPE_LOST) {
            break;
        }
    }
    return count;
}

/* Appends a record during in-place compaction. `body` is in the same block, so the source and the
 * destination of the copy may overlap. */
static void keep_record(struct block *block, struct bytes body)
{
    struct writer head = writer_of(block_end(block), SHUFFLE_WHOLE_HEAD_BYTES);

    writer_u32le(&head, (uint32_t)body.size);
    block_grow(block, head.size);
    if (body.size > 0 && block_end(block) != body.data) {
        memmove(block_end(block), body.data, body.size);
    }
    block_grow(block, body.size);
    block->records++;
}

static void read_gap(struct shuffle_gap *gap, struct bytes reason)
{
    reason = bytes_shorten_utf8(reason, sizeof(gap->reason) - 1);
    *gap = (struct shuffle_gap){.is_reported = true};
    if (reason.size > 0) {
        memcpy(gap->reason, reason.data, reason.size);
    }
}

void shuffle_envelopes_unwrap(struct block *block, struct shuffle_gap *gap)
{
    struct shuffle_records records = records_of(block);
    struct shuffle_record record;

    assert(block->owners == 1);
    block->size = 0;
    block->records = 0;
    while (shuffle_records_next_keyed(&records, &record)) {
        if (!shuffle_is_envelope(record.body)) {
            keep_record(block, record.body);
        } else if (shuffle_envelope_kind(record.body) == SHUFFLE_ENVELOPE_RECORD) {
            keep_record(block, shuffle_envelope_content(record.body));
        } else if (shuffle_envelope_kind(record.body) == SHUFFLE_ENVELOPE_LOST) {
            read_gap(gap, shuffle_envelope_content(record.body));
        }
    }
}
