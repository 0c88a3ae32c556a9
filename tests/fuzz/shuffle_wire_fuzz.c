/* Decodes any bytes as any frame: nothing outside them is read, and a well-formed
 * frame encodes to the same bytes. The first byte selects the tag. */
#include <string.h>

#include "shuffle/peers/envelopes.h"
#include "shuffle/wire/job_names.h"
#include "shuffle/wire/record.h"
#include "shuffle/wire/wire.h"
#include "tests/fuzz/expand.h"

enum {
    RECORD_MAX = 1 << 20,
};

/* The encoded frame is the start of the input; a frame of fixed size may have had
 * more bytes. */
static void assert_front(const struct writer *w, struct bytes payload)
{
    assert(!w->failed && w->size <= payload.size);
    assert(w->size == 0 || memcmp(w->data, payload.data, w->size) == 0);
}

/* A valid list keeps its names and their states when it is written and parsed again. */
static void try_names(struct bytes text)
{
    struct shuffle_job_names names;
    struct shuffle_job_names again;
    uint8_t out[SHUFFLE_JOB_NAMES_BYTES];
    struct writer w = writer_of(out, sizeof(out));
    char description[96];
    struct error err;

    if (shuffle_job_names_parse(&names, text, true, &err) != 0) {
        return;
    }
    shuffle_job_names_format(&names, &w);
    assert(!w.failed && shuffle_job_names_parse(&again, writer_bytes(&w), true, NULL) == 0);
    assert(shuffle_job_names_match(&names, &again));
    for (size_t i = 0; i < names.count; i++) {
        assert(names.items[i].state == again.items[i].state);
        assert(shuffle_job_names_find(&names, bytes_text(names.items[i].text)) == i);
    }
    (void)shuffle_job_names_describe(
            &names, SHUFFLE_NAME_MISSING, description, sizeof(description));
}

/* A frame that shuffle_wire_decode knows. */
static void try_frame(uint8_t tag, struct bytes payload, struct writer *w)
{
    union {
        struct shuffle_wire_greet greet;
        struct shuffle_wire_introduce introduce;
        struct shuffle_wire_open open;
        struct shuffle_wire_opened opened;
        struct shuffle_wire_attach attach;
        struct shuffle_wire_outcome outcome;
        struct shuffle_wire_header header;
        struct shuffle_wire_position position;
        struct shuffle_wire_sources sources;
    } frame; /* room for the largest ones */

    if (!shuffle_wire_decode(tag, payload, &frame)) {
        return;
    }
    shuffle_wire_encode(w, tag, &frame);
    assert_front(w, payload);
    if (tag == SHUFFLE_TAG_SOURCES) {
        try_names(frame.sources.text);
    } else if (tag == SHUFFLE_TAG_ATTACH) {
        try_names(frame.attach.options.sources);
    }
}

static void walk_records(struct bytes bytes, uint8_t format)
{
    struct shuffle_records records = shuffle_records_of(bytes, format, RECORD_MAX);
    struct shuffle_record record;
    size_t whole = 0;
    size_t count;
    bool is_fine = shuffle_records_count(bytes, format, RECORD_MAX, &count);

    while (shuffle_records_next(&records, &record)) {
        assert(record.body.size + shuffle_record_head_bytes(format) == record.whole.size);
        assert(record.key.size <= record.body.size);
        whole += record.whole.size;
        count--;
    }
    assert(count == 0);
    assert(is_fine == (whole == bytes.size) && is_fine == !records.failed);
}

/* The record without its hash is what is forwarded. */
static void walk_hashed(struct bytes bytes)
{
    struct shuffle_records records = shuffle_records_of(bytes, SHUFFLE_FORMAT_HASHED, RECORD_MAX);
    struct shuffle_record record;
    size_t whole = 0;

    while (shuffle_records_next(&records, &record)) {
        assert(record.key.size == sizeof(uint64_t));
        assert(record.key.data + record.key.size == record.whole.data);
        assert(record.whole.size == SHUFFLE_WHOLE_HEAD_BYTES + record.body.size);
        whole += record.key.size + record.whole.size;
    }
    assert(records.failed == (whole != bytes.size));
}

/* Unwrapping leaves well-formed records, and a reason that can be sent as text. */
static void try_envelopes(struct bytes records)
{
    struct budget budget = {.max_bytes = SIZE_MAX};
    struct shuffle_gap gap = {.is_reported = false};
    struct block_pool pool;
    struct block *block;
    size_t before;
    size_t after;
    size_t to_gap;

    if (records.size == 0 ||
            !shuffle_records_count(records, SHUFFLE_FORMAT_WHOLE, RECORD_MAX, &before)) {
        return;
    }
    block_pool_init(&pool, &budget, 0);
    block = block_new(&pool, records.size);
    assert(block != NULL);
    block_append(block, records);
    to_gap = shuffle_envelopes_count_to_gap(block);
    shuffle_envelopes_unwrap(block, &gap);
    assert(shuffle_records_count(block_bytes(block), SHUFFLE_FORMAT_WHOLE, RECORD_MAX, &after));
    assert(after == block->records && after <= before && block->size <= records.size);
    assert((gap.is_reported || to_gap == before) && bytes_is_utf8(bytes_text(gap.reason)));
    block_free(block);
    block_pool_close(&pool);
}

static void try_data(struct bytes payload, struct writer *w)
{
    struct shuffle_wire_data d;

    if (shuffle_wire_decode(SHUFFLE_TAG_DATA, payload, &d)) {
        shuffle_wire_encode_data_head(w, d.stream, d.first);
        assert_front(w, payload);
        walk_records(d.records, SHUFFLE_FORMAT_WHOLE);
        walk_records(d.records, SHUFFLE_FORMAT_KEYED);
        walk_records(d.records, SHUFFLE_FORMAT_LAMINAR);
        walk_hashed(d.records);
        try_envelopes(d.records);
    }
}

static void try_vnode_data(struct bytes payload, struct writer *w)
{
    struct shuffle_wire_vnode_data data;

    if (shuffle_wire_decode_vnode_data(payload, &data)) {
        writer_u32le(w, data.vnode);
        writer_put(w, data.body);
        assert(w->size == payload.size);
        assert_front(w, payload);
    }
}

/* The decoder aborts on any other tag, so its callers check the tag first. */
static bool has_layout(uint8_t tag)
{
    return tag == SHUFFLE_TAG_BARRIER || tag == SHUFFLE_TAG_HELLO || tag == SHUFFLE_TAG_GREET ||
           tag == SHUFFLE_TAG_INTRODUCE || tag == SHUFFLE_TAG_CONTROL || tag == SHUFFLE_TAG_PING ||
           (tag >= SHUFFLE_TAG_OPEN && tag <= SHUFFLE_TAG_GROUP_FAIL) ||
           (tag >= SHUFFLE_TAG_CALL && tag <= SHUFFLE_TAG_RESET);
}

static void try_tagged(struct bytes input)
{
    static uint8_t out[FUZZ_EXPANDED_MAX];
    struct writer w = writer_of(out, sizeof(out));
    struct bytes payload;

    if (input.size == 0) {
        return;
    }
    payload = bytes_skip(input, 1);
    switch (input.data[0]) {
    case SHUFFLE_TAG_DATA:
        try_data(payload, &w);
        break;
    case SHUFFLE_TAG_VNODE_DATA:
        try_vnode_data(payload, &w);
        break;
    default:
        if (has_layout(input.data[0])) {
            try_frame(input.data[0], payload, &w);
        }
        break;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    return fuzz_run_expanded(try_tagged, bytes_of(data, size), FUZZ_EXPANDED_MAX);
}
