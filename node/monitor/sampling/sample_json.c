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

void sample_free(struct sample *sample)
{
    for (size_t i = 0; sample != NULL && i < sample->stages_count; i++) {
        free(sample->stages[i].cause);
        free(sample->stages[i].summary);
    }
    free(sample);
}

/* A stage begins with its name, so this function compares both stages and names. */
static int compare_names(const void *a, const void *b)
{
    return strcmp(a, b);
}

const struct sample_stage *sample_find(const struct sample *sample, const char *name)
{
    return sample == NULL ? NULL
                          : bsearch(name, sample->stages, sample->stages_count,
                                    sizeof(sample->stages[0]), compare_names);
}

size_t sample_count_current(const struct sample *sample, uint64_t now_ms)
{
    if (sample == NULL || now_ms - sample->taken_ms > SAMPLE_EXPIRY_MS) {
        return 0;
    }
    return sample->stages_count;
}

/* --- writing --- */

/* The age of a stall must not fall when its longest waiter leaves, so it continues from the
 * previous sample, as far as its cause has stood still since then. */
static uint64_t stall_age_ms(const struct node *n, const struct monitor_stage *stage)
{
    const struct sample *previous = n->sampling.latest;
    const struct sample_stage *before = sample_find(previous, stage->name);
    const struct monitor_verdict *verdict = &stage->verdict;
    uint64_t continued_ms;

    if (verdict->stuck_ms == 0 || before == NULL || row_known_or_zero(before->stuck_ms) == 0) {
        return verdict->stuck_ms;
    }
    continued_ms = before->stuck_ms + (n->now_ms - previous->taken_ms);
    return MAX(verdict->stuck_ms, MIN(continued_ms, verdict->still_ms));
}

static void write_peers(
        struct json_object *row, const struct node *n, const struct monitor_stage *stage)
{
    const struct monitor_peer *stuck = stage->verdict.stuck;
    uint64_t wait_percent = 0;
    uint64_t alignment_ms = 0;
    bool has_aligned = false;

    for (size_t i = 0; i < stage->peers_count; i++) {
        const struct monitor_peer *peer = &stage->peers[i];

        wait_percent = MAX(wait_percent, peer->awaited_percent);
        alignment_ms = MAX(alignment_ms, peer->alignment_ms);
        has_aligned |= peer->alignments > 0;
    }
    if (stuck != NULL) {
        json_add_digits(row, "stuck_peer", stuck->node);
        json_add_flag(row, "is_peer_blocking", stuck->state == PEER_BLOCKING);
    }
    if (!stage->is_exactly_once) {
        json_add_number(row, "stuck_ms", stall_age_ms(n, stage));
    }
    json_add_number(row, "wait_percent", wait_percent);
    if (has_aligned) {
        json_add_number(row, "alignment_ms", alignment_ms);
    }
}

static struct json_object *write_stage(const struct node *n, const struct monitor_stage *stage,
        const struct monitor_diagnosis *diagnosis)
{
    struct json_object *row = json_object_new_object();

    json_add_text(row, "name", stage->name);
    json_add_text(row, "state", monitor_state_name(diagnosis->state));
    if (monitor_state_is_fault(diagnosis->state)) {
        json_add_text(row, "summary", diagnosis->summary);
    }
    if (monitor_state_is_fault(diagnosis->state) || stage->peers_count > 0) {
        json_add_text(row, "cause", diagnosis->cause);
    }
    if (stage->peers_count > 0) {
        write_peers(row, n, stage);
    }
    json_add_digits(row, "counters_id", stage->counters_id);
    json_add_number(row, "records_in", stage->total.records_in);
    json_add_number(row, "records_out", stage->total.records_out);
    if (stage->is_exactly_once &&
            (!stage->has_unknown_backlog || stage->reported.progress.batches > 0)) {
        json_add_number(row, "batches", stage->reported.progress.batches);
        json_add_number(row, "bytes", stage->reported.progress.bytes);
    }
    rows_write(request_report_fields, ROW_TOTAL | ROW_WORK | ROW_ONLY_KNOWN, &stage->reported, row);
    return row;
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

static bool read_state(struct bytes name, enum monitor_state *state)
{
    for (enum monitor_state s = MONITOR_IDLE; s <= MONITOR_STALLED; s++) {
        if (bytes_equal_text(name, monitor_state_name(s))) {
            *state = s;
            return true;
        }
    }
    return false;
}

static char *read_cause(struct json_object *row, const char *name)
{
    struct bytes cause = bytes_shorten_utf8(json_text(row, name), MONITOR_CAUSE_BYTES);

    return cause.size == 0 ? NULL : memcpy(xcalloc(1, cause.size + 1), cause.data, cause.size);
}

static bool read_stage(struct json_object *row, struct sample_stage *stage)
{
    struct bytes name = json_text(row, "name");

    *stage = (struct sample_stage){.records_in = json_number(row, "records_in"),
            .records_out = json_number(row, "records_out"),
            .backlog_batches = rows_read_optional(row, "batches"),
            .backlog_bytes = rows_read_optional(row, "bytes"),
            .waiting_records = rows_read_optional(row, "waiting_records"),
            .processed_per_minute = rows_read_optional(row, "processed_per_minute"),
            .stuck_ms = rows_read_optional(row, "stuck_ms"),
            .wait_percent = rows_read_optional(row, "wait_percent"),
            .alignment_ms = rows_read_optional(row, "alignment_ms")};
    if (!shuffle_wire_is_stage(name) || !read_state(json_text(row, "state"), &stage->state) ||
            !bytes_to_u64(json_text(row, "counters_id"), &stage->counters_id)) {
        return false;
    }
    memcpy(stage->name, name.data, name.size);
    (void)bytes_to_u64(json_text(row, "stuck_peer"), &stage->stuck_peer);
    stage->is_peer_blocking = json_flag(row, "is_peer_blocking");
    stage->cause = read_cause(row, "cause");
    stage->summary = read_cause(row, "summary");
    return true;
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
        if (read_stage(json_item(rows, i), &sample->stages[sample->stages_count])) {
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
