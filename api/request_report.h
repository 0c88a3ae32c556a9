/* The report of an exactly-once sink: its directory, its backlog and its latest error.
 *
 * A report occurs as JSON in the request `status` (docs/internals/local.md), in the rows of
 * `info` and `pipeline`, and in the KV entries with which nodes gossip about backlogs. To add a
 * number, give it a member in struct request_progress and an entry in request_report_fields. */
#pragma once

#include "api/row.h"
#include "base/writer.h"

/* The numbers that a node keeps. Each may be ROW_UNKNOWN. */
struct request_progress {
    uint64_t partition;
    uint64_t partitions;
    uint64_t records; /* Records that the process has committed since it started. */
    uint64_t batches; /* Committed batches that the program has not finished. */
    uint64_t bytes; /* The size of those batches. */
    uint64_t oldest_ms; /* The age of the oldest of those batches. */
    uint64_t error_ms; /* The time since the first failure of the current series. */
    uint64_t failures; /* Failures since the process started. */
    uint64_t failed_records; /* Records that were set aside, and have not been dealt with. */
    uint64_t passed_epoch; /* A pipe has passed on all its input up to this epoch. */
    /* Only PostgreSQL workers report the remaining numbers. The first four describe the stage. */
    uint64_t waiting_records;
    uint64_t estimated_records; /* How many of `waiting_records` are estimated from their size. */
    uint64_t failing_keys;
    uint64_t delay_ms; /* Like `oldest_ms`, but without the records of failing keys. */
    uint64_t stored_per_minute;
    uint64_t processed_per_minute;
    uint64_t threads;
    uint64_t busy_threads;
    uint64_t pid;
};

/* All texts are borrowed. */
struct request_report {
    struct bytes directory; /* Empty if the request contains no report. */
    struct bytes kind;
    struct bytes to; /* The stage to which a pipe sends. */
    struct bytes error; /* Empty unless the program is failing. */
    struct bytes error_kind; /* "disk" or "program", or empty if there is no error. */
    struct bytes fault; /* The kind of the error in more detail, which selects its remedy. */
    struct bytes failing_key; /* The key that has been failing longest, and its error. */
    struct request_progress progress;
    uint64_t worker; /* Distinguishes sinks that share a directory. It may be ROW_UNKNOWN. */
    uint64_t destination; /* The id of a PostgreSQL worker's tables, or ROW_UNKNOWN. */
    uint64_t status_ms; /* The age of the request's `value`, or ROW_UNKNOWN. */
    /* How many of `failures` were in earlier reports of this process, or ROW_UNKNOWN. */
    uint64_t reported_failures;
    bool is_final; /* The job has ended, so the report can be dropped. Only requests contain it. */
};

extern const struct row_field request_report_fields[];

/* Returns a report that leaves out every field. */
struct request_report request_report_empty(void);

/* Sets `error`, which may be empty, and the `error_kind` that belongs to it. */
void request_report_set_error(struct request_report *report, struct bytes error, bool is_disk);
bool request_report_has_disk_error(const struct request_report *report);

/* Returns true for the kind of a worker that keeps its batches in a database. Its `directory` names
 * that database, and its backlog is that of the whole stage. */
bool request_report_kind_is_database(struct bytes kind);

/* Appends the fields of a `status` request to a JSON object that is open and already has a field.
 * It omits empty texts and unknown numbers. */
void request_report_write(struct writer *w, struct request_report report);
