/* Positions of `weft send --name`: their encoding, and the verification of an input. */
#include "connectors/input/resume.h"
#include "tests/cmocka.h"
#include "tests/unit/hex.h"

enum {
    LINE_MAX_BYTES = 1 << 20,
};

/* Reads lines as `weft send` does. */
struct reading {
    struct resume resume;
    struct input input;
    uint8_t position[RESUME_POSITION_MAX];
    struct error err;
};

static void begin(struct reading *r)
{
    resume_init(&r->resume);
    input_init(&r->input, LINE_MAX_BYTES);
}

static void end(struct reading *r)
{
    resume_close(&r->resume);
    input_close(&r->input);
}

/* Handles as much of `text` as the verification allows, in reads of `step` bytes. */
static void feed(struct reading *r, struct bytes text, size_t step, bool is_added)
{
    size_t size;

    while ((size = resume_limit(&r->resume, text.size < step ? text.size : step)) > 0) {
        struct input_record record;
        size_t room;

        memcpy(input_room(&r->input, &room), text.data, size);
        resume_filled(&r->resume, size, is_added);
        input_filled(&r->input, size);
        while (input_next(&r->input, &record) == INPUT_RECORD) {
            if (r->resume.is_verifying) {
                resume_count(&r->resume, record.body.size);
            }
        }
        resume_advance(&r->resume, &r->input, input_unread(&r->input).data);
        text = bytes_skip(text, size);
    }
}

/* The position after the complete lines of `text`. It is stored in `r`. */
static struct bytes position_after(struct reading *r, const char *text, bool adds_end)
{
    struct bytes position;

    begin(r);
    feed(r, bytes_text(text), INPUT_READ_BYTES, false);
    feed(r, bytes_text(adds_end ? "\n" : ""), 1, true);
    position = resume_encode(&r->resume, &r->input, false, r->position);
    end(r);
    return position;
}

static enum resume_result verify(
        struct reading *r, struct bytes position, uint64_t records, const char *text, size_t step)
{
    enum resume_result result;

    begin(r);
    assert_true(resume_expect(&r->resume, position, records));
    feed(r, bytes_text(text), step, false);
    result = resume_verify(&r->resume, &r->input, 0, &r->err);
    assert_int_equal(r->resume.is_verifying, result != RESUME_MATCHES);
    end(r);
    return result;
}

TEST(position_of_an_empty_input_has_the_documented_bytes)
{
    uint8_t expected[RESUME_POSITION_MAX];
    struct reading r;

    assert_true(bytes_equal(position_after(&r, "", false),
            hex_decode("777301 00 0000000000000000 c294d3380580062d 00001000", expected,
                    sizeof(expected))));
}

TEST(position_of_another_size_or_program_is_rejected)
{
    uint8_t other[RESUME_POSITION_BYTES + 1] = {0};
    struct reading first;
    struct resume r;

    memcpy(other, position_after(&first, "a\n", false).data, RESUME_POSITION_BYTES);
    resume_init(&r);
    for (size_t size = 0; size <= sizeof(other); size++) {
        assert_int_equal(
                resume_expect(&r, bytes_of(other, size), 1), size == RESUME_POSITION_BYTES);
    }
    other[2] = 2; /* the version */
    assert_false(resume_expect(&r, bytes_of(other, RESUME_POSITION_BYTES), 1));
    resume_close(&r);
}

TEST(grown_input_matches_however_it_is_read)
{
    struct reading first;
    struct reading r;
    struct bytes position = position_after(&first, "ann\n\nbob\nci", false);

    for (size_t step = 1; step <= 16; step++) {
        assert_int_equal(verify(&r, position, 3, "ann\n\nbob\ncid\n", step), RESUME_MATCHES);
    }
}

TEST(any_changed_or_missing_byte_is_noticed)
{
    struct reading first;
    struct reading r;
    struct bytes position = position_after(&first, "ann\nbob\n", false);

    for (size_t i = 0; i < 8; i++) {
        char text[] = "ann\nbob\ncid\n";

        text[i] = 'x';
        assert_int_equal(verify(&r, position, 2, text, 5), RESUME_OTHER_BYTES);
        assert_string_equal(r.err.text, "its first 8 bytes differ");
        text[i] = '\0';
        assert_int_equal(verify(&r, position, 2, text, 5), RESUME_OTHER_BYTES);
        assert_string_equal(r.err.text, "it is shorter than the 8 committed bytes");
    }
}

TEST(unterminated_line_may_gain_its_end_but_not_grow)
{
    struct reading first;
    struct reading r;
    struct bytes position = position_after(&first, "bob,25", true);

    assert_int_equal(verify(&r, position, 1, "bob,25\n", 4), RESUME_MATCHES);
    assert_int_equal(verify(&r, position, 1, "bob,2500\n", 4), RESUME_OTHER_BYTES);
    assert_contains(r.err.text, "its first 6 bytes differ, or the last");
}

TEST(record_count_may_differ_only_by_long_lines)
{
    static char text[RESUME_SHORT_BYTES + 5] = "a\n";
    struct reading first;
    struct reading r;
    struct bytes position;

    memset(text + 2, 'x', RESUME_SHORT_BYTES + 1);
    text[sizeof(text) - 2] = '\n';
    position = position_after(&first, text, false);
    for (uint64_t records = 0; records <= 3; records++) {
        assert_int_equal(verify(&r, position, records, text, 4096),
                records == 1 || records == 2 ? RESUME_MATCHES : RESUME_OTHER_RECORDS);
    }
}

TEST(position_in_a_spool_names_its_file)
{
    struct reading r;
    struct bytes position;

    begin(&r);
    feed(&r, bytes_text("earlier\n"), INPUT_READ_BYTES, false);
    resume_begin_file(&r.resume, (struct resume_file){.begin = 1200, .serial = 7});
    position = resume_encode(&r.resume, &r.input, false, r.position);
    assert_int_equal(resume_file_of(position).begin, 1200);
    assert_int_equal(resume_file_of(position).serial, 7);
    assert_true(resume_expect(&r.resume, position, 0));
    assert_int_equal(resume_verify(&r.resume, &r.input, 0, NULL), RESUME_MATCHES);
    end(&r);
    assert_int_equal(resume_file_of(position_after(&r, "a\n", false)).serial, 0);
}
