#include "node/monitor/stages/diagnose.h"

#include <inttypes.h>

#include "base/text/format.h"
#include "commit/state/detours.h"
#include "commit/state/participants.h"
#include "node/monitor/health/health.h"
#include "node/monitor/stages/gather.h"
#include "node/monitor/stages/peers_json.h"
#include "node/monitor/stages/sink_findings.h"

enum {
    RECENT_COMMIT_MS = 10000, /* An exactly-once stage without a more recent commit is idle. */
};

const char *const monitor_states[] = {"idle", "ok", "behind", "failing", "stalled", NULL};

bool monitor_state_is_fault(enum monitor_state state)
{
    return state >= MONITOR_BEHIND;
}

/* --- waits --- */

static const char stuck_peer_remedy[] =
        "Check whether that program is computing, blocked or frozen, and restart it if necessary.";

/* If the node lacks processor time, adds that finding and returns true. */
static bool add_starved(struct findings *f, uint64_t node)
{
    if (node == 0 || !node_is_starved(f->n, node)) {
        return false;
    }
    finding_say_node(f, "", node);
    finding_say(f, " " NODE_STARVED_TEXT);
    finding_summarize(f, "a node " NODE_STARVED_TEXT);
    finding_advise(f, "Raise its quota, or start the programs that share that quota with nice.");
    finding_end(f, node);
    return true;
}

/* Like add_starved, for the first such node that has a program of the stage. */
static bool add_any_starved(struct findings *f)
{
    for (size_t i = 0; i < f->stage->nodes_count; i++) {
        if (add_starved(f, f->stage->nodes[i].id)) {
            return true;
        }
    }
    for (size_t i = 0; i < f->stage->sinks_count; i++) {
        if (add_starved(f, f->stage->sinks[i].node)) {
            return true;
        }
    }
    return false;
}

static bool blames_network_or_disk(const struct monitor_wait *wait)
{
    return monitor_is_broken_link(wait->reason) || wait->reason.code == SHUFFLE_WAIT_NETWORK_FULL ||
           wait->reason.code == SHUFFLE_WAIT_SINK_SYNCING;
}

/* The text of a wait contains its own advice, if there is any. */
static const char *remedy_for_wait(const struct findings *f, uint64_t node)
{
    const struct monitor_stage *stage = f->stage;

    if (monitor_presence_of(f->n, f->view, node) != MONITOR_ANSWERED) {
        return "That node is down or does not answer. Start it, or repair its network.";
    }
    if (monitor_is_broken_link(stage->wait.reason)) {
        return "Check both nodes, and look for a firewall or a wrong MTU between them.";
    }
    if (stage->wait.reason.code == SHUFFLE_WAIT_UNFINISHED_SOURCE) {
        return "The job ends only after that source has finished.";
    }
    if (stage->wait.reason.code == SHUFFLE_WAIT_MORE_SINKS && stage->peers_count > 0) {
        return "Start the missing peers. If they are running, check with weft members that their "
               "nodes have joined.";
    }
    if (stage->verdict.stuck != NULL) {
        return stuck_peer_remedy;
    }
    if (stage->total.sinks == 0 && stage->kept_out_node == 0 && stage->peers_count == 0) {
        return "Check that a worker or another sink of the stage is running.";
    }
    return "";
}

/* The sentence of a stage's wait begins with "waiting", unless its code is unknown. It mentions a
 * node only by its id, so the name of that node is added. */
static void add_wait(struct findings *f)
{
    const struct monitor_wait *wait = &f->stage->wait;
    uint64_t mentioned = wait->reason.node;
    uint64_t blamed = mentioned != 0 ? mentioned : wait->node;
    enum monitor_presence presence = monitor_presence_of(f->n, f->view, mentioned);

    if (blames_network_or_disk(wait) && (add_starved(f, mentioned) || add_starved(f, wait->node))) {
        return;
    }
    if (presence != MONITOR_ANSWERED) {
        finding_say_node(f, "", mentioned);
        finding_say(f, " %s, and ", finding_presence_text(presence));
    }
    finding_say_node(f, "", wait->node);
    finding_say(f, " %s %s", wait->reason.code == SHUFFLE_REASON_UNKNOWN ? "reports:" : "is",
            wait->text);
    if (presence == MONITOR_ANSWERED && blamed != wait->node) {
        finding_say_node(f, "; check ", mentioned);
    }
    finding_summarize(f, "%s", wait->text);
    finding_advise(f, "%s", remedy_for_wait(f, blamed));
    finding_end(f, blamed);
    (void)add_starved(f, blamed);
}

static void add_full_sink(struct findings *f)
{
    finding_say_node(f, "a sink on ", f->stage->full_node);
    finding_say(f, " is full: %s", f->stage->full_status);
    finding_summarize(f, "%s", f->stage->full_status);
    finding_advise(f,
            "It attaches again once half of its batches are processed. If they cannot "
            "be, as when pipes form a circle, restart it with a higher --max-bytes or max_bytes.");
    finding_end(f, f->stage->full_node);
}

/* --- programs --- */

static void add_peer(struct findings *f, bool has_crashed)
{
    const struct monitor_peer *peer = f->stage->verdict.named;
    struct error note;

    monitor_peer_note(f->n, peer, &note);
    finding_say(f, "%s", note.text);
    if (has_crashed) {
        finding_advise(f,
                "Check the log of its program, and the memory limit of its container. If it was "
                "stopped on purpose, give it a handler for SIGTERM that closes its "
                "handle. " MONITOR_FORGET_REMEDY,
                f->stage->name);
    } else if (peer == f->stage->verdict.stuck) {
        finding_advise(f, stuck_peer_remedy);
    }
    finding_end_plain(f, peer->node);
}

static void say_source(struct findings *f, const struct source_row *source)
{
    enum monitor_presence presence = monitor_presence_of(f->n, f->view, source->node);
    char duration[FORMAT_TEXT_BYTES];

    finding_say(f, source->name.size == 0 ? "a source" : "the source");
    finding_say_text(f, " ", source->name);
    finding_say_node(f, " on ", source->node);
    if (presence == MONITOR_DEAD || presence == MONITOR_LEFT) {
        finding_say(f, ", which %s,", finding_presence_text(presence));
    }
    if (source->state == NODE_SOURCE_RUNNING) {
        finding_say(f, " has been failing for %s",
                format_ms(row_known_or_zero(source->error_ms), duration));
    } else if (source->error.size > 0) {
        finding_say(f, " has stopped after an error");
    } else {
        finding_say(f, " has crashed before the end of its input");
    }
    finding_say_text(f, ": ", source->error);
    if (source->state == NODE_SOURCE_CRASHED) {
        finding_say(f, "; start it again, or if it is no longer needed, run: weft forget source %s",
                f->stage->name);
        finding_say_text(f, " ", source->name);
    }
}

static void add_source(struct findings *f, const struct source_row *source, bool is_main_fault)
{
    if (is_main_fault) {
        say_source(f, source);
    }
    if (source->error.size > 0) {
        finding_summarize(f, "%.*s", FINDING_TEXT(source->error));
    } else if (source->state == NODE_SOURCE_CRASHED) {
        finding_summarize(f, "the source %.*s has crashed before the end of its input",
                FINDING_TEXT(source->name));
    }
    if (source->state == NODE_SOURCE_CRASHED) {
        finding_advise(f,
                "Start the source again, or if it is no longer needed, run: weft forget source %s "
                "%.*s",
                f->stage->name, FINDING_TEXT(source->name));
    } else {
        finding_advise(f, "Check the input and the log of the source%s%.*s.",
                source->name.size > 0 ? " " : "", FINDING_TEXT(source->name));
    }
    finding_end(f, source->node);
}

/* Adds the main fault unless it belongs to a sink or a source, or else the main remark. */
static void add_main_finding(struct findings *f, struct stage_fault fault)
{
    const struct monitor_stage *stage = f->stage;

    if (fault.kind == FAULT_FULL) {
        add_full_sink(f);
    } else if (fault.kind == FAULT_WAIT) {
        add_wait(f);
    } else if (stage->verdict.named != NULL) {
        add_peer(f, fault.kind == FAULT_CRASH);
    } else if (stage->has_database && stage->has_unknown_backlog && !fault.has_sink) {
        finding_say(f, "no worker is running, so the backlog in the database is unknown");
        if (fault.kind == FAULT_NO_WORKER) {
            finding_advise(f,
                    "Start a worker, or use weft forget stage if the stage is no longer needed.");
        }
        finding_end_plain(f, 0);
    } else if (stage->congestion[0] != '\0' && !add_any_starved(f)) {
        finding_say(f, "%s", stage->congestion);
        finding_end_plain(f, 0);
    }
}

/* --- remarks --- */

/* A slow disk is not a fault of the stage, but it explains why commits are rare. */
static void add_slow_disks(struct findings *f)
{
    static const char remedy[] =
            "Commits continue, but take longer. Find out what else uses the disk.";
    uint64_t sink_node = f->stage->slow_sink_node;
    char disks[NODE_SLOW_DISKS_BYTES];
    uint64_t node = node_describe_slow_disks(f->n, disks);

    if (sink_node != 0 && !add_starved(f, sink_node)) {
        finding_say_node(f, "the sink on ", sink_node);
        finding_say(f, " is slow to write to its disk");
        finding_summarize(f, "a sink is slow to write to its disk");
        finding_advise(f, remedy);
        finding_end(f, sink_node);
    }
    (void)add_starved(f, node_find_starved_writer(f->n));
    if (node != 0) {
        finding_say(f, "%s", disks);
        finding_advise(f, remedy);
        finding_end_plain(f, node);
    }
}

/* This node cannot query the sources that wait for its sink across a severed link. Returns true if
 * there are such sources. */
static bool add_cut_off_sources(struct findings *f)
{
    const struct commit *c = &f->n->commit;
    struct bytes stage = bytes_text(f->stage->name);
    const struct shuffle_sink_id sink = shuffle_member_committing_sink(commit_self(c), stage);
    uint64_t other = commit_detours_find_avoider(c, stage, sink.node);

    if (!commit_is_placed(c, stage, &sink) || !commit_detours_is_severed(c, stage, other)) {
        return false;
    }
    finding_say_node(f, "sources on ", other);
    finding_say(f, " must wait, because nodes %" PRIu64 " and %" PRIu64 " cannot reach each other",
            sink.node, other);
    finding_end_plain(f, 0);
    return true;
}

/* Names a link because of which a sink of the stage has no keys. */
static void add_detour(struct findings *f)
{
    const struct commit *c = &f->n->commit;
    struct bytes stage = bytes_text(f->stage->name);

    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member *m = &commit_participants_node_at(c, i)->facts;
        const struct shuffle_sink_id sink = shuffle_member_committing_sink(m, stage);
        uint64_t other = sink.number == 0 ? 0 : commit_detours_find_avoider(c, stage, m->id);

        if (other != 0 && !commit_is_placed(c, stage, &sink)) {
            finding_say_node(f, "keys have moved to other sinks until the link between ", m->id);
            finding_say_node(f, " and ", other);
            finding_say(f, " works reliably");
            finding_end_plain(f, 0);
            return;
        }
    }
}

static void add_kept_out(struct findings *f)
{
    static const char text[] =
            "is kept out, because the stage belongs to other tables in PostgreSQL";

    finding_say_node(f, "a sink on ", f->stage->kept_out_node);
    finding_say(f, " %s", text);
    finding_summarize(f, "a sink %s", text);
    finding_advise(f,
            "Stop that sink. To give it the stage instead, stop the workers of those tables, and "
            "run: weft forget stage %s",
            f->stage->name);
    finding_end(f, f->stage->kept_out_node);
}

/* --- the list --- */

/* Where the time of the last commit is unknown, an attached source counts as activity. */
static bool is_active(const struct monitor_stage *stage)
{
    if (stage->reported.progress.batches > 0 || stage->congestion[0] != '\0') {
        return true;
    }
    return stage->last_commit_epoch != 0 ? stage->last_commit_ms <= RECENT_COMMIT_MS
                                         : stage->total.sources > 0 && stage->total.records_in > 0;
}

static enum monitor_state state_of(const struct monitor_stage *stage, struct stage_fault fault)
{
    if (stage_fault_stalls(fault)) {
        return MONITOR_STALLED;
    }
    if (fault.kind >= FAULT_SOURCE ||
            row_known_or_zero(stage->reported.progress.failed_records) > 0) {
        return MONITOR_FAILING;
    }
    if (fault.kind == FAULT_BEHIND) {
        return MONITOR_BEHIND;
    }
    return is_active(stage) ? MONITOR_OK : MONITOR_IDLE;
}

/* Returns the state of the stage. */
static enum monitor_state add_findings(struct findings *f)
{
    const struct monitor_stage *stage = f->stage;
    const struct stage_fault fault = stage_fault_find(stage);
    const struct source_row *main_source =
            fault.kind == FAULT_SOURCE ? monitor_find_faulty_source(stage) : NULL;
    bool blames_program = fault.sink != NULL || main_source != NULL;
    bool is_cut_off;

    if (!blames_program) {
        add_main_finding(f, fault);
    }
    sink_findings_add_faults(f, fault);
    for (size_t i = 0; i < stage->sources_count; i++) {
        const struct source_row *source = &stage->sources[i];

        add_source(f, source, main_source != NULL && source == main_source);
    }
    if (!blames_program && stage->is_exactly_once &&
            stage->total.sources + stage->total.sinks > 0) {
        add_slow_disks(f);
    }
    is_cut_off = add_cut_off_sources(f);
    add_detour(f);
    if (stage->kept_out_node != 0) {
        add_kept_out(f);
    }
    if (stage->job[0] != '\0') {
        finding_say(f, "the job is %s", stage->job);
        finding_end_plain(f, 0);
    }
    sink_findings_add_records(f);
    return is_cut_off ? MONITOR_STALLED : state_of(stage, fault);
}

void monitor_diagnose(const struct node *n, const struct monitor_view *view,
        const struct monitor_stage *stage, struct json_object *faults,
        struct monitor_diagnosis *result)
{
    struct findings f = {.n = n, .view = view, .stage = stage, .result = result, .faults = faults};

    *result = (struct monitor_diagnosis){.node = 0};
    result->state = add_findings(&f);
}
