#include "node/monitor/sampling/timeline.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"

struct timeline *timeline_new(void)
{
    return xcalloc(1, sizeof(struct timeline));
}

void timeline_free(struct timeline *t)
{
    if (t == NULL) {
        return;
    }
    for (size_t i = 0; i < t->series_count; i++) {
        free(t->series[i]);
    }
    for (size_t i = 0; i < TIMELINE_EVENTS_MAX; i++) {
        free(t->events[i].cause);
    }
    free(t);
}

/* --- events --- */

static void note_change(struct timeline *t, uint64_t at_ms, const struct sample_stage *stage,
        enum pipeline_state previous)
{
    struct timeline_event *event = &t->events[t->events_count % TIMELINE_EVENTS_MAX];

    if (stage->state == previous ||
            (!pipeline_state_is_fault(stage->state) && !pipeline_state_is_fault(previous))) {
        return;
    }
    free(event->cause);
    *event = (struct timeline_event){.at_ms = at_ms, .state = stage->state, .previous = previous};
    memcpy(event->stage, stage->name, sizeof(event->stage));
    if (stage->cause != NULL) {
        size_t size = strlen(stage->cause) + 1;

        event->cause = memcpy(xmalloc(size), stage->cause, size);
    }
    t->events_count++;
}

static void add_events(struct timeline *t, const struct sample *before, const struct sample *sample)
{
    for (size_t i = 0; i < sample->stages_count; i++) {
        const struct sample_stage *was = sample_find(before, sample->stages[i].name);

        note_change(
                t, sample->taken_ms, &sample->stages[i], was == NULL ? PIPELINE_IDLE : was->state);
    }
    for (size_t i = 0; before != NULL && i < before->stages_count; i++) {
        struct sample_stage absent = {.state = PIPELINE_IDLE};

        memcpy(absent.name, before->stages[i].name, sizeof(absent.name));
        if (sample_find(sample, absent.name) == NULL) {
            note_change(t, sample->taken_ms, &absent, before->stages[i].state);
        }
    }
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
        const struct sample_stage *stage = sample_find(sample, t->series[i]->name);

        if ((stage == NULL || stage->state == PIPELINE_IDLE) &&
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
    } else if (stage->state != PIPELINE_IDLE) {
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
        return SAMPLE_UNKNOWN;
    }
    return ((last - first) * 1000 + elapsed_ms / 2) / elapsed_ms;
}

static struct timeline_point point_of(
        const struct sample *before, const struct sample *sample, const struct sample_stage *stage)
{
    const struct sample_stage *was = sample_find(before, stage->name);
    struct timeline_point point = {sample->taken_ms, SAMPLE_UNKNOWN, SAMPLE_UNKNOWN,
            stage->backlog_batches, stage->backlog_bytes};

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
        if (stage->state != PIPELINE_IDLE) {
            series->active_ms = sample->taken_ms;
        }
    }
}
