/* The arithmetic of allreduce. Results are compared bit by bit, as all members must agree. */
#include <math.h>

#include "clients/c/groups/reduce.h"
#include "tests/cmocka.h"

static void reduce_one(
        void *total, const void *next, enum weft_type type, enum weft_operation operation)
{
    reduce_pair(total, total, next, reduce_value_bytes(type), type, operation);
}

static void expect_integer(
        int64_t total, enum weft_operation operation, int64_t next, int64_t expected)
{
    reduce_one(&total, &next, WEFT_INT64, operation);
    assert_memory_equal(&total, &expected, reduce_value_bytes(WEFT_INT64));
}

static void expect_real(float total, enum weft_operation operation, float next, float expected)
{
    double doubles[] = {total, next, expected};

    reduce_one(&total, &next, WEFT_FLOAT, operation);
    assert_memory_equal(&total, &expected, reduce_value_bytes(WEFT_FLOAT));
    reduce_one(&doubles[0], &doubles[1], WEFT_DOUBLE, operation);
    assert_memory_equal(&doubles[0], &doubles[2], reduce_value_bytes(WEFT_DOUBLE));
}

TEST(integers_are_signed_and_their_sum_wraps_around)
{
    expect_integer(-2, WEFT_MIN, 1, -2);
    expect_integer(-2, WEFT_MAX, 1, 1);
    expect_integer(INT64_MAX, WEFT_SUM, 1, INT64_MIN);
}

TEST(reals_have_a_sum_a_minimum_and_a_maximum)
{
    expect_real(1.5F, WEFT_SUM, -2, -0.5F);
    expect_real(1.5F, WEFT_MIN, -2, -2);
    expect_real(1.5F, WEFT_MAX, -2, 1.5F);
}

TEST(every_nan_has_the_same_bits)
{
    for (enum weft_operation operation = WEFT_SUM; operation <= WEFT_MAX; operation++) {
        expect_real(-NAN, operation, 1, NAN);
        expect_real(1, operation, -NAN, NAN);
    }
    expect_real(INFINITY, WEFT_SUM, -INFINITY, NAN);
}

TEST(lower_rank_decides_between_zeros)
{
    expect_real(0.0F, WEFT_MIN, -0.0F, 0.0F);
    expect_real(-0.0F, WEFT_MAX, 0.0F, -0.0F);
}

static bool sum_fits(int64_t first, int64_t second, int64_t third)
{
    const uint8_t *arrays[] = {(uint8_t *)&first, (uint8_t *)&second, (uint8_t *)&third};
    long double sum;

    return reduce_sum_fits(arrays, 3, 0, &sum);
}

TEST(sum_may_fit_although_a_partial_sum_does_not)
{
    assert_true(sum_fits(INT64_MAX, 1, -1));
    assert_true(sum_fits(INT64_MIN, INT64_MIN + 1, INT64_MAX));
    assert_false(sum_fits(INT64_MAX, INT64_MAX, 2));
    assert_false(sum_fits(INT64_MIN, 0, -1));
}
