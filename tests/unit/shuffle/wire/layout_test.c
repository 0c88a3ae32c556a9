/* The rule for optional fields, tried on GRANT, which has optional fields of every width. */
#include "shuffle/wire/wire.h"
#include "tests/cmocka.h"
#include "tests/unit/shuffle/encoded.h"

enum {
    REQUIRED_BYTES = 20,
};

TEST(optional_fields_keep_their_places_whichever_are_zero)
{
    for (uint8_t set = 0; set < 16; set++) {
        const struct shuffle_wire_grant sent = {
                .is_paused = set & 1, .flags = set & 2, .stored = set & 4, .pace_limit = set & 8};
        struct shuffle_wire_grant got;

        memset(&got, 0xff, sizeof(got));
        assert_true(
                shuffle_wire_decode(SHUFFLE_TAG_GRANT, encoded(SHUFFLE_TAG_GRANT, &sent), &got));
        assert_int_equal(got.is_paused, sent.is_paused);
        assert_int_equal(got.record_max, 0);
        assert_int_equal(got.flags, sent.flags);
        assert_int_equal(got.stored, sent.stored);
        assert_int_equal(got.pace_limit, sent.pace_limit);
    }
}

TEST(trailing_zeros_are_omitted)
{
    struct shuffle_wire_grant grant = {.stream = 1};

    assert_int_equal(encoded(SHUFFLE_TAG_GRANT, &grant).size, REQUIRED_BYTES);
    grant.record_max = 1 << 24;
    assert_int_equal(encoded(SHUFFLE_TAG_GRANT, &grant).size, REQUIRED_BYTES + 1 + 4);
}

TEST(incomplete_optional_field_is_zero)
{
    uint8_t payload[REQUIRED_BYTES + 1 + 3];
    struct shuffle_wire_grant got;

    memset(payload, 1, sizeof(payload));
    assert_true(shuffle_wire_decode(SHUFFLE_TAG_GRANT, bytes_of(payload, sizeof(payload)), &got));
    assert_int_equal(got.is_paused, 1);
    assert_int_equal(got.record_max, 0);
}
