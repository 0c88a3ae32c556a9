#include "shuffle/link/sent_frames.h"
#include "tests/cmocka.h"

/* An outbox with only the fields that are read: frames queued, and those of the
 * block being written. */
static void note(struct shuffle_sent *sent, uint64_t bytes, uint64_t frames, uint64_t queued,
        uint32_t in_front)
{
    struct block *front = calloc(1, sizeof(*front));
    struct outbox out = {.queued_frames = queued};

    assert_non_null(front);
    front->frames = in_front;
    out.flight.head = in_front == 0 ? NULL : front;
    shuffle_sent_note(sent, bytes, frames, &out);
    free(front);
}

TEST(before_the_first_write_nothing_was_sent)
{
    struct shuffle_sent sent = {.has_kernel_counts = true};

    assert_int_equal(shuffle_sent_unsent(&sent, 7), 7);
    assert_int_equal(shuffle_sent_unacked(&sent, 7), 7);
}

TEST(without_system_data_the_loss_is_unknown)
{
    struct shuffle_sent sent = {0};

    note(&sent, 100, 5, 2, 0);
    assert_int_equal(shuffle_sent_unsent(&sent, 5), 2);
    assert_int_equal(shuffle_sent_unacked(&sent, 5), UINT64_MAX);
}

/* Ten writes of 64 KiB, each ten frames; two more frames wait. */
TEST(byte_counts_are_converted_to_frames)
{
    struct shuffle_sent sent = {.has_kernel_counts = true};

    for (uint64_t i = 1; i <= 10; i++) {
        note(&sent, i * 65536, 102, 102 - i * 10, 0);
    }
    assert_int_equal(shuffle_sent_unsent(&sent, 102), 2);
    assert_int_equal(shuffle_sent_unacked(&sent, 102), 2);
    sent.unsent_bytes = 65536;
    sent.unacked_bytes = 3 * 65536;
    assert_int_equal(shuffle_sent_unsent(&sent, 102), 12);
    assert_int_equal(shuffle_sent_unacked(&sent, 102), 32);
    /* Inside a write both estimates are on the safe side. */
    sent.unsent_bytes = 65536 + 1;
    sent.unacked_bytes = 3 * 65536 + 1;
    assert_int_equal(shuffle_sent_unsent(&sent, 102), 12);
    assert_int_equal(shuffle_sent_unacked(&sent, 102), 42);
    sent.unsent_bytes = 100 * 65536;
    assert_int_equal(shuffle_sent_unsent(&sent, 102), 102);
}

TEST(a_partly_written_block_gives_two_bounds)
{
    struct shuffle_sent sent = {.has_kernel_counts = true};

    note(&sent, 1000, 20, 15, 8); /* the 8th is not written completely */
    assert_int_equal(shuffle_sent_unsent(&sent, 20), 8);
    assert_int_equal(shuffle_sent_unacked(&sent, 20), 15);
}

TEST(a_partly_sent_frame_counts_as_lost)
{
    struct shuffle_sent sent = {.has_kernel_counts = true};

    note(&sent, 1000, 1, 1, 1);
    assert_int_equal(shuffle_sent_unsent(&sent, 1), 1);
    assert_int_equal(shuffle_sent_unacked(&sent, 1), 1);
}

TEST(small_writes_share_a_mark_and_old_marks_are_dropped)
{
    struct shuffle_sent sent = {.has_kernel_counts = true};

    for (uint64_t i = 1; i <= 100000; i++) {
        note(&sent, i * 100, 100000, 100000 - i, 0);
        assert_in_range(sent.count, 1, SHUFFLE_SENT_MARKS);
    }
    assert_int_equal(shuffle_sent_unsent(&sent, 100000), 0);
    sent.unsent_bytes = 400000;
    assert_in_range(shuffle_sent_unsent(&sent, 100000), 3800, 4000);
    sent.unacked_bytes = 400000;
    assert_in_range(shuffle_sent_unacked(&sent, 100000), 4000, 4200);
    sent.unacked_bytes = 9000000; /* older than the oldest mark */
    assert_in_range(shuffle_sent_unacked(&sent, 100000), 90000, 100000);
}
