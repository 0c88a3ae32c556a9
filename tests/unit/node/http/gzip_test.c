/* Which clients get compressed HTTP responses. */
#include "node/http/answer.h"

#include "base/macros.h"
#include "tests/cmocka.h"

TEST(only_clients_that_name_gzip_get_it)
{
    static const char *const yes[] = {"gzip", "deflate, GZIP", "br;q=1,gzip",
            "gzip, deflate, br, zstd", " gzip ; q=0.05", "identity,gzip;q=1"};
    static const char *const no[] = {"", ",", "*", "br", "gzip;q=0", "gzipped", "gzip; q=0.000, br",
            "deflate, x-gzip", "gz", "br;gzip"};

    for (size_t i = 0; i < COUNT_OF(yes); i++) {
        assert_true(admin_gzip_is_accepted(yes[i]));
    }
    for (size_t i = 0; i < COUNT_OF(no); i++) {
        assert_false(admin_gzip_is_accepted(no[i]));
    }
    assert_false(admin_gzip_is_accepted(NULL));
}
