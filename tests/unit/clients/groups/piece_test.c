/* The pieces of collective calls. */
#include "clients/c/groups/piece.h"
#include "clients/c/weft.h"
#include "tests/cmocka.h"

/* The first three bytes of an allreduce that finds the minimum of one double. */
static const uint8_t golden[] = {18, 0, 0, 0x80, PIECE_ALLREDUCE, WEFT_DOUBLE, WEFT_MIN, 1, 0, 0, 0,
        0, 0, 0, 0, 8, 0, 0, 0, 'a', 'b', 'c'};

static struct piece piece_with(const char *body)
{
    return (struct piece){{PIECE_ALLREDUCE, WEFT_DOUBLE, WEFT_MIN, 1, 0}, 8, bytes_text(body)};
}

static bool decode(const uint8_t *data, size_t size, struct piece *piece)
{
    struct reader r = reader_of(bytes_of(data, size));

    return piece_decode(&r, piece);
}

TEST(piece_has_its_golden_bytes)
{
    const struct piece piece = piece_with("abc");
    uint8_t data[sizeof(golden)];
    struct writer w = writer_of(data, sizeof(data));
    struct piece decoded;

    piece_encode(&w, &piece);
    assert_int_equal(w.size, sizeof(golden));
    assert_memory_equal(data, golden, sizeof(golden));
    assert_true(decode(golden, sizeof(golden), &decoded));
    assert_true(piece_is_same_call(&decoded.call, &piece.call));
    assert_int_equal(decoded.total, 8);
    assert_true(bytes_equal_text(decoded.body, "abc"));
}

TEST(truncated_piece_is_rejected)
{
    struct piece piece;

    for (size_t size = 0; size < sizeof(golden); size++) {
        assert_false(decode(golden, size, &piece));
    }
}

TEST(invalid_length_kind_type_operation_or_total_is_rejected)
{
    static const size_t offsets[] = {3, 4, 5, 6, 18};
    uint8_t data[sizeof(golden)];
    struct piece piece;

    for (size_t i = 0; i < sizeof(offsets) / sizeof(offsets[0]); i++) {
        memcpy(data, golden, sizeof(golden));
        data[offsets[i]] ^= 0xf0;
        assert_false(decode(data, sizeof(data), &piece));
    }
}

TEST(buffer_accepts_only_the_pieces_that_continue_it)
{
    struct piece piece = piece_with("abc");
    struct piece_buffer buffer;

    piece_buffer_init(&buffer, &piece, malloc(piece.total));
    assert_true(piece_buffer_add(&buffer, &piece));
    piece.call.operation = WEFT_MAX;
    assert_false(piece_buffer_add(&buffer, &piece));
    piece = piece_with("defghi");
    assert_false(piece_buffer_add(&buffer, &piece));
    piece.total = 9;
    assert_false(piece_buffer_add(&buffer, &piece));
    piece = piece_with("defgh");
    assert_true(piece_buffer_add(&buffer, &piece));
    assert_memory_equal(buffer.data, "abcdefgh", 8);
    piece_buffer_clear(&buffer);
    assert_int_equal(buffer.call.kind, PIECE_NONE);
}

TEST(calls_are_described_with_their_arguments)
{
    const struct piece_call exchange = {.kind = PIECE_EXCHANGE};
    const struct piece_call longest = {PIECE_ALLREDUCE, WEFT_FLOAT, WEFT_SUM, UINT32_MAX, 0xab};
    char text[PIECE_CALL_TEXT_BYTES];

    assert_string_equal(piece_describe_call(&exchange, text), "exchange()");
    assert_string_equal(piece_describe_call(&longest, text),
            "allreduce(sum of 4294967295 float32, shape #000000ab)");
}
