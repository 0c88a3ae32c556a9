/* Parsers of the values in scenario files. Each returns 0 or ERR_INVALID with a message. */
#pragma once

#include "base/edit_distance.h"
#include "sim/scenario/scenario.h"

/* Returns the index of `name` in a table of `count` rows, each of which begins with a name. If
 * the name is missing, returns `count` and writes a spelling hint. */
size_t scenario_find(const char *name, const void *rows, size_t row_bytes, size_t count,
        char hint[static EDIT_HINT_BYTES]);

/* Parses a setting of [scenario], or of [load] if `is_load` is set. */
int scenario_parse_scalar(struct scenario *s, bool is_load, const char *key, const char *value,
        unsigned line, struct error *err);
/* Parses the name of a section: `link`, `link A B` or `link A > B`. */
int scenario_parse_link(const struct scenario *s, const char *name, struct scenario_event *event,
        struct error *err);
int scenario_parse_link_property(struct scenario_event *event, const char *key, const char *value,
        unsigned line, struct error *err);
int scenario_parse_stage(const struct scenario *s, const char *value, struct scenario_stage *stage,
        struct error *err);
int scenario_parse_event(const struct scenario *s, const char *value, struct scenario_event *event,
        struct error *err);
