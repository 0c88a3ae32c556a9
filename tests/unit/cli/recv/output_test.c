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
