/* The output buffer of `weft recv`: raw records, full batches and records larger than a batch. */
#include "cli/recv/output.h"

#include "tests/cmocka.h"

static uint8_t frame[2 * OUTPUT_BATCH_BYTES];
static uint8_t large[OUTPUT_BATCH_BYTES + 1];

static void put_raw(struct writer *w, uint64_t peer, uint32_t vnode, struct bytes body)
{
    shuffle_record_put_laminar_head(w, peer, vnode, body.size);
    writer_put(w, body);
}

TEST(a_raw_record_is_acknowledged_after_its_last_byte)
{
    static const char expected[] = "\7\0\0\0\0\0\0\0\3\0\0\0\2\0\0\0xy"
                                   "\1\1\0\0\0\0\0\0\4\0\0\0\0\0\0\0";
    struct writer w = writer_of(frame, sizeof(frame));
    struct output o;

    put_raw(&w, 7, 3, bytes_text("xy"));
    put_raw(&w, 257, 4, bytes_text(""));
    output_init(&o, OUTPUT_RAW);
    output_take(&o, writer_bytes(&w));
    output_fill(&o);
    assert_int_equal(output_pending(&o).size, sizeof(expected) - 1);
    assert_memory_equal(output_pending(&o).data, expected, sizeof(expected) - 1);
    output_written(&o, 17);
    assert_int_equal(o.written_records, 0);
    output_written(&o, 1);
    assert_int_equal(o.written_records, 1);
    assert_int_equal(output_records(&o), 2);
    assert_int_equal(output_pending(&o).size, 16);
    output_written(&o, 16);
    assert_int_equal(output_pending(&o).size, 0);
    assert_int_equal(o.written_bytes, w.size);
    output_close(&o);
}

TEST(a_raw_record_larger_than_a_batch_waits_for_an_empty_batch)
{
    struct writer w = writer_of(frame, sizeof(frame));
    struct output o;

    memset(large, 'x', sizeof(large));
    put_raw(&w, 1, 1, bytes_text("a"));
    put_raw(&w, 1, 2, bytes_of(large, sizeof(large)));
    output_init(&o, OUTPUT_RAW);
    output_take(&o, writer_bytes(&w));
    output_fill(&o);
    assert_int_equal(output_pending(&o).size, OUTPUT_RAW_HEAD_BYTES + 1);
    assert_true(output_has_frame(&o));
    output_written(&o, OUTPUT_RAW_HEAD_BYTES + 1);
    output_fill(&o);
    assert_int_equal(output_pending(&o).size, OUTPUT_RAW_HEAD_BYTES + sizeof(large));
    assert_memory_equal(output_pending(&o).data + OUTPUT_RAW_HEAD_BYTES, large, sizeof(large));
    assert_false(output_has_frame(&o));
    output_close(&o);
}

TEST(a_truncated_raw_record_is_not_written)
{
    struct writer w = writer_of(frame, sizeof(frame));
    struct output o;

    put_raw(&w, 1, 1, bytes_text("a"));
    put_raw(&w, 1, 2, bytes_text("bc"));
    output_init(&o, OUTPUT_RAW);
    output_take(&o, bytes_of(frame, w.size - 1));
    output_fill(&o);
    assert_true(o.is_malformed);
    assert_false(output_has_frame(&o));
    assert_int_equal(output_records(&o), 1);
    assert_int_equal(output_pending(&o).size, OUTPUT_RAW_HEAD_BYTES + 1);
    output_close(&o);
}

TEST(labels_of_any_size_do_not_count_as_credit)
{
    struct writer w = writer_of(frame, sizeof(frame));
    struct output o;

    shuffle_record_put_whole(&w, bytes_text("a"));
    shuffle_record_put_whole(&w, bytes_text(""));
    output_init(&o, OUTPUT_LINES);
    output_set_sender(&o, 7);
    output_take(&o, writer_bytes(&w));
    output_fill(&o);
    output_set_sender(&o, UINT64_MAX);
    output_take(&o, writer_bytes(&w));
    output_fill(&o);
    assert_true(bytes_equal_text(output_pending(&o), "7\ta\n7\t\n"));
    output_written(&o, 5);
    assert_int_equal(o.written_bytes, SHUFFLE_WHOLE_HEAD_BYTES + 1);
    output_written(&o, 2);
    output_fill(&o);
    assert_true(bytes_equal_text(
            output_pending(&o), "18446744073709551615\ta\n18446744073709551615\t\n"));
    output_written(&o, output_pending(&o).size);
    assert_int_equal(o.written_bytes, 2 * w.size);
    output_close(&o);
}

/* Writes the output in portions, and counts the records that are written whole. */
TEST(written_records_are_counted_whole)
{
    struct writer w = writer_of(frame, sizeof(frame));
    static const uint64_t taken[] = {0, 0, 0, 1, 2, 2, 2, 2, 3};

    shuffle_record_put_whole(&w, bytes_text("ab"));
    shuffle_record_put_whole(&w, bytes_text(""));
    shuffle_record_put_whole(&w, bytes_text("cde"));
    for (size_t portion = 1; portion <= 8; portion++) {
        struct output o;
        size_t written = 0;

        output_init(&o, OUTPUT_LINES);
        output_take(&o, writer_bytes(&w));
        output_fill(&o);
        assert_false(output_has_frame(&o));
        while (output_pending(&o).size > 0) {
            size_t left = output_pending(&o).size;
            size_t size = left < portion ? left : portion;

            assert_memory_equal(output_pending(&o).data, &"ab\n\ncde\n"[written], size);
            output_written(&o, size);
            written += size;
            assert_true(o.written_records == taken[written]);
        }
        assert_int_equal(written, 8);
        assert_true(o.written_bytes == w.size);
        output_close(&o);
    }
}

TEST(a_record_without_room_waits_for_the_next_batch)
{
    size_t size = 3 * (size_t)OUTPUT_BATCH_BYTES / 4;
    struct writer w = writer_of(frame, sizeof(frame));
    size_t written = 0;
    struct output o;

    memset(large, 'x', size);
    shuffle_record_put_whole(&w, bytes_of(large, size));
    shuffle_record_put_whole(&w, bytes_of(large, size));
    output_init(&o, OUTPUT_LINES);
    output_take(&o, writer_bytes(&w));
    while (output_fill(&o), output_pending(&o).size > 0) {
        assert_true(output_pending(&o).size <= OUTPUT_BATCH_BYTES);
        written += output_pending(&o).size;
        output_written(&o, output_pending(&o).size);
    }
    assert_false(output_has_frame(&o));
    assert_int_equal(written, 2 * (size + 1));
    assert_true(o.written_records == 2 && o.written_bytes == w.size);
    output_close(&o);
}

TEST(truncated_records_are_malformed)
{
    struct writer w = writer_of(frame, sizeof(frame));

    shuffle_record_put_whole(&w, bytes_text("abc"));
    shuffle_record_put_whole(&w, bytes_text("de"));
    for (size_t size = 0; size <= w.size; size++) {
        uint8_t *cut = malloc(size == 0 ? 1 : size); /* its end is guarded */
        struct output o;

        assert_non_null(cut);
        memcpy(cut, frame, size);
        output_init(&o, OUTPUT_LINES);
        output_take(&o, bytes_of(cut, size));
        output_fill(&o);
        assert_int_equal(o.is_malformed,
                size != 0 && size != SHUFFLE_WHOLE_HEAD_BYTES + 3 && size != w.size);
        assert_false(output_has_frame(&o));
        output_close(&o);
        free(cut);
    }
}
