#include "node/monitor/programs/sink_reports.h"

#include <inttypes.h>

#include "base/hash.h"
#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "node/admission/workers.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/programs/rows_json.h"

enum {
    LOGGED_DIRECTORY_BYTES = 128, /* A longer path is truncated, to leave room for the error. */
};

/* --- reading --- */

bool node_report_has_backlog(const struct request_progress *progress)
{
    return row_known_or_zero(progress->batches) > 0;
}

static uint64_t age_ms(const struct node *n, uint64_t since_ms)
{
    return n->now_ms > since_ms ? n->now_ms - since_ms : 0;
}

bool node_report_is_stale(const struct node *n, const struct node_program *sink)
{
    return sink->client == LOCAL_NO_CLIENT || age_ms(n, sink->changed_ms) >= NODE_REPORT_STALE_MS;
}

bool node_report_is_of_database(const struct node_program *sink)
{
    return request_report_kind_is_database(sink->report.kind);
}

bool node_report_holds_records(const struct request_report *report)
{
    return node_report_has_backlog(&report->progress) ||
           row_known_or_zero(report->progress.failed_records) > 0;
}

static bool needs_attention(const struct node *n, const struct node_program *sink)
{
    bool has_error = sink->report.error.size > 0;

    if (node_report_is_of_database(sink)) {
        return sink->report.progress.batches != ROW_UNKNOWN ||
               (has_error && age_ms(n, sink->changed_ms) < NODE_REPORT_EXPIRY_MS);
    }
    return has_error || node_report_holds_records(&sink->report);
}

bool node_report_is_shown(const struct node *n, const struct node_program *sink)
{
    return needs_attention(n, sink) || !node_report_is_stale(n, sink);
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

struct request_report node_report_now(const struct node *n, const struct node_program *sink)
{
    struct request_report now = sink->report;

    request_report_set_error(&now, now.error, request_report_has_disk_error(&now));
    node_age_report(&now, age_ms(n, sink->changed_ms));
    if (!node_report_is_stale(n, sink)) {
        return now;
    }
    row_fill(request_report_fields, ROW_WORK, &now, ROW_UNKNOWN);
    now.progress.delay_ms = ROW_UNKNOWN;
    /* A worker that was killed may have stored batches after its last report. */
    if (node_report_is_of_database(sink) && !now.is_final && now.progress.batches == 0) {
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

struct node_stage_backlog node_sum_reports(const struct node *n, const struct node_program *counter)
{
    struct node_stage_backlog sum = {.stage = counter->stage,
            .failures = counter->count,
            .database = request_report_empty()};
    struct bytes stage = bytes_text(counter->stage);
    uint64_t newest_ms = 0;

    row_fill(request_report_fields, ROW_WORK, &sum.local, ROW_UNKNOWN);
    for (struct node_program *p = node_sinks_of(n, stage); p != NULL; p = p->next_of_stage) {
        struct request_report now = node_report_now(n, p);

        if (!node_report_is_shown(n, p)) {
            continue;
        }
        row_merge(request_report_fields, ROW_WORK, &sum.local, &now);
        sum.is_failing |= now.error.size > 0;
        if (!node_report_is_of_database(p)) {
            row_merge(request_report_fields, ROW_BACKLOG | ROW_TOTAL, &sum.local, &now);
        } else if (p->report.progress.batches != ROW_UNKNOWN && p->changed_ms >= newest_ms) {
            sum.database = now;
            newest_ms = p->changed_ms;
        }
    }
    return sum;
}

/* --- the log --- */

/* Logs a new error at most once a minute for each report, and logs a recovery only if the error was
 * logged. A program that fails on every other batch therefore cannot flood the log. */
static void log_change(struct node *n, struct node_program *sink)
{
    uint64_t error = sink->report.error.size == 0 ? 0 : hash_xxh3(sink->report.error) | 1;
    char directory[LOGGED_DIRECTORY_BYTES];
    char text[NODE_REPORT_TEXT_BYTES];

    if (error == sink->logged_error ||
            (error != 0 && !node_may_log_again(n, &sink->error_logged_ms))) {
        return;
    }
    (void)format_printable(sink->report.directory, directory, sizeof(directory));
    if (sink->logged_error == 0) {
        sink->failing_since_ms = n->now_ms;
    }
    sink->logged_error = error;
    if (error != 0) {
        node_log(n, LOG_WARN, "the program of stage %s in %s is failing: %s", sink->stage,
                directory, format_printable(sink->report.error, text, sizeof(text)));
    } else {
        node_log(n, LOG_INFO, "the program of stage %s in %s has recovered after %s", sink->stage,
                directory, format_ms(age_ms(n, sink->failing_since_ms), text));
    }
}

/* --- writing --- */

static void evict_stale_report(struct node *n)
{
    struct node_program *oldest = NULL;

    for (struct node_program *p = n->programs.sinks.first; p != NULL; p = p->next) {
        if (node_report_is_stale(n, p) && (oldest == NULL || p->changed_ms < oldest->changed_ms)) {
            oldest = p;
        }
    }
    if (oldest != NULL) {
        node_programs_drop(&n->programs.sinks, oldest);
    }
}

/* A sink that shares its directory may get another worker number when it restarts, so its first
 * report also replaces those that exited programs have left for the directory. The backlog of a
 * database stays until the new worker has measured it. */
static void drop_predecessors(struct node *n, const struct request *r)
{
    for (struct node_program *p = node_sinks_of(n, r->key), *next; p != NULL; p = next) {
        next = p->next_of_stage;
        if (p->client != LOCAL_NO_CLIENT ||
                !bytes_equal(r->report.directory, p->report.directory)) {
            continue;
        }
        if (node_report_is_of_database(p) && node_report_holds_records(&p->report) &&
                r->report.progress.batches == ROW_UNKNOWN) {
            node_program_set_error(p, "");
            p->report.destination = ROW_UNKNOWN; /* A restore may have changed the id. */
        } else {
            node_programs_drop(&n->programs.sinks, p);
        }
    }
}

/* Finds or adds the report that a request replaces. Returns NULL if there is no room. The name of
 * a database is not a part of the key, because it changes when the worker finds another server. */
static struct node_program *report_of(struct node *n, const struct request *r)
{
    bool is_database = request_report_kind_is_database(r->report.kind);
    const uint64_t parts[] = {
            hash_xxh3(r->key), is_database ? 0 : hash_xxh3(r->report.directory), r->report.worker};
    uint64_t key = hash_words(parts, COUNT_OF(parts));

    for (struct node_program *p = node_sinks_of(n, r->key); p != NULL; p = p->next_of_stage) {
        if (p->key == key) {
            return p;
        }
    }
    if (!bytes_equal_text(r->report.kind, NODE_REPORT_STANDBY)) {
        drop_predecessors(n, r);
    }
    if (n->programs.sinks.count == NODE_REPORTS_MAX) {
        evict_stale_report(n);
    }
    return node_programs_add(&n->programs.sinks, r->key,
            &(struct node_program){.key = key, .client = LOCAL_NO_CLIENT});
}

/* If the list of counters is full, a stage without a report gives up its place. Both lists have the
 * same limit, so only a stage that has no report itself can lack a counter. */
void node_count_failures(struct node *n, struct bytes stage, uint64_t failures)
{
    struct node_program_list *counters = &n->programs.failures;
    struct node_program *counter = node_programs_of(counters, stage);

    if (counter != NULL) {
        counter->count += failures;
        return;
    }
    for (counter = counters->first; counter != NULL && counters->count == NODE_REPORTS_MAX;) {
        struct node_program *next = counter->next;

        if (node_sinks_of(n, bytes_text(counter->stage)) == NULL) {
            node_programs_drop(counters, counter);
        }
        counter = next;
    }
    (void)node_programs_add(counters, stage, &(struct node_program){.count = failures});
}

/* A report on a new connection comes either from a new process, whose count has started from zero,
 * or from a process that has reconnected and says how many failures it has already reported. */
static uint64_t new_failures(
        const struct node_program *last, uint32_t client, const struct request_report *latest)
{
    uint64_t failures = row_known_or_zero(latest->progress.failures);
    uint64_t counted =
            last->client == client ? row_known_or_zero(last->report.progress.failures) : 0;

    counted = MAX(counted, row_known_or_zero(latest->reported_failures));
    return failures > counted ? failures - counted : 0;
}

/* Removes the backlog from the stale reports about these tables that are at least `age_min_ms` old,
 * because a running worker reports it. */
static void supersede_reports(
        struct node *n, struct bytes stage, uint64_t tables, uint64_t age_min_ms)
{
    for (struct node_program *p = node_sinks_of(n, stage); p != NULL; p = p->next_of_stage) {
        if (node_report_is_stale(n, p) && node_report_is_of_database(p) &&
                node_may_be_same_tables(row_known_or_zero(p->report.destination), tables) &&
                age_ms(n, p->changed_ms) >= age_min_ms) {
            row_fill(request_report_fields, ROW_BACKLOG | ROW_TOTAL, &p->report, ROW_UNKNOWN);
        }
    }
}

static void keep_report(struct node_program *sink, struct request_report report)
{
    char error[NODE_REPORT_ERROR_BYTES];

    report.directory = bytes_shorten_utf8(report.directory, NODE_DIRECTORY_BYTES - 1);
    report.kind = bytes_shorten_utf8(report.kind, NODE_KIND_BYTES - 1);
    report.fault = bytes_shorten_utf8(report.fault, NODE_KIND_BYTES - 1);
    report.failing_key = bytes_shorten_utf8(report.failing_key, NODE_REPORT_TEXT_BYTES - 1);
    report.error = bytes_text(format_shortened(report.error, error, sizeof(error)));
    if (report.error.size == 0) {
        report.progress.error_ms = ROW_UNKNOWN;
    }
    if (report.destination == 0) {
        report.destination = ROW_UNKNOWN;
    }
    node_program_set_report(sink, report);
}

int node_store_report(struct node *n, uint32_t client, const struct request *r, struct error *err)
{
    const struct request_report *latest = &r->report;
    struct node_program *sink = report_of(n, r);

    if (sink == NULL) {
        return error_set(err, ERR_FULL, "this node already holds the reports of %d directories",
                NODE_REPORTS_MAX);
    }
    node_count_failures(n, r->key, new_failures(sink, client, latest));
    keep_report(sink, *latest);
    (void)format_shortened(r->value, sink->status, sizeof(sink->status));
    sink->changed_ms = n->now_ms;
    sink->client = client;
    log_change(n, sink);
    if (node_report_is_of_database(sink) && latest->progress.batches != ROW_UNKNOWN) {
        supersede_reports(n, r->key, row_known_or_zero(latest->destination), 0);
        if (latest->is_final) {
            node_program_set_error(sink, ""); /* The worker was stopped, and has not died of it. */
        }
    } else if (latest->is_final) {
        node_programs_drop(&n->programs.sinks, sink);
    }
    return 0;
}

void node_release_reports(struct node *n, uint32_t client)
{
    for (struct node_program *p = n->programs.sinks.first, *next; p != NULL; p = next) {
        next = p->next;
        if (p->client != client) {
            continue;
        }
        p->client = LOCAL_NO_CLIENT;
        if (!needs_attention(n, p)) {
            node_programs_drop(&n->programs.sinks, p);
        }
    }
}

static void log_forgotten_backlog(struct node *n, const struct node_program *sink)
{
    uint64_t batches = row_known_or_zero(sink->report.progress.batches);
    char directory[LOGGED_DIRECTORY_BYTES];

    if (batches > 0) {
        node_log(n, LOG_WARN,
                "no longer reporting %" PRIu64 " unprocessed batch%s of stage %s in %s", batches,
                batches == 1 ? "" : "es", sink->stage,
                format_printable(sink->report.directory, directory, sizeof(directory)));
    }
}

void node_drop_stale_reports(struct node *n, struct bytes stage, uint64_t partition)
{
    for (struct node_program *p = node_sinks_of(n, stage), *next; p != NULL; p = next) {
        next = p->next_of_stage;
        if (node_report_is_stale(n, p) &&
                (partition == ROW_UNKNOWN || partition == p->report.progress.partition)) {
            log_forgotten_backlog(n, p);
            node_programs_drop(&n->programs.sinks, p);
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

static bool is_current(struct node *n, struct node_program *sink)
{
    const struct request_report *report = &sink->report;
    const struct shuffle_partition *all;
    uint64_t holder;

    if (!node_report_is_stale(n, sink)) {
        return true;
    }
    all = commit_find_partitions(&n->commit, bytes_text(sink->stage));
    holder = node_partition_holder(n, bytes_text(sink->stage), report->progress.partition);
    if (holder != 0 && holder != n->options.id) {
        return false;
    }
    if (sink->client != LOCAL_NO_CLIENT) {
        return true;
    }
    if (!needs_attention(n, sink)) {
        return false;
    }
    if (holder == 0 && all != NULL && report->progress.partition < all->count) {
        return true; /* No other program has taken its partition. */
    }
    return age_ms(n, sink->changed_ms) < NODE_REPORT_EXPIRY_MS ||
           row_known_or_zero(report->progress.records) > 0 || node_report_holds_records(report) ||
           request_report_has_disk_error(report) ||
           !node_stage_has_sink(n, bytes_text(sink->stage));
}

void node_drop_outdated_reports(struct node *n)
{
    for (size_t i = 0; i < n->destinations.count; i++) {
        const struct node_destination *d = &n->destinations.items[i];

        if (d->assignment.is_held && d->has_reporting_worker) {
            supersede_reports(n, bytes_text(d->stage), d->assignment.tables, NODE_REPORT_STALE_MS);
        }
    }
    node_programs_expire(n, &n->programs.sinks, is_current);
}

/* --- JSON --- */

static struct json_object *add_status(
        struct json_object *object, struct bytes stage, struct bytes status, uint64_t age_ms)
{
    struct json_object *row = json_append_row(object, "programs");

    json_add_bytes(row, "stage", stage);
    json_add_bytes(row, "status", status);
    json_add_number(row, "age_ms", age_ms);
    return row;
}

static void add_report(
        struct json_object *object, const struct node *n, const struct node_program *sink)
{
    struct request_report now = node_report_now(n, sink);
    struct json_object *row = add_status(object, bytes_text(sink->stage), bytes_text(sink->status),
            age_ms(n, sink->changed_ms) + row_known_or_zero(now.status_ms));

    json_add_number(row, "report_age_ms", age_ms(n, sink->changed_ms));
    rows_write(request_report_fields, ROW_INFO, &now, row);
    json_add_flag(row, "is_stale", node_report_is_stale(n, sink));
    json_add_flag(row, "is_gone", sink->client == LOCAL_NO_CLIENT);
}

void node_add_sink_rows(struct json_object *object, const struct node *n)
{
    for (const struct node_program *p = n->programs.sinks.first; p != NULL; p = p->next) {
        if (node_report_is_shown(n, p)) {
            add_report(object, n, p);
        }
    }
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_client *c = &n->local.clients[i];
        struct bytes text = bytes_of(c->wait_text, c->wait_text_bytes);

        if (c->role == LOCAL_CALLER && c->wait == LOCAL_WAIT_STATUS && text.size > 0) {
            struct bytes stage = bytes_cut(&text, ' ');

            (void)add_status(object, stage, text, n->now_ms - c->wait_number);
        }
    }
}
