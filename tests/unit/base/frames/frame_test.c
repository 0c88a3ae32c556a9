/* docs/internals/transport.md, "Frames". */
#include "base/frames/frame.h"
#include "tests/cmocka.h"

TEST(a_header_is_length_and_tag)
{
    static const uint8_t empty[] = {0, 0, 0, 1, 0x21};
    static const uint8_t large[] = {0x04, 0, 0, 0x01, 0x05};
    uint8_t header[FRAME_HEADER_BYTES];

    frame_put_header(header, 0x21, 0);
    assert_memory_equal(header, empty, sizeof(empty));
    frame_put_header(header, 0x05, 64 << 20);
    assert_memory_equal(header, large, sizeof(large));
}

TEST(a_whole_frame_is_found_at_the_front)
{
    static const uint8_t input[] = {0, 0, 0, 3, 0x20, 'a', 'b', 0, 0};
    struct frame frame;
    size_t frame_bytes;

    assert_int_equal(frame_peek(bytes_of(input, sizeof(input)), &frame, &frame_bytes), FRAME_WHOLE);
    assert_int_equal(frame_bytes, 7);
    assert_int_equal(frame.tag, 0x20);
    assert_true(bytes_equal_text(frame.payload, "ab"));
    assert_ptr_equal(frame.payload.data, input + 5);
}

TEST(a_frame_may_be_empty)
{
    static const uint8_t input[] = {0, 0, 0, 1, 0xff};
    struct frame frame;
    size_t frame_bytes;

    assert_int_equal(frame_peek(bytes_of(input, sizeof(input)), &frame, &frame_bytes), FRAME_WHOLE);
    assert_int_equal(frame_bytes, 5);
    assert_int_equal(frame.tag, 0xff);
    assert_int_equal(frame.payload.size, 0);
}

TEST(a_partial_frame_reports_known_fields)
{
    static const uint8_t input[] = {0, 0, 0, 3, 0x20, 'a', 'b'};

    for (size_t size = 0; size < sizeof(input); size++) {
        struct frame frame;
        size_t frame_bytes;

        assert_int_equal(frame_peek(bytes_of(input, size), &frame, &frame_bytes), FRAME_PARTIAL);
        assert_int_equal(frame_bytes, size < 4 ? 0 : sizeof(input));
        if (size >= FRAME_HEADER_BYTES) {
            assert_int_equal(frame.tag, 0x20);
        }
    }
}

TEST(the_largest_length_is_reported)
{
    static const uint8_t input[] = {0xff, 0xff, 0xff, 0xff, 0x05};
    struct frame frame;
    size_t frame_bytes;

    assert_int_equal(
            frame_peek(bytes_of(input, sizeof(input)), &frame, &frame_bytes), FRAME_PARTIAL);
    assert_int_equal(frame_bytes, (size_t)UINT32_MAX + 4);
}

TEST(a_length_of_zero_is_invalid)
{
    static const uint8_t input[] = {0, 0, 0, 0, 0x05};
    struct frame frame;
    size_t frame_bytes;

    for (size_t size = 4; size <= sizeof(input); size++) {
        assert_int_equal(frame_peek(bytes_of(input, size), &frame, &frame_bytes), FRAME_EMPTY);
    }
}
