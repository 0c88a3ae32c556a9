/* usage: FOLDER_tests NAME...: runs the tests of files, by name without ".c"; without
 * arguments, all of them. The file TESTS lists the files, one TEST_SOURCE(name) a line.
 * Their tests register themselves before main() starts (tests/cmocka.h). */
#include "tests/cmocka.h"

/* The build renames the main() of a file to the file's name. Most files have none. */
#define TEST_SOURCE(name) __attribute__((weak)) int name(void);
#include TESTS
#undef TEST_SOURCE

static const struct {
    const char *name;
    int (*main)(void);
} files[] = {
#define TEST_SOURCE(name) {#name, name},
#include TESTS
};

enum {
    FILE_COUNT = sizeof(files) / sizeof(files[0]),
    TESTS_MAX = 4096, /* in one program; more abort it */
};

/* Sorted by line, because constructors run in no defined order. */
static struct {
    const char *file;
    int line;
    struct CMUnitTest test;
} registered[TESTS_MAX];
static size_t registered_count;
static const char *current_file;

void tests_register(const char *file, int line, const struct CMUnitTest *test)
{
    size_t at = registered_count++;

    if (at == TESTS_MAX) {
        (void)fprintf(stderr, "too many tests: raise TESTS_MAX\n");
        abort();
    }
    for (; at > 0 && registered[at - 1].line > line; at--) {
        registered[at] = registered[at - 1];
    }
    registered[at].file = file;
    registered[at].line = line;
    registered[at].test = *test;
}

int tests_run(CMFixtureFunction group_set_up, CMFixtureFunction group_tear_down)
{
    static struct CMUnitTest tests[TESTS_MAX];
    size_t count = 0;

    for (size_t i = 0; i < registered_count; i++) {
        if (strcmp(registered[i].file, current_file) == 0) {
            tests[count++] = registered[i].test;
        }
    }
    if (count == 0) {
        (void)fprintf(stderr, "%s defines no test\n", current_file);
        return 1;
    }
    return _cmocka_run_group_tests("tests", tests, count, group_set_up, group_tear_down);
}

static int run(const char *name)
{
    for (size_t i = 0; i < FILE_COUNT; i++) {
        if (strcmp(files[i].name, name) == 0) {
            current_file = name;
            return files[i].main != NULL ? files[i].main() : tests_run(NULL, NULL);
        }
    }
    (void)fprintf(stderr, "there is no test \"%s\" here\n", name);
    return 1;
}

int main(int argc, char **argv)
{
    int failed = 0;

    for (int i = 1; i < argc; i++) {
        failed += run(argv[i]) != 0;
    }
    for (size_t i = 0; i < FILE_COUNT && argc == 1; i++) {
        failed += run(files[i].name) != 0;
    }
    return failed != 0;
}
