#include "node/monitor/sampling/sample_json.h"

#include <stdlib.h>
#include <string.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"

enum {
    ENVELOPE_BYTES = 128, /* This is enough for everything in a sample except its stages. */
};

#define STAGE(member, kind) ROW_FIELD(sample_stage, member, #member, kind), .uses = ROW_SAMPLE
#define FIGURE(member)                                                                             \
    ROW_FIELD(sample_stage, figures.member, #member, ROW_NUMBER), .uses = ROW_SAMPLE

const struct row_field sample_stage_fields[] = {
        {STAGE(name, ROW_NAME)},
        {STAGE(state, ROW_WORD), .words = monitor_states},
        {STAGE(summary, ROW_TEXT)},
        {STAGE(cause, ROW_TEXT)},
        {STAGE(stuck_peer, ROW_ID)},
        {STAGE(is_peer_blocking, ROW_FLAG)},
        {STAGE(stuck_ms, ROW_AGE)},
        {STAGE(counters_id, ROW_DIGITS)},
        {STAGE(records_in, ROW_COUNT)},
        {STAGE(records_out, ROW_COUNT)},
        {FIGURE(batches)},
        {FIGURE(bytes)},
        {FIGURE(waiting_records)},
        {FIGURE(processed_per_minute)},
        {FIGURE(wait_percent)},
        {FIGURE(alignment_ms)},
        {.name = NULL},
};

void sample_free(struct sample *sample)
{
    for (size_t i = 0; sample != NULL && i < sample->stages_count; i++) {
        rows_free_texts(sample_stage_fields, &sample->stages[i]);
    }
    free(sample);
}

/* A stage begins with its name. */
static int compare_to_name(const void *name, const void *stage)
{
    return bytes_compare(*(const struct bytes *)name, bytes_text(stage));
}

const struct sample_stage *sample_find(const struct sample *sample, struct bytes name)
{
    return sample == NULL ? NULL
                          : bsearch(&name, sample->stages, sample->stages_count,
                                    sizeof(sample->stages[0]), compare_to_name);
}

const struct sample *sample_current(const struct node *n)
{
    static const struct sample empty = {.stages_count = 0};
    const struct sample *latest = n->sampling.latest;

    return latest == NULL || n->now_ms - latest->taken_ms > SAMPLE_EXPIRY_MS ? &empty : latest;
}

/* --- writing --- */

/* The age of a stall must not fall when its longest waiter leaves, so it continues from the
 * previous sample, as far as its cause has stood still since then. */
static uint64_t stall_age_ms(const struct node *n, const struct monitor_stage *stage)
{
    const struct sample *previous = n->sampling.latest;
    const struct sample_stage *before = sample_find(previous, bytes_text(stage->name));
    const struct monitor_verdict *verdict = &stage->verdict;
    uint64_t continued_ms;

    if (verdict->stuck_ms == 0 || before == NULL || row_known_or_zero(before->stuck_ms) == 0) {
        return verdict->stuck_ms;
    }
    continued_ms = before->stuck_ms + (n->now_ms - previous->taken_ms);
    return MAX(verdict->stuck_ms, MIN(continued_ms, verdict->still_ms));
}

/* Either number may be ROW_UNKNOWN. */
static void raise_to(uint64_t *highest, uint64_t number)
{
    if (number != ROW_UNKNOWN) {
        *highest = MAX(row_known_or_zero(*highest), number);
    }
}

static void add_peers(
        struct sample_stage *row, const struct node *n, const struct monitor_stage *stage)
{
    const struct monitor_peer *stuck = stage->verdict.stuck;

    for (size_t i = 0; i < stage->peers_count; i++) {
        raise_to(&row->figures.wait_percent, stage->peers[i].awaited_percent);
        raise_to(&row->figures.alignment_ms, stage->peers[i].alignment_ms);
    }
    if (stuck != NULL) {
        row->stuck_peer = stuck->node;
        row->is_peer_blocking = stuck->state == PEER_BLOCKING;
    }
    if (!stage->is_exactly_once) {
        row->stuck_ms = stall_age_ms(n, stage);
    }
}

static struct json_object *write_stage(const struct node *n, const struct monitor_stage *stage,
        const struct monitor_diagnosis *diagnosis)
{
    const struct request_progress *p = &stage->reported.progress;
    bool is_fault = monitor_state_is_fault(diagnosis->state);
    bool has_backlog = monitor_knows_backlog(stage);
    struct sample_stage row = {.state = diagnosis->state,
            .summary = bytes_text(is_fault ? diagnosis->summary : ""),
            .cause = bytes_text(is_fault || stage->peers_count > 0 ? diagnosis->cause : ""),
            .stuck_ms = ROW_UNKNOWN,
            .counters_id = stage->counters_id,
            .records_in = stage->total.records_in,
            .records_out = stage->total.records_out,
            .figures = {has_backlog ? p->batches : ROW_UNKNOWN,
                    has_backlog ? p->bytes : ROW_UNKNOWN, p->waiting_records,
                    p->processed_per_minute, ROW_UNKNOWN, ROW_UNKNOWN}};

    memcpy(row.name, stage->name, sizeof(row.name));
    if (stage->peers_count > 0) {
        add_peers(&row, n, stage);
    }
    return rows_write(
            sample_stage_fields, ROW_SAMPLE | ROW_ONLY_KNOWN, &row, json_object_new_object());
}

/* Appends the stages that have a fault, or those that have none, as far as they fit. */
static void append_stages(struct json_object *rows, const struct node *n,
        const struct monitor_view *view, bool faults, size_t *room)
{
    struct monitor_diagnosis diagnosis;

    for (size_t i = 0; i < view->stages_count; i++) {
        monitor_diagnose(n, view, view->stages[i], NULL, &diagnosis);
        if (monitor_state_is_fault(diagnosis.state) == faults) {
            (void)rows_append(rows, write_stage(n, view->stages[i], &diagnosis), room);
        }
    }
}

char *sample_write(const struct node *n, const struct monitor_view *view, size_t bytes_max)
{
    struct json_object *sample = json_object_new_object();
    struct json_object *rows = json_add_array(sample, "stages");
    size_t room = bytes_max - ENVELOPE_BYTES;

    assert(bytes_max >= ENVELOPE_BYTES);
    append_stages(rows, n, view, true, &room);
    append_stages(rows, n, view, false, &room);
    json_add_number(sample, "age_ms", n->now_ms - view->began_ms);
    json_add_flag(
            sample, "is_truncated", view->is_truncated || json_count(rows) < view->stages_count);
    return json_finish(sample);
}

/* --- reading --- */

static int compare_names(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* Prometheus rejects a page that contains a series twice. */
static bool has_duplicate(const struct sample *sample)
{
    for (size_t i = 1; i < sample->stages_count; i++) {
        if (strcmp(sample->stages[i - 1].name, sample->stages[i].name) == 0) {
            return true;
        }
    }
    return false;
}

struct sample *sample_read(struct bytes text, uint64_t now_ms)
{
    struct json_object *document = json_parse(text);
    struct json_object *rows = json_field(document, "stages");
    size_t count = MIN(json_count(rows), MONITOR_STAGES_MAX);
    struct sample *sample = xcalloc(1, sizeof(*sample) + count * sizeof(sample->stages[0]));

    sample->taken_ms = now_ms - MIN(json_number(document, "age_ms"), now_ms);
    sample->is_truncated = json_flag(document, "is_truncated");
    for (size_t i = 0; i < count; i++) {
        struct sample_stage *stage = &sample->stages[sample->stages_count];

        if (rows_read(sample_stage_fields, ROW_SAMPLE, stage, json_item(rows, i)) &&
                shuffle_wire_is_stage(bytes_text(stage->name))) {
            rows_copy_texts(sample_stage_fields, stage, MONITOR_CAUSE_BYTES);
            sample->stages_count++;
        }
    }
    qsort(sample->stages, sample->stages_count, sizeof(sample->stages[0]), compare_names);
    if (!json_object_is_type(rows, json_type_array) || has_duplicate(sample)) {
        sample_free(sample);
        sample = NULL;
    }
    json_close(document);
    return sample;
}
