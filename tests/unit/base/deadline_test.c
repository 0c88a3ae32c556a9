#include "base/deadline.h"
#include "tests/cmocka.h"

TEST(deadline_that_is_set_is_earlier_than_never)
{
    assert_int_equal(deadline_earlier(DEADLINE_NEVER, 0), 0);
    assert_int_equal(deadline_earlier(7, DEADLINE_NEVER), 7);
    assert_int_equal(deadline_earlier(7, 5), 5);
    assert_int_equal(deadline_earlier(DEADLINE_NEVER, DEADLINE_NEVER), DEADLINE_NEVER);
}
