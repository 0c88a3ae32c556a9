#include "api/request_report.h"

#include "base/text/write_json.h"

#define FIELD(member, kind) ROW_FIELD(request_report, member, #member, kind)
#define PROGRESS(member, kind) ROW_FIELD(request_report, progress.member, #member, kind)

enum {
    KEPT = ROW_STATUS | ROW_INFO | ROW_SUMMARY,
    OPTIONAL = KEPT | ROW_OPTIONAL,
    GOSSIPED = KEPT | ROW_GOSSIP,
};

/* In `pipeline`, a sink's row begins with its identity and its records, in an order of their own.
 * The fields with ROW_ANSWER follow. A field with a metric needs ROW_BACKLOG, ROW_TOTAL or
 * ROW_WORK. */
const struct row_field request_report_fields[] = {
        {FIELD(directory, ROW_TEXT), .uses = GOSSIPED},
        {FIELD(kind, ROW_TEXT), .uses = GOSSIPED},
        {FIELD(to, ROW_TEXT), .uses = GOSSIPED},
        {PROGRESS(partition, ROW_NUMBER), .uses = GOSSIPED},
        {PROGRESS(partitions, ROW_NUMBER), .uses = GOSSIPED},
        {PROGRESS(records, ROW_NUMBER), .uses = KEPT},
        {PROGRESS(batches, ROW_NUMBER), .uses = GOSSIPED | ROW_ANSWER | ROW_BACKLOG,
                .metric = {"stage_backlog_batches",
                        "Committed batches that local programs have not finished.", NULL},
                .database_metric = {"database_backlog_batches",
                        "Unprocessed batches in the stage's database. All nodes report the same "
                        "ones.",
                        NULL}},
        {PROGRESS(bytes, ROW_NUMBER), .uses = GOSSIPED | ROW_ANSWER | ROW_BACKLOG,
                .metric = {"stage_backlog_bytes",
                        "Size of the batches that local programs have not finished.", NULL},
                .database_metric = {"database_backlog_bytes",
                        "Size of the unprocessed batches in the database.", NULL}},
        {PROGRESS(oldest_ms, ROW_AGE), .uses = GOSSIPED | ROW_ANSWER | ROW_BACKLOG,
                .metric = {"stage_backlog_age_seconds", "Age of the oldest unfinished batch.",
                        NULL},
                .database_metric = {"database_backlog_age_seconds",
                        "Age of the oldest batch in the database.", NULL}},
        {FIELD(error, ROW_TEXT), .uses = GOSSIPED | ROW_ANSWER},
        {FIELD(error_kind, ROW_TEXT), .uses = GOSSIPED},
        {PROGRESS(error_ms, ROW_AGE), .uses = GOSSIPED | ROW_ANSWER},
        {PROGRESS(failures, ROW_NUMBER), .uses = KEPT},
        {PROGRESS(failed_records, ROW_NUMBER), .uses = KEPT | ROW_TOTAL,
                .metric = {"stage_failed_records", "Records that local pipes have set aside.",
                        NULL},
                .database_metric = {"database_failed_records",
                        "Records of the stage in the table weft_failed.", NULL}},
        {PROGRESS(passed_epoch, ROW_NUMBER), .uses = OPTIONAL | ROW_ANSWER},
        {PROGRESS(waiting_records, ROW_NUMBER), .uses = OPTIONAL | ROW_TOTAL,
                .database_metric = {"database_backlog_records",
                        "Unprocessed records in the database. The records of whole batches are "
                        "estimated.",
                        NULL}},
        {PROGRESS(estimated_records, ROW_NUMBER), .uses = OPTIONAL | ROW_TOTAL},
        {PROGRESS(failing_keys, ROW_NUMBER), .uses = OPTIONAL | ROW_TOTAL,
                .database_metric = {"database_failing_keys",
                        "Keys of the stage whose next record keeps failing.", NULL}},
        {PROGRESS(delay_ms, ROW_NUMBER), .uses = OPTIONAL | ROW_TOTAL,
                .database_metric = {"database_delay_seconds",
                        "Age of the oldest record in the database whose key is not failing.",
                        NULL}},
        {PROGRESS(stored_per_minute, ROW_NUMBER), .uses = OPTIONAL | ROW_ANSWER | ROW_WORK,
                .metric = {"worker_records_per_minute",
                        "Recent rate at which local PostgreSQL workers store (in) and process "
                        "(out) records.",
                        "in"}},
        {PROGRESS(processed_per_minute, ROW_NUMBER), .uses = OPTIONAL | ROW_ANSWER | ROW_WORK,
                .metric = {"worker_records_per_minute", NULL, "out"}},
        {PROGRESS(threads, ROW_NUMBER), .uses = OPTIONAL | ROW_ANSWER | ROW_WORK,
                .metric = {"worker_threads", "Threads of local PostgreSQL workers with a key.",
                        NULL}},
        {PROGRESS(busy_threads, ROW_NUMBER), .uses = OPTIONAL | ROW_ANSWER | ROW_WORK,
                .metric = {"worker_busy_threads", "How many of those threads are in a call.",
                        NULL}},
        {PROGRESS(pid, ROW_NUMBER), .uses = OPTIONAL | ROW_ANSWER},
        {FIELD(fault, ROW_TEXT), .uses = OPTIONAL | ROW_ANSWER},
        {FIELD(failing_key, ROW_TEXT), .uses = OPTIONAL},
        {FIELD(worker, ROW_NUMBER), .uses = KEPT},
        {FIELD(destination, ROW_NUMBER), .uses = KEPT},
        {FIELD(status_ms, ROW_NUMBER), .uses = ROW_STATUS},
        {FIELD(reported_failures, ROW_NUMBER), .uses = ROW_STATUS},
        {.name = NULL},
};

struct request_report request_report_empty(void)
{
    struct request_report report = {.is_final = false};

    for (const struct row_field *field = request_report_fields; field->name != NULL; field++) {
        if (field->type == ROW_TEXT) {
            *row_text(&report, field) = bytes_text("");
        } else {
            *row_number(&report, field) = ROW_UNKNOWN;
        }
    }
    return report;
}

void request_report_set_error(struct request_report *report, struct bytes error, bool is_disk)
{
    report->error = error;
    report->error_kind = bytes_text(error.size == 0 ? "" : is_disk ? "disk" : "program");
}

bool request_report_has_disk_error(const struct request_report *report)
{
    return bytes_equal_text(report->error_kind, "disk");
}

bool request_report_kind_is_database(struct bytes kind)
{
    return bytes_equal_text(kind, "postgres");
}

void request_report_write(struct writer *w, struct request_report report)
{
    const struct row_field *table = request_report_fields;
    const struct row_field *field;

    while ((field = row_next(&table, ROW_STATUS)) != NULL) {
        if (!row_has(&report, field)) {
            continue;
        }
        json_write(w, ",\"");
        json_write(w, field->name);
        json_write(w, "\":");
        if (field->type == ROW_TEXT) {
            json_write_text(w, *row_text(&report, field));
        } else {
            json_write_number(w, *row_number(&report, field));
        }
    }
}
