#include "clients/c/sources_sinks/source_beginning.h"

#include <assert.h>

#include "base/writer.h"
#include "clients/c/packer.h"

static uint64_t records_in(uint64_t beginning)
{
    return beginning & 0xff;
}

static uint64_t extend(uint64_t beginning, uint64_t record_hash)
{
    uint8_t text[16];
    struct writer w = writer_of(text, sizeof(text));

    writer_u64le(&w, beginning);
    writer_u64le(&w, record_hash);
    return packer_hash(writer_bytes(&w)) << 8 | (records_in(beginning) + 1);
}

void source_beginning_start(struct source_beginning *b, uint64_t committed, uint64_t stored)
{
    b->is_active = true;
    b->committed = committed;
    b->stored = committed > 0 ? stored : 0;
}

/* A source that skips the committed records can only continue a beginning that covers just those.
 * Returns false if it cannot. */
static bool resume(struct source_beginning *b)
{
    if (records_in(b->stored) != b->committed || b->committed >= SOURCE_BEGINNING_RECORDS) {
        return false;
    }
    b->own = b->stored;
    return true;
}

void source_beginning_add(struct source_beginning *b, struct bytes record)
{
    uint64_t hash;

    assert(b->is_active);
    if (b->own == 0 && b->is_resuming && !resume(b)) {
        b->is_active = false;
        return;
    }
    hash = packer_hash(record);
    if (b->own == 0) {
        b->first_hash = hash;
    }
    b->is_varied |= hash != b->first_hash;
    b->own = extend(b->own, hash);
    b->is_active = records_in(b->own) < SOURCE_BEGINNING_RECORDS;
}

bool source_beginning_is_repeated(const struct source_beginning *b, bool is_whole_and_unsent)
{
    if (b->is_resuming || !b->is_varied || b->own != b->stored) {
        return false;
    }
    return records_in(b->own) == SOURCE_BEGINNING_RECORDS || is_whole_and_unsent;
}

/* The stored hash is replaced only if the new hash covers more records. */
uint64_t source_beginning_take_report(struct source_beginning *b)
{
    if (b->own == b->reported || records_in(b->own) <= records_in(b->stored)) {
        return 0;
    }
    b->reported = b->own;
    return b->own;
}
