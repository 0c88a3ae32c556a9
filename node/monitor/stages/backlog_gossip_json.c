#include "node/monitor/stages/backlog_gossip_json.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <json-c/json.h>

#include "api/request_json.h"
#include "base/array.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/sort.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "base/text/write_json.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/programs/crash_rules.h"
#include "node/monitor/programs/rows_json.h"
#include "node/monitor/programs/sink_reports.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/stalled.h"

enum {
    CHANGE_MS = 5000, /* The shortest interval between updates that add or remove reports. */
    /* The most bytes that a published path or error may take as JSON, so that a report always fits
     * into an entry. */
    QUOTED_BYTES = 200,
};

/* --- publishing --- */

/* Returns as much of the text as takes at most QUOTED_BYTES as a JSON string. */
static struct bytes shorten(struct bytes text)
{
    for (;;) {
        char quoted[QUOTED_BYTES];
        struct writer trial = writer_of(quoted, sizeof(quoted));

        json_write_text(&trial, text);
        if (!trial.failed) {
            return text;
        }
        text = bytes_shorten_utf8(text, text.size * 7 / 8);
    }
}

static struct json_object *write_report(const struct node *n, const struct node_program *sink)
{
    struct json_object *row = json_object_new_object();
    struct request_report now = node_report_now(n, sink);
    char error[QUOTED_BYTES];
    size_t error_bytes;

    if (node_report_is_of_database(sink)) {
        now.error = node_error_without_url(&now);
    }
    error_bytes = MAX(shorten(now.error).size + 1, sizeof("..."));
    now.error = bytes_text(format_shortened(now.error, error, error_bytes));
    now.directory = shorten(now.directory);
    now.kind = shorten(now.kind);
    if (!request_report_has_disk_error(&now)) {
        now.error_kind = bytes_text(""); /* This saves room, and readers assume "program". */
    }
    json_add_text(row, "stage", sink->stage);
    rows_write(request_report_fields, ROW_GOSSIP | ROW_ONLY_KNOWN, &now, row);
    if (node_report_is_stale(n, sink)) {
        json_add_flag(row, "is_stale", true);
    }
    return row;
}

/* A rank function returns 0 for a report that an entry leaves out. Higher ranks are listed first. */
typedef uint64_t rank_function(const struct node *n, const struct node_program *sink);

static uint64_t backlog_rank(const struct node *n, const struct node_program *sink)
{
    struct request_progress now = node_report_now(n, sink).progress;
    uint64_t oldest_ms = node_report_has_backlog(&now) ? row_known_or_zero(now.oldest_ms) : 0;

    return !node_report_is_of_database(sink) && oldest_ms > NODE_BACKLOG_OLD_MS ? oldest_ms : 0;
}

static uint64_t fault_rank(const struct node *n, const struct node_program *sink)
{
    if (node_report_is_of_database(sink) || sink->report.error.size == 0) {
        return 0;
    }
    return request_report_has_disk_error(&sink->report) ? 2 : node_report_is_stale(n, sink);
}

static uint64_t database_rank(const struct node *n, const struct node_program *sink)
{
    return sink->report.error.size > 0 && bytes_equal_text(sink->report.fault, "database") &&
           !node_report_is_stale(n, sink);
}

struct ranked {
    uint64_t order; /* The complement of the rank, so that the highest rank is sorted first. */
    const struct node_program *sink;
};

/* Appends the reports with the highest ranks. Returns their checksum, or 0 if there are none. */
static uint64_t list_reports(struct json_object *rows, const struct node *n, rank_function *rank)
{
    size_t room = NODE_REPORT_ENTRY_BYTES - strlen("[");
    struct ranked *all = NULL;
    uint64_t checksum = 0;
    size_t count = 0;

    for (const struct node_program *p = n->programs.sinks.last; p != NULL; p = p->previous) {
        const struct ranked next = {~rank(n, p), p};
        size_t at = sort_position(&next, all, count, sizeof(next), sort_compare_id);

        if (next.order != UINT64_MAX) {
            *ARRAY_PUSH_AT(all, count, at) = next;
        }
    }
    for (size_t i = 0; i < count && rows_append(rows, write_report(n, all[i].sink), &room); i++) {
        const struct node_program *p = all[i].sink;
        const uint64_t parts[] = {p->key, p->report.error.size > 0,
                request_report_has_disk_error(&p->report), node_report_is_stale(n, p)};

        checksum += hash_words(parts, COUNT_OF(parts));
    }
    free(all);
    return json_count(rows) == 0 ? 0 : checksum | 1;
}

/* An entry is created and deleted at once. Only its updates are rate-limited. */
static void update_entry(
        struct node *n, const char *key, rank_function *rank, struct node_report_entry *entry)
{
    struct json_object *rows = json_object_new_array();
    uint64_t checksum = list_reports(rows, n, rank);
    char *text = json_finish(rows);
    bool exists = node_member_value(n->gossip.self, key).size > 0;
    uint64_t interval_ms = checksum == entry->checksum ? NODE_BACKLOG_REFRESH_MS : CHANGE_MS;

    if (checksum == 0 && exists) {
        node_unpublish(n, key);
    } else if (checksum != 0 && (!exists || n->now_ms >= entry->published_ms + interval_ms)) {
        node_publish(n, key, text);
        *entry = (struct node_report_entry){.published_ms = n->now_ms, .checksum = checksum};
    }
    free(text);
}

/* --- reading --- */

/* A dead member cannot withdraw its reports, so an order to forget them hides what the member
 * published before that order. */
static bool is_forgotten(
        const struct node *n, struct bytes stage, uint64_t partition, uint64_t silence_ms)
{
    for (size_t i = 0; i < n->backlog.forgotten_count && i < NODE_FORGOTTEN_MAX; i++) {
        const struct node_forgotten *order = &n->backlog.forgotten[i];

        if (bytes_equal_text(stage, order->stage) && order->at_ms + silence_ms >= n->now_ms &&
                (order->partition == ROW_UNKNOWN || order->partition == partition)) {
            return true;
        }
    }
    return false;
}

bool node_has_forgotten_stage(
        const struct node *n, const struct gossip_member *m, struct bytes stage)
{
    return is_forgotten(
            n, stage, ROW_UNKNOWN, m == NULL ? n->now_ms : node_member_silence_ms(n, m));
}

static bool is_listed(struct json_object *rows, struct bytes stage, struct bytes directory)
{
    for (size_t i = 0; i < json_count(rows); i++) {
        if (bytes_equal(json_text(json_item(rows, i), "stage"), stage) &&
                bytes_equal(json_text(json_item(rows, i), "directory"), directory)) {
            return true;
        }
    }
    return false;
}

/* Appends the valid reports in one of the member's entries to `rows`. */
static void read_entry(const struct node *n, const struct gossip_member *m, const char *key,
        struct json_object *rows)
{
    struct bytes value = node_member_value(m, key);
    bool is_running = node_member_is_present(m);
    struct json_object *published;
    uint64_t silence_ms;

    if (value.size == 0 || value.size > NODE_REPORT_ENTRY_BYTES) {
        return;
    }
    silence_ms = node_member_silence_ms(n, m);
    published = json_parse(value);
    for (size_t i = 0; i < json_count(published); i++) {
        struct json_object *item = json_item(published, i);
        struct bytes stage = json_text(item, "stage");
        struct request_report report;
        struct json_object *row;

        if (!shuffle_wire_is_stage(stage) || request_read_report(&report, item, NULL) != 0 ||
                is_listed(rows, stage, report.directory) ||
                (!is_running && is_forgotten(n, stage, report.progress.partition, silence_ms))) {
            continue;
        }
        node_age_report(&report, silence_ms);
        row = json_append_object(rows);
        json_add_bytes(row, "stage", stage);
        rows_write(request_report_fields, ROW_INFO, &report, row);
        json_add_flag(row, "is_stale", !is_running || json_flag(item, "is_stale"));
    }
    json_close(published);
}

struct json_object *node_read_backlog(const struct node *n, const struct gossip_member *m)
{
    struct json_object *rows = json_object_new_array();

    read_entry(n, m, NODE_FAULTS_KEY, rows);
    read_entry(n, m, NODE_BACKLOG_KEY, rows);
    return rows;
}

/* A source that waits for PostgreSQL workers must not suggest starting another kind of sink. */
static void add_absent_workers(const struct node *n, struct stage_reasons *faults)
{
    static const struct shuffle_reason why = {.code = SHUFFLE_WAIT_SINK_CANNOT_STORE,
            .text = "the stage is read by PostgreSQL workers, and weft stages shows their state"};

    for (size_t i = 0; i < n->destinations.count; i++) {
        if (n->destinations.items[i].expects_workers) {
            stage_reasons_add(faults, bytes_text(n->destinations.items[i].stage), &why);
        }
    }
}

/* Adds the errors of disks and databases that live nodes have published under `key`. */
static void add_storage_faults(const struct node *n, const char *key, struct stage_reasons *faults)
{
    size_t cursor = 0;
    uint64_t found_id;

    while (n->streams.sources != NULL &&
            gossip_kv_scan(&n->gossip, bytes_text(key), &cursor, &found_id)) {
        struct json_object *rows = json_object_new_array();

        read_entry(n, node_member(n, found_id), key, rows);
        for (size_t i = 0; i < json_count(rows); i++) {
            struct json_object *row = json_item(rows, i);
            bool is_disk = bytes_equal_text(json_text(row, "error_kind"), "disk");
            char error[QUOTED_BYTES];
            struct shuffle_reason why;

            if (is_disk || request_report_kind_is_database(json_text(row, "kind"))) {
                (void)shuffle_reason_set(&why, SHUFFLE_WAIT_SINK_CANNOT_STORE, found_id,
                        is_disk ? "the sink on node %" PRIu64 " cannot store records: %s"
                                : "the database is unavailable to node %" PRIu64 ": %s",
                        found_id, format_printable(json_text(row, "error"), error, sizeof(error)));
                stage_reasons_add(faults, json_text(row, "stage"), &why);
            }
        }
        json_close(rows);
    }
}

/* Tells the streams why a stage may lack sinks. The first reason for each stage is kept. */
static void pass_on_sink_faults(struct node *n)
{
    struct stage_reasons faults = {.items = NULL};

    add_storage_faults(n, NODE_FAULTS_KEY, &faults);
    add_storage_faults(n, NODE_DATABASES_KEY, &faults);
    add_absent_workers(n, &faults);
    shuffle_streams_set_sink_faults(&n->streams, &faults);
    stage_reasons_clear(&faults);
}

void node_publish_backlog(struct node *n)
{
    node_drop_outdated_reports(n);
    update_entry(n, NODE_BACKLOG_KEY, backlog_rank, &n->backlog.backlogs);
    update_entry(n, NODE_FAULTS_KEY, fault_rank, &n->backlog.faults);
    update_entry(n, NODE_DATABASES_KEY, database_rank, &n->backlog.databases);
}

void node_check_backlog(struct node *n)
{
    node_publish_backlog(n);
    pass_on_sink_faults(n);
}

/* --- forgetting --- */

static bool has_published_stale_report(
        const struct node *n, const struct gossip_member *m, struct bytes stage)
{
    struct json_object *rows = node_read_backlog(n, m);
    bool is_found = false;

    for (size_t i = 0; i < json_count(rows) && !is_found; i++) {
        is_found = bytes_equal(json_text(json_item(rows, i), "stage"), stage) &&
                   json_flag(json_item(rows, i), "is_stale");
    }
    json_close(rows);
    return is_found;
}

bool node_knows_stale_report(const struct node *n, struct bytes stage)
{
    const struct gossip_member *m;
    size_t next = 0;

    for (struct node_program *p = node_sinks_of(n, stage); p != NULL; p = p->next_of_stage) {
        if (node_report_is_stale(n, p) && node_report_is_shown(n, p)) {
            return true;
        }
    }
    while ((m = node_next_member(n, &next)) != NULL) {
        if (!m->is_self && has_published_stale_report(n, m, stage)) {
            return true;
        }
    }
    return false;
}

/* An order can be read long after it was given, so it states the time of the crashes it covers. */
static void forget_locally(struct node *n, struct bytes stage, uint64_t partition, uint64_t unix_ms)
{
    struct node_forgotten *order =
            &n->backlog.forgotten[n->backlog.forgotten_count++ % NODE_FORGOTTEN_MAX];

    assert(shuffle_wire_is_stage(stage));
    *order = (struct node_forgotten){.partition = partition, .at_ms = n->now_ms};
    memcpy(order->stage, stage.data, stage.size);
    if (partition == ROW_UNKNOWN) {
        node_forget_crashes(n, order->stage, unix_ms);
        shuffle_stage_forget(&n->streams, stage);
        node_log(n, LOG_INFO, "stage %s was forgotten on request", order->stage);
    } else {
        node_log(n, LOG_INFO, "partition %" PRIu64 " of stage %s was forgotten on request",
                partition, order->stage);
    }
    node_drop_stale_reports(n, stage, partition);
}

void node_forget_reports(struct node *n, const char *stage, uint64_t partition)
{
    char key[sizeof(NODE_FORGET_REPORTS_PREFIX) + SHUFFLE_STAGE_MAX + FORMAT_TEXT_BYTES];
    char number[FORMAT_TEXT_BYTES] = "";
    /* The node of a crash may have a clock that is ahead. */
    uint64_t unix_ms = MAX(node_incidents_now_ms(n), node_latest_unsettled_ms(n, stage));
    uint64_t earlier_ms;

    forget_locally(n, bytes_text(stage), partition, unix_ms);
    if (partition != ROW_UNKNOWN) {
        (void)snprintf(number, sizeof(number), "/%" PRIu64, partition);
    }
    (void)snprintf(key, sizeof(key), NODE_FORGET_REPORTS_PREFIX "%s%s", stage, number);
    /* The value differs each time, so that a repeated order is gossiped again. */
    if (bytes_to_u64(node_member_value(n->gossip.self, key), &earlier_ms)) {
        unix_ms = MAX(unix_ms, earlier_ms + 1);
    }
    node_publish_order(n, key, unix_ms);
}

void node_backlog_read_entry(struct node *n, const struct kv_entry *entry)
{
    uint64_t partition = ROW_UNKNOWN;
    uint64_t unix_ms = 0;
    struct bytes rest;
    struct bytes stage;

    if (!kv_entry_is_visible(entry) ||
            !bytes_starts_with(entry->node.key, bytes_text(NODE_FORGET_REPORTS_PREFIX))) {
        return;
    }
    rest = bytes_skip(entry->node.key, strlen(NODE_FORGET_REPORTS_PREFIX));
    stage = bytes_cut(&rest, '/');
    if (stage.size == 0) {
        stage = rest;
    } else if (!bytes_to_u64(rest, &partition)) {
        return;
    }
    if (shuffle_wire_is_stage(stage)) {
        (void)bytes_to_u64(entry->value, &unix_ms);
        forget_locally(n, stage, partition, unix_ms);
    }
}
