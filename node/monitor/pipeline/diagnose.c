#include "node/monitor/pipeline/diagnose.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/macros.h"
#include "base/text/format.h"
#include "commit/state/detours.h"
#include "commit/state/participants.h"
#include "commit/state/stages.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/health/health.h"
#include "node/monitor/pipeline/complete.h"
#include "node/monitor/pipeline/peers_json.h"
#include "shuffle/wire/legacy_texts.h"

enum {
    /* Shorter waits are normal: workers start and finish one after another, and a sink takes time
     * to sync its files. */
    EXPLAINED_WAIT_MS = 2000, /* for a wait whose cause is known to be a fault */
    RECENT_COMMIT_MS = 10000, /* An exactly-once stage without a more recent commit is idle. */
};

struct finding {
    enum pipeline_fault fault;
    const struct pipeline_sink *sink; /* NULL if no particular sink is at fault. */
};

const char *pipeline_state_name(enum pipeline_state state)
{
    static const char *const names[] = {[PIPELINE_IDLE] = "idle",
            [PIPELINE_OK] = "ok",
            [PIPELINE_BEHIND] = "behind",
            [PIPELINE_FAILING] = "failing",
            [PIPELINE_STALLED] = "stalled"};

    return names[state];
}

bool pipeline_state_is_fault(enum pipeline_state state)
{
    return state >= PIPELINE_BEHIND;
}

/* --- finding the fault --- */

static bool has_waited(const struct pipeline_stage *stage, uint64_t duration_ms)
{
    return stage->wait.node != 0 && stage->wait.duration_ms >= duration_ms;
}

/* Returns true if the stage would have to wait even if all of its sinks worked. */
static bool waits_for_cluster(const struct pipeline_stage *stage)
{
    return stage->wait.reason.code == SHUFFLE_WAIT_CLUSTER ||
           pipeline_is_broken_link(stage->wait.reason);
}

static bool is_gone(enum pipeline_presence presence)
{
    return presence == PIPELINE_DEAD || presence == PIPELINE_LEFT;
}

static bool has_running_sink(const struct pipeline_stage *stage)
{
    /* Sinks of other kinds also report while they wait for such a stage. */
    if (stage->has_database) {
        return stage->has_database_worker || stage->total.sinks > 0;
    }
    for (size_t i = 0; i < stage->sinks_count; i++) {
        if (!stage->sinks[i].is_stale && !stage->sinks[i].is_standby) {
            return true;
        }
    }
    return stage->total.sinks > 0;
}

enum pipeline_fault pipeline_fault_of(
        const struct pipeline_stage *stage, const struct pipeline_sink *sink, bool has_sink)
{
    bool has_error = sink->report.error.size > 0;
    bool has_partition = sink->report.progress.partition != ROW_UNKNOWN;
    uint64_t delay_ms = row_known_or_zero(stage->reported.progress.failing_keys) > 0
                                ? stage->reported.progress.delay_ms
                                : ROW_UNKNOWN;
    bool is_waiting = has_waited(stage, EXPLAINED_WAIT_MS);

    if (has_error && request_report_has_disk_error(&sink->report) && !sink->is_stale) {
        return FAULT_DISK;
    }
    if (sink->report.progress.batches > 0 && is_gone(sink->presence)) {
        return FAULT_STRANDED;
    }
    if (sink->report.progress.batches > 0 && sink->is_stale &&
            sink->presence == PIPELINE_ANSWERED) {
        /* The error of a running worker explains better why a database's backlog remains. */
        return sink->is_database && stage->has_database_worker ? FAULT_LEFT_BEHIND
                                                               : FAULT_ABANDONED;
    }
    if (has_error && (sink->is_stale || sink->is_database) && is_waiting) {
        return FAULT_DETACHED;
    }
    if (sink->is_missing && is_waiting) {
        return FAULT_MISSING;
    }
    if (has_error) {
        return FAULT_ERROR;
    }
    if (!has_sink && sink->is_database && !sink->has_backlog) {
        return FAULT_LAST_SINK;
    }
    /* A free partition may belong to a finished job, but any other row shows that a sink was still
     * attached when its node died. */
    if (!has_sink && sink->presence == PIPELINE_DEAD && !has_partition) {
        return FAULT_LAST_SINK;
    }
    if (sink->presence == PIPELINE_DEAD && has_partition && !sink->has_backlog) {
        return FAULT_UNKNOWN_BACKLOG;
    }
    return MIN(sink->report.progress.oldest_ms, delay_ms) > PIPELINE_BEHIND_MS ? FAULT_BEHIND
                                                                               : FAULT_NONE;
}

/* Of several sinks with the same fault, the one with the oldest batch is chosen. */
static struct finding find_fault(const struct pipeline_stage *stage)
{
    bool awaits_commit = stage->is_exactly_once && stage->total.sources > 0;
    bool is_urgent = awaits_commit || stage->wait.reason.code == SHUFFLE_WAIT_UNFINISHED_SOURCE;
    struct finding found = {
            has_waited(stage, is_urgent ? PIPELINE_COMMIT_WAIT_MS : PIPELINE_LONG_WAIT_MS)
                    ? FAULT_WAIT
                    : FAULT_NONE,
            NULL};
    bool has_sink = has_running_sink(stage);

    if (stage->verdict.is_failing) {
        found.fault = FAULT_CRASH_LOOP;
    }
    for (size_t i = 0; i < stage->sinks_count; i++) {
        const struct pipeline_sink *sink = &stage->sinks[i];
        enum pipeline_fault fault = pipeline_fault_of(stage, sink, has_sink);

        if (fault > found.fault ||
                (fault == found.fault && found.sink != NULL &&
                        sink->report.progress.oldest_ms > found.sink->report.progress.oldest_ms)) {
            found = (struct finding){fault, sink};
        }
    }
    if (found.fault == FAULT_WAIT && stage->full_node != 0 && !waits_for_cluster(stage)) {
        found.fault = FAULT_FULL;
    }
    if (found.fault < FAULT_NO_WORKER && stage->lacks_workers && stage->has_unknown_backlog &&
            !has_sink && found.fault != FAULT_ERROR) {
        found = (struct finding){FAULT_NO_WORKER, NULL};
    }
    if (found.fault < FAULT_SOURCE && pipeline_find_faulty_source(stage) != NULL) {
        found = (struct finding){FAULT_SOURCE, NULL};
    }
    return found;
}

bool pipeline_is_stalled(const struct pipeline_stage *stage)
{
    return find_fault(stage).fault >= FAULT_NO_WORKER;
}

/* --- describing it --- */

static void say(struct pipeline_diagnosis *d, const char *format, ...)
        __attribute__((format(printf, 2, 3)));

/* Appends to the cause. */
static void say(struct pipeline_diagnosis *d, const char *format, ...)
{
    size_t size = strlen(d->cause);
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(d->cause + size, sizeof(d->cause) - size, format, arguments);
    va_end(arguments);
}

static void say_text(struct pipeline_diagnosis *d, const char *before, struct bytes text)
{
    if (text.size > 0) {
        say(d, "%s%.*s", before, (int)text.size, (const char *)text.data);
    }
}

/* Appends `before` and, for example, "node 3 (weft-2)". */
static void say_node(
        struct pipeline_diagnosis *d, const struct node *n, const char *before, uint64_t id)
{
    char text[NODE_PEER_BYTES];

    say(d, "%s%s", before, node_peer_text(n, id, text));
}

/* Appends, for example, "41 batches (88 MiB) are". */
static void say_batches(struct pipeline_diagnosis *d, const struct request_progress *backlog)
{
    char count[FORMAT_TEXT_BYTES];
    char size[FORMAT_TEXT_BYTES];

    say(d, backlog->batches == 1 ? "%s batch (%s) is" : "%s batches (%s) are",
            format_count(backlog->batches, count), format_bytes(backlog->bytes, size));
}

/* Appends, for example, "the worker in /data/w1 on node 3". */
static void say_program(
        struct pipeline_diagnosis *d, const struct node *n, const struct pipeline_sink *sink)
{
    say(d, "the %s",
            bytes_equal_text(sink->report.kind, "pipe")   ? "pipe"
            : bytes_equal_text(sink->report.kind, "recv") ? "sink"
                                                          : "worker");
    say_text(d, sink->is_database ? " of " : " in ", sink->report.directory);
    say_node(d, n, " on ", sink->node);
}

static const char *presence_text(enum pipeline_presence presence)
{
    return presence == PIPELINE_DEAD   ? "is dead"
           : presence == PIPELINE_LEFT ? "has left the cluster"
                                       : "is not answering";
}

static void describe_disk(
        struct pipeline_diagnosis *d, const struct node *n, const struct pipeline_sink *sink)
{
    say(d, "the disk");
    say_text(d, " of ", sink->report.directory);
    say_node(d, n, " on ", sink->node);
    if (shuffle_legacy_is_disk_full(sink->report.error)) {
        say(d, " is full");
    } else {
        say(d, " cannot be written");
        say_text(d, ": ", sink->report.error);
    }
    say(d, "%s", sink->is_stale ? "; its program has stopped, and must be started again" : "");
}

static void describe_missing(struct pipeline_diagnosis *d, const struct node *n,
        const struct pipeline_stage *stage, const struct pipeline_sink *sink)
{
    size_t missing = 0;

    for (size_t i = 0; i < stage->sinks_count; i++) {
        missing += stage->sinks[i].is_missing ? 1 : 0;
    }
    say(d, "partition %" PRIu64 "/%" PRIu32 " has no worker", sink->report.progress.partition,
            stage->partitions);
    if (sink->node == 0) {
        say(d, ", and no node has held it yet");
    } else {
        say_node(d, n, "; it was last held by ", sink->node);
    }
    if (sink->presence != PIPELINE_ANSWERED) {
        say(d, ", which %s", presence_text(sink->presence));
    }
    if (missing > 1) {
        say(d, " (%zu partitions are missing in all)", missing);
    }
}

/* The sentence of a stage's wait begins with "waiting", unless its code is unknown. It mentions a
 * node only by its id, so the name of that node is added. */
static void describe_wait(struct pipeline_diagnosis *d, const struct node *n,
        const struct pipeline_view *view, const struct pipeline_wait *wait)
{
    uint64_t mentioned = wait->reason.node;
    enum pipeline_presence presence = pipeline_presence_of(n, view, mentioned);

    d->node = mentioned != 0 ? mentioned : wait->node;
    if (presence != PIPELINE_ANSWERED) {
        say_node(d, n, "", mentioned);
        say(d, " %s, and ", presence_text(presence));
    }
    say_node(d, n, "", wait->node);
    say(d, " %s %s", wait->reason.code == SHUFFLE_REASON_UNKNOWN ? "reports:" : "is", wait->text);
    if (presence == PIPELINE_ANSWERED && d->node != wait->node) {
        say_node(d, n, "; check ", mentioned);
    }
}

static void describe_error(
        struct pipeline_diagnosis *d, const struct node *n, const struct pipeline_sink *sink)
{
    char duration[FORMAT_TEXT_BYTES];

    if (request_report_has_disk_error(&sink->report)) {
        describe_disk(d, n, sink);
        return;
    }
    say_program(d, n, sink);
    if (sink->is_stale) {
        say(d, " has stopped after an error");
    } else {
        say(d, " has been failing for %s", format_ms(sink->report.progress.error_ms, duration));
    }
    say_text(d, ": ", sink->report.error);
}

/* A pipe falls behind through no fault of its own if its second stage does not accept records. */
static void describe_behind(struct pipeline_diagnosis *d, const struct node *n,
        const struct pipeline_view *view, const struct pipeline_sink *sink)
{
    const struct pipeline_stage *next = pipeline_view_find(view, sink->report.to);
    char age[FORMAT_TEXT_BYTES];

    if (sink->is_database) {
        d->node = 0; /* Any of the workers may be the cause. */
        say_text(d, "the workers of ", sink->report.directory);
        say(d, " are not keeping up, or one of them is stuck in its transaction: ");
    } else if (next != NULL && pipeline_is_stalled(next)) {
        say_program(d, n, sink);
        say(d, " is held up by the stalled stage %s: ", next->name);
    } else {
        say_program(d, n, sink);
        say(d, " is not keeping up: ");
    }
    say_batches(d, &sink->report.progress);
    say(d, " waiting, the oldest for %s", format_ms(sink->report.progress.oldest_ms, age));
}

static void describe_sink(struct pipeline_diagnosis *d, const struct node *n,
        const struct pipeline_view *view, const struct pipeline_stage *stage, struct finding found)
{
    const struct pipeline_sink *sink = found.sink;

    d->node = sink->node;
    switch (found.fault) {
    case FAULT_STRANDED:
        say_node(d, n, "", sink->node);
        say(d, " %s, and ", presence_text(sink->presence));
        say_batches(d, &sink->report.progress);
        say(d, " stranded on it");
        break;
    case FAULT_LEFT_BEHIND:
    case FAULT_ABANDONED:
        say_program(d, n, sink);
        say(d, " has stopped, and ");
        say_batches(d, &sink->report.progress);
        say(d, sink->is_database ? " waiting in its database" : " stranded in its directory");
        if (bytes_equal_text(sink->report.kind, "batches")) {
            say(d, "; the last batch that it read may already be processed");
        }
        say_text(d, "; its last error was: ", sink->report.error);
        break;
    case FAULT_LAST_SINK:
        say_node(d, n, "", sink->node);
        say(d, stage->has_database
                        ? " has lost the last worker, and batches may be waiting in the database"
                        : " is dead and may hold unprocessed batches, and no other node has a "
                          "sink");
        break;
    case FAULT_UNKNOWN_BACKLOG:
        say_node(d, n, "", sink->node);
        say(d, " is dead, and the backlog of its partition %" PRIu64 "/%" PRIu32 " is unknown",
                sink->report.progress.partition, stage->partitions);
        break;
    case FAULT_MISSING:
        describe_missing(d, n, stage, sink);
        break;
    case FAULT_DISK:
    case FAULT_DETACHED:
    case FAULT_ERROR:
        describe_error(d, n, sink);
        break;
    case FAULT_BEHIND:
        describe_behind(d, n, view, sink);
        break;
    case FAULT_CRASH_LOOP:
    case FAULT_NO_WORKER:
    case FAULT_WAIT:
    case FAULT_FULL:
    case FAULT_SOURCE:
    case FAULT_NONE:
        break;
    }
}

static void describe_source(struct pipeline_diagnosis *d, const struct node *n,
        const struct pipeline_view *view, const struct pipeline_stage *stage)
{
    const struct pipeline_source *source = pipeline_find_faulty_source(stage);
    enum pipeline_presence presence = pipeline_presence_of(n, view, source->row.node);
    char duration[FORMAT_TEXT_BYTES];

    d->node = source->row.node;
    say(d, source->row.name.size == 0 ? "a source" : "the source");
    say_text(d, " ", source->row.name);
    say_node(d, n, " on ", source->row.node);
    if (is_gone(presence)) {
        say(d, ", which %s,", presence_text(presence));
    }
    if (source->state == NODE_SOURCE_RUNNING) {
        say(d, " has been failing for %s",
                format_ms(row_known_or_zero(source->row.error_ms), duration));
    } else if (source->row.error.size > 0) {
        say(d, " has stopped after an error");
    } else {
        say(d, " has crashed before the end of its input");
    }
    say_text(d, ": ", source->row.error);
    if (source->state == NODE_SOURCE_CRASHED) {
        say(d, "; start it again, or if it is no longer needed, run: weft forget source %s",
                stage->name);
        say_text(d, " ", source->row.name);
    }
}

static void describe_peer(
        struct pipeline_diagnosis *d, const struct node *n, const struct pipeline_peer *peer)
{
    struct error note;

    pipeline_peer_note(n, peer, &note);
    d->node = peer->node;
    say(d, "%s", note.text);
}

/* A slow disk is not a fault of the stage, but it explains why commits are rare. */
static void describe_slow_disks(
        struct pipeline_diagnosis *d, const struct node *n, const struct pipeline_stage *stage)
{
    char disks[NODE_SLOW_DISKS_BYTES];
    uint64_t node = node_describe_slow_disks(n, disks);

    if (stage->slow_sink_node != 0) {
        say_node(d, n, d->cause[0] == '\0' ? "the sink on " : "; the sink on ",
                stage->slow_sink_node);
        say(d, " is slow to write to its disk");
    }
    if (node != 0) {
        say(d, "%s%s", d->cause[0] == '\0' ? "" : "; ", disks);
    }
    if (d->node == 0) {
        d->node = stage->slow_sink_node != 0 ? stage->slow_sink_node : node;
    }
}

/* Records that were set aside do not hold the stage up, but someone must deal with them. */
static void describe_failed_records(
        struct pipeline_diagnosis *d, const struct node *n, const struct pipeline_stage *stage)
{
    uint64_t total = stage->reported.progress.failed_records;
    const struct pipeline_sink *most = NULL;
    uint64_t highest = 0;
    char count[FORMAT_TEXT_BYTES];

    for (size_t i = 0; i < stage->sinks_count; i++) {
        uint64_t records = row_known_or_zero(stage->sinks[i].report.progress.failed_records);

        if (records > highest) {
            highest = records;
            most = &stage->sinks[i];
        }
    }
    say(d, "%s%s %s", d->cause[0] == '\0' ? "" : "; ", format_count(total, count),
            total == 1 ? "record is" : "records are");
    if (most == NULL) {
        say(d, " set aside");
    } else if (most->is_database) {
        say(d, " in the table weft_failed");
    } else {
        say(d, " set aside%s", highest < total ? ", for example" : "");
        say_text(d, " in ", most->report.directory);
        say_node(d, n, "/failed on ", most->node);
        d->node = d->node != 0 ? d->node : most->node;
    }
}

bool pipeline_describe_failing_keys(
        const struct pipeline_stage *stage, char text[static PIPELINE_CAUSE_BYTES])
{
    uint64_t keys = row_known_or_zero(stage->reported.progress.failing_keys);
    char count[FORMAT_TEXT_BYTES];

    for (size_t i = 0; keys > 0 && i < stage->sinks_count; i++) {
        struct bytes example = stage->sinks[i].report.failing_key;

        if (example.size > 0 && !stage->sinks[i].is_stale) {
            (void)snprintf(text, PIPELINE_CAUSE_BYTES, "%s %s %.*s", format_count(keys, count),
                    keys == 1 ? "key is failing:" : "keys are failing, for example",
                    (int)example.size, (const char *)example.data);
            return true;
        }
    }
    return false;
}

/* Where the time of the last commit is unknown, an attached source counts as activity. */
static bool is_active(const struct pipeline_stage *stage)
{
    if (stage->reported.progress.batches > 0 || stage->congestion[0] != '\0') {
        return true;
    }
    return stage->last_commit_epoch != 0 ? stage->last_commit_ms <= RECENT_COMMIT_MS
                                         : stage->total.sources > 0 && stage->total.records_in > 0;
}

/* Names a link because of which a sink of the stage has no keys. */
static void describe_detour(struct pipeline_diagnosis *d, const struct node *n, struct bytes stage)
{
    const struct commit *c = &n->commit;

    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member *m = &commit_participants_node_at(c, i)->facts;
        const struct shuffle_sink_id sink = {
                m->id, m->generation, commit_stages_sink_number(m, stage)};
        uint64_t other = sink.number == 0 ? 0 : commit_detours_find_avoider(c, stage, m->id);

        if (other != 0 && !commit_is_placed(c, stage, &sink)) {
            say(d, "%skeys have moved to other sinks", d->cause[0] == '\0' ? "" : "; ");
            say_node(d, n, " until the link between ", m->id);
            say_node(d, n, " and ", other);
            say(d, " works reliably");
            return;
        }
    }
}

/* This node cannot query the sources that wait for its sink across a severed link. */
static void describe_cut_off_sources(
        struct pipeline_diagnosis *d, const struct node *n, struct bytes stage)
{
    const struct commit *c = &n->commit;
    const struct shuffle_sink_id sink = {
            c->options.id, c->options.generation, commit_stages_sink_number(commit_self(c), stage)};
    uint64_t other = commit_detours_find_avoider(c, stage, sink.node);

    if (commit_is_placed(c, stage, &sink) && commit_detours_is_severed(c, stage, other)) {
        d->state = PIPELINE_STALLED;
        say_node(d, n, d->cause[0] == '\0' ? "sources on " : "; sources on ", other);
        say(d, " must wait, because nodes %" PRIu64 " and %" PRIu64 " cannot reach each other",
                sink.node, other);
    }
}

void pipeline_diagnose(const struct node *n, const struct pipeline_view *view,
        const struct pipeline_stage *stage, struct pipeline_diagnosis *result)
{
    struct finding found = find_fault(stage);
    bool has_failed_records = row_known_or_zero(stage->reported.progress.failed_records) > 0;
    bool is_failing = found.fault >= FAULT_SOURCE || has_failed_records;
    char keys[PIPELINE_CAUSE_BYTES];

    result->fault = found.fault;
    result->has_sink = has_running_sink(stage);
    result->node = 0;
    result->cause[0] = '\0';
    result->state = found.fault >= FAULT_NO_WORKER ? PIPELINE_STALLED
                    : is_failing                   ? PIPELINE_FAILING
                    : found.fault == FAULT_BEHIND  ? PIPELINE_BEHIND
                    : is_active(stage)             ? PIPELINE_OK
                                                   : PIPELINE_IDLE;
    if (found.sink != NULL) {
        describe_sink(result, n, view, stage, found);
    } else if (found.fault == FAULT_SOURCE) {
        describe_source(result, n, view, stage);
    } else if (found.fault == FAULT_FULL) {
        result->node = stage->full_node;
        say_node(result, n, "a sink on ", stage->full_node);
        say(result, " is full: %s", stage->full_status);
    } else if (found.fault == FAULT_WAIT) {
        describe_wait(result, n, view, &stage->wait);
    } else if (stage->verdict.named != NULL) {
        describe_peer(result, n, stage->verdict.named);
    } else if (stage->has_database && stage->has_unknown_backlog && !result->has_sink) {
        say(result, "no worker is running, so the backlog in the database is unknown");
    } else {
        say(result, "%s", stage->congestion);
    }
    if (found.sink == NULL && found.fault != FAULT_SOURCE && stage->is_exactly_once &&
            stage->total.sources + stage->total.sinks > 0) {
        describe_slow_disks(result, n, stage);
    }
    describe_cut_off_sources(result, n, bytes_text(stage->name));
    describe_detour(result, n, bytes_text(stage->name));
    if (stage->kept_out_node != 0) {
        say_node(result, n, result->cause[0] == '\0' ? "a sink on " : "; a sink on ",
                stage->kept_out_node);
        say(result, " " PIPELINE_KEPT_OUT);
    }
    if (stage->job[0] != '\0') {
        say(result, "%sthe job is %s", result->cause[0] == '\0' ? "" : "; ", stage->job);
    }
    if (pipeline_describe_failing_keys(stage, keys)) {
        say(result, "%s%s", result->cause[0] == '\0' ? "" : "; ", keys);
    }
    if (has_failed_records) {
        describe_failed_records(result, n, stage);
    }
}
