#include "node/monitor/pipeline/faults_json.h"

#include <ctype.h>
#include <inttypes.h>
#include <json-c/json.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/health/health.h"
#include "node/monitor/pipeline/complete.h"
#include "node/monitor/programs/sink_reports.h"

enum {
    /* Only this many faults are compared with a new one, which bounds the time for an answer. */
    FAULTS_MAX = 32,
    NODES_MAX = 10, /* The number of nodes that one fault names. */
};

/* The arguments of the conversion "%.*s". */
#define TEXT(bytes) (int)(bytes).size, ((bytes).size > 0 ? (const char *)(bytes).data : "")

struct listing {
    struct json_object *faults;
    const struct node *n;
    const struct pipeline_view *view;
    const struct pipeline_stage *stage;
    bool has_fault; /* A fault of this stage is listed already. */
};

/* --- merging --- */

static void add_once(struct json_object *array, const char *text)
{
    for (size_t i = 0; i < json_count(array); i++) {
        if (bytes_equal_text(json_string(json_item(array, i)), text)) {
            return;
        }
    }
    (void)json_object_array_add(array, json_object_new_string(text));
}

/* Nodes on one machine may share its name, and are then listed as one. */
static void add_node(struct json_object *nodes, const struct node *n, uint64_t id)
{
    struct bytes name = node_value_of(n, id, NODE_NAME_KEY);
    char text[NODE_PEER_BYTES];

    if (name.size > 0 && name.size < sizeof(text) && bytes_is_utf8(name)) {
        (void)snprintf(text, sizeof(text), "%.*s", TEXT(name));
    } else {
        (void)snprintf(text, sizeof(text), "%" PRIu64, id);
    }
    add_once(nodes, text);
    if (json_count(nodes) > NODES_MAX) {
        (void)json_object_array_del_idx(nodes, NODES_MAX, json_count(nodes) - NODES_MAX);
        add_once(nodes, "...");
    }
}

/* Returns the size of a number such as 1,204 or 0x7f3a that begins a word at `at`, or 0. */
static size_t number_size(struct bytes text, size_t at)
{
    size_t end = at;

    if (!isdigit(text.data[at]) || (at > 0 && strchr(" ([=:'\"", text.data[at - 1]) == NULL)) {
        return 0;
    }
    while (end < text.size && (isxdigit(text.data[end]) || strchr("x.,", text.data[end]) != NULL)) {
        end++;
    }
    return end - at;
}

static bool differ_only_in_numbers(struct bytes a, struct bytes b)
{
    size_t i = 0;
    size_t k = 0;

    while (i < a.size && k < b.size) {
        size_t left = number_size(a, i);
        size_t right = number_size(b, k);

        if ((left == 0 || right == 0) && a.data[i] != b.data[k]) {
            return false;
        }
        i += MAX(left, 1);
        k += MAX(right, 1);
    }
    return i == a.size && k == b.size;
}

/* In a sentence about a peer, another number may be another node or another exit code. */
static bool is_same_cause(const struct listing *l, struct bytes a, struct bytes b)
{
    return l->stage->verdict.named != NULL ? bytes_equal(a, b) : differ_only_in_numbers(a, b);
}

/* Returns NULL if the fault is new and the list has no room for it. */
static struct json_object *find_or_add(
        const struct listing *l, const char *cause, const char *remedy)
{
    struct json_object *fault;

    for (size_t i = 0; i < json_count(l->faults) && i < FAULTS_MAX; i++) {
        fault = json_item(l->faults, i);
        if (is_same_cause(l, json_text(fault, "cause"), bytes_text(cause)) &&
                bytes_equal_text(json_text(fault, "remedy"), remedy)) {
            return fault;
        }
    }
    if (l->has_fault && json_count(l->faults) >= FAULTS_MAX) {
        return NULL;
    }
    fault = json_append_object(l->faults);
    json_add_text(fault, "cause", cause);
    json_add_text_or_null(fault, "remedy", remedy);
    (void)json_add_array(fault, "nodes");
    (void)json_add_array(fault, "stages");
    return fault;
}

static void add(struct listing *l, uint64_t node, const char *remedy, const char *format, ...)
        __attribute__((format(printf, 4, 5)));

/* Lists a fault whose cause is the formatted text. `node` may be 0, and `remedy` may be empty. */
static void add(struct listing *l, uint64_t node, const char *remedy, const char *format, ...)
{
    char cause[PIPELINE_CAUSE_BYTES];
    struct json_object *fault;
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(cause, sizeof(cause), format, arguments);
    va_end(arguments);
    fault = find_or_add(l, cause, remedy);
    if (fault == NULL) {
        return;
    }
    l->has_fault = true;
    add_once(json_field(fault, "stages"), l->stage->name);
    if (node != 0) {
        add_node(json_field(fault, "nodes"), l->n, node);
    }
}

/* --- the faults of sinks --- */

/* Returns the remedy for the error of a running program, by the kind of fault that it reports. */
static const char *remedy_for(struct bytes fault)
{
    static const char *const remedies[][2] = {
            {"database",
                    "Check the database. The workers resume by themselves when it works again."},
            {"function", "Correct the function or what it calls. The workers keep trying, and "
                         "their logs have the traceback."},
            {"temporary", "Check what the function calls. The workers resume by themselves when it "
                          "works again."},
            {"timeout",
                    "Make the function faster, or raise the time limit. The workers keep trying."},
            {"lock", "Let the other transaction finish, or end it with pg_terminate_backend."},
            {"crash", "Correct the function, or give the workers more memory."},
            {"stated", ""}, /* The error ends with its own remedy. */
    };

    for (size_t i = 0; i < COUNT_OF(remedies); i++) {
        if (bytes_equal_text(fault, remedies[i][0])) {
            return remedies[i][1];
        }
    }
    return "Remove the cause. The program keeps trying, and its log has the details.";
}

static void add_error(struct listing *l, const struct pipeline_sink *sink)
{
    const struct request_report *report = &sink->report;
    struct bytes error = sink->is_database ? node_error_without_url(report) : report->error;
    const char *remedy = remedy_for(report->fault);

    if (sink->is_stale) {
        remedy = "The program has stopped. Remove the cause, and start it again.";
    } else if (request_report_has_disk_error(report)) {
        remedy = "Make room on the disk, or repair it. The program then resumes by itself.";
    }
    add(l, sink->node, remedy, "%.*s", TEXT(error));
}

/* More workers shorten a backlog only if its keys have queues, and the threads are busy. */
static void add_slow_workers(struct listing *l)
{
    const struct request_progress *p = &l->stage->reported.progress;
    const char *cause = pipeline_remaining_ms(l->stage) != ROW_UNKNOWN
                                ? "the workers are catching up with a backlog"
                                : "the workers are not keeping up";
    const char *remedy =
            "Make the function faster, or give the workers the arguments key and threads.";

    if (row_known_or_zero(p->processed_per_minute) == 0) {
        cause = "the workers are not keeping up, or one is stuck in its transaction";
        remedy = "Look for an old transaction in pg_stat_activity, and restart its worker.";
    } else if (p->threads != ROW_UNKNOWN && p->busy_threads > p->threads / 2) {
        remedy = "To process the backlog sooner, add workers or raise their threads.";
    } else if (p->threads != ROW_UNKNOWN) {
        remedy = "Threads are free, so a few busy or slow keys have the backlog. List them with "
                 "python3 -m weft.postgres keys, and make their calls faster.";
    }
    add(l, 0, remedy, "%s", cause);
}

static void add_behind(struct listing *l, const struct pipeline_sink *sink)
{
    const struct pipeline_stage *next = pipeline_view_find(l->view, sink->report.to);

    if (sink->is_database) {
        add_slow_workers(l);
    } else if (next != NULL && pipeline_is_stalled(next)) {
        add(l, sink->node, "Repair that stage. The pipe then catches up by itself.",
                "the pipe is held up by the stalled stage %s", next->name);
    } else {
        add(l, sink->node, "Make it faster, or run more copies of it.",
                "the program is not keeping up with its batches");
    }
}

static void add_missing_partition(struct listing *l, const struct pipeline_sink *sink)
{
    uint64_t partition = sink->report.progress.partition;
    char remedy[PIPELINE_TEXT_BYTES];

    (void)snprintf(remedy, sizeof(remedy),
            "Start the worker of partition %" PRIu64 ", with its directory.", partition);
    add(l, sink->node, remedy, "partition %" PRIu64 "/%" PRIu32 " has no worker", partition,
            l->stage->partitions);
}

/* A stopped program's error says more than the batches that it has left. */
static void add_sink(struct listing *l, const struct pipeline_sink *sink, enum pipeline_fault fault)
{
    static const char restart_node[] =
            "Start the node and its programs again, or use weft forget stage if its disk is lost.";

    if (fault == FAULT_STRANDED) {
        add(l, sink->node, restart_node, "batches are stranded on a node that %s",
                sink->presence == PIPELINE_DEAD ? "is dead" : "has left the cluster");
    } else if (sink->report.error.size > 0) {
        add_error(l, sink);
    } else if (fault == FAULT_BEHIND) {
        add_behind(l, sink);
    } else if (fault == FAULT_MISSING) {
        add_missing_partition(l, sink);
    } else if (sink->is_database || (fault == FAULT_LAST_SINK && l->stage->has_database)) {
        add(l, sink->node, "Start a worker for that database, on any node.",
                "a worker has stopped, and batches %s waiting in its database",
                fault == FAULT_LAST_SINK ? "may be" : "are");
    } else if (fault == FAULT_ABANDONED) {
        add(l, sink->node, "Start it again with the same directory.",
                "a program has stopped, and batches are stranded in %.*s",
                TEXT(sink->report.directory));
    } else {
        add(l, sink->node, restart_node, "a dead node may hold unprocessed batches");
    }
}

/* --- other faults --- */

static void add_source(struct listing *l, const struct pipeline_source *source)
{
    const struct source_row *row = &source->row;
    char remedy[PIPELINE_CAUSE_BYTES];

    if (source->state == NODE_SOURCE_CRASHED) {
        (void)snprintf(remedy, sizeof(remedy),
                "Start the source again, or if it is no longer needed, run: weft forget source %s "
                "%.*s",
                l->stage->name, TEXT(row->name));
    } else {
        (void)snprintf(remedy, sizeof(remedy), "Check the input and the log of the source%s%.*s.",
                row->name.size > 0 ? " " : "", TEXT(row->name));
    }
    if (row->error.size > 0) {
        add(l, row->node, remedy, "%.*s", TEXT(row->error));
    } else if (source->state == NODE_SOURCE_CRASHED) {
        add(l, row->node, remedy, "the source %.*s has crashed before the end of its input",
                TEXT(row->name));
    }
}

/* The text of a wait contains its own advice, if there is any. */
static void add_wait(struct listing *l, uint64_t node)
{
    const struct pipeline_wait *wait = &l->stage->wait;
    const char *remedy = "";

    if (pipeline_presence_of(l->n, l->view, node) != PIPELINE_ANSWERED) {
        remedy = "That node is down or does not answer. Start it, or repair its network.";
    } else if (pipeline_is_broken_link(wait->reason)) {
        remedy = "Check both nodes, and look for a firewall or a wrong MTU between them.";
    } else if (wait->reason.code == SHUFFLE_WAIT_UNFINISHED_SOURCE) {
        remedy = "The job ends only after that source has finished.";
    } else if (l->stage->total.sinks == 0 && l->stage->kept_out_node == 0 &&
               l->stage->peers_count == 0) {
        remedy = "Check that a worker or another sink of the stage is running.";
    }
    add(l, node, remedy, "%s", wait->text);
}

static void add_kept_out(struct listing *l)
{
    char remedy[PIPELINE_CAUSE_BYTES];

    (void)snprintf(remedy, sizeof(remedy),
            "Stop that sink. To give it the stage instead, stop the workers of those tables, and "
            "run: weft forget stage %s",
            l->stage->name);
    add(l, l->stage->kept_out_node, remedy, "a sink " PIPELINE_KEPT_OUT);
}

static void add_failing_keys(struct listing *l)
{
    char cause[PIPELINE_CAUSE_BYTES];
    char remedy[PIPELINE_TEXT_BYTES];

    if (pipeline_describe_failing_keys(l->stage, cause)) {
        (void)snprintf(remedy, sizeof(remedy),
                "Remove the cause. To list such keys, run: python3 -m weft.postgres keys %s "
                "DATABASE. Add a key and --retry or --set-aside to release it.",
                l->stage->name);
        add(l, 0, remedy, "%s", cause);
    }
}

static void add_failed_records(struct listing *l)
{
    uint64_t total = row_known_or_zero(l->stage->reported.progress.failed_records);
    const char *unit = total == 1 ? "record is" : "records are";
    char count[FORMAT_TEXT_BYTES];

    for (size_t i = 0; total > 0 && i < l->stage->sinks_count; i++) {
        const struct pipeline_sink *sink = &l->stage->sinks[i];

        if (row_known_or_zero(sink->report.progress.failed_records) == 0) {
            continue;
        }
        if (sink->is_database) {
            add(l, 0,
                    "Process them again with python3 -m weft.postgres retry (with an ORM, call "
                    "retry_failed), or delete their rows.",
                    "%s %s set aside in the table weft_failed", format_count(total, count), unit);
        } else {
            add(l, sink->node, "Send them again, or delete their files.",
                    "records are set aside in %.*s/failed", TEXT(sink->report.directory));
        }
    }
}

static void add_slow_disks(struct listing *l)
{
    static const char remedy[] =
            "Commits continue, but take longer. Find out what else uses the disk.";
    const struct pipeline_stage *stage = l->stage;
    char disks[NODE_SLOW_DISKS_BYTES];

    if (!stage->is_exactly_once || stage->total.sources + stage->total.sinks == 0) {
        return;
    }
    if (stage->slow_sink_node != 0) {
        add(l, stage->slow_sink_node, remedy, "a sink is slow to write to its disk");
    }
    if (node_describe_slow_disks(l->n, disks) != 0) {
        add(l, 0, remedy, "%s", disks);
    }
}

void pipeline_faults_add(struct json_object *faults, const struct node *n,
        const struct pipeline_view *view, const struct pipeline_stage *stage,
        const struct pipeline_diagnosis *diagnosis)
{
    struct listing l = {.faults = faults, .n = n, .view = view, .stage = stage};

    if (stage->kept_out_node != 0) {
        add_kept_out(&l);
    }
    if (diagnosis->fault == FAULT_WAIT) {
        add_wait(&l, diagnosis->node);
    } else if (diagnosis->fault == FAULT_FULL) {
        add(&l, stage->full_node,
                "It attaches again once half of its batches are processed. If they cannot be, as "
                "when pipes form a circle, restart it with a higher --max-bytes or max_bytes.",
                "%s", stage->full_status);
    } else if (diagnosis->fault == FAULT_CRASH_LOOP) {
        add(&l, 0, "Check the log of its program, and the memory limit of its container.", "%s",
                diagnosis->cause);
    } else if (diagnosis->fault == FAULT_NO_WORKER) {
        add(&l, 0, "Start a worker, or use weft forget stage if the stage is no longer needed.",
                "no worker is running, so the backlog in the database is unknown");
    }
    for (size_t i = 0; diagnosis->fault != FAULT_NONE && i < stage->sinks_count; i++) {
        if (pipeline_fault_of(stage, &stage->sinks[i], diagnosis->has_sink) == diagnosis->fault) {
            add_sink(&l, &stage->sinks[i], diagnosis->fault);
        }
    }
    for (size_t i = 0; i < stage->sinks_count; i++) {
        if (stage->sinks[i].report.error.size > 0) {
            add_error(&l, &stage->sinks[i]);
        }
    }
    for (size_t i = 0; i < stage->sources_count; i++) {
        add_source(&l, &stage->sources[i]);
    }
    add_failing_keys(&l);
    add_failed_records(&l);
    if (diagnosis->fault == FAULT_NONE || diagnosis->fault == FAULT_WAIT) {
        add_slow_disks(&l);
    }
    if (l.has_fault && stage->job[0] != '\0') {
        add(&l, 0, "", "the job is %s", stage->job);
    }
    if (!l.has_fault && diagnosis->cause[0] != '\0') {
        /* This is only a remark, for example that the backlog is unknown. */
        add(&l, 0, "", "%s", diagnosis->cause);
    }
}
