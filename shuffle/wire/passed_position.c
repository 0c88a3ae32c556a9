#include "shuffle/wire/passed_position.h"

#include "base/reader.h"
#include "base/writer.h"

static const uint8_t MAGIC[] = {0x89, 'W', 'P', 1};

struct bytes shuffle_passed_encode(
        const struct shuffle_passed *passed, uint8_t memory[static SHUFFLE_PASSED_BYTES])
{
    struct writer w = writer_of(memory, SHUFFLE_PASSED_BYTES);

    writer_put(&w, bytes_of(MAGIC, sizeof(MAGIC)));
    writer_u64le(&w, passed->stage_hash);
    writer_u32le(&w, passed->partition);
    writer_u64le(&w, passed->epoch);
    return writer_bytes(&w);
}

bool shuffle_passed_decode(struct bytes position, struct shuffle_passed *passed)
{
    struct reader r = reader_of(position);

    if (position.size != SHUFFLE_PASSED_BYTES ||
            !bytes_equal(reader_take(&r, sizeof(MAGIC)), bytes_of(MAGIC, sizeof(MAGIC)))) {
        return false;
    }
    passed->stage_hash = reader_u64le(&r);
    passed->partition = reader_u32le(&r);
    passed->epoch = reader_u64le(&r);
    return true;
}
