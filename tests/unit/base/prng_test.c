#include "base/macros.h"
#include "base/prng.h"
#include "tests/cmocka.h"

#include <stdbool.h>

/* The first published numbers of the generator for the state 1, 2, 3, 4. */
TEST(the_generator_is_xoshiro256_starstar)
{
    static const uint64_t expected[] = {11520, 0, 1509978240, 1215971899390074240,
            1216172134540287360, 607988272756665600, UINT64_C(16172922978634559625),
            8476171486693032832, UINT64_C(10595114339597558777), 2904607092377533576};
    struct prng p = {.state = {1, 2, 3, 4}};

    for (size_t i = 0; i < COUNT_OF(expected); i++) {
        assert_int_equal(prng_u64(&p), expected[i]);
    }
}

/* The published example of splitmix64 uses seed 1234567. */
TEST(seeds_are_expanded_by_splitmix64)
{
    static const uint64_t expected[] = {6457827717110365317, 3203168211198807973,
            UINT64_C(9817491932198370423), 4593380528125082431};
    struct prng p;

    prng_init(&p, 1234567);
    for (size_t i = 0; i < 4; i++) {
        assert_int_equal(p.state[i], expected[i]);
    }
    prng_init(&p, 0);
    assert_int_equal(prng_u64(&p), UINT64_C(0x99ec5f36cb75f2b4));
    assert_int_equal(prng_u64(&p), UINT64_C(0xbf6e1f784956452a));
}

TEST(equal_seeds_give_equal_sequences)
{
    struct prng a;
    struct prng b;
    struct prng c;
    bool differ = false;

    prng_init(&a, 42);
    prng_init(&b, 42);
    prng_init(&c, 43);
    for (int i = 0; i < 100; i++) {
        uint64_t number = prng_u64(&a);

        assert_int_equal(number, prng_u64(&b));
        differ = differ || number != prng_u64(&c);
    }
    assert_true(differ);
}

/* Chi-squared over six faces: a fair die exceeds 20.5 once in a thousand runs, and
 * this run is always the same. */
TEST(a_die_is_fair)
{
    enum {
        FACES = 6,
        THROWS = 60000
    };
    double counts[FACES] = {0};
    double chi_squared = 0;
    struct prng p;

    prng_init(&p, 7742);
    for (int i = 0; i < THROWS; i++) {
        counts[prng_below(&p, FACES)]++;
    }
    for (size_t i = 0; i < FACES; i++) {
        double off = counts[i] - THROWS / FACES;

        chi_squared += off * off / (THROWS / FACES);
    }
    assert_true(chi_squared < 20.5);
}

/* With a bound of 3 * 2^62, a plain remainder would return the lower third twice as
 * often. */
TEST(a_bound_that_does_not_divide_2_64_is_fair)
{
    enum {
        DRAWS = 30000
    };
    const uint64_t third = UINT64_C(1) << 62;
    int low = 0;
    struct prng p;

    prng_init(&p, 1);
    for (int i = 0; i < DRAWS; i++) {
        uint64_t number = prng_below(&p, 3 * third);

        assert_true(number < 3 * third);
        low += number < third;
    }
    assert_in_range(low, DRAWS / 3 - 300, DRAWS / 3 + 300);
}

TEST(extreme_bounds_are_respected)
{
    struct prng p;

    prng_init(&p, 5);
    for (int i = 0; i < 1000; i++) {
        assert_int_equal(prng_below(&p, 1), 0);
        assert_true(prng_below(&p, UINT64_MAX) < UINT64_MAX);
        assert_true(prng_unit(&p) >= 0.0);
        assert_true(prng_unit(&p) < 1.0);
    }
}
