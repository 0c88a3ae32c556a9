#include "node/monitor/programs/crash_detector_json.h"

#include <inttypes.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/programs/crash_log.h"
#include "node/monitor/programs/crash_rules.h"
#include "node/monitor/programs/incidents_json.h"
#include "node/monitor/programs/rows_json.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/peers/progress.h"

enum {
    SETTLE_MS = 2000, /* The time in which the last news of a process can still arrive. */
    /* An older process has started out of this node's sight, perhaps after a clean leave. */
    NEW_PROCESS_MS = 15000,
    LISTED_STAGES_MAX = 32,
};

/* Describes a program for the log. `stage` is empty if the program has opened no stage. */
static const char *describe_program(const char *stage, const char *node, struct error *out)
{
    if (stage[0] == '\0') {
        (void)error_set(out, 0, "the program on %s", node);
    } else {
        (void)error_set(out, 0, "the peer of stage %s on %s", stage, node);
    }
    return out->text;
}

/* --- local runs --- */

/* Adds crashes of a local run to the table of incidents and to the log. */
static void record_crashes(struct node *n, const char *stage, uint64_t began_ms, uint64_t count,
        const struct request_end *end)
{
    struct error ending = {.text = ""};
    struct error program;

    node_add_crashes(n, stage, began_ms, count, end);
    node_describe_ending(end->exit_code, end->signal, &ending);
    node_crash_log_add(n, describe_program(stage, "this node", &program), count, ending.text);
}

/* The latest crash of the local peer was planned, and so deserves no warning. */
static void record_planned_end(struct node *n, const char *stage)
{
    struct error program;

    node_note_planned_end(n, stage);
    node_crash_log_withdraw(n, describe_program(stage, "this node", &program));
}

static void end_peer_run(struct node *n, struct shuffle_stage *stage)
{
    struct shuffle_peer_run *run = &stage->peer_run;

    if (stage->new_crashes > 0 && run->state != SHUFFLE_RUN_REPORTED) {
        record_crashes(n, stage->name, run->opened_ms, stage->new_crashes,
                &(struct request_end){.exit_code = 0});
        run->state = SHUFFLE_RUN_CRASHED;
        if (run->has_succeeded) {
            record_planned_end(n, stage->name);
        }
    } else if (run->state == SHUFFLE_RUN_OPEN) {
        run->state = SHUFFLE_RUN_CLOSED;
        run->closed_ms = n->now_ms;
    }
    stage->new_crashes = 0;
}

static bool is_running(const struct shuffle_peer_run *run)
{
    return run->state == SHUFFLE_RUN_OPEN || run->state == SHUFFLE_RUN_CLOSED;
}

static enum node_run_outcome outcome_so_far(const struct node *n, uint64_t began_ms)
{
    return n->now_ms >= began_ms + NODE_GOOD_RUN_MS ? NODE_RUN_LONG : NODE_RUN_UNPROVEN;
}

void node_update_stage_run(struct node *n, struct shuffle_stage *stage)
{
    struct shuffle_peer_run *run = &stage->peer_run;
    const struct shuffle_sink *sink = stage->sink;

    if (sink == NULL || sink->number != run->sink_number) {
        end_peer_run(n, stage);
        if (sink != NULL && shuffle_sink_is_handle(sink)) {
            *run = (struct shuffle_peer_run){
                    .state = SHUFFLE_RUN_OPEN, .sink_number = sink->number, .opened_ms = n->now_ms};
            n->runs.has_opened_stage = true;
        } else if (sink != NULL) {
            run->has_other_sink = true;
        }
    }
    if (run->state == SHUFFLE_RUN_CLOSED && !n->runs.is_launched) {
        node_note_later_run(n, stage->name, run->opened_ms, NODE_RUN_ENDED_WELL);
        run->state = SHUFFLE_RUN_NONE;
    } else if (is_running(run)) {
        node_note_later_run(n, stage->name, run->opened_ms, outcome_so_far(n, run->opened_ms));
    }
    if (run->state == SHUFFLE_RUN_NONE && run->closed_ms != 0) {
        /* This is repeated, because the news of a crash can arrive after the survivor's end. */
        node_note_good_end(n, stage->name, run->closed_ms);
    } else if (sink != NULL && is_running(run) && !shuffle_progress_is_blocked(sink, n->now_ms)) {
        node_close_crashes(n, stage->name, NODE_GOOD_RUN_MS);
    }
}

static void list_stages(struct json_object *names, const struct node *n)
{
    for (const struct shuffle_stage *s = n->streams.stages;
            s != NULL && json_count(names) < LISTED_STAGES_MAX; s = s->next) {
        if (is_running(&s->peer_run)) {
            (void)json_object_array_add(names, json_object_new_string(s->name));
        }
    }
    if (n->runs.is_launched && !n->runs.has_opened_stage) {
        (void)json_object_array_add(names, json_object_new_string(""));
    }
}

static void publish_entry(struct node *n)
{
    struct json_object *object = json_object_new_object();
    struct json_object *names = json_add_array(object, "stages");

    if (n->state < NODE_DRAINING) {
        list_stages(names, n);
    }
    json_add_digits(object, "run", n->incidents.first_generation);
    rows_publish(n, NODE_RUNS_KEY, object);
}

void node_publish_runs(struct node *n)
{
    for (const struct shuffle_group *g = n->groups.first; g != NULL; g = g->next) {
        if (g->state == SHUFFLE_GROUP_RUNNING) {
            node_note_group_run(n, g->name, g->started_ms, outcome_so_far(n, g->started_ms));
        }
    }
    if (n->runs.is_launched) {
        node_note_later_run(n, "", n->runs.launched_ms, outcome_so_far(n, n->runs.launched_ms));
    }
    if (n->runs.launched_ms != 0 || n->runs.has_opened_stage) {
        publish_entry(n);
    }
    node_crash_log_write(n);
}

void node_update_runs(struct node *n)
{
    for (struct shuffle_stage *stage = n->streams.stages; stage != NULL; stage = stage->next) {
        node_update_stage_run(n, stage);
    }
    node_publish_runs(n);
}

void node_note_program_start(struct node *n)
{
    n->runs.is_launched = true;
    n->runs.launched_ms = n->now_ms;
    n->runs.has_opened_stage = false;
    node_update_runs(n);
}

static void count_failure(struct node *n, const struct request_end *end)
{
    for (struct shuffle_stage *stage = n->streams.stages; stage != NULL; stage = stage->next) {
        struct shuffle_peer_run *run = &stage->peer_run;

        if (is_running(run) || run->state == SHUFFLE_RUN_CRASHED) {
            record_crashes(n, stage->name, run->opened_ms, is_running(run) ? 1 : 0, end);
            run->state = SHUFFLE_RUN_REPORTED;
        }
    }
    if (!n->runs.has_opened_stage) {
        record_crashes(n, "", n->runs.launched_ms, 1, end);
    }
}

/* A program that does not handle SIGTERM crashes when it is stopped, but needs no replacement. */
static void note_requested_stop(struct node *n)
{
    for (struct shuffle_stage *stage = n->streams.stages; stage != NULL; stage = stage->next) {
        struct shuffle_peer_run *run = &stage->peer_run;

        if (run->state == SHUFFLE_RUN_CRASHED) {
            record_planned_end(n, stage->name);
        }
        if (run->state == SHUFFLE_RUN_OPEN || run->state == SHUFFLE_RUN_CRASHED) {
            node_close_crashes(n, stage->name, 0);
            run->state = SHUFFLE_RUN_REPORTED;
        }
    }
}

/* A program that exits with 0 but does not close its handle can crash, but needs no replacement.
 * The disconnect of that handle may come before or after the launcher's report. */
static void note_success(struct node *n)
{
    node_note_later_run(n, "", n->runs.launched_ms, NODE_RUN_ENDED_WELL);
    for (struct shuffle_stage *stage = n->streams.stages; stage != NULL; stage = stage->next) {
        stage->peer_run.has_succeeded = true;
        if (stage->peer_run.state == SHUFFLE_RUN_CRASHED) {
            record_planned_end(n, stage->name);
        }
    }
}

void node_note_program_end(struct node *n, const struct request_end *end)
{
    node_update_runs(n);
    if (end->exit_code == 0 && end->signal == 0) {
        note_success(n);
    } else if (end->was_stopped) {
        note_requested_stop(n);
    } else {
        count_failure(n, end);
    }
    n->runs.is_launched = false;
    node_update_runs(n);
    node_publish_incidents(n);
}

/* A run that ends because this node is stopping is a failure only if other nodes report it. */
void node_note_group_end(struct node *n, struct bytes group, uint64_t duration_ms, bool has_failed)
{
    uint64_t began_ms = n->now_ms - MIN(duration_ms, n->now_ms);
    char name[SHUFFLE_STAGE_MAX + 1];

    (void)rows_copy_name(group, name, sizeof(name));
    node_note_group_run(n, name, began_ms, has_failed ? NODE_RUN_UNPROVEN : NODE_RUN_ENDED_WELL);
    if (has_failed && n->state < NODE_DRAINING) {
        node_add_group_failure(n, name, began_ms);
    }
}

/* --- runs on other nodes --- */

/* The runs are kept in the table of programs, because gossip soon forgets a dead member. */
static void read_runs(struct node *n, const struct gossip_member *m, uint64_t id)
{
    struct json_object *object = json_parse(node_member_value(m, NODE_RUNS_KEY));
    struct json_object *names = json_field(object, "stages");
    const struct gossip_member *newest = node_member(n, id);
    bool is_outdated = newest != NULL && newest->id.generation > m->id.generation;
    struct node_program run = {.node = id,
            .generation = json_digits(object, "run"),
            .count = 1,
            .kind = NODE_INCIDENT_CRASH,
            .member_generation = m->id.generation,
            .expiry_ms = n->now_ms + NEW_PROCESS_MS};

    (void)rows_copy_name(node_member_value(m, NODE_NAME_KEY), run.name, sizeof(run.name));
    for (struct node_program *p = n->programs.runs.first, *next; p != NULL; p = next) {
        next = p->next;
        if (p->node == id && p->generation == run.generation &&
                p->member_generation <= m->id.generation) {
            node_programs_drop(&n->programs.runs, p);
        }
    }
    for (size_t i = 0; !is_outdated && i < MIN(json_count(names), LISTED_STAGES_MAX); i++) {
        struct bytes stage = json_string(json_item(names, i));

        if (stage.size == 0 || shuffle_wire_is_stage(stage)) {
            (void)node_programs_add(&n->programs.runs, stage, &run);
        }
    }
    json_close(object);
}

/* A node that rejoins is a newcomer too, but its NODE_RUNS_KEY then renews its runs. A crash is
 * dated at the start of the new process, because all witnesses agree on that time. */
static void note_newcomer(struct node *n, const struct gossip_member *m, uint64_t id)
{
    struct bytes name = node_member_value(m, NODE_NAME_KEY);
    bool is_new = m->id.generation + NEW_PROCESS_MS > node_incidents_now_ms(n);

    for (struct node_program *run = n->programs.runs.first; run != NULL; run = run->next) {
        if (run->replaced_ms != 0 || m->id.generation <= run->member_generation) {
            continue;
        }
        if (is_new && (run->node == id || bytes_equal_text(name, run->name))) {
            run->replaced_ms = n->now_ms;
            run->changed_ms = m->id.generation;
        } else if (run->node == id) {
            run->expiry_ms = 0;
        }
    }
}

void node_runs_read_entry(
        struct node *n, const struct gossip_member *m, const struct kv_entry *entry)
{
    struct bytes key = entry->node.key;
    uint64_t id;

    if (bytes_equal_text(key, NODE_RUNS_KEY) && gossip_member_node_id(m, &id)) {
        read_runs(n, m, id);
    } else if (bytes_equal_text(key, NODE_NAME_KEY) && gossip_member_node_id(m, &id)) {
        note_newcomer(n, m, id);
    } else if (bytes_equal_text(key, NODE_INCIDENTS_KEY)) {
        node_merge_incidents(n, m);
    }
}

/* The node of this crash could not log it, so every witness does. */
static void record_remote_crash(struct node *n, const struct node_program *crash)
{
    struct error node;
    struct error program;
    char name[NODE_PROGRAM_NAME_BYTES];

    node_add_remote_crash(n, crash);
    (void)error_set(&node, 0,
            crash->name[0] == '\0' ? "node %" PRIu64 "%s" : "node %" PRIu64 " (%s)", crash->node,
            format_printable(bytes_text(crash->name), name, sizeof(name)));
    node_crash_log_add(
            n, describe_program(crash->stage, node.text, &program), 1, " together with its node");
}

/* Returns false if the run need not be watched any longer. */
static bool check_remote_run(struct node *n, struct node_program *run)
{
    const struct gossip_member *m = node_member(n, run->node);
    uint64_t silence_ms;

    if (m != NULL && m->id.generation == run->member_generation &&
            gossip_member_silence_ms(m, n->now_ms, &silence_ms)) {
        run->expiry_ms = n->now_ms - silence_ms + NODE_INCIDENT_MS;
        if (n->now_ms - silence_ms > run->replaced_ms + SETTLE_MS) {
            run->replaced_ms = 0; /* The two processes merely share a name. */
        }
        if (m->is_live || m->is_beating) {
            return true;
        }
    }
    if (run->replaced_ms != 0 && n->now_ms >= run->replaced_ms + SETTLE_MS) {
        record_remote_crash(n, run);
        return false;
    }
    return n->now_ms < run->expiry_ms;
}

bool node_stage_is_finished(const struct node *n, const struct shuffle_stage *stage)
{
    const struct shuffle_peer_run *run = &stage->peer_run;

    if (stage->sink != NULL || stage->sources_count > 0 || run->has_other_sink) {
        return false;
    }
    if (run->closed_ms == 0 || run->state == SHUFFLE_RUN_REPORTED ||
            stage->new_unread_records > 0) {
        return false;
    }
    for (size_t i = 0; i < stage->pairs.count; i++) {
        const struct shuffle_pair *pair = &stage->pairs.items[i];

        if (pair->lost_messages > 0 && n->now_ms < pair->lost_ms + NODE_INCIDENT_MS) {
            return false;
        }
    }
    return true;
}

/* A launched program keeps its latest stage, to which a later failure of the program belongs. */
static void remove_finished_stages(struct node *n)
{
    struct shuffle_stage *next;
    uint64_t latest = 0;

    for (const struct shuffle_stage *s = n->streams.stages; s != NULL; s = s->next) {
        if (is_running(&s->peer_run)) {
            latest = MAX(latest, s->peer_run.sink_number);
        }
    }
    for (struct shuffle_stage *s = n->streams.stages; s != NULL; s = next) {
        next = s->next;
        if (n->now_ms >= s->peer_run.closed_ms + NODE_FINISHED_STAGE_MS &&
                s->peer_run.sink_number != latest && node_stage_is_finished(n, s)) {
            shuffle_stage_remove(&n->streams, s);
        }
    }
}

void node_check_runs(struct node *n)
{
    node_expire_incidents(n);
    node_programs_expire(n, &n->programs.runs, check_remote_run);
    node_update_runs(n);
    remove_finished_stages(n);
    node_publish_incidents(n);
}
