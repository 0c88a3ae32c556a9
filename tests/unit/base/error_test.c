#include <errno.h>

#include "base/error.h"
#include "tests/cmocka.h"

static int refuse(struct error *err, int value)
{
    return error_set(err, ERR_INVALID, "%d is not allowed", value);
}

TEST(error_set_returns_its_code)
{
    struct error err;

    assert_int_equal(refuse(&err, 7), ERR_INVALID);
    assert_string_equal(err.text, "7 is not allowed");
}

TEST(the_error_argument_may_be_null)
{
    assert_int_equal(refuse(NULL, 7), ERR_INVALID);
    assert_int_equal(error_prefix(NULL, ERR_IO, "x"), ERR_IO);
}

TEST(prefixes_are_put_in_front)
{
    struct error err;

    (void)refuse(&err, 7);
    assert_int_equal(error_prefix(&err, ERR_IO, "%s:%d: ", "weft.ini", 12), ERR_IO);
    assert_string_equal(err.text, "weft.ini:12: 7 is not allowed");
    (void)error_prefix(&err, ERR_IO, "node: ");
    assert_string_equal(err.text, "node: weft.ini:12: 7 is not allowed");
}

TEST(system_error_survives_a_prefix_but_not_a_new_message)
{
    struct error err;

    assert_int_equal(error_set_system(&err, ERR_IO, ENOSPC, "cannot write %s", "a"), ERR_IO);
    (void)error_prefix(&err, ERR_IO, "sink: ");
    assert_string_equal(err.text, "sink: cannot write a: No space left on device");
    assert_int_equal(err.system_error, ENOSPC);
    (void)refuse(&err, 7);
    assert_int_equal(err.system_error, 0);
}

TEST(long_messages_are_cut)
{
    char words[600];
    struct error err;

    memset(words, 'x', sizeof(words));
    words[sizeof(words) - 1] = '\0';
    (void)error_set(&err, ERR_IO, "%s", words);
    assert_int_equal(strlen(err.text), sizeof(err.text) - 1);
    (void)error_prefix(&err, ERR_IO, "here: ");
    assert_int_equal(strlen(err.text), sizeof(err.text) - 1);
    assert_memory_equal(err.text, "here: xxx", 9);
    (void)error_prefix(&err, ERR_IO, "%s", words);
    assert_int_equal(strlen(err.text), sizeof(err.text) - 1);
}
