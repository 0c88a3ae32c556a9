#include "node/monitor/metrics/metrics.h"

#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/xmalloc.h"
#include "agreement/commit/policy/voters.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/health/dead_members.h"
#include "node/monitor/health/fault_log.h"
#include "node/monitor/health/health.h"
#include "node/monitor/metrics/counters.h"
#include "node/monitor/programs/crash_rules.h"
#include "node/monitor/programs/rows_json.h"
#include "node/monitor/programs/sink_reports.h"
#include "node/monitor/sampling/sample_json.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/link/info.h"

enum {
    FIRST_BYTES = 64 * 1024,
    NAME_BYTES = 128, /* A label value that is longer than this is left empty. */
    LABEL_BYTES = 2 * NAME_BYTES + 1, /* Every byte of a label value may need an escape. */
};

static const double bucket_bounds[NODE_DURATION_BUCKETS] = {
        0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30};

/* --- text --- */

static void put(struct writer *w, const char *format, ...) __attribute__((format(printf, 2, 3)));

static void put(struct writer *w, const char *format, ...)
{
    size_t room = w->capacity - w->size;
    va_list arguments;
    int size;

    va_start(arguments, format);
    size = vsnprintf((char *)w->data + w->size, room, format, arguments);
    va_end(arguments);
    if (size < 0 || (size_t)size >= room) {
        w->failed = true;
    } else {
        w->size += (size_t)size;
    }
}

/* Escapes text for use as a label value, and returns `out`. It does not add the quotes. */
static const char *label(struct bytes text, char out[static LABEL_BYTES])
{
    size_t size = 0;

    for (size_t i = 0; i < text.size && text.size <= NAME_BYTES; i++) {
        char c = (char)text.data[i];

        if (c == '\\' || c == '"' || c == '\n') {
            out[size++] = '\\';
        }
        out[size++] = c == '\n' ? 'n' : c;
    }
    out[size] = '\0';
    return out;
}

static void put_typed_family(struct writer *w, const char *name, const char *type, const char *help)
{
    put(w, "# HELP weft_%s %s\n# TYPE weft_%s %s\n", name, help, name, type);
}

/* Begins a counter if the name ends in _total, and otherwise a gauge. */
static void put_family(struct writer *w, const char *name, const char *help)
{
    const char *suffix = strrchr(name, '_');
    bool is_counter = suffix != NULL && strcmp(suffix, "_total") == 0;

    put_typed_family(w, name, is_counter ? "counter" : "gauge", help);
}

/* These metrics have the standard names that Prometheus client libraries use. */
static void put_process(struct writer *w, const struct node_process_stats *p)
{
    put(w,
            "# HELP process_start_time_seconds Start time of the process, in seconds since 1970.\n"
            "# TYPE process_start_time_seconds gauge\n"
            "process_start_time_seconds %.3f\n"
            "# HELP process_cpu_seconds_total Processor time, user and system.\n"
            "# TYPE process_cpu_seconds_total counter\n"
            "process_cpu_seconds_total %.6f\n"
            "# HELP process_resident_memory_bytes Resident memory.\n"
            "# TYPE process_resident_memory_bytes gauge\n"
            "process_resident_memory_bytes %" PRIu64 "\n"
            "# HELP process_open_fds Open file descriptors.\n"
            "# TYPE process_open_fds gauge\n"
            "process_open_fds %" PRIu64 "\n"
            "# HELP process_max_fds Limit on open file descriptors.\n"
            "# TYPE process_max_fds gauge\n"
            "process_max_fds %" PRIu64 "\n",
            p->start_s, p->cpu_s, p->resident_bytes, p->descriptors, p->descriptors_max);
}

/* Writes the counters from `first` to `last` that have a metric. */
static void put_counters(
        struct writer *w, const struct node *n, enum counter_id first, enum counter_id last)
{
    for (enum counter_id id = first; id <= last; id++) {
        struct counter c = counters_read(n, id);

        if (c.metric != NULL) {
            put_family(w, c.metric, c.help);
            put(w, "weft_%s %.15g\n", c.metric, (double)c.value / c.divisor);
        }
    }
}

static void put_drops(struct writer *w, const struct node *n, enum counters_layer layer,
        const char *name, const char *help)
{
    struct counters_drops drops = counters_drops(n, layer);

    put_family(w, name, help);
    for (size_t i = 0; i < drops.count; i++) {
        put(w, "weft_%s{reason=\"%s\"} %" PRIu64 "\n", name, drops.rows[i].reason,
                drops.rows[i].count);
    }
}

/* --- node and members --- */

static void put_node(struct writer *w, const struct node *n)
{
    char name[LABEL_BYTES];
    char cluster[LABEL_BYTES];

    put_family(w, "node_info", "Identity of this node, in the labels; the value is always 1.");
    put(w, "weft_node_info{id=\"%" PRIu64 "\",name=\"%s\",cluster=\"%s\",version=\"%s\"} 1\n",
            n->options.id, label(bytes_text(n->options.name), name),
            label(bytes_text(n->options.cluster), cluster), n->options.version);
    put_family(w, "node_state", "1 for the state that the node is in.");
    for (enum node_state s = NODE_JOINING; s <= NODE_LEFT; s++) {
        put(w, "weft_node_state{state=\"%s\"} %d\n", node_state_name(s), n->state == s);
    }
    put_family(w, "node_healthy", "1 if the node is healthy; otherwise weft health shows why not.");
    put(w, "weft_node_healthy %d\n", node_is_healthy(n, NULL));
    put_family(w, "node_alone", "1 if this node sees no other live node. It may still be healthy.");
    put(w, "weft_node_alone %d\n", node_is_alone(n));
}

static const char *const member_states[] = {
        "joining", "active", "draining", "left", "suspended", "dead", "unknown"};

enum {
    MEMBER_SUSPENDED = NODE_LEFT + 1,
    MEMBER_DEAD,
    MEMBER_UNKNOWN, /* The member is refused, or is no Weft node and publishes no known state. */
    MEMBER_STATES,
};

static size_t state_of(const struct node *n, const struct gossip_member *m)
{
    struct bytes value = node_member_state(m);
    size_t state = NODE_JOINING;
    uint64_t id;

    while (state <= NODE_LEFT &&
            !bytes_equal_text(value, node_state_name((enum node_state)state))) {
        state++;
    }
    if (state == NODE_LEFT) {
        return state;
    }
    if (!gossip_member_is_live(m)) {
        return MEMBER_DEAD;
    }
    if (gossip_member_node_id(m, &id) && checkpoint_health(&n->checkpoint, id).is_suspended) {
        return MEMBER_SUSPENDED;
    }
    return state <= NODE_LEFT ? state : MEMBER_UNKNOWN;
}

static void put_member_state(
        struct writer *w, const struct node *n, struct bytes id, struct bytes name, size_t state)
{
    char labels[3][LABEL_BYTES];

    put(w,
            "weft_member_state{cluster=\"%s\",id=\"%s\",name=\"%s\","
            "state=\"%s\"} 1\n",
            label(bytes_text(n->options.cluster), labels[0]), label(id, labels[1]),
            label(name, labels[2]), member_states[state]);
}

/* Labels the member with its node id, as `weft members` does. A member that has no node id is
 * labelled with its name in gossip. */
static void put_member(struct writer *w, const struct node *n, const struct gossip_member *m)
{
    struct bytes id = m->id.node_id;
    char number[24];
    uint64_t value;

    if (gossip_member_node_id(m, &value)) {
        (void)snprintf(number, sizeof(number), "%" PRIu64, value);
        id = bytes_text(number);
    }
    put_member_state(w, n, id, node_member_value(m, NODE_NAME_KEY), state_of(n, m));
}

/* Writes a series for each dead or suspended member. Unconfirmed members are omitted, because any
 * datagram can mention a member. Returns the number of dead members that gossip has already
 * removed. */
static size_t put_member_states(struct writer *w, const struct node *n)
{
    const struct node_gone *gone;
    size_t next = 0;
    size_t count = 0;
    char id[24];

    put_family(w, "member_state",
            "1 for each member that is dead or suspended. A dead member is listed until it "
            "returns, is replaced or is forgotten, for at most a week.");
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];
        size_t state = state_of(n, m);

        if (((state == MEMBER_DEAD && !node_is_dismissed(n, m)) || state == MEMBER_SUSPENDED) &&
                !gossip_member_is_unconfirmed(m) &&
                gossip_members_newest(&n->gossip.members, m->id.node_id) == m) {
            put_member(w, n, m);
        }
    }
    while ((gone = node_next_gone(n, &next)) != NULL) {
        (void)snprintf(id, sizeof(id), "%" PRIu64, gone->id);
        put_member_state(w, n, bytes_text(id), bytes_text(gone->name), MEMBER_DEAD);
        count++;
    }
    return count;
}

static void put_members(struct writer *w, const struct node *n)
{
    size_t counts[MEMBER_STATES] = {0};
    double phi = 0;

    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];

        if (gossip_members_newest(&n->gossip.members, m->id.node_id) != m) {
            continue;
        }
        counts[state_of(n, m)]++;
        if (!m->is_self && gossip_member_is_live(m) && gossip_phi_is_defined(&m->phi) &&
                gossip_phi_at(&m->phi, n->now_ms) > phi) {
            phi = gossip_phi_at(&m->phi, n->now_ms);
        }
    }
    counts[MEMBER_DEAD] += put_member_states(w, n);
    put_family(w, "members", "Members of the cluster, by state.");
    for (size_t s = 0; s < MEMBER_STATES; s++) {
        put(w, "weft_members{state=\"%s\"} %zu\n", member_states[s], counts[s]);
    }
    put_family(w, "gossip_phi_max",
            "The highest suspicion level (phi) of a live member; a member is declared dead when it "
            "reaches gossip.phi.");
    put(w, "weft_gossip_phi_max %.2f\n", phi);
    put_typed_family(w, "gossip_detection_seconds", "summary",
            "How long members had been silent when they were declared dead.");
    put(w,
            "weft_gossip_detection_seconds_sum %.15g\n"
            "weft_gossip_detection_seconds_count %" PRIu64 "\n",
            (double)n->totals.detection_ms / 1e3, n->totals.detections);
}

/* --- gossip --- */

static void put_gossip(struct writer *w, const struct node *n)
{
    put_counters(w, n, COUNTER_GOSSIP_ROUNDS, COUNTER_GOSSIP_ROUND_DELAY);
    put_drops(w, n, COUNTERS_GOSSIP, "gossip_dropped_total",
            "Datagrams, or parts of them, that were dropped, by reason.");
    put_drops(w, n, COUNTERS_ENCRYPTION, "encryption_dropped_total",
            "Datagrams that were dropped before they were decrypted, by reason.");
}

/* --- shuffle --- */

static void put_shuffle(struct writer *w, const struct node *n)
{
    put_counters(w, n, COUNTER_SHUFFLE_CONNECTIONS, COUNTER_SHUFFLE_RECEIVED_BYTES);
    put_drops(w, n, COUNTERS_SHUFFLE, "shuffle_dropped_total",
            "Frames and connections that were dropped, by reason.");
}

/* A peer has series only if this node sends to it. */
static void put_peer(
        struct writer *w, const char *name, const struct shuffle_info *peer, uint64_t value)
{
    if (peer->outgoing) {
        put(w, "weft_%s{peer=\"%" PRIu64 "\"} %" PRIu64 "\n", name, peer->id, value);
    }
}

static void put_peers(struct writer *w, const struct node *n)
{
    struct shuffle_info peer;

    put_family(w, "peer_queued_bytes", "Bytes queued for sending.");
    for (size_t i = 0; shuffle_info_at(&n->pool, i, &peer); i++) {
        put_peer(w, "peer_queued_bytes", &peer, peer.queued_bytes);
    }
    put_family(w, "peer_unacked_records", "Records that the peer has not acknowledged.");
    for (size_t i = 0; shuffle_info_at(&n->pool, i, &peer); i++) {
        put_peer(w, "peer_unacked_records", &peer,
                shuffle_streams_count_flow(&n->streams, peer.id).unacked_records);
    }
    put_family(w, "peer_reconnects_total", "Connections that replaced a broken one.");
    for (size_t i = 0; shuffle_info_at(&n->pool, i, &peer); i++) {
        put_peer(w, "peer_reconnects_total", &peer, peer.reconnects);
    }
}

/* --- stages --- */

/* Writes one stage's value of a field, if it is known. Stage names contain no characters that need
 * escaping in a label. */
static void put_field(struct writer *w, const struct row_metric *metric, struct bytes stage,
        const void *row, const struct row_field *field)
{
    double divisor = strstr(metric->name, "_seconds") != NULL ? 1e3 : 1;

    if (!row_has(row, field)) {
        return;
    }
    put(w, "weft_%s{stage=\"%.*s\"", metric->name, (int)stage.size, (const char *)stage.data);
    if (metric->direction != NULL) {
        put(w, ",direction=\"%s\"", metric->direction);
    }
    put(w, "} %.15g\n", (double)*row_number(row, field) / divisor);
}

/* Begins a metric's family, unless the previous field has begun it. Returns false if the field has
 * no such metric. */
static bool begin_metric(struct writer *w, const struct row_metric *metric)
{
    if (metric->name != NULL && metric->help != NULL) {
        put_family(w, metric->name, metric->help);
    }
    return metric->name != NULL;
}

/* Writes a zero for each stage that has sinks elsewhere but no client here yet. A source may
 * start and fail between two scrapes, and Prometheus only sees an increase if the counter
 * existed before. */
static void put_unused_stages(struct writer *w, const struct node *n)
{
    const struct shuffle_members *members = &n->streams.members;
    struct bytes names[SHUFFLE_STAGES_MAX];
    size_t count = 0;

    for (size_t i = 0; i < members->count; i++) {
        const struct shuffle_member *m = &members->items[i].facts;

        for (size_t s = 0; s < m->sinks_count && count < SHUFFLE_STAGES_MAX; s++) {
            struct bytes name = m->sinks[s].stage;

            if (shuffle_stage_find(&n->streams, name) == NULL &&
                    !array_has_bytes(names, count, name)) {
                names[count++] = name;
                put(w, "weft_stage_lost_records_total{stage=\"%.*s\"} 0\n", (int)name.size,
                        (const char *)name.data);
            }
        }
    }
}

static void put_stages(struct writer *w, const struct node *n)
{
    for (const struct row_field *field = rows_stage_fields; field->name != NULL; field++) {
        struct shuffle_stage_info stage = {.stage = NULL};

        if (!begin_metric(w, &field->metric)) {
            continue;
        }
        while (shuffle_streams_next_stage(&n->streams, &stage)) {
            put_field(w, &field->metric, stage.name, &stage, field);
        }
        if (field->offset == offsetof(struct shuffle_stage_info, lost_records)) {
            put_unused_stages(w, n);
        }
    }
}

/* `sums` has an item for each stage whose programs have reported. */
static void put_sums(struct writer *w, const struct node *n, const struct node_stage_backlog *sums,
        unsigned uses, bool of_database)
{
    const struct row_field *table = request_report_fields;
    const struct row_field *field;

    while ((field = row_next(&table, uses)) != NULL) {
        const struct row_metric *metric = of_database ? &field->database_metric : &field->metric;

        if (!begin_metric(w, metric)) {
            continue;
        }
        for (size_t i = 0; i < n->programs.stages_count; i++) {
            put_field(w, metric, bytes_text(n->programs.stages[i].name),
                    of_database ? &sums[i].database : &sums[i].local, field);
        }
    }
}

/* A stage whose programs have never reported has no series, because its backlog is unknown. */
static void put_backlogs(struct writer *w, const struct node *n)
{
    const struct node_reported_stage *stages = n->programs.stages;
    size_t count = n->programs.stages_count;
    struct node_stage_backlog *sums = xcalloc(count, sizeof(*sums));

    for (size_t i = 0; i < count; i++) {
        sums[i] = node_sum_reports(n, &stages[i]);
    }
    put_sums(w, n, sums, ROW_BACKLOG, false);
    put_family(w, "stage_failures_total", "Failures that local programs have reported.");
    for (size_t i = 0; i < count; i++) {
        put(w, "weft_stage_failures_total{stage=\"%s\"} %.15g\n", stages[i].name,
                (double)stages[i].failures);
    }
    put_family(w, "stage_failing", "1 while a local program reports an error.");
    for (size_t i = 0; i < count; i++) {
        put(w, "weft_stage_failing{stage=\"%s\"} %d\n", stages[i].name, sums[i].is_failing);
    }
    put_sums(w, n, sums, ROW_TOTAL | ROW_WORK, false);
    put_sums(w, n, sums, ROW_BACKLOG | ROW_TOTAL, true);
    free(sums);
}

static void put_stage_state(
        struct writer *w, const struct node *n, const char *stage, enum pipeline_state state)
{
    char cluster[LABEL_BYTES];

    for (enum pipeline_state s = PIPELINE_IDLE; s <= PIPELINE_STALLED; s++) {
        put(w, "weft_stage_state{cluster=\"%s\",stage=\"%s\",state=\"%s\"} %d\n",
                label(bytes_text(n->options.cluster), cluster), stage, pipeline_state_name(s),
                state == s);
    }
}

/* A failing group is exported like a stage, unless a stage has its name. An expired sample is
 * not exported, because its states may have ended long ago. */
static void put_stage_states(struct writer *w, const struct node *n)
{
    const struct sample *sample = n->sampling.latest;
    size_t count = sample_count_current(sample, n->now_ms);

    put_family(w, "stage_state",
            "1 for the state that weft stages shows for the stage. All nodes report the same one.");
    for (size_t i = 0; i < count; i++) {
        put_stage_state(w, n, sample->stages[i].name, sample->stages[i].state);
    }
    for (size_t i = 0; i < n->incidents.count; i++) {
        const struct node_incident *row = &n->incidents.items[i];

        if (node_is_failing_group(n, row) &&
                (count == 0 || sample_find(sample, row->stage) == NULL)) {
            put_stage_state(w, n, row->stage, PIPELINE_FAILING);
        }
    }
}

/* --- the peers of stages --- */

static void put_stuck_peers(struct writer *w, const struct node *n)
{
    const struct sample *sample = n->sampling.latest;
    size_t count = sample_count_current(sample, n->now_ms);
    char labels[2][LABEL_BYTES];

    put_family(
            w, "stage_peer_stuck", "1 for one peer of the stage that is unresponsive or blocking.");
    for (size_t i = 0; i < count; i++) {
        const struct sample_stage *stage = &sample->stages[i];

        if (stage->stuck_peer != 0) {
            put(w,
                    "weft_stage_peer_stuck{cluster=\"%s\",stage=\"%s\",id=\"%" PRIu64
                    "\",name=\"%s\",state=\"%s\"} 1\n",
                    label(bytes_text(n->options.cluster), labels[0]), stage->name,
                    stage->stuck_peer,
                    label(node_value_of(n, stage->stuck_peer, NODE_NAME_KEY), labels[1]),
                    stage->is_peer_blocking ? "blocking" : "unresponsive");
        }
    }
}

static void put_stuck_times(struct writer *w, const struct node *n)
{
    const struct sample *sample = n->sampling.latest;
    size_t count = sample_count_current(sample, n->now_ms);
    char cluster[LABEL_BYTES];

    put_family(w, "stage_stuck_seconds",
            "How long the present stall of the stage's peers, or of one of them, has lasted.");
    for (size_t i = 0; i < count; i++) {
        if (sample->stages[i].stuck_ms != ROW_UNKNOWN) {
            put(w, "weft_stage_stuck_seconds{cluster=\"%s\",stage=\"%s\"} %.15g\n",
                    label(bytes_text(n->options.cluster), cluster), sample->stages[i].name,
                    (double)sample->stages[i].stuck_ms / 1e3);
        }
    }
}

static void put_crash_rows(struct writer *w, const struct node *n, bool of_loops)
{
    char labels[2][LABEL_BYTES];

    for (size_t i = 0; i < n->incidents.count; i++) {
        const struct node_incident *row = &n->incidents.items[i];
        struct node_crash_total total = node_sum_crashes(n, row);

        if (total.crashes > 0) {
            put(w,
                    "weft_%s{cluster=\"%s\",stage=\"%s\",id=\"%" PRIu64 "\",name=\"%s\"} %" PRIu64
                    "\n",
                    of_loops ? "crash_loop" : "stage_peer_crashes",
                    label(bytes_text(n->options.cluster), labels[0]), row->stage, row->node,
                    label(bytes_text(row->name), labels[1]),
                    of_loops ? total.is_loop : total.crashes);
        }
    }
}

static void put_crashes(struct writer *w, const struct node *n)
{
    put_family(w, "stage_peer_crashes",
            "Recent crashes of the stage's peers, by the name of their node and its latest id.");
    put_crash_rows(w, n, false);
    put_family(w, "crash_loop", "1 while the program on the node with this name keeps crashing.");
    put_crash_rows(w, n, true);
}

static bool has_peer(const struct shuffle_stage *stage)
{
    return stage->sink != NULL && shuffle_sink_is_handle(stage->sink);
}

/* The series of a stage remain after its peer has gone, so that an alert can notice that. */
static bool has_had_peer(const struct shuffle_stage *stage)
{
    return stage->peer_run.opened_ms != 0;
}

static void put_peer_facts(struct writer *w, const struct node *n)
{
    const struct shuffle_stage *first = n->streams.stages;

    put_family(w, "stage_peers", "1 if this node has a peer of the stage, and otherwise 0.");
    for (const struct shuffle_stage *s = first; s != NULL; s = s->next) {
        if (has_had_peer(s)) {
            put(w, "weft_stage_peers{stage=\"%s\"} %d\n", s->name, has_peer(s));
        }
    }
    put_family(w, "stage_messages_read_total", "Messages that the local peer's program has read.");
    for (const struct shuffle_stage *s = first; s != NULL; s = s->next) {
        if (has_had_peer(s)) {
            put(w, "weft_stage_messages_read_total{stage=\"%s\"} %" PRIu64 "\n", s->name,
                    s->messages_read);
        }
    }
    put_family(w, "stage_last_read_seconds",
            "Time since a local peer last read a message, or opened the stage if none was read.");
    for (const struct shuffle_stage *s = first; s != NULL; s = s->next) {
        uint64_t read_ms = s->last_read_ms != 0 ? s->last_read_ms : s->peer_run.opened_ms;

        if (has_had_peer(s)) {
            put(w, "weft_stage_last_read_seconds{stage=\"%s\"} %.3f\n", s->name,
                    (double)(n->now_ms - read_ms) / 1e3);
        }
    }
    put_family(
            w, "stage_last_alignment_seconds", "Time since a local peer last ended an alignment.");
    for (const struct shuffle_stage *s = first; s != NULL; s = s->next) {
        if (s->last_alignment_ms != 0) {
            put(w, "weft_stage_last_alignment_seconds{stage=\"%s\"} %.3f\n", s->name,
                    (double)(n->now_ms - s->last_alignment_ms) / 1e3);
        }
    }
}

static void put_alignments(struct writer *w, const struct node *n)
{
    put_typed_family(w, "stage_alignment_seconds", "summary",
            "Time from a barrier that pauses a sender until the local peer has resumed all "
            "senders.");
    for (const struct shuffle_stage *s = n->streams.stages; s != NULL; s = s->next) {
        if (s->sink != NULL || s->alignments > 0) {
            put(w,
                    "weft_stage_alignment_seconds_sum{stage=\"%s\"} %.3f\n"
                    "weft_stage_alignment_seconds_count{stage=\"%s\"} %" PRIu64 "\n",
                    s->name, (double)s->aligned_ms / 1e3, s->name, s->alignments);
        }
    }
}

/* --- groups --- */

/* The name of a group is no label, because it often differs from run to run. */
static void put_groups(struct writer *w, const struct node *n)
{
    size_t counts[SHUFFLE_ACTIVITY_COUNT] = {0};

    for (const struct shuffle_group *g = n->groups.first; g != NULL; g = g->next) {
        if (g->state != SHUFFLE_GROUP_LINGERING) {
            counts[shuffle_group_activity(g)]++;
        }
    }
    put_family(w, "groups", "Groups with a member on this node, by the state of that member.");
    for (enum shuffle_group_activity a = 0; a < SHUFFLE_ACTIVITY_COUNT; a++) {
        put(w, "weft_groups{state=\"%s\"} %zu\n", shuffle_group_activity_name(a), counts[a]);
    }
    put_family(w, "group_failures_total", "Failed runs of groups that had a member on this node.");
    put(w, "weft_group_failures_total %" PRIu64 "\n", n->groups.failures);
}

/* --- commits --- */

static void put_trouble(struct writer *w, const struct node *n)
{
    static const char *const causes[] = {
            [COMMIT_TROUBLE_DISK] = "disk",
            [COMMIT_TROUBLE_MAJORITY] = "majority",
            [COMMIT_TROUBLE_HISTORY] = "history",
            [COMMIT_TROUBLE_LINK] = "link",
    };
    enum commit_trouble trouble = node_find_trouble(n, NULL);

    put_family(w, "commit_trouble",
            "1 if this node cannot write to its disk, lacks a majority of the voters, sees a "
            "second commit history, or cannot commit because of a broken link; weft health has the "
            "details.");
    for (enum commit_trouble i = COMMIT_TROUBLE_DISK; i <= COMMIT_TROUBLE_LINK; i++) {
        put(w, "weft_commit_trouble{cause=\"%s\"} %d\n", causes[i], trouble == i);
    }
}

static void put_disks(struct writer *w, const struct node *n)
{
    const struct commit_disk_speed *speed = &n->commit.disk_speed;
    struct shuffle_stage_info stage = {.stage = NULL};

    put_typed_family(w, "disk_sync_duration_seconds", "summary",
            "Time to write and sync a change of the commit state in node.data_dir.");
    put(w,
            "weft_disk_sync_duration_seconds_sum %.3f\n"
            "weft_disk_sync_duration_seconds_count %" PRIu64 "\n",
            (double)speed->total_ms / 1e3, speed->writes);
    put_family(w, "disk_slow", "1 while the disk of node.data_dir counts as slow.");
    put(w, "weft_disk_slow %d\n", speed->is_slow);
    put_family(w, "stage_sink_slow",
            "1 for each stage whose local sink needs seconds to write its records to disk.");
    while (shuffle_streams_next_stage(&n->streams, &stage)) {
        if (stage.has_slow_sink) {
            put(w, "weft_stage_sink_slow{stage=\"%.*s\"} 1\n", (int)stage.name.size,
                    (const char *)stage.name.data);
        }
    }
}

static void put_commits(struct writer *w, const struct node *n)
{
    const struct stage_reasons *waiting = &n->streams.without_epochs;
    char cluster[LABEL_BYTES];

    put_family(w, "commits_waiting",
            "1 for each exactly-once stage that cannot commit; weft info shows why.");
    for (size_t i = 0; i < waiting->count; i++) {
        struct bytes stage = waiting->items[i].stage;

        if (waiting->items[i].code == SHUFFLE_WAIT_NETWORK_FULL) {
            continue;
        }
        put(w, "weft_commits_waiting{cluster=\"%s\",stage=\"%.*s\"} 1\n",
                label(bytes_text(n->options.cluster), cluster), (int)stage.size,
                (const char *)stage.data);
    }
    put_family(w, "zone_critical",
            "1 if the loss of one zone would stop commits; weft members names that zone.");
    put(w, "weft_zone_critical{cluster=\"%s\"} %d\n",
            label(bytes_text(n->options.cluster), cluster),
            commit_voters_need_any_zone(&n->commit));
}

/* --- checkpoints --- */

void node_count_checkpoint(struct node *n, const struct checkpoint_entry *entry)
{
    struct node_totals *t = &n->totals;
    uint64_t us = entry->step_us[CHECKPOINT_KNOWN];

    t->outcomes[entry->outcome]++;
    t->duration_us += us;
    for (size_t i = 0; i < NODE_DURATION_BUCKETS; i++) {
        t->durations[i] += (double)us / 1e6 <= bucket_bounds[i] ? 1 : 0;
    }
}

/* Counts the checkpoints that were aborted since the last committed one. */
static size_t aborted_in_a_row(const struct node *n)
{
    const struct checkpoint_history *log = checkpoint_history(&n->checkpoint);
    size_t count = 0;

    for (size_t age = 0; age < log->count; age++) {
        enum shuffle_outcome_code outcome = checkpoint_history_at(log, age)->outcome;

        if (outcome == SHUFFLE_OUTCOME_COMMITTED) {
            return count;
        }
        count += outcome == SHUFFLE_OUTCOME_ABORTED ? 1 : 0;
    }
    return count;
}

static void put_checkpoints(struct writer *w, const struct node *n)
{
    const struct node_totals *t = &n->totals;
    uint64_t count = 0;

    put_family(w, "checkpoints_total", "Checkpoints that this node took part in, by outcome.");
    for (size_t i = SHUFFLE_OUTCOME_COMMITTED; i < NODE_OUTCOMES; i++) {
        put(w, "weft_checkpoints_total{outcome=\"%s\"} %" PRIu64 "\n",
                shuffle_outcome_name((enum shuffle_outcome_code)i), t->outcomes[i]);
        count += t->outcomes[i];
    }
    put_family(w, "checkpoints_aborted_in_a_row",
            "Checkpoints aborted since the last committed checkpoint. Only the leader reports "
            "this.");
    if (checkpoint_leader(&n->checkpoint) == n->options.id) {
        put(w, "weft_checkpoints_aborted_in_a_row %zu\n", aborted_in_a_row(n));
    }
    put_typed_family(w, "checkpoint_duration_seconds", "histogram",
            "Time from the start of a checkpoint until this node knew its outcome.");
    for (size_t i = 0; i < NODE_DURATION_BUCKETS; i++) {
        put(w, "weft_checkpoint_duration_seconds_bucket{le=\"%g\"} %" PRIu64 "\n", bucket_bounds[i],
                t->durations[i]);
    }
    put(w,
            "weft_checkpoint_duration_seconds_bucket{le=\"+Inf\"} %" PRIu64
            "\nweft_checkpoint_duration_seconds_sum %.15g\n"
            "weft_checkpoint_duration_seconds_count %" PRIu64 "\n",
            count, (double)t->duration_us / 1e6, count);
}

/* --- the whole text --- */

char *node_metrics(const struct node *n)
{
    struct writer w = {.failed = true};
    size_t capacity = FIRST_BYTES;

    do {
        w = writer_of(realloc(w.data, capacity), capacity);
        assert(w.data != NULL);
        put_process(&w, &n->process);
        put_node(&w, n);
        put_members(&w, n);
        put_gossip(&w, n);
        put_shuffle(&w, n);
        put_peers(&w, n);
        put_stages(&w, n);
        put_backlogs(&w, n);
        put_stage_states(&w, n);
        put_stuck_peers(&w, n);
        put_stuck_times(&w, n);
        put_crashes(&w, n);
        put_peer_facts(&w, n);
        put_alignments(&w, n);
        put_groups(&w, n);
        put_commits(&w, n);
        put_trouble(&w, n);
        put_disks(&w, n);
        put_checkpoints(&w, n);
        put_counters(&w, n, COUNTER_RECORD_MEMORY, COUNTER_LOOP_LONGEST_TURN);
        capacity *= 2;
    } while (w.failed);
    return (char *)w.data;
}

void node_count_detection(struct node *n, uint64_t silence_ms)
{
    n->totals.detections++;
    n->totals.detection_ms += silence_ms;
}
