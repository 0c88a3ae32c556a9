/* The trailer that Weft appends to chitchat's messages. */
#include "gossip/wire/message.h"
#include "tests/cmocka.h"
#include "tests/unit/gossip/bytes.h"

static const struct gossip_trailer FULL = {.cluster_hash = 0x0102030405060708,
        .reaches_start = true,
        .has_more = true,
        .start_index = 19,
        .request_start_index = 258,
        .wanted = {.data = (const uint8_t *)"node-7", .size = 6}};

static struct bytes encode(const struct gossip_trailer *t, uint8_t memory[64])
{
    struct writer w = writer_of(memory, 64);

    gossip_trailer_encode(&w, t);
    assert_false(w.failed);
    return writer_bytes(&w);
}

TEST(trailer_has_its_golden_bytes)
{
    uint8_t expected[64];
    struct writer w = writer_of(expected, sizeof(expected));
    uint8_t memory[64];

    put_hex(&w, "77656674"); /* "weft" */
    put_hex(&w, "09"); /* flags: from the first member, more is left */
    put_hex(&w, "0807060504030201"); /* the cluster */
    /* places */
    put_hex(&w, "13000000"
                "02010000");
    /* "node-7" */
    put_hex(&w, "06"
                "6e6f64652d37");
    assert_true(bytes_equal(encode(&FULL, memory), writer_bytes(&w)));
}

TEST(trailer_fields_round_trip)
{
    for (unsigned bits = 0; bits < 64; bits++) {
        const struct gossip_trailer t = {.cluster_hash = UINT64_MAX - bits,
                .reaches_start = (bits & 1) != 0,
                .reaches_end = (bits & 2) != 0,
                .request_reaches_end = (bits & 4) != 0,
                .has_more = (bits & 8) != 0,
                .is_misaddressed = (bits & 16) != 0,
                .is_in_sync = (bits & 32) != 0,
                .start_index = bits,
                .request_start_index = UINT32_MAX - bits};
        uint8_t memory[64];
        struct reader r = reader_of(encode(&t, memory));
        struct gossip_trailer read;

        assert_true(gossip_trailer_decode(&r, &read));
        assert_int_equal(read.cluster_hash, t.cluster_hash);
        assert_int_equal(read.reaches_start, t.reaches_start);
        assert_int_equal(read.reaches_end, t.reaches_end);
        assert_int_equal(read.request_reaches_end, t.request_reaches_end);
        assert_int_equal(read.has_more, t.has_more);
        assert_int_equal(read.is_misaddressed, t.is_misaddressed);
        assert_int_equal(read.is_in_sync, t.is_in_sync);
        assert_int_equal(read.start_index, t.start_index);
        assert_int_equal(read.request_start_index, t.request_start_index);
        assert_int_equal(read.wanted.size, 0);
    }
}

TEST(truncated_or_other_trailer_is_ignored)
{
    uint8_t memory[64];
    struct bytes whole = encode(&FULL, memory);
    struct gossip_trailer t;
    struct reader r;

    for (size_t size = 0; size < whole.size; size++) {
        uint8_t *copy = exact_copy(bytes_of(whole.data, size));

        r = reader_of(bytes_of(copy, size));
        assert_false(gossip_trailer_decode(&r, &t));
        free(copy);
    }
    memory[0] ^= 1;
    r = reader_of(whole);
    assert_false(gossip_trailer_decode(&r, &t));
}
