/* The answer to the request `timeline`. */
#include "node/monitor/sampling/timeline.h"

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"

static void add_value(struct json_object *row, const char *name, uint64_t value)
{
    json_add_number_or_null(row, name, value != SAMPLE_UNKNOWN, value);
}

static struct json_object *list_points(const struct timeline_series *series, uint64_t now_ms)
{
    struct json_object *rows = json_object_new_array();
    size_t count = series->points_count;

    for (size_t i = count - MIN(count, TIMELINE_POINTS_MAX); i < count; i++) {
        const struct timeline_point *point = &series->points[i % TIMELINE_POINTS_MAX];

        if (now_ms - point->at_ms <= TIMELINE_MS) {
            struct json_object *row = json_append_object(rows);

            json_add_number(row, "age_ms", now_ms - point->at_ms);
            add_value(row, "rate_in", point->rate_in);
            add_value(row, "rate_out", point->rate_out);
            add_value(row, "backlog_batches", point->backlog_batches);
            add_value(row, "backlog_bytes", point->backlog_bytes);
        }
    }
    return rows;
}

/* The points of each stage are turned into text at once, because json-c needs about 1 KiB for each
 * object, and so would need over 10 MiB for a full timeline. */
static void add_series(
        struct json_object *stages, const struct timeline_series *series, uint64_t now_ms)
{
    struct json_object *points = list_points(series, now_ms);
    struct json_object *text;
    struct json_object *row;

    if (json_count(points) == 0) {
        json_close(points);
        return;
    }
    text = xmalloc_check(json_object_new_array());
    json_object_set_serializer(text, json_object_userdata_to_json_string, json_finish(points),
            json_object_free_userdata);
    row = json_append_object(stages);
    json_add_text(row, "name", series->name);
    json_add(row, "samples", text);
}

static void add_event(struct json_object *row, const struct timeline_event *event, uint64_t now_ms)
{
    json_add_number(row, "age_ms", now_ms - event->at_ms);
    json_add_text(row, "stage", event->stage);
    json_add_text(row, "state", pipeline_state_name(event->state));
    json_add_text(row, "previous", pipeline_state_name(event->previous));
    json_add_text_or_null(row, "cause", event->cause == NULL ? "" : event->cause);
}

char *timeline_answer(const struct timeline *t, uint64_t now_ms)
{
    struct json_object *answer = json_object_new_object();
    struct json_object *stages;
    struct json_object *events;

    json_add_number(answer, "interval_ms", SAMPLE_INTERVAL_MS);
    json_add_flag(answer, "is_truncated", t != NULL && t->is_truncated);
    stages = json_add_array(answer, "stages");
    events = json_add_array(answer, "events");
    for (size_t i = 0; t != NULL && i < t->series_count; i++) {
        add_series(stages, t->series[i], now_ms);
    }
    for (size_t age = 0; t != NULL && age < MIN(t->events_count, TIMELINE_EVENTS_MAX); age++) {
        add_event(json_append_object(events),
                &t->events[(t->events_count - 1 - age) % TIMELINE_EVENTS_MAX], now_ms);
    }
    return json_finish(answer);
}
