/* The admin token, and the metrics token that is derived from it. */
#include "node/http/tokens.h"
#include "tests/cmocka.h"

/* The output of: printf metrics:0123456789abcdef | sha256sum */
static const char metrics_token[] =
        "6d9a51a216736feb92070a638f1c030dc919b9f13d1b6d76c2f04a278396ef4b";

TEST(only_the_admin_token_and_the_metrics_token_are_identified)
{
    struct tokens tokens = {.are_set = false};

    assert_int_equal(tokens_identify(&tokens, bytes_text("")), TOKEN_UNKNOWN);
    assert_int_equal(tokens_identify(&tokens, bytes_text(metrics_token)), TOKEN_UNKNOWN);
    tokens_init(&tokens, bytes_text("0123456789abcdef"));
    assert_int_equal(tokens_identify(&tokens, bytes_text("0123456789abcdef")), TOKEN_ADMIN);
    assert_int_equal(tokens_identify(&tokens, bytes_text(metrics_token)), TOKEN_METRICS);
    assert_int_equal(tokens_identify(&tokens, bytes_text("0123456789abcde")), TOKEN_UNKNOWN);
    assert_int_equal(tokens_identify(&tokens, bytes_text("")), TOKEN_UNKNOWN);
}
