/* The table of a node's ended peers, and the text of its KV entry. */
#include "tests/cmocka.h"

#include <stdlib.h>

#include "shuffle/tables/peer_ends.h"

static char text[60 << 10];

static struct bytes text_of(const struct shuffle_peer_ends *ends)
{
    struct writer w = writer_of(text, sizeof(text));

    shuffle_peer_ends_write(ends, &w);
    assert_false(w.failed);
    return writer_bytes(&w);
}

TEST(row_concerns_its_sink_and_senders_until_it_expires)
{
    struct shuffle_peer_ends ends = {.run = 17};
    struct bytes entry;

    shuffle_peer_ends_add(&ends, (struct shuffle_peer_end){SHUFFLE_PEER_END_CRASH, 12, 0, 1});
    shuffle_peer_ends_add(&ends, (struct shuffle_peer_end){SHUFFLE_PEER_END_UNREAD, 12, 5, 1});
    shuffle_peer_ends_add(&ends, (struct shuffle_peer_end){SHUFFLE_PEER_END_UNREAD, 13, 5, 2});
    entry = text_of(&ends);
    assert_true(bytes_equal_text(entry, "17 c:12 u:13:5"));
    assert_int_equal(shuffle_peer_ends_read_run(entry), 17);
    assert_int_equal(shuffle_peer_ends_read_cause(entry, 12, 6), SHUFFLE_PEER_END_CRASH);
    assert_int_equal(shuffle_peer_ends_read_cause(entry, 13, 5), SHUFFLE_PEER_END_UNREAD);
    assert_int_equal(shuffle_peer_ends_read_cause(entry, 13, 6), SHUFFLE_PEER_END_NONE);

    assert_false(shuffle_peer_ends_expire(&ends, SHUFFLE_PEER_END_MS));
    assert_true(shuffle_peer_ends_expire(&ends, SHUFFLE_PEER_END_MS + 1));
    assert_true(bytes_equal_text(text_of(&ends), "17 u:13:5"));
    free(ends.items);
}

TEST(unknown_and_malformed_words_are_skipped)
{
    struct bytes entry = bytes_text("x z:1 cc:1 c c: :1 c:1:x c:99999999999999999999  a:1");

    assert_int_equal(shuffle_peer_ends_read_run(entry), 0);
    assert_int_equal(shuffle_peer_ends_read_run(bytes_of(NULL, 0)), 0);
    assert_int_equal(shuffle_peer_ends_read_cause(entry, 1, 2), SHUFFLE_PEER_END_ABANDONED);
}

TEST(crowded_table_tells_all_senders_and_fits_into_an_entry)
{
    struct shuffle_peer_ends ends = {.run = UINT64_MAX};
    uint64_t last = UINT64_C(1) << 47;

    for (uint64_t i = 2 * (uint64_t)SHUFFLE_PEER_ENDS_MAX; i > 0; i--) {
        shuffle_peer_ends_add(&ends,
                (struct shuffle_peer_end){SHUFFLE_PEER_END_UNREAD, last - i + 1, UINT64_MAX, 1});
        (void)text_of(&ends);
    }
    assert_int_equal(ends.count, SHUFFLE_PEER_ENDS_MAX);
    assert_int_equal(
            shuffle_peer_ends_read_cause(text_of(&ends), last, 1), SHUFFLE_PEER_END_UNREAD);
    free(ends.items);
}
