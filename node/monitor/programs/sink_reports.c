#include "node/monitor/programs/sink_reports.h"

#include <inttypes.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "node/admission/workers.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/programs/rows_json.h"
#include "node/monitor/programs/source_reports_json.h"

enum {
    LOGGED_DIRECTORY_BYTES = 128, /* A longer path is truncated, to leave room for the error. */
};

/* --- reading --- */

bool node_report_has_backlog(const struct request_progress *progress)
{
    return row_known_or_zero(progress->batches) > 0;
}

bool node_report_is_stale(const struct node *n, const struct node_report *report)
{
    return report->client == LOCAL_NO_CLIENT ||
           n->now_ms >= report->received_ms + NODE_REPORT_STALE_MS;
}

bool node_report_is_of_database(const struct node_report *report)
{
    return request_report_kind_is_database(bytes_text(report->kind));
}

static bool holds_records(const struct node_report *report)
{
    return node_report_has_backlog(&report->progress) ||
           row_known_or_zero(report->progress.failed_records) > 0;
}

static bool needs_attention(const struct node *n, const struct node_report *report)
{
    if (node_report_is_of_database(report)) {
        return report->progress.batches != ROW_UNKNOWN ||
               (report->error[0] != '\0' &&
                       n->now_ms < report->received_ms + NODE_REPORT_EXPIRY_MS);
    }
    return holds_records(report) || report->error[0] != '\0';
}

/* The report of a silent program is hidden instead of dropped, so that its failures are not counted
 * again when the program resumes. */
const struct node_report *node_next_report(const struct node *n, size_t *next)
{
    while (*next < n->programs.count) {
        const struct node_report *report = &n->programs.reports[(*next)++];

        if (needs_attention(n, report) || !node_report_is_stale(n, report)) {
            return report;
        }
    }
    return NULL;
}

/* An empty backlog does not age. */
void node_age_report(struct request_report *report, uint64_t elapsed_ms)
{
    for (const struct row_field *field = request_report_fields; field->name != NULL; field++) {
        if (field->type == ROW_AGE && row_has(report, field) &&
                ((field->uses & ROW_BACKLOG) == 0 || node_report_has_backlog(&report->progress))) {
            *row_number(report, field) += elapsed_ms;
        }
    }
}

static uint64_t age_ms(const struct node *n, uint64_t since_ms)
{
    return n->now_ms > since_ms ? n->now_ms - since_ms : 0;
}

struct request_report node_report_now(const struct node *n, const struct node_report *report)
{
    struct request_report now = request_report_empty();

    now.directory = bytes_text(report->directory);
    now.kind = bytes_text(report->kind);
    now.to = bytes_text(report->to);
    request_report_set_error(&now, bytes_text(report->error), report->is_disk_error);
    now.fault = bytes_text(report->fault);
    now.failing_key = bytes_text(report->failing_key);
    now.progress = report->progress;
    if (node_report_is_stale(n, report)) {
        row_fill(request_report_fields, ROW_WORK, &now, ROW_UNKNOWN);
        now.progress.delay_ms = ROW_UNKNOWN;
    }
    node_age_report(&now, age_ms(n, report->received_ms));
    now.worker = report->worker;
    now.destination = report->tables != 0 ? report->tables : ROW_UNKNOWN;
    /* A worker that was killed may have stored batches after its last report. */
    if (node_report_is_of_database(report) && node_report_is_stale(n, report) &&
            !report->is_final && now.progress.batches == 0) {
        row_fill(request_report_fields, ROW_BACKLOG, &now, ROW_UNKNOWN);
        now.progress.waiting_records = ROW_UNKNOWN;
    }
    return now;
}

struct bytes node_error_without_url(const struct request_report *report)
{
    for (struct bytes rest = report->error; rest.size > 0; rest = bytes_skip(rest, 1)) {
        if (bytes_starts_with(rest, report->directory) &&
                bytes_starts_with(bytes_skip(rest, report->directory.size), bytes_text(": "))) {
            return bytes_skip(rest, report->directory.size + 2);
        }
    }
    return report->error;
}

struct node_stage_backlog node_sum_reports(
        const struct node *n, const struct node_reported_stage *stage)
{
    struct node_stage_backlog sum = {.is_failing = node_has_failing_source(n, stage->name),
            .database = request_report_empty()};
    const struct node_report *report;
    uint64_t newest_ms = 0;
    size_t next = 0;

    row_fill(request_report_fields, ROW_WORK, &sum.local, ROW_UNKNOWN);
    while ((report = node_next_report(n, &next)) != NULL) {
        struct request_report now;

        if (strcmp(report->stage, stage->name) != 0) {
            continue;
        }
        now = node_report_now(n, report);
        row_merge(request_report_fields, ROW_WORK, &sum.local, &now);
        sum.is_failing |= report->error[0] != '\0';
        if (node_report_is_of_database(report)) {
            if (report->progress.batches != ROW_UNKNOWN && report->received_ms >= newest_ms) {
                sum.database = now;
                newest_ms = report->received_ms;
            }
        } else {
            row_merge(request_report_fields, ROW_BACKLOG | ROW_TOTAL, &sum.local, &now);
        }
    }
    return sum;
}

/* --- the log --- */

/* Logs a new error at most once a minute for each report, and logs a recovery only if the error was
 * logged. A program that fails on every other batch therefore cannot flood the log. */
static void log_change(struct node *n, struct node_report *report)
{
    uint64_t error = report->error[0] == '\0' ? 0 : hash_xxh3(bytes_text(report->error)) | 1;
    char directory[LOGGED_DIRECTORY_BYTES];
    char text[NODE_REPORT_TEXT_BYTES];

    if (error == report->logged_error ||
            (error != 0 && !node_may_log_again(n, &report->error_logged_ms))) {
        return;
    }
    (void)format_printable(bytes_text(report->directory), directory, sizeof(directory));
    if (report->logged_error == 0) {
        report->failing_since_ms = n->now_ms;
    }
    report->logged_error = error;
    if (error != 0) {
        node_log(n, LOG_WARN, "the program of stage %s in %s is failing: %s", report->stage,
                directory, format_printable(bytes_text(report->error), text, sizeof(text)));
    } else {
        node_log(n, LOG_INFO, "the program of stage %s in %s has recovered after %s", report->stage,
                directory, format_ms(age_ms(n, report->failing_since_ms), text));
    }
}

/* --- writing --- */

/* Copies as much of the text as fits, without the dots that format_shortened would append. */
static void copy_text(char *out, size_t capacity, struct bytes text)
{
    if (text.size >= capacity) {
        text = bytes_shorten_utf8(text, capacity - 1);
    }
    (void)format_shortened(text, out, capacity);
}

static void drop(struct node_programs *table, size_t index)
{
    array_remove(table->reports, &table->count, index, 1, sizeof(*table->reports));
}

static bool evict_stale_report(struct node *n)
{
    struct node_programs *table = &n->programs;
    size_t oldest = table->count;

    for (size_t i = 0; i < table->count; i++) {
        if (node_report_is_stale(n, &table->reports[i]) &&
                (oldest == table->count ||
                        table->reports[i].received_ms < table->reports[oldest].received_ms)) {
            oldest = i;
        }
    }
    if (oldest == table->count) {
        return false;
    }
    drop(table, oldest);
    return true;
}

/* A sink that shares its directory may get another worker number when it restarts, so its first
 * report also replaces those that exited programs have left for the directory. The backlog of a
 * database stays until the new worker has measured it. */
static void drop_predecessors(struct node_programs *table, const struct request *r)
{
    for (size_t i = table->count; i-- > 0;) {
        struct node_report *report = &table->reports[i];

        if (report->client == LOCAL_NO_CLIENT && bytes_equal_text(r->key, report->stage) &&
                bytes_equal_text(r->report.directory, report->directory)) {
            if (node_report_is_of_database(report) && holds_records(report) &&
                    r->report.progress.batches == ROW_UNKNOWN) {
                report->error[0] = '\0';
                report->tables = 0; /* A restore may have changed the id. */
            } else {
                drop(table, i);
            }
        }
    }
}

/* Finds or adds the report that a request replaces. Returns NULL if there is no room. The name of
 * a database is not a part of the key, because it changes when the worker finds another server. */
static struct node_report *report_of(struct node *n, const struct request *r)
{
    bool is_database = request_report_kind_is_database(r->report.kind);
    const uint64_t parts[] = {
            hash_xxh3(r->key), is_database ? 0 : hash_xxh3(r->report.directory), r->report.worker};
    uint64_t key = hash_words(parts, COUNT_OF(parts));
    struct node_programs *table = &n->programs;
    struct node_report *report;

    for (size_t i = 0; i < table->count; i++) {
        if (table->reports[i].key == key) {
            return &table->reports[i];
        }
    }
    if (!bytes_equal_text(r->report.kind, NODE_REPORT_STANDBY)) {
        drop_predecessors(table, r);
    }
    if (table->count == NODE_REPORTS_MAX && !evict_stale_report(n)) {
        return NULL;
    }
    table->reports = xreallocarray(table->reports, table->count + 1, sizeof(*report));
    report = &table->reports[table->count++];
    *report =
            (struct node_report){.key = key, .worker = r->report.worker, .client = LOCAL_NO_CLIENT};
    copy_text(report->stage, sizeof(report->stage), r->key);
    return report;
}

static bool has_report(const struct node_programs *table, const char *stage)
{
    for (size_t i = 0; i < table->count; i++) {
        if (strcmp(table->reports[i].stage, stage) == 0) {
            return true;
        }
    }
    return false;
}

/* Finds or adds the counter of a stage. If the table of counters is full, a stage without a report
 * gives up its place. Both tables have the same limit, so the result can be NULL only for a stage
 * that has no report itself. */
static struct node_reported_stage *stage_of(struct node_programs *table, const char *name)
{
    size_t at = 0;

    for (size_t i = 0; i < table->stages_count; i++) {
        if (strcmp(table->stages[i].name, name) == 0) {
            return &table->stages[i];
        }
    }
    if (table->stages_count < NODE_REPORTS_MAX) {
        at = table->stages_count++;
        table->stages = xreallocarray(table->stages, table->stages_count, sizeof(table->stages[0]));
    } else {
        while (has_report(table, table->stages[at].name)) {
            if (++at == table->stages_count) {
                return NULL;
            }
        }
    }
    table->stages[at].failures = 0;
    copy_text(table->stages[at].name, sizeof(table->stages[at].name), bytes_text(name));
    return &table->stages[at];
}

void node_count_failures(struct node *n, const char *stage, uint64_t failures)
{
    struct node_reported_stage *counter = stage_of(&n->programs, stage);

    if (counter != NULL) {
        counter->failures += failures;
    }
}

/* A report on a new connection comes either from a new process, whose count has started from zero,
 * or from a process that has reconnected and says how many failures it has already reported. */
static uint64_t new_failures(
        const struct node_report *last, uint32_t client, const struct request_report *latest)
{
    uint64_t failures = row_known_or_zero(latest->progress.failures);
    uint64_t counted = last->client == client ? row_known_or_zero(last->progress.failures) : 0;

    counted = MAX(counted, row_known_or_zero(latest->reported_failures));
    return failures > counted ? failures - counted : 0;
}

/* Removes the backlog from the stale reports about these tables that are at least `age_min_ms` old,
 * because a running worker reports it. */
static void supersede_reports(
        struct node *n, const char *stage, uint64_t tables, uint64_t age_min_ms)
{
    for (size_t i = 0; i < n->programs.count; i++) {
        struct node_report *report = &n->programs.reports[i];

        if (node_report_is_stale(n, report) && node_report_is_of_database(report) &&
                strcmp(report->stage, stage) == 0 &&
                node_may_be_same_tables(report->tables, tables) &&
                age_ms(n, report->received_ms) >= age_min_ms) {
            struct request_report rest = {.progress = report->progress};

            row_fill(request_report_fields, ROW_BACKLOG | ROW_TOTAL, &rest, ROW_UNKNOWN);
            report->progress = rest.progress;
        }
    }
}

int node_store_report(struct node *n, uint32_t client, const struct request *r, struct error *err)
{
    const struct request_report *latest = &r->report;
    struct node_report *report = report_of(n, r);

    if (report == NULL) {
        return error_set(err, ERR_FULL, "this node already holds the reports of %d directories",
                NODE_REPORTS_MAX);
    }
    node_count_failures(n, report->stage, new_failures(report, client, latest));
    copy_text(report->directory, sizeof(report->directory), latest->directory);
    copy_text(report->kind, sizeof(report->kind), latest->kind);
    copy_text(report->to, sizeof(report->to), latest->to);
    (void)format_shortened(r->value, report->status, sizeof(report->status));
    (void)format_shortened(latest->error, report->error, sizeof(report->error));
    copy_text(report->fault, sizeof(report->fault), latest->fault);
    copy_text(report->failing_key, sizeof(report->failing_key), latest->failing_key);
    report->is_disk_error = request_report_has_disk_error(latest);
    report->progress = latest->progress;
    if (latest->error.size == 0) {
        report->progress.error_ms = ROW_UNKNOWN;
    }
    report->status_ms = row_known_or_zero(latest->status_ms);
    report->received_ms = n->now_ms;
    report->client = client;
    report->tables = row_known_or_zero(latest->destination);
    report->is_final = latest->is_final;
    log_change(n, report);
    if (node_report_is_of_database(report) && latest->progress.batches != ROW_UNKNOWN) {
        supersede_reports(n, report->stage, report->tables, 0);
        if (latest->is_final) {
            report->error[0] = '\0'; /* The worker was stopped, and has not died of its error. */
        }
    } else if (latest->is_final) {
        drop(&n->programs, (size_t)(report - n->programs.reports));
    }
    return 0;
}

void node_release_reports(struct node *n, uint32_t client)
{
    for (size_t i = n->programs.count; i-- > 0;) {
        struct node_report *report = &n->programs.reports[i];

        if (report->client != client) {
            continue;
        }
        report->client = LOCAL_NO_CLIENT;
        if (!needs_attention(n, report)) {
            drop(&n->programs, i);
        }
    }
}

static void log_forgotten_backlog(struct node *n, const struct node_report *report)
{
    uint64_t batches = row_known_or_zero(node_report_now(n, report).progress.batches);
    char directory[LOGGED_DIRECTORY_BYTES];

    if (batches > 0) {
        node_log(n, LOG_WARN,
                "no longer reporting %" PRIu64 " unprocessed batch%s of stage %s in %s", batches,
                batches == 1 ? "" : "es", report->stage,
                format_printable(bytes_text(report->directory), directory, sizeof(directory)));
    }
}

void node_drop_stale_reports(struct node *n, struct bytes stage, uint64_t partition)
{
    for (size_t i = n->programs.count; i-- > 0;) {
        const struct node_report *report = &n->programs.reports[i];

        if (bytes_equal_text(stage, report->stage) && node_report_is_stale(n, report) &&
                (partition == ROW_UNKNOWN || partition == report->progress.partition)) {
            log_forgotten_backlog(n, report);
            drop(&n->programs, i);
        }
    }
}

uint64_t node_partition_holder(const struct node *n, struct bytes stage, uint64_t partition)
{
    const struct shuffle_partition *all = commit_find_partitions(&n->commit, stage);

    if (all == NULL || partition >= all->count || all[partition].holder.number == 0) {
        return 0;
    }
    return all[partition].holder.node;
}

static bool is_outdated(const struct node *n, const struct node_report *report)
{
    struct bytes stage = bytes_text(report->stage);
    const struct shuffle_partition *all = commit_find_partitions(&n->commit, stage);
    uint64_t holder = node_partition_holder(n, stage, report->progress.partition);
    bool is_partition_free = holder == 0 && all != NULL && report->progress.partition < all->count;

    if ((holder != 0 && holder != n->options.id) ||
            (report->client == LOCAL_NO_CLIENT && !needs_attention(n, report))) {
        return true;
    }
    return report->client == LOCAL_NO_CLIENT &&
           age_ms(n, report->received_ms) >= NODE_REPORT_EXPIRY_MS &&
           row_known_or_zero(report->progress.records) == 0 && !holds_records(report) &&
           !report->is_disk_error && !is_partition_free && node_stage_has_sink(n, report->stage);
}

void node_drop_outdated_reports(struct node *n)
{
    for (size_t i = 0; i < n->destinations.count; i++) {
        const struct node_destination *d = &n->destinations.items[i];

        if (d->claim.is_held && d->has_reporting_worker) {
            supersede_reports(n, d->stage, d->claim.tables, NODE_REPORT_STALE_MS);
        }
    }
    for (size_t i = n->programs.count; i-- > 0;) {
        const struct node_report *report = &n->programs.reports[i];

        if (node_report_is_stale(n, report) && is_outdated(n, report)) {
            drop(&n->programs, i);
        }
    }
}

/* --- JSON --- */

static void add_report(
        struct json_object *row, const struct node *n, const struct node_report *report)
{
    struct request_report now = node_report_now(n, report);

    json_add_text(row, "stage", report->stage);
    json_add_text(row, "status", report->status);
    json_add_number(row, "age_ms", n->now_ms - report->received_ms + report->status_ms);
    json_add_number(row, "report_age_ms", n->now_ms - report->received_ms);
    rows_write(request_report_fields, ROW_INFO, &now, row);
    json_add_flag(row, "is_stale", node_report_is_stale(n, report));
    json_add_flag(row, "is_gone", report->client == LOCAL_NO_CLIENT);
}

void node_add_sink_rows(struct json_object *object, const struct node *n)
{
    struct json_object *rows = NULL;
    const struct node_report *report;
    size_t next = 0;

    while ((report = node_next_report(n, &next)) != NULL) {
        rows = rows == NULL ? json_add_array(object, "programs") : rows;
        add_report(json_append_object(rows), n, report);
    }
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_client *c = &n->local.clients[i];
        struct bytes text = bytes_of(c->wait_text, c->wait_text_bytes);
        struct json_object *row;

        if (c->role != LOCAL_CALLER || c->wait != LOCAL_WAIT_STATUS || text.size == 0) {
            continue;
        }
        rows = rows == NULL ? json_add_array(object, "programs") : rows;
        row = json_append_object(rows);
        json_add_bytes(row, "stage", bytes_cut(&text, ' '));
        json_add_bytes(row, "status", text);
        json_add_number(row, "age_ms", n->now_ms - c->wait_number);
    }
}
