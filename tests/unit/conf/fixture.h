/* Settings under test with their report. */
#pragma once

#include "conf/conf.h"
#include "conf/value.h"
#include "tests/cmocka.h"

struct fixture {
    struct conf conf;
    struct conf_report report;
};

static inline struct fixture *fixture_open(void)
{
    struct fixture *f = malloc(sizeof(*f));

    assert_non_null(f);
    conf_init(&f->conf);
    f->report = (struct conf_report){0};
    return f;
}

static inline void fixture_close(struct fixture *f)
{
    conf_report_close(&f->report);
    free(f);
}

/* A test that is listed with FIXTURE_TEST gets a new fixture as `*state`. */
static inline int fixture_set_up(void **state)
{
    *state = fixture_open();
    return 0;
}

static inline int fixture_tear_down(void **state)
{
    fixture_close(*state);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, fixture_set_up, fixture_tear_down)

/* Reads `size` bytes as the file `t.ini`. */
static inline void fixture_parse_bytes(struct fixture *f, const char *text, size_t size)
{
    (void)snprintf(f->conf.file, sizeof(f->conf.file), "t.ini");
    conf_read_text(&f->conf, bytes_of(text, size), &f->report);
}

static inline void fixture_parse(struct fixture *f, const char *text)
{
    fixture_parse_bytes(f, text, strlen(text));
}

static inline void fixture_expect(const struct fixture *f, const char *report)
{
    assert_string_equal(conf_report_text(&f->report), report);
}

/* Asserts that all settings have the same values. */
static inline void fixture_expect_same(const struct conf *a, const struct conf *b)
{
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i];
        const struct conf_list *list = conf_value_list(a, setting);
        size_t count = list != NULL ? list->count : 1;

        if (list != NULL) {
            assert_int_equal(count, conf_value_list(b, setting)->count);
        }
        for (size_t item = 0; item < count; item++) {
            char left[CONF_VALUE_BYTES];
            char right[CONF_VALUE_BYTES];

            assert_string_equal(conf_value_format(a, setting, item, left),
                    conf_value_format(b, setting, item, right));
        }
    }
}
