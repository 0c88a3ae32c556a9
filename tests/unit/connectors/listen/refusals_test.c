/* The rate at which `weft send --listen` logs the requests that have failed. */
#include "connectors/listen/refusals.h"

#include "tests/cmocka.h"

TEST(refusals_within_an_interval_share_one_line)
{
    struct refusals r = {0};
    struct error line;

    assert_false(refusals_next_line(&r, 5, &line));
    refusals_add(&r, 400, "first");
    assert_true(refusals_next_line(&r, 5, &line));
    assert_string_equal(line.text, "a request failed with status 400: first");

    refusals_add(&r, 401, "second");
    refusals_add(&r, 403, "third");
    assert_false(refusals_next_line(&r, 4 + REFUSALS_INTERVAL_MS, &line));
    assert_true(refusals_next_line(&r, 5 + REFUSALS_INTERVAL_MS, &line));
    assert_string_equal(line.text, "2 requests failed, the latest with status 403: third");
    assert_int_equal(refusals_deadline_ms(&r), UINT64_MAX);
}
