/* The token for the metrics. */
#include "node/http/metrics_token.h"
#include "tests/cmocka.h"

/* The expected value is the output of: printf metrics:0123456789abcdef | sha256sum */
TEST(metrics_token_is_what_sha256sum_computes)
{
    char token[METRICS_TOKEN_BYTES];

    metrics_token_derive("0123456789abcdef", token);
    assert_string_equal(token, "6d9a51a216736feb92070a638f1c030dc919b9f13d1b6d76c2f04a278396ef4b");
}
