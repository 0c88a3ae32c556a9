/* Computes rates from the counters in two answers to the request `pipeline`. */
#include "cli/admin/stages.h"

#include <json-c/json.h>

#include "base/text/build_json.h"
#include "base/text/read_json.h"

enum {
    /* A program whose counter changes reports every second. If it has been quiet for this long, its
     * counter has not changed. */
    QUIET_MS = 2000,
};

/* Returns the rate of a counter, rounded to a whole number, or NULL if it is unknown. */
static struct json_object *rate_of(struct json_object *before, struct json_object *after,
        const char *counter, double elapsed_ms)
{
    uint64_t first = json_number(before, counter);
    uint64_t last = json_number(after, counter);
    double rate;

    if (json_field(before, counter) == NULL || json_field(after, counter) == NULL || last < first ||
            elapsed_ms < 1) {
        return NULL;
    }
    rate = (double)(last - first) * 1000 / elapsed_ms + 0.5;
    return rate < (double)INT64_MAX ? json_object_new_int64((int64_t)rate) : NULL;
}

static bool has_same(struct json_object *a, struct json_object *b, const char *field)
{
    return bytes_equal(json_text(a, field), json_text(b, field));
}

/* Returns the row that has the same values as `wanted` in both identifying fields, and the same
 * worker if it has one. Returns NULL if there is no such row. */
static struct json_object *find_row(
        struct json_object *rows, struct json_object *wanted, const char *one, const char *other)
{
    for (size_t i = 0; i < json_count(rows); i++) {
        struct json_object *row = json_item(rows, i);

        if (has_same(row, wanted, one) && has_same(row, wanted, other) &&
                json_number(row, "worker") == json_number(wanted, "worker")) {
            return row;
        }
    }
    return NULL;
}

/* A sink's counter dates from its last report, so its rate spans the time between two reports. */
static struct json_object *rate_of_sink(
        struct json_object *before, struct json_object *after, double elapsed_ms)
{
    uint64_t age_ms = json_number(after, "age_ms");

    if (json_flag(after, "is_stale") || json_field(after, "records") == NULL) {
        return NULL;
    }
    if (age_ms >= QUIET_MS) {
        return json_object_new_int64(0);
    }
    if ((double)age_ms >= elapsed_ms) {
        return NULL; /* Both answers contain the same report. */
    }
    return rate_of(before, after, "records",
            elapsed_ms + (double)json_number(before, "age_ms") - (double)age_ms);
}

static void add_rates(struct json_object *stage, struct json_object *before, double elapsed_ms)
{
    struct json_object *sinks = json_field(stage, "sink_rows");

    json_add(stage, "rate_in", rate_of(before, stage, "records_in", elapsed_ms));
    json_add(stage, "rate_out", rate_of(before, stage, "records_out", elapsed_ms));
    for (size_t i = 0; i < json_count(sinks); i++) {
        struct json_object *sink = json_item(sinks, i);
        struct json_object *same =
                find_row(json_field(before, "sink_rows"), sink, "node", "directory");

        if (json_object_is_type(sink, json_type_object)) {
            json_add(sink, "rate", rate_of_sink(same, sink, elapsed_ms));
        }
    }
}

char *stages_add_rates(struct bytes earlier, struct bytes later)
{
    struct json_object *first = json_parse(earlier);
    struct json_object *second = json_parse(later);
    struct json_object *stages = json_field(second, "stages");
    double elapsed_ms =
            (double)json_number(second, "now_ms") - (double)json_number(first, "now_ms");

    for (size_t i = 0; i < json_count(stages); i++) {
        struct json_object *stage = json_item(stages, i);

        if (json_object_is_type(stage, json_type_object)) {
            add_rates(stage, find_row(json_field(first, "stages"), stage, "name", "counters_id"),
                    elapsed_ms);
        }
    }
    json_close(first);
    return json_finish(second);
}
