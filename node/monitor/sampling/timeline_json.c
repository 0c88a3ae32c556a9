#include "node/monitor/sampling/timeline_json.h"

#include <stdlib.h>
#include <string.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"

struct timeline *timeline_new(void)
{
    return xcalloc(1, sizeof(struct timeline));
}

void timeline_free(struct timeline *t)
{
    for (size_t i = 0; i < t->series_count; i++) {
        free(t->series[i]);
    }
    for (size_t i = 0; i < TIMELINE_EVENTS_MAX; i++) {
        rows_free_texts(sample_stage_fields, &t->events[i].stage);
    }
    free(t);
}

/* --- events --- */

static void note_change(struct timeline *t, uint64_t at_ms, const struct sample_stage *stage,
        enum monitor_state previous)
{
    struct timeline_event *event = &t->events[t->events_count % TIMELINE_EVENTS_MAX];
    bool is_fault = monitor_state_is_fault(stage->state);

    if (stage->state == previous || (!is_fault && !monitor_state_is_fault(previous))) {
        return;
    }
    rows_free_texts(sample_stage_fields, &event->stage);
    *event = (struct timeline_event){.at_ms = at_ms, .previous = previous, .stage = *stage};
    rows_copy_texts(sample_stage_fields, &event->stage, is_fault ? MONITOR_CAUSE_BYTES : 0);
    t->events_count++;
}

static void add_events(struct timeline *t, const struct sample *before, const struct sample *sample)
{
    for (size_t i = 0; i < sample->stages_count; i++) {
        const struct sample_stage *was = sample_find(before, bytes_text(sample->stages[i].name));

        note_change(
                t, sample->taken_ms, &sample->stages[i], was == NULL ? MONITOR_IDLE : was->state);
    }
    for (size_t i = 0; before != NULL && i < before->stages_count; i++) {
        struct sample_stage absent = {.state = MONITOR_IDLE};

        memcpy(absent.name, before->stages[i].name, sizeof(absent.name));
        if (sample_find(sample, bytes_text(absent.name)) == NULL) {
            note_change(t, sample->taken_ms, &absent, before->stages[i].state);
        }
    }
}

static bool is_same_event(const struct timeline_node_event *a, const struct timeline_node_event *b)
{
    return a->at_ms == b->at_ms && a->kind == b->kind && a->node == b->node &&
           strcmp(a->stage, b->stage) == 0;
}

void timeline_add_node_event(struct timeline *t, const struct timeline_node_event *event)
{
    struct timeline_node_event *events = t->node_events;
    size_t at = 0;

    for (; at < t->node_events_count && events[at].at_ms >= event->at_ms; at++) {
        if (is_same_event(&events[at], event)) {
            events[at] = *event;
            return;
        }
    }
    if (at == TIMELINE_EVENTS_MAX) {
        return;
    }
    t->node_events_count = MIN(t->node_events_count + 1, TIMELINE_EVENTS_MAX);
    memmove(&events[at + 1], &events[at], (t->node_events_count - 1 - at) * sizeof(*event));
    events[at] = *event;
}

/* --- points --- */

static struct timeline_series *find_series(const struct timeline *t, const char *name)
{
    for (size_t i = 0; i < t->series_count; i++) {
        if (strcmp(t->series[i]->name, name) == 0) {
            return t->series[i];
        }
    }
    return NULL;
}

/* Returns the series that has been idle for longest, or NULL if no series is idle in the sample. */
static struct timeline_series *find_idlest(const struct timeline *t, const struct sample *sample)
{
    struct timeline_series *idlest = NULL;

    for (size_t i = 0; i < t->series_count; i++) {
        const struct sample_stage *stage = sample_find(sample, bytes_text(t->series[i]->name));

        if ((stage == NULL || stage->state == MONITOR_IDLE) &&
                (idlest == NULL || t->series[i]->active_ms < idlest->active_ms)) {
            idlest = t->series[i];
        }
    }
    return idlest;
}

/* Returns an empty series for the stage, or NULL if there is no room. */
static struct timeline_series *begin_series(
        struct timeline *t, const struct sample *sample, const struct sample_stage *stage)
{
    struct timeline_series *series = NULL;

    if (t->series_count < TIMELINE_STAGES_MAX) {
        series = xmalloc(sizeof(*series));
        t->series[t->series_count++] = series;
    } else if (stage->state != MONITOR_IDLE) {
        series = find_idlest(t, sample);
    }
    if (series != NULL) {
        memcpy(series->name, stage->name, sizeof(series->name));
        series->active_ms = 0;
        series->points_count = 0;
    }
    return series;
}

static uint64_t rate_of(uint64_t first, uint64_t last, uint64_t elapsed_ms)
{
    if (last < first || last - first > UINT64_MAX / 2000) {
        return ROW_UNKNOWN;
    }
    return ((last - first) * 1000 + elapsed_ms / 2) / elapsed_ms;
}

static struct timeline_point point_of(
        const struct sample *before, const struct sample *sample, const struct sample_stage *stage)
{
    const struct sample_stage *was = sample_find(before, bytes_text(stage->name));
    struct timeline_point point = {sample->taken_ms, ROW_UNKNOWN, ROW_UNKNOWN, stage->figures};

    if (before != NULL && was != NULL && was->counters_id == stage->counters_id) {
        uint64_t elapsed_ms = sample->taken_ms - before->taken_ms;

        point.rate_in = rate_of(was->records_in, stage->records_in, elapsed_ms);
        point.rate_out = rate_of(was->records_out, stage->records_out, elapsed_ms);
    }
    return point;
}

void timeline_add(struct timeline *t, const struct sample *before, const struct sample *sample)
{
    assert(before == NULL || before->taken_ms < sample->taken_ms);
    add_events(t, before, sample);
    t->is_truncated = sample->is_truncated || sample->stages_count > TIMELINE_STAGES_MAX;
    for (size_t i = 0; i < sample->stages_count; i++) {
        const struct sample_stage *stage = &sample->stages[i];
        struct timeline_series *series = find_series(t, stage->name);

        series = series != NULL ? series : begin_series(t, sample, stage);
        if (series == NULL) {
            t->is_truncated = true;
            continue;
        }
        series->points[series->points_count++ % TIMELINE_POINTS_MAX] =
                point_of(before, sample, stage);
        if (stage->state != MONITOR_IDLE) {
            series->active_ms = sample->taken_ms;
        }
    }
}

/* --- the answer to the request `timeline` --- */

static struct json_object *list_points(const struct timeline_series *series, uint64_t now_ms)
{
    struct json_object *rows = json_object_new_array();
    size_t count = series->points_count;

    for (size_t i = count - MIN(count, TIMELINE_POINTS_MAX); i < count; i++) {
        const struct timeline_point *point = &series->points[i % TIMELINE_POINTS_MAX];
        const struct sample_figures *figures = &point->figures;

        if (now_ms - point->at_ms <= TIMELINE_MS) {
            struct json_object *row = json_append_object(rows);

            json_add_number(row, "age_ms", now_ms - point->at_ms);
            rows_add_optional(row, "rate_in", point->rate_in);
            rows_add_optional(row, "rate_out", point->rate_out);
            rows_add_optional(row, "backlog_batches", figures->batches);
            rows_add_optional(row, "backlog_bytes", figures->bytes);
            if (figures->processed_per_minute != ROW_UNKNOWN ||
                    figures->waiting_records != ROW_UNKNOWN) {
                rows_add_optional(row, "waiting_records", figures->waiting_records);
                rows_add_optional(row, "processed_per_minute", figures->processed_per_minute);
            }
            if (figures->wait_percent != ROW_UNKNOWN) {
                rows_add_optional(row, "wait_percent", figures->wait_percent);
                rows_add_optional(row, "alignment_ms", figures->alignment_ms);
            }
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
    json_add_text(row, "stage", event->stage.name);
    json_add_text(row, "state", monitor_states[event->stage.state]);
    json_add_text(row, "previous", monitor_states[event->previous]);
    json_add_bytes_or_null(row, "cause", event->stage.cause);
    if (event->stage.summary.size > 0) {
        json_add_bytes(row, "summary", event->stage.summary);
    }
}

static void add_node_event(
        struct json_object *row, const struct timeline_node_event *event, uint64_t now_ms)
{
    static const char *const kinds[] = {"joined", "left", "died", "crashed"};

    json_add_number(row, "age_ms", (uint64_t)((int64_t)now_ms - event->at_ms));
    json_add_text(row, "kind", kinds[event->kind]);
    json_add_digits(row, "node", event->node);
    json_add_text_or_null(row, "name", event->name);
    json_add_text_or_null(row, "stage", event->stage);
    json_add_number_or_null(row, "exit_code", event->exit_code != 0, event->exit_code);
    json_add_number_or_null(row, "signal", event->signal != 0, event->signal);
}

char *timeline_answer(const struct timeline *t, uint64_t now_ms)
{
    struct json_object *answer = json_object_new_object();
    struct json_object *stages;
    struct json_object *events;

    json_add_number(answer, "interval_ms", SAMPLE_INTERVAL_MS);
    json_add_flag(answer, "is_truncated", t->is_truncated);
    stages = json_add_array(answer, "stages");
    events = json_add_array(answer, "events");
    for (size_t i = 0; i < t->series_count; i++) {
        add_series(stages, t->series[i], now_ms);
    }
    for (size_t age = 0; age < MIN(t->events_count, TIMELINE_EVENTS_MAX); age++) {
        add_event(json_append_object(events),
                &t->events[(t->events_count - 1 - age) % TIMELINE_EVENTS_MAX], now_ms);
    }
    events = json_add_array(answer, "node_events");
    for (size_t i = 0; i < t->node_events_count; i++) {
        add_node_event(json_append_object(events), &t->node_events[i], now_ms);
    }
    return json_finish(answer);
}
