#include "node/monitor/stages/sink_findings.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/macros.h"
#include "base/text/format.h"
#include "node/monitor/programs/sink_reports.h"
#include "shuffle/wire/marker_texts.h"

#define RESTART_NODE                                                                               \
    "Start the node and its programs again, or use weft forget stage if its disk is lost."
#define START_WORKER "Start a worker for that database, on any node."

/* Appends, for example, "41 batches (88 MiB) are". */
static void say_batches(struct findings *f, const struct request_progress *backlog)
{
    char count[FORMAT_TEXT_BYTES];
    char size[FORMAT_TEXT_BYTES];

    finding_say(f, backlog->batches == 1 ? "%s batch (%s) is" : "%s batches (%s) are",
            format_count(backlog->batches, count), format_bytes(backlog->bytes, size));
}

/* Appends, for example, "the worker in /data/w1 on node 3". */
static void say_program(struct findings *f, const struct monitor_sink *sink)
{
    if (bytes_equal_text(sink->report.kind, "pipe")) {
        finding_say(f, "the pipe");
    } else {
        finding_say(f, bytes_equal_text(sink->report.kind, "recv") ? "the sink" : "the worker");
    }
    finding_say_text(f, sink->is_database ? " of " : " in ", sink->report.directory);
    finding_say_node(f, " on ", sink->node);
}

/* --- errors --- */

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

static void summarize_error(struct findings *f, const struct monitor_sink *sink)
{
    const struct request_report *report = &sink->report;
    struct bytes error = sink->is_database ? node_error_without_url(report) : report->error;

    f->next.summary[0] = '\0';
    f->next.remedy[0] = '\0';
    finding_summarize(f, "%.*s", FINDING_TEXT(error));
    if (sink->is_stale) {
        finding_advise(f, "The program has stopped. Remove the cause, and start it again.");
    } else if (request_report_has_disk_error(report)) {
        finding_advise(
                f, "Make room on the disk, or repair it. The program then resumes by itself.");
    } else {
        finding_advise(f, "%s", remedy_for(report->fault));
    }
}

static void say_disk_error(struct findings *f, const struct monitor_sink *sink)
{
    finding_say(f, "the disk");
    finding_say_text(f, " of ", sink->report.directory);
    finding_say_node(f, " on ", sink->node);
    if (shuffle_text_contains(sink->report.error, SHUFFLE_TEXT_DISK_FULL) ||
            shuffle_text_contains(sink->report.error, "No space left")) {
        finding_say(f, " is full");
    } else {
        finding_say_text(f, " cannot be written: ", sink->report.error);
    }
    if (sink->is_stale) {
        finding_say(f, "; its program has stopped, and must be started again");
    }
}

static void word_error(struct findings *f, const struct monitor_sink *sink)
{
    char duration[FORMAT_TEXT_BYTES];

    if (request_report_has_disk_error(&sink->report)) {
        say_disk_error(f, sink);
        return;
    }
    say_program(f, sink);
    if (sink->is_stale) {
        finding_say(f, " has stopped after an error");
    } else {
        finding_say(
                f, " has been failing for %s", format_ms(sink->report.progress.error_ms, duration));
    }
    finding_say_text(f, ": ", sink->report.error);
}

/* --- backlogs --- */

/* More workers shorten a backlog only if its keys have queues, and the threads are busy. */
static void summarize_slow_workers(struct findings *f)
{
    const struct request_progress *p = &f->stage->reported.progress;

    if (row_known_or_zero(p->processed_per_minute) == 0) {
        finding_summarize(f, "the workers are not keeping up, or one is stuck in its transaction");
        finding_advise(
                f, "Look for an old transaction in pg_stat_activity, and restart its worker.");
        return;
    }
    finding_summarize(f, monitor_remaining_ms(f->stage) != ROW_UNKNOWN
                                 ? "the workers are catching up with a backlog"
                                 : "the workers are not keeping up");
    if (p->threads == ROW_UNKNOWN) {
        finding_advise(
                f, "Make the function faster, or give the workers the arguments key and threads.");
    } else if (p->busy_threads > p->threads / 2) {
        finding_advise(f, "To process the backlog sooner, add workers or raise their threads.");
    } else {
        finding_advise(f,
                "Threads are free, so a few busy or slow keys have the backlog. List them "
                "with python3 -m weft.postgres keys, and make their calls faster.");
    }
}

/* If a pipe is behind because its output stage is stalled, the finding blames that stage. */
static void word_behind(struct findings *f, const struct monitor_sink *sink)
{
    const struct monitor_stage *next = monitor_view_find(f->view, sink->report.to);
    char age[FORMAT_TEXT_BYTES];

    if (sink->is_database) {
        finding_say_text(f, "the workers of ", sink->report.directory);
        finding_say(f, " are not keeping up, or one of them is stuck in its transaction: ");
        summarize_slow_workers(f);
    } else if (next != NULL && stage_fault_stalls(stage_fault_find(next))) {
        say_program(f, sink);
        finding_say(f, " is held up by the stalled stage %s: ", next->name);
        finding_summarize(f, "the pipe is held up by the stalled stage %s", next->name);
        finding_advise(f, "Repair that stage. The pipe then catches up by itself.");
    } else {
        say_program(f, sink);
        finding_say(f, " is not keeping up: ");
        finding_summarize(f, "the program is not keeping up with its batches");
        finding_advise(f, "Make it faster, or run more copies of it.");
    }
    say_batches(f, &sink->report.progress);
    finding_say(f, " waiting, the oldest for %s", format_ms(sink->report.progress.oldest_ms, age));
}

static void word_stranded(struct findings *f, const struct monitor_sink *sink)
{
    finding_say_node(f, "", sink->node);
    finding_say(f, " %s, and ", finding_presence_text(sink->presence));
    say_batches(f, &sink->report.progress);
    finding_say(f, " stranded on it");
    finding_summarize(
            f, "batches are stranded on a node that %s", finding_presence_text(sink->presence));
    finding_advise(f, RESTART_NODE);
}

static void word_abandoned(struct findings *f, const struct monitor_sink *sink)
{
    say_program(f, sink);
    finding_say(f, " has stopped, and ");
    say_batches(f, &sink->report.progress);
    if (sink->is_database) {
        finding_say(f, " waiting in its database");
        finding_summarize(f, "a worker has stopped, and batches are waiting in its database");
        finding_advise(f, START_WORKER);
    } else {
        finding_say(f, " stranded in its directory");
        finding_summarize(f, "a program has stopped, and batches are stranded in %.*s",
                FINDING_TEXT(sink->report.directory));
        finding_advise(f, "Start it again with the same directory.");
    }
    if (bytes_equal_text(sink->report.kind, "batches")) {
        finding_say(f, "; the last batch that it read may already be processed");
    }
    finding_say_text(f, "; its last error was: ", sink->report.error);
}

/* --- sinks that are gone --- */

static void word_unknown_backlog(
        struct findings *f, const struct monitor_sink *sink, enum monitor_fault kind)
{
    finding_say_node(f, "", sink->node);
    if (kind == FAULT_LAST_SINK && f->stage->has_database) {
        finding_say(f, " has lost the last worker, and batches may be waiting in the database");
        finding_summarize(f, "a worker has stopped, and batches may be waiting in its database");
        finding_advise(f, START_WORKER);
        return;
    }
    if (kind == FAULT_LAST_SINK) {
        finding_say(f, " is dead and may hold unprocessed batches, and no other node has a sink");
    } else {
        finding_say(f,
                " is dead, and the backlog of its partition %" PRIu64 "/%" PRIu32 " is unknown",
                sink->report.progress.partition, f->stage->partitions);
    }
    finding_summarize(f, "a dead node may hold unprocessed batches");
    finding_advise(f, RESTART_NODE);
}

static void word_missing(struct findings *f, const struct monitor_sink *sink)
{
    uint64_t partition = sink->report.progress.partition;

    finding_summarize(
            f, "partition %" PRIu64 "/%" PRIu32 " has no worker", partition, f->stage->partitions);
    finding_advise(f, "Start the worker of partition %" PRIu64 ", with its directory.", partition);
    finding_say(f, "%s", f->next.summary);
    if (sink->node == 0) {
        finding_say(f, ", and no node has held it yet");
    } else {
        finding_say_node(f, "; it was last held by ", sink->node);
    }
    if (sink->presence != MONITOR_ANSWERED) {
        finding_say(f, ", which %s", finding_presence_text(sink->presence));
    }
}

static void say_missing_count(struct findings *f)
{
    size_t count = 0;

    for (size_t i = 0; i < f->stage->sinks_count; i++) {
        if (f->stage->sinks[i].is_missing) {
            count++;
        }
    }
    if (count > 1) {
        finding_say(f, " (%zu partitions are missing in all)", count);
    }
}

static void add_sink(struct findings *f, const struct monitor_sink *sink, struct stage_fault fault)
{
    if (fault.kind == FAULT_STRANDED) {
        word_stranded(f, sink);
    } else if (fault.kind == FAULT_LEFT_BEHIND || fault.kind == FAULT_ABANDONED) {
        word_abandoned(f, sink);
    } else if (fault.kind == FAULT_LAST_SINK || fault.kind == FAULT_UNKNOWN_BACKLOG) {
        word_unknown_backlog(f, sink, fault.kind);
    } else if (fault.kind == FAULT_MISSING) {
        word_missing(f, sink);
    } else if (fault.kind == FAULT_BEHIND) {
        word_behind(f, sink);
    } else {
        word_error(f, sink);
    }
    /* A stopped program's error says more than the batches that it has left. */
    if (sink->report.error.size > 0 && fault.kind != FAULT_STRANDED) {
        summarize_error(f, sink);
    }
    if (sink != fault.sink) {
        f->next.cause[0] = '\0';
    } else if (fault.kind == FAULT_MISSING) {
        say_missing_count(f);
    }
    /* Any of a database's workers may be the cause of its backlog. */
    finding_end(f, fault.kind == FAULT_BEHIND && sink->is_database ? 0 : sink->node);
}

void sink_findings_add_faults(struct findings *f, struct stage_fault fault)
{
    const struct monitor_stage *stage = f->stage;

    for (size_t i = 0; fault.sink != NULL && i < stage->sinks_count; i++) {
        if (stage_fault_of_sink(stage, &stage->sinks[i], fault.has_sink) == fault.kind) {
            add_sink(f, &stage->sinks[i], fault);
        }
    }
    for (size_t i = 0; i < stage->sinks_count; i++) {
        if (stage->sinks[i].report.error.size > 0) {
            summarize_error(f, &stage->sinks[i]);
            finding_end(f, stage->sinks[i].node);
        }
    }
}

/* --- records --- */

static void add_failing_keys(struct findings *f)
{
    uint64_t keys = row_known_or_zero(f->stage->reported.progress.failing_keys);
    char count[FORMAT_TEXT_BYTES];

    for (size_t i = 0; keys > 0 && i < f->stage->sinks_count; i++) {
        const struct monitor_sink *sink = &f->stage->sinks[i];

        if (sink->report.failing_key.size > 0 && !sink->is_stale) {
            finding_say(f, "%s %s %.*s", format_count(keys, count),
                    keys == 1 ? "key is failing:" : "keys are failing, for example",
                    FINDING_TEXT(sink->report.failing_key));
            finding_advise(f,
                    "Remove the cause. To list such keys, run: python3 -m weft.postgres keys %s "
                    "DATABASE. Add a key and --retry or --set-aside to release it.",
                    f->stage->name);
            finding_end_plain(f, 0);
            return;
        }
    }
}

static uint64_t failed_records_of(const struct monitor_sink *sink)
{
    return row_known_or_zero(sink->report.progress.failed_records);
}

/* `total` is a text such as "3 records are". Only the sink with the most records gets a cause. */
static void add_failed_records(
        struct findings *f, const struct monitor_sink *sink, const char *total, bool has_most)
{
    bool has_all = failed_records_of(sink) == f->stage->reported.progress.failed_records;

    if (sink->is_database) {
        finding_say(f, "%s in the table weft_failed", total);
        finding_summarize(f, "%s set aside in the table weft_failed", total);
        finding_advise(f, "Process them again with python3 -m weft.postgres retry (with an ORM, "
                          "call retry_failed), or delete their rows.");
    } else {
        finding_say(f, "%s set aside%s", total, has_all ? "" : ", for example");
        finding_say_text(f, " in ", sink->report.directory);
        finding_say_node(f, "/failed on ", sink->node);
        finding_summarize(
                f, "records are set aside in %.*s/failed", FINDING_TEXT(sink->report.directory));
        finding_advise(f, "Send them again, or delete their files.");
    }
    if (!has_most) {
        f->next.cause[0] = '\0';
    }
    finding_end(f, sink->is_database ? 0 : sink->node);
}

void sink_findings_add_records(struct findings *f)
{
    const struct monitor_stage *stage = f->stage;
    uint64_t count = row_known_or_zero(stage->reported.progress.failed_records);
    const struct monitor_sink *most = NULL;
    char number[FORMAT_TEXT_BYTES];
    char total[2 * FORMAT_TEXT_BYTES];

    add_failing_keys(f);
    if (count == 0) {
        return;
    }
    (void)snprintf(total, sizeof(total), "%s %s", format_count(count, number),
            count == 1 ? "record is" : "records are");
    for (size_t i = 0; i < stage->sinks_count; i++) {
        if (failed_records_of(&stage->sinks[i]) > (most != NULL ? failed_records_of(most) : 0)) {
            most = &stage->sinks[i];
        }
    }
    for (size_t i = 0; i < stage->sinks_count; i++) {
        if (failed_records_of(&stage->sinks[i]) > 0) {
            add_failed_records(f, &stage->sinks[i], total, &stage->sinks[i] == most);
        }
    }
    if (most == NULL) {
        finding_say(f, "%s set aside", total);
        finding_end_plain(f, 0);
    }
}
