/* The ages of waiting batches. */
#include "clients/c/exactly_once/files/batch_ages.h"
#include "tests/cmocka.h"

enum {
    START_MS = 500,
    START_UNIX_MS = 90000000,
    HOUR_MS = 3600000,
};

TEST(age_of_a_committed_batch_ignores_its_timestamp)
{
    struct batch_ages ages;

    batch_ages_init(&ages, START_MS, START_UNIX_MS, 0);
    batch_ages_note(&ages, 1000, 4);
    batch_ages_note(&ages, 2000, 4);
    batch_ages_note(&ages, 3000, 9);
    assert_int_equal(batch_ages_age_ms(&ages, 5000, 4, START_UNIX_MS + HOUR_MS), 4000);
    assert_int_equal(batch_ages_age_ms(&ages, 5000, 4, START_UNIX_MS - HOUR_MS), 4000);
    assert_int_equal(batch_ages_age_ms(&ages, 5000, 10, START_UNIX_MS), 0);
    batch_ages_forget(&ages, 8);
    assert_int_equal(ages.count, 1);
    assert_int_equal(batch_ages_age_ms(&ages, 5000, 9, START_UNIX_MS), 2000);
}

TEST(inherited_batch_grows_older_from_its_age_at_the_start)
{
    struct batch_ages ages;

    batch_ages_init(&ages, START_MS, START_UNIX_MS, 7);
    batch_ages_note(&ages, START_MS + 10, 7);
    assert_int_equal(batch_ages_age_ms(&ages, START_MS + 30, 7, START_UNIX_MS - 400), 430);
    assert_int_equal(batch_ages_age_ms(&ages, START_MS + 30, 7, START_UNIX_MS + HOUR_MS), 30);
}

TEST(ages_of_a_long_backlog_are_close_and_never_too_low)
{
    const uint64_t batches = 20000;
    const uint64_t now_ms = 10 * batches;
    struct batch_ages ages;

    batch_ages_init(&ages, 0, START_UNIX_MS, 0);
    for (uint64_t epoch = 1; epoch <= batches; epoch++) {
        batch_ages_note(&ages, 10 * epoch, epoch);
    }
    for (uint64_t epoch = 1; epoch <= batches; epoch++) {
        uint64_t exact_ms = now_ms - 10 * epoch;

        assert_in_range(batch_ages_age_ms(&ages, now_ms, epoch, 0), exact_ms,
                epoch == 1 ? exact_ms : exact_ms + now_ms / 50);
    }
}
