/* docs/internals/streams.md, "Placement": the published values. */
#include "base/hash.h"
#include "base/macros.h"
#include "tests/cmocka.h"

struct row {
    const char *key;
    uint64_t hash;
};

TEST(hashes_match_the_published_values)
{
    static const struct row rows[] = {
            {"", UINT64_C(0x2d06800538d394c2)},
            {"hello", UINT64_C(0x9555e8555c62dcfd)},
            {"key-x", UINT64_C(0xb1888f05ab928c38)},
            {"user-42", UINT64_C(0x50fe4b21cf7b09cd)},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        print_message("\"%s\"\n", rows[i].key);
        assert_int_equal(hash_xxh3(bytes_text(rows[i].key)), rows[i].hash);
    }
    assert_int_equal(hash_xxh3(bytes_of(NULL, 0)), rows[0].hash);
}

TEST(numbers_are_hashed_as_little_endian_words)
{
    static const uint64_t words[] = {1, UINT64_C(0x0807060504030201)};
    static const uint8_t bytes[] = {1, 0, 0, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8};

    assert_int_equal(hash_words(words, 2), hash_xxh3(bytes_of(bytes, 16)));
}
