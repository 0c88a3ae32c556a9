/* A scenario, its settings and its report. */
#pragma once

#include "node/core/node_options.h"
#include "sim/scenario/scenario.h"
#include "tests/cmocka.h"

struct fixture {
    struct scenario scenario;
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

/* Parses the text as `t.ini`. */
static inline void fixture_read(struct fixture *f, const char *text)
{
    const struct bytes bytes = bytes_text(text);

    scenario_read(&f->scenario, &f->conf, "t.ini", &bytes, &f->report);
}

/* And computes the settings. */
static inline void fixture_parse(struct fixture *f, const char *text)
{
    fixture_read(f, text);
    scenario_apply_flags(&f->scenario, NULL, 0);
}

static inline void fixture_expect(const struct fixture *f, const char *report)
{
    assert_string_equal(conf_report_text(&f->report), report);
}
