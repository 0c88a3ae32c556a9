#include "node/monitor/stages/stage_fault.h"

#include "base/macros.h"

enum {
    /* Shorter waits are normal: workers start and finish one after another, and a sink takes time
     * to sync its files. */
    EXPLAINED_WAIT_MS = 2000, /* for a wait whose cause is known to be a fault */
};

static bool has_waited(const struct monitor_stage *stage, uint64_t duration_ms)
{
    return stage->wait.node != 0 && stage->wait.duration_ms >= duration_ms;
}

/* Returns true if the stage would have to wait even if all of its sinks worked. */
static bool waits_for_cluster(const struct monitor_stage *stage)
{
    return stage->wait.reason.code == SHUFFLE_WAIT_CLUSTER ||
           monitor_is_broken_link(stage->wait.reason);
}

static bool has_running_sink(const struct monitor_stage *stage)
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

enum monitor_fault stage_fault_of_sink(
        const struct monitor_stage *stage, const struct monitor_sink *sink, bool has_sink)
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
    if (sink->report.progress.batches > 0 &&
            (sink->presence == MONITOR_DEAD || sink->presence == MONITOR_LEFT)) {
        return FAULT_STRANDED;
    }
    if (sink->report.progress.batches > 0 && sink->is_stale && sink->presence == MONITOR_ANSWERED) {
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
    if (!has_sink && sink->presence == MONITOR_DEAD && !has_partition) {
        return FAULT_LAST_SINK;
    }
    if (sink->presence == MONITOR_DEAD && has_partition && !sink->has_backlog) {
        return FAULT_UNKNOWN_BACKLOG;
    }
    return MIN(sink->report.progress.oldest_ms, delay_ms) > MONITOR_BEHIND_MS ? FAULT_BEHIND
                                                                              : FAULT_NONE;
}

/* Of several sinks with the same fault, the one with the oldest batch is chosen. */
struct stage_fault stage_fault_find(const struct monitor_stage *stage)
{
    bool awaits_commit = stage->is_exactly_once && stage->total.sources > 0;
    bool is_urgent = awaits_commit || stage->wait.reason.code == SHUFFLE_WAIT_UNFINISHED_SOURCE;
    bool has_sink = has_running_sink(stage);
    struct stage_fault found = {FAULT_NONE, NULL, has_sink};

    if (stage->verdict.is_failing) {
        found.kind = FAULT_CRASH;
    } else if (has_waited(stage, is_urgent ? MONITOR_COMMIT_WAIT_MS : MONITOR_LONG_WAIT_MS)) {
        found.kind = FAULT_WAIT;
    }
    for (size_t i = 0; i < stage->sinks_count; i++) {
        const struct monitor_sink *sink = &stage->sinks[i];
        enum monitor_fault kind = stage_fault_of_sink(stage, sink, has_sink);

        if (kind > found.kind ||
                (kind == found.kind && found.sink != NULL &&
                        sink->report.progress.oldest_ms > found.sink->report.progress.oldest_ms)) {
            found = (struct stage_fault){kind, sink, has_sink};
        }
    }
    if (found.kind == FAULT_WAIT && stage->full_node != 0 && !waits_for_cluster(stage)) {
        found.kind = FAULT_FULL;
    }
    if (found.kind < FAULT_NO_WORKER && stage->lacks_workers && stage->has_unknown_backlog &&
            !has_sink && found.kind != FAULT_ERROR) {
        found = (struct stage_fault){FAULT_NO_WORKER, NULL, has_sink};
    }
    if (found.kind < FAULT_SOURCE && monitor_find_faulty_source(stage) != NULL) {
        found = (struct stage_fault){FAULT_SOURCE, NULL, has_sink};
    }
    return found;
}
