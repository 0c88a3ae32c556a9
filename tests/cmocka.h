/* cmocka, with the headers that it needs and those that nearly all tests use, and
 * tests that register themselves:
 *
 *     TEST(empty_queue_has_no_head)
 *     {
 *         ...
 *     }
 *
 * tests/tests.c runs the tests of a file in the order of their definition. */
#pragma once

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

/* cmocka 2 deprecates assert_in_range, but cmocka 1 lacks its successor. That successor also casts
 * its arguments to a signed type, about which -Wconversion warns. */
#ifdef assert_uint_in_range
#undef assert_in_range
#define assert_in_range(value, minimum, maximum)                                                   \
    _assert_uint_in_range(                                                                         \
            (uintmax_t)(value), (uintmax_t)(minimum), (uintmax_t)(maximum), __FILE__, __LINE__)
#endif

/* This macro of cmocka 2 would replace the functions of the same name in our tests. */
#undef stop

/* Defines a test, whose body has cmocka's parameter `void **state`. Either fixture
 * function may be NULL. The build defines TEST_FILE, the file's name in ctest. */
#define TEST_WITH(name, set_up, tear_down)                                                         \
    static void name(void **state);                                                                \
    __attribute__((constructor)) static void register_##name(void)                                 \
    {                                                                                              \
        const struct CMUnitTest test = {#name, name, set_up, tear_down, NULL};                     \
        tests_register(TEST_FILE, __LINE__, &test);                                                \
    }                                                                                              \
    static void name(void **state)

#define TEST(name) TEST_WITH(name, NULL, NULL)

/* Takes a file that needs more than about a second out of the quick tests. The build reads this
 * declaration, which must begin a line.
 *
 *     TEST_SET(sanitized);   The file is in the set `extended`, and keeps its sanitizers.
 *     TEST_SET(extended);    A simulation is in that set, and runs optimized in slow_sim_tests.
 *     TEST_SET(release);     A simulation runs likewise, but only before a release. */
#define TEST_SET(set) _Static_assert(1, #set)

void tests_register(const char *file, int line, const struct CMUnitTest *test);

/* Runs the tests of the current file as one group, and returns 0 if all pass. A file
 * calls this from a main() of its own if it needs a group fixture, or has to prepare the
 * process; other files have no main(). Either function may be NULL. */
int tests_run(CMFixtureFunction group_set_up, CMFixtureFunction group_tear_down);

/* Skips a test that this machine cannot run. tests/summary.awk counts the printed lines. */
#define skip_unless(condition, need)                                                               \
    do {                                                                                           \
        if (!(condition)) {                                                                        \
            print_message("\nskipped because the test needs %s\n", need);                          \
            skip();                                                                                \
        }                                                                                          \
    } while (0)

/* Asserts that `text` has `part`, and else prints both. */
#define assert_contains(text, part) assert_contains_at(text, part, __FILE__, __LINE__)

static inline void assert_contains_at(
        const char *text, const char *part, const char *file, int line)
{
    if (strstr(text, part) == NULL) {
        print_error("\"%s\" lacks \"%s\"\n", text, part);
        _fail(file, line);
    }
}
