/* What the static executable has of string.h for x86_64, under other names and beside the
 * system's. */
#include "tests/unit/conf/fixture.h"

#include "base/macros.h"

#ifdef __x86_64__
#define memchr static_memchr
#define memcmp static_memcmp
#define memcpy static_memcpy
#define memmove static_memmove
void *memchr(const void *text, int byte, size_t size);
int memcmp(const void *left, const void *right, size_t size);
void *memcpy(void *restrict target, const void *restrict source, size_t size);
void *memmove(void *target, const void *source, size_t size);
#include "packaging/static/string_posix.c" // NOLINT(bugprone-suspicious-include)
#undef memchr
#undef memcmp
#undef memcpy
#undef memmove

enum {
    ALL = 4096,
};

static void fill(uint8_t *bytes)
{
    for (size_t i = 0; i < ALL; i++) {
        bytes[i] = (uint8_t)(i * i >> 3);
    }
}

TEST(overlapping_bytes_are_moved)
{
    static const size_t sizes[] = {
            0, 1, 2, 3, 4, 7, 8, 15, 16, 17, 31, 32, 33, 63, 64, 65, 100, 2047, 2048, 3000};
    uint8_t moved[ALL];
    uint8_t expected[ALL];

    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        for (size_t from = 0; from < 40; from++) {
            for (size_t to = 0; to < 40; to++) {
                fill(moved);
                fill(expected);
                memmove(expected + to, expected + from, sizes[i]);
                assert_ptr_equal(static_memmove(moved + to, moved + from, sizes[i]), moved + to);
                assert_memory_equal(moved, expected, ALL);
            }
        }
    }
}

static int sign(int value)
{
    return (value > 0) - (value < 0);
}

/* The searched bytes are inside of `a`, for whole blocks of 16 are read. */
TEST(first_difference_and_first_match_are_found)
{
    uint8_t a[160];
    uint8_t b[160] = {0};

    for (size_t size = 0; size < 70; size++) {
        for (size_t at = 0; at <= size; at++) {
            for (size_t start = 32; start < 48; start++) {
                memset(a, 0, sizeof(a));
                a[start - 1] = 200;
                a[start + at] = 200; /* past the end if at == size */
                assert_ptr_equal(
                        static_memchr(a + start, 200, size), at < size ? a + start + at : NULL);
                assert_int_equal(sign(static_memcmp(a + start, b, size)), at < size ? 1 : 0);
                assert_int_equal(sign(static_memcmp(b, a + start, size)), at < size ? -1 : 0);
            }
        }
    }
}
#else
int main(void)
{
    return 0;
}
#endif
