/* The text and the limits of a job's list of sources. */
#include "shuffle/wire/job_names.h"

#include <stdio.h>
#include <string.h>

#include "base/macros.h"
#include "tests/cmocka.h"

static void parse(struct shuffle_job_names *names, const char *text)
{
    assert_int_equal(shuffle_job_names_parse(names, bytes_text(text), true, NULL), 0);
}

static void expect_text(const struct shuffle_job_names *names, const char *expected)
{
    char text[SHUFFLE_JOB_NAMES_BYTES + 1] = "";
    struct writer w = writer_of(text, SHUFFLE_JOB_NAMES_BYTES);

    shuffle_job_names_format(names, &w);
    assert_false(w.failed);
    assert_string_equal(text, expected);
}

static void expect_error(struct bytes text, bool has_states, const char *part)
{
    struct shuffle_job_names names;
    struct error err;

    assert_int_equal(shuffle_job_names_parse(&names, text, has_states, &err), ERR_INVALID);
    assert_non_null(strstr(err.text, part));
}

TEST(names_are_sorted_and_keep_their_states)
{
    struct shuffle_job_names names;

    parse(&names, "west,north!,7,east+,");
    expect_text(&names, "7,east+,north!,west");
    assert_int_equal(shuffle_job_names_count(&names, SHUFFLE_NAME_MISSING), 2);
    assert_int_equal(shuffle_job_names_count(&names, SHUFFLE_NAME_FINISHED), 1);
    assert_int_equal(shuffle_job_names_count(&names, SHUFFLE_NAME_INCOMPLETE), 1);
    assert_int_equal(shuffle_job_names_find(&names, bytes_text("north")), 2);
    assert_int_equal(shuffle_job_names_find(&names, bytes_text("nort")), names.count);
    assert_int_equal(shuffle_job_names_find(&names, bytes_text("")), names.count);
}

TEST(invalid_lists_are_rejected)
{
    static const char *const invalid[] = {",", "a,,b", "a,,", "+", "a++", "a+!", "a b", "a=b"};

    for (size_t i = 0; i < COUNT_OF(invalid); i++) {
        expect_error(bytes_text(invalid[i]), true, "is not the name of a source");
    }
    expect_error(bytes_of("a\0b", 3), true, "is not the name of a source");
    expect_error(bytes_text("a+"), false, "\"a+\" is not the name of a source");
    expect_error(bytes_text(""), true, "empty");
    expect_error(bytes_text("a+,b,a"), true, "\"a\" is listed twice");
}

TEST(longest_list_fits_and_cannot_grow)
{
    char text[SHUFFLE_JOB_NAMES_BYTES + 2];
    char option_text[SHUFFLE_SINK_OPTIONS_BYTES];
    struct shuffle_sink_options options = {.has_since = true,
            .since = UINT64_MAX,
            .number = UINT64_MAX,
            .ended = UINT64_MAX,
            .destination = UINT64_MAX,
            .location = UINT64_MAX,
            .has_sources = true};
    struct shuffle_job_names names;
    size_t size = 0;

    for (size_t i = 0; i < SHUFFLE_JOB_NAMES_MAX; i++) {
        size += (size_t)snprintf(text + size, sizeof(text) - size, "%064zu+,", i);
    }
    parse(&names, text);
    options.sources = bytes_text(text);
    options = shuffle_sink_options_parse(SHUFFLE_ROLE_WORKER,
            shuffle_sink_options_format(SHUFFLE_ROLE_WORKER, &options, option_text));
    assert_true(bytes_equal_text(options.sources, text));

    text[size] = 'a';
    expect_error(bytes_of(text, size + 1), true, "at most 256 sources");
    text[size - 1] = '\0';
    expect_text(&names, text);
    text[SHUFFLE_STAGE_MAX] = '0';
    expect_error(bytes_text(text), true, "1 to 64");
}

TEST(lists_match_whatever_their_order_and_states)
{
    struct shuffle_job_names names;
    struct shuffle_job_names other;

    parse(&names, "a,b+");
    parse(&other, "b,a!");
    assert_true(shuffle_job_names_match(&names, &other));
    parse(&other, "a,c");
    assert_false(shuffle_job_names_match(&names, &other));
    parse(&other, "a,b,c");
    assert_false(shuffle_job_names_match(&names, &other));
}

TEST(merge_changes_only_missing_names)
{
    struct shuffle_job_names names;
    struct shuffle_job_names known;

    parse(&names, "a,b+,c!,d,e");
    parse(&known, "a+,b,c+,d!,f+");
    shuffle_job_names_merge(&names, &known);
    expect_text(&names, "a+,b+,c!,d!,e");
}

TEST(description_counts_the_names_that_do_not_fit)
{
    struct shuffle_job_names names;
    char long_names[3 * (SHUFFLE_STAGE_MAX + 1)];
    char text[96];

    parse(&names, "a,b+,c");
    assert_string_equal(
            shuffle_job_names_describe(&names, SHUFFLE_NAME_MISSING, text, sizeof(text)), "a, c");
    assert_string_equal(
            shuffle_job_names_describe(&names, SHUFFLE_NAME_INCOMPLETE, text, sizeof(text)), "");
    (void)snprintf(long_names, sizeof(long_names), "%064d,%064d,%064d", 1, 2, 3);
    parse(&names, long_names);
    (void)shuffle_job_names_describe(&names, SHUFFLE_NAME_MISSING, text, sizeof(text));
    assert_string_equal(text + SHUFFLE_STAGE_MAX - 1, "1 and 2 more");
}
