#include "node/api/request_report.h"

#include <assert.h>
#include <stddef.h>

#include "base/macros.h"
#include "base/text/write_json.h"

#define TEXT(member) true, offsetof(struct request_report, member)
#define NUMBER(member) false, offsetof(struct request_report, member)

static const struct request_report_field fields[] = {
        {"directory", REQUEST_REPORT_GOSSIP, TEXT(directory)},
        {"kind", REQUEST_REPORT_GOSSIP, TEXT(kind)},
        {"to", REQUEST_REPORT_GOSSIP, TEXT(to)},
        {"partition", REQUEST_REPORT_GOSSIP, NUMBER(progress.partition)},
        {"partitions", REQUEST_REPORT_GOSSIP, NUMBER(progress.partitions)},
        {"records", REQUEST_REPORT_INFO, NUMBER(progress.records)},
        {"batches", REQUEST_REPORT_GOSSIP, NUMBER(progress.batches)},
        {"bytes", REQUEST_REPORT_GOSSIP, NUMBER(progress.bytes)},
        {"oldest_ms", REQUEST_REPORT_GOSSIP, NUMBER(progress.oldest_ms)},
        {"error", REQUEST_REPORT_GOSSIP, TEXT(error)},
        {"error_kind", REQUEST_REPORT_GOSSIP, TEXT(error_kind)},
        {"error_ms", REQUEST_REPORT_GOSSIP, NUMBER(progress.error_ms)},
        {"failures", REQUEST_REPORT_INFO, NUMBER(progress.failures)},
        {"failed_records", REQUEST_REPORT_INFO, NUMBER(progress.failed_records)},
        {"worker", REQUEST_REPORT_INFO, NUMBER(worker)},
        {"destination", REQUEST_REPORT_INFO, NUMBER(destination)},
        {"status_ms", REQUEST_REPORT_STATUS, NUMBER(status_ms)},
        {"reported_failures", REQUEST_REPORT_STATUS, NUMBER(reported_failures)},
};

const struct request_report_field *request_report_next_field(
        enum request_report_form form, const struct request_report_field *field)
{
    for (field = field == NULL ? fields : field + 1; field < fields + COUNT_OF(fields); field++) {
        if (field->form <= form) {
            return field;
        }
    }
    return NULL;
}

struct bytes *request_report_text(
        struct request_report *report, const struct request_report_field *field)
{
    assert(field->is_text);
    return (void *)((char *)report + field->offset);
}

uint64_t *request_report_number(
        struct request_report *report, const struct request_report_field *field)
{
    assert(!field->is_text);
    return (void *)((char *)report + field->offset);
}

struct request_report request_report_empty(void)
{
    struct request_report report = {.is_final = false};

    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        if (fields[i].is_text) {
            *request_report_text(&report, &fields[i]) = bytes_text("");
        } else {
            *request_report_number(&report, &fields[i]) = REQUEST_UNKNOWN;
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

static void write_name(struct writer *w, const char *name)
{
    json_write(w, ",\"");
    json_write(w, name);
    json_write(w, "\":");
}

void request_report_write(
        struct writer *w, struct request_report report, enum request_report_form form)
{
    const struct request_report_field *field = NULL;

    while ((field = request_report_next_field(form, field)) != NULL) {
        if (field->is_text && request_report_text(&report, field)->size > 0) {
            write_name(w, field->name);
            json_write_text(w, *request_report_text(&report, field));
        } else if (!field->is_text && *request_report_number(&report, field) != REQUEST_UNKNOWN) {
            write_name(w, field->name);
            json_write_number(w, *request_report_number(&report, field));
        }
    }
}
