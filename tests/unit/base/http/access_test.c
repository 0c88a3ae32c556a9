#include "base/http/access_posix.h"

#include "base/macros.h"
#include "tests/cmocka.h"

TEST(only_addresses_and_localhost_are_safe_hosts)
{
    static const char *const safe[] = {"127.0.0.1:7743", "127.0.0.1", "[::1]:7743", "localhost",
            "localhost:7743", "10.0.0.2:80"};
    static const char *const unsafe[] = {"", "evil.example", "localhost.evil",
            "127.0.0.1.evil.example", "127.0.0.1:7743:1", " localhost"};

    for (size_t i = 0; i < COUNT_OF(safe); i++) {
        assert_true(access_is_safe_host(safe[i]));
    }
    for (size_t i = 0; i < COUNT_OF(unsafe); i++) {
        assert_false(access_is_safe_host(unsafe[i]));
    }
    assert_false(access_is_safe_host(NULL));
}
