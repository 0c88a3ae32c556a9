/* The sinks in the table of programs: the backlog and the errors of the sinks on this node.
 *
 * A sink reports with the request `status` (docs/internals/local.md), and the node keeps the
 * latest report for each stage and directory. A report is stale once its program has disconnected,
 * or has been silent for NODE_REPORT_STALE_MS. A stale report disappears unless it has a backlog,
 * an error or records that were set aside. Then it stays until it is replaced or forgotten, or its
 * partition moves to another node.
 *
 * The backlog of a worker with a database belongs to its stage, and any other worker can process
 * it. A stale report therefore stays until a worker of the same tables reports a newer backlog, on
 * any node. That also holds for an empty backlog, which overrides older reports on other nodes. An
 * error stays for at least NODE_REPORT_EXPIRY_MS, so that an operator can see why the worker exited.
 *
 * A standby reports only so that it can be shown. It replaces no other report.
 *
 * The list holds NODE_REPORTS_MAX reports. When it is full, a new report replaces the stale report
 * that was received first, and is rejected if none is stale. The list is not stored on disk. */
#pragma once

#include "node/monitor/programs/table.h"

/* The kind of a program that waits for a directory or partition which another program holds. */
#define NODE_REPORT_STANDBY "standby"

enum {
    NODE_REPORT_STALE_MS = 15000,
    NODE_REPORT_EXPIRY_MS = 60000,
};

/* Stores the report in a `status` request, or drops it if it is final. Returns ERR_FULL if there is
 * no room. */
int node_store_report(struct node *n, uint32_t client, const struct request *r, struct error *err);

/* Adds to the stage's count of failures, which its sources and sinks share. */
void node_count_failures(struct node *n, struct bytes stage, uint64_t failures);

/* Marks the reports of a client that has disconnected as stale. */
void node_release_reports(struct node *n, uint32_t client);

/* Drops the stale reports of one partition, or of the whole stage if `partition` is
 * ROW_UNKNOWN. */
void node_drop_stale_reports(struct node *n, struct bytes stage, uint64_t partition);

/* Returns the node whose sink holds the partition in the decided table, or 0 if there is none. */
uint64_t node_partition_holder(const struct node *n, struct bytes stage, uint64_t partition);

/* Removes the backlog from stale reports about tables whose backlog a running worker reports, and
 * drops the stale reports that no longer describe a fault:
 *   - Another node now holds the partition. A partition moves together with its directory, so the
 *     new holder reports whatever backlog is left.
 *   - The program failed more than NODE_REPORT_EXPIRY_MS ago without having stored anything, for
 *     example because it was refused, and other sinks are doing its work. */
void node_drop_outdated_reports(struct node *n);

static inline struct node_program *node_sinks_of(const struct node *n, struct bytes stage)
{
    return node_programs_of(&n->programs.sinks, stage);
}

/* The report of a silent program is hidden instead of dropped, so that its failures are not counted
 * again when the program resumes. */
bool node_report_is_shown(const struct node *n, const struct node_program *sink);

bool node_report_is_stale(const struct node *n, const struct node_program *sink);
bool node_report_is_of_database(const struct node_program *sink);
bool node_report_has_backlog(const struct request_progress *progress);

/* Returns true if the report has a backlog, or records that were set aside. */
bool node_report_holds_records(const struct request_report *report);

/* Advances the ages in a report by `elapsed_ms`. */
void node_age_report(struct request_report *report, uint64_t elapsed_ms);

/* Returns the report with its current ages. The texts are borrowed from `sink`. */
struct request_report node_report_now(const struct node *n, const struct node_program *sink);

/* Returns what follows the database's URL and a colon in a worker's error, or else all of it. */
struct bytes node_error_without_url(const struct request_report *report);

/* The sum of a stage's reports. Numbers that a report leaves out add nothing. */
struct node_stage_backlog {
    const char *stage;
    uint64_t failures;
    /* The totals of the sinks without a database, and the work of those with a database. */
    struct request_report local;
    bool is_failing; /* A sink has an error. */
    /* The newest known backlog of the stage's database, which the sums above do not include. Its
     * numbers are ROW_UNKNOWN if there is none. */
    struct request_report database;
};

/* `counter` is the stage's row in the list of failures. */
struct node_stage_backlog node_sum_reports(
        const struct node *n, const struct node_program *counter);

struct json_object;

/* Adds the field `programs`, unless no program has sent a status or a report. */
void node_add_sink_rows(struct json_object *object, const struct node *n);
