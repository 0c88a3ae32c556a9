/* Packing records into DATA frames: how many fit, and which get a frame of their own.
 */
#include "clients/c/packer.h"

#include "base/hash.h"
#include "tests/cmocka.h"

static uint8_t memory[PACKER_ROOM_BYTES + SHUFFLE_RECORD_MAX];
static uint8_t body[SHUFFLE_RECORD_MAX];

static struct bytes body_of(size_t size)
{
    return bytes_of(body, size);
}

/* docs/internals/streams.md has the first frame, with stream 1. */
TEST(the_head_is_written_when_the_frame_is_closed)
{
    struct packer p = {0};
    size_t size;

    packer_begin(&p, memory, PACKER_ROOM_BYTES);
    assert_int_equal(packer_close(&p), 0);
    assert_true(packer_add_whole(&p, bytes_text("the")));
    assert_true(packer_add_whole(&p, bytes_text("loom")));
    size = packer_close(&p);
    assert_int_equal(size, 32);
    assert_memory_equal(
            memory, "\0\0\0\x1c\x32\0\0\0\0\0\0\0\0\0\0\0\0\3\0\0\0the\4\0\0\0loom", 32);
    assert_int_equal(packer_close(&p), 0);
    packer_begin(&p, memory, PACKER_ROOM_BYTES);
    assert_true(packer_add_whole(&p, bytes_text("")));
    assert_int_equal(packer_close(&p), 21);
    assert_int_equal(memory[9], 2); /* two records went before it */
}

TEST(a_key_is_an_offset_in_the_record)
{
    const struct bytes line = bytes_text("a\tbc\td");
    struct packer p = {0};

    packer_begin(&p, memory, PACKER_ROOM_BYTES);
    assert_true(packer_add_keyed(&p, line, bytes_of(line.data + 2, 2)));
    assert_int_equal(packer_close(&p), PACKER_HEAD_BYTES + 18);
    assert_memory_equal(memory + PACKER_HEAD_BYTES, "\6\0\0\0\2\0\0\0\2\0\0\0a\tbc\td", 18);
}

TEST(the_inlined_hash_equals_the_hash_of_the_node)
{
    uint8_t key[2100] = {0};

    for (size_t size = 0; size < sizeof(key); size++) {
        assert_int_equal(packer_hash(bytes_of(key, size)), hash_xxh3(bytes_of(key, size)));
        key[size] = (uint8_t)(size * 131 + 7);
    }
}

TEST(records_share_a_frame_up_to_its_bound)
{
    enum {
        ROOM = PACKER_ROOM_BYTES - PACKER_HEAD_BYTES,
        HALF = ROOM / 2 - SHUFFLE_WHOLE_HEAD_BYTES,
    };
    struct packer p = {0};

    packer_begin(&p, memory, PACKER_ROOM_BYTES);
    assert_true(packer_add_whole(&p, body_of(HALF)));
    assert_false(packer_add_whole(&p, body_of(HALF + 2)));
    assert_true(packer_add_whole(&p, body_of(HALF)));
    assert_false(packer_add_whole(&p, body_of(0)));
    assert_true(packer_close(&p) <= FRAME_HEADER_BYTES + SHUFFLE_DATA_FRAME_MAX);
    assert_int_equal(p.records, 2);
}

/* The frame of a large record accepts no other record. */
TEST(a_large_record_gets_its_own_frame)
{
    enum {
        LARGE = SHUFFLE_RECORD_MAX - SHUFFLE_WHOLE_HEAD_BYTES,
    };
    struct packer p = {0};

    packer_begin(&p, memory, sizeof(memory));
    assert_true(packer_add_whole(&p, body_of(LARGE)));
    assert_false(packer_add_whole(&p, body_of(0)));
    assert_int_equal(packer_close(&p), PACKER_HEAD_BYTES + SHUFFLE_RECORD_MAX);
    packer_begin(&p, memory, sizeof(memory));
    assert_true(packer_add_whole(&p, body_of(1)));
    assert_false(packer_add_whole(&p, body_of(LARGE)));
}

TEST(hashed_and_laminar_records_have_their_wire_format)
{
    struct packer p = {0};

    packer_begin(&p, memory, PACKER_ROOM_BYTES);
    assert_true(packer_add_hashed(&p, UINT64_C(0x0102030405060701), bytes_text("xy")));
    assert_int_equal(packer_close(&p), PACKER_HEAD_BYTES + 14);
    assert_memory_equal(memory + PACKER_HEAD_BYTES, "\1\7\6\5\4\3\2\1\2\0\0\0xy", 14);
    packer_begin(&p, memory, PACKER_ROOM_BYTES);
    assert_true(packer_add_laminar(&p, 7, 3, bytes_text("xy")));
    assert_int_equal(packer_close(&p), PACKER_HEAD_BYTES + 18);
    assert_memory_equal(memory + PACKER_HEAD_BYTES, "\2\0\0\0\7\0\0\0\0\0\0\0\3\0\0\0xy", 18);
}

TEST(a_record_that_does_not_fit_leaves_the_frame_empty)
{
    const struct bytes large = body_of(PACKER_ROOM_BYTES - PACKER_HEAD_BYTES);
    struct packer p = {0};

    packer_begin(&p, memory, PACKER_ROOM_BYTES);
    assert_false(packer_add_keyed(&p, large, body_of(1)));
    assert_false(packer_add_hashed(&p, 1, large));
    assert_false(packer_add_laminar(&p, 1, 1, large));
    assert_int_equal(packer_close(&p), 0);
}

TEST(a_frame_is_filled_up_to_its_limit)
{
    size_t room = PACKER_ROOM_BYTES - PACKER_HEAD_BYTES;
    struct packer p = {0};

    packer_begin(&p, memory, PACKER_ROOM_BYTES);
    assert_false(packer_add_whole(&p, bytes_of(body, room - 3)));
    assert_true(packer_add_whole(&p, bytes_of(body, room - 4)));
    assert_false(packer_add_whole(&p, bytes_of(body, 0)));
    assert_int_equal(packer_close(&p), PACKER_ROOM_BYTES);
    assert_true(p.records == 1);
}
