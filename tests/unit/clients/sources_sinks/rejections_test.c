#include "clients/c/sources_sinks/rejections.h"

#include "tests/cmocka.h"

TEST(unread_rejections_fail_the_check_with_their_number_and_latest_reason)
{
    struct rejections r = {0};
    struct error err;

    assert_int_equal(rejections_check(&r, &err), 0);
    rejections_add(&r, 1, "too long");
    rejections_add(&r, 2, "a line feed");
    assert_int_equal(rejections_check(&r, &err), ERR_INVALID);
    assert_string_equal(err.text, "2 records were rejected, and the program did not read the "
                                  "error; the latest reason: a line feed");
}

TEST(reading_covers_only_the_earlier_rejections_of_its_sender)
{
    struct rejections r = {0};

    rejections_add(&r, 1, "too long");
    rejections_add(&r, 1, "too long");
    rejections_on_read(&r, 2);
    assert_int_equal(rejections_count_unreported(&r), 2);
    rejections_on_read(&r, 1);
    assert_int_equal(rejections_check(&r, NULL), 0);
    rejections_add(&r, 1, "too long");
    assert_int_equal(rejections_check(&r, NULL), ERR_INVALID);
}

TEST(reading_the_reason_for_a_timeout_covers_no_rejection)
{
    struct rejections r = {0};

    rejections_add(&r, 1, "too long");
    rejections_on_timeout(&r, 1);
    rejections_on_read(&r, 1);
    assert_int_equal(rejections_report(&r, 1, NULL), ERR_INVALID);
    rejections_on_read(&r, 1);
    assert_int_equal(rejections_check(&r, NULL), 0);
}

TEST(rejection_is_reported_once_to_its_own_sender_and_stays_unread)
{
    struct rejections r = {0};

    rejections_add(&r, 1, "too long");
    assert_int_equal(rejections_report(&r, 2, NULL), 0);
    assert_int_equal(rejections_report(&r, 1, NULL), ERR_INVALID);
    assert_int_equal(rejections_report(&r, 1, NULL), 0);
    assert_int_equal(rejections_count_unreported(&r), 0);
    assert_int_equal(rejections_check(&r, NULL), ERR_INVALID);
    rejections_add(&r, 1, "too long");
    assert_int_equal(rejections_report(&r, 1, NULL), ERR_INVALID);
}

TEST(rejections_of_an_evicted_sender_still_fail_the_check)
{
    struct rejections r = {0};

    for (uint64_t sender = 0; sender <= REJECTIONS_SENDERS_MAX; sender++) {
        rejections_add(&r, sender, "too long");
    }
    for (uint64_t sender = 0; sender <= REJECTIONS_SENDERS_MAX; sender++) {
        rejections_on_read(&r, sender);
    }
    assert_int_equal(rejections_count_unreported(&r), 1);
    assert_int_equal(rejections_check(&r, NULL), ERR_INVALID);
}
