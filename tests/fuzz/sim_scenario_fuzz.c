/* Parses any text as a scenario file. An error names the file, and a valid scenario is
 * within its bounds. */
#include <string.h>

#include "sim/scenario/scenario.h"
#include "tests/fuzz/fuzz.h"

static void check_events(const struct scenario *s)
{
    for (size_t i = 0; i < s->events_count; i++) {
        const struct scenario_event *e = &s->events[i];

        assert(e->at_ms < s->duration_ms);
        assert(e->link.loss >= 0.0 && e->link.loss <= 1.0);
        assert(!e->nodes.has[0] && !e->others.has[0]);
        for (uint64_t n = s->nodes + 1; n <= SCENARIO_NODES_MAX; n++) {
            assert(!e->nodes.has[n] && !e->others.has[n]);
        }
    }
}

static void check(const struct scenario *s)
{
    assert(s->nodes > 0 && s->nodes <= SCENARIO_NODES_MAX);
    assert(s->runs > 0 && s->duration_ms > 0 && s->every_ms > 0);
    check_events(s);
    for (size_t i = 0; i < s->stages_count; i++) {
        assert(s->stages[i].pace_us > 0 && s->stages[i].record_bytes >= 16);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct scenario *s = malloc(sizeof(*s));
    struct conf *conf = malloc(sizeof(*conf));
    const struct bytes text = bytes_of(data, size);
    struct conf_report report;

    assert(s != NULL && conf != NULL);
    report = (struct conf_report){0};
    conf_init(conf);
    scenario_read(s, conf, "f.ini", &text, &report);
    if (report.mistakes == 0) {
        check(s);
        scenario_apply_flags(s, NULL, 0);
    } else {
        assert(strncmp(conf_report_text(&report), "f.ini", 5) == 0);
    }
    conf_report_close(&report);
    free(conf);
    free(s);
    return 0;
}
