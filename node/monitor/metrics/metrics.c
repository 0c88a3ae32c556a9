#include "node/monitor/metrics/metrics.h"

#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "commit/policy/voters.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/health/dead_members.h"
#include "node/monitor/health/fault_log.h"
#include "node/monitor/health/health.h"
#include "node/monitor/programs/crash_rules.h"
#include "node/monitor/programs/rows_json.h"
#include "node/monitor/programs/sink_reports.h"
#include "node/monitor/programs/source_reports_json.h"
#include "node/monitor/sampling/sample_json.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/link/info.h"

enum {
    NAME_BYTES = 128, /* A label value that is longer than this is left empty. */
    LABEL_BYTES = 2 * NAME_BYTES + 1, /* Every byte of a label value may need an escape. */
    LINE_BYTES = 2048, /* This exceeds the longest piece of text, which has three label values. */
};

static const double bucket_bounds[NODE_DURATION_BUCKETS] = {
        0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30};

/* The text that is being written. */
struct page {
    struct writer text; /* Its memory grows as needed, and always ends with a NUL. */
    const char *family; /* The name of the metric whose series are being written. */
    const char *cluster; /* The name of the cluster, as a label value. */
};

struct label {
    char text[LABEL_BYTES];
};

/* --- text --- */

__attribute__((format(printf, 2, 0))) static void put_arguments(
        struct writer *w, const char *format, va_list arguments)
{
    int size;

    w->data = array_reserve(w->data, &w->capacity, w->size + LINE_BYTES, 1);
    size = vsnprintf((char *)w->data + w->size, LINE_BYTES, format, arguments);
    assert(size >= 0 && size < LINE_BYTES);
    w->size += (size_t)size;
}

__attribute__((format(printf, 2, 3))) static void put(struct page *p, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    put_arguments(&p->text, format, arguments);
    va_end(arguments);
}

/* Writes a line of the current family. The format continues the family's name. */
__attribute__((format(printf, 2, 3))) static void put_series(
        struct page *p, const char *format, ...)
{
    va_list arguments;

    put(p, "weft_%s", p->family);
    va_start(arguments, format);
    put_arguments(&p->text, format, arguments);
    va_end(arguments);
    put(p, "\n");
}

/* Escapes text for use as a label value. It does not add the quotes. */
static struct label label(struct bytes text)
{
    struct label out;
    size_t size = 0;

    for (size_t i = 0; i < text.size && text.size <= NAME_BYTES; i++) {
        char c = (char)text.data[i];

        if (c == '\\' || c == '"' || c == '\n') {
            out.text[size++] = '\\';
        }
        out.text[size++] = c == '\n' ? 'n' : c;
    }
    out.text[size] = '\0';
    return out;
}

static void put_typed_family(struct page *p, const char *name, const char *type, const char *help)
{
    p->family = name;
    put(p, "# HELP weft_%s %s\n# TYPE weft_%s %s\n", name, help, name, type);
}

/* Begins a counter if the name ends in _total, and otherwise a gauge. */
static void put_family(struct page *p, const char *name, const char *help)
{
    const char *suffix = strrchr(name, '_');
    bool is_counter = suffix != NULL && strcmp(suffix, "_total") == 0;

    put_typed_family(p, name, is_counter ? "counter" : "gauge", help);
}

/* Writes a family whose only series has no labels. */
static void put_value(struct page *p, const char *name, const char *help, uint64_t value)
{
    put_family(p, name, help);
    put_series(p, " %.15g", (double)value);
}

static void put_seconds(struct page *p, const char *name, const char *help, uint64_t us)
{
    put_family(p, name, help);
    put_series(p, " %.15g", (double)us / 1e6);
}

/* These metrics have the standard names that Prometheus client libraries use. */
static void put_process(struct page *p, const struct node_process_stats *s)
{
    put(p,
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
            s->start_s, s->cpu_s, s->resident_bytes, s->descriptors, s->descriptors_max);
}

/* --- node and members --- */

static void put_node(struct page *p, const struct node *n)
{
    put_family(p, "node_info", "Identity of this node, in the labels; the value is always 1.");
    put_series(p, "{id=\"%" PRIu64 "\",name=\"%s\",cluster=\"%s\",version=\"%s\"} 1", n->options.id,
            label(bytes_text(n->options.name)).text, p->cluster, n->options.version);
    put_family(p, "node_state", "1 for the state that the node is in.");
    for (enum node_state s = NODE_JOINING; s <= NODE_LEFT; s++) {
        put_series(p, "{state=\"%s\"} %d", node_state_name(s), n->state == s);
    }
    put_value(p, "node_healthy", "1 if the node is healthy; otherwise weft health shows why not.",
            node_is_healthy(n, NULL));
    put_value(p, "node_alone", "1 if this node sees no other live node. It may still be healthy.",
            node_is_alone(n));
}

static void put_resources(struct page *p, const struct node *n)
{
    size_t queued_bytes = node_queued_bytes(n);

    put_value(p, "record_memory_bytes", "Memory in use for records in transit.", queued_bytes);
    put_value(p, "record_memory_limit_bytes",
            "Limit on memory for records in transit: shuffle.memory_budget minus reserves, plus "
            "the memory that windows and shared memory have borrowed.",
            queued_bytes + n->budget.max_bytes - n->budget.used_bytes);
    put_value(p, "remote_keys_bytes", "Memory in use for the KV entries of other nodes.",
            n->gossip.remote_budget.used_bytes);
    put_value(p, "remote_keys_limit_bytes",
            "Limit on memory for the KV entries of other nodes: kv.max_remote.",
            n->options.gossip.remote_max_bytes);
    put_seconds(p, "loop_busy_seconds_total", "Time that the event loop spent on events.",
            n->loop.busy_us);
    put_seconds(p, "processor_pressure_seconds_total",
            "Time that the event loop waited for a processor.", n->loop.pressure_us);
    put_value(p, "loop_turns_total", "Iterations of the event loop.", n->loop.turns);
    put_seconds(p, "loop_turn_seconds_max",
            "The longest iteration of the event loop since the node started.",
            n->loop.longest_turn_us);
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
    if (node_member_is_suspended(n, m)) {
        return MEMBER_SUSPENDED;
    }
    return state <= NODE_LEFT ? state : MEMBER_UNKNOWN;
}

static void put_member(struct page *p, struct bytes id, struct bytes name, size_t state)
{
    put_series(p, "{cluster=\"%s\",id=\"%s\",name=\"%s\",state=\"%s\"} 1", p->cluster,
            label(id).text, label(name).text, member_states[state]);
}

/* Counts the members by state, and writes a series for each that is dead or suspended. Unconfirmed
 * members get no series, because any datagram can mention a member. */
static void put_member_states(struct page *p, const struct node *n)
{
    size_t counts[MEMBER_STATES] = {0};
    const struct gossip_member *m;
    const struct node_gone *gone;
    char id[FORMAT_TEXT_BYTES];
    size_t next = 0;

    put_family(p, "member_state",
            "1 for each member that is dead or suspended. A dead member is listed until it "
            "returns, is replaced or is forgotten, for at most a week.");
    while ((m = node_next_member(n, &next)) != NULL) {
        size_t state = state_of(n, m);

        counts[state]++;
        if (((state == MEMBER_DEAD && !node_is_dismissed(n, m)) || state == MEMBER_SUSPENDED) &&
                !gossip_member_is_unconfirmed(m)) {
            put_member(p, node_member_id_text(m, id), node_member_value(m, NODE_NAME_KEY), state);
        }
    }
    next = 0;
    while ((gone = node_next_gone(n, &next)) != NULL) {
        (void)snprintf(id, sizeof(id), "%" PRIu64, gone->id);
        put_member(p, bytes_text(id), bytes_text(gone->name), MEMBER_DEAD);
        counts[MEMBER_DEAD]++;
    }
    put_family(p, "members", "Members of the cluster, by state.");
    for (size_t s = 0; s < MEMBER_STATES; s++) {
        put_series(p, "{state=\"%s\"} %zu", member_states[s], counts[s]);
    }
}

static void put_failure_detector(struct page *p, const struct node *n)
{
    const struct gossip_member *m;
    size_t next = 0;
    double phi = 0;

    while ((m = node_next_member(n, &next)) != NULL) {
        if (!m->is_self && gossip_member_is_live(m) && gossip_phi_is_defined(&m->phi)) {
            phi = MAX(phi, gossip_phi_at(&m->phi, n->now_ms));
        }
    }
    put_family(p, "gossip_phi_max",
            "The highest suspicion level (phi) of a live member; a member is declared dead when it "
            "reaches gossip.phi.");
    put_series(p, " %.2f", phi);
    put_typed_family(p, "gossip_detection_seconds", "summary",
            "How long members had been silent when they were declared dead.");
    put_series(p, "_sum %.15g", (double)n->totals.detection_ms / 1e3);
    put_series(p, "_count %" PRIu64, n->totals.detections);
}

/* --- traffic --- */

void node_gossip_drops(const struct node *n, node_drop_visitor *visit, void *context)
{
    const struct gossip_counters *c = &n->gossip.counters;

    for (enum gossip_drop i = GOSSIP_DROP_NONE + 1; i < GOSSIP_DROP_COUNT; i++) {
        visit(context, gossip_drop_name(i), c->malformed[i]);
    }
    for (enum gossip_refusal i = 0; i < GOSSIP_REFUSED_COUNT; i++) {
        visit(context, gossip_refusal_name(i), c->refused[i]);
    }
    visit(context, "truncated", c->truncated);
    visit(context, "udp_receive", n->loop.udp_receive);
    visit(context, "udp_refused", n->loop.udp_refused);
    visit(context, "udp_send", n->loop.udp_send);
    visit(context, "udp_full", n->loop.udp_full);
}

void node_encryption_drops(const struct node *n, node_drop_visitor *visit, void *context)
{
    for (enum gossip_envelope_drop i = 0; i < GOSSIP_ENVELOPE_DROPS; i++) {
        visit(context, gossip_sealing_drop_name(i), n->sealing.drops[i]);
    }
}

void node_shuffle_drops(const struct node *n, node_drop_visitor *visit, void *context)
{
    for (enum shuffle_drop i = 0; i < SHUFFLE_DROP_COUNT; i++) {
        visit(context, shuffle_drop_name(i), n->pool.drops[i]);
    }
    visit(context, "accept", n->loop.accept);
}

static void put_drop(void *page, const char *reason, uint64_t count)
{
    put_series(page, "{reason=\"%s\"} %" PRIu64, reason, count);
}

static void put_traffic(struct page *p, const struct node *n)
{
    const struct gossip_counters *g = &n->gossip.counters;

    put_value(p, "gossip_rounds_total", "Rounds of gossip.", g->rounds);
    put_value(p, "gossip_sent_packets_total", "Datagrams sent.", g->sent_packets);
    put_value(p, "gossip_sent_bytes_total", "Bytes sent in datagrams.", g->sent_bytes);
    put_value(p, "gossip_received_packets_total", "Datagrams received.", g->received_packets);
    put_value(p, "gossip_received_bytes_total", "Bytes received in datagrams.", g->received_bytes);
    put_seconds(p, "gossip_round_delay_seconds_max",
            "The longest delay of a gossip round since the node started.",
            g->latest_round_ms * 1000);
    put_family(p, "gossip_dropped_total",
            "Datagrams, or parts of them, that were dropped, by reason.");
    node_gossip_drops(n, put_drop, p);
    put_family(p, "encryption_dropped_total",
            "Datagrams that were dropped before they were decrypted, by reason.");
    node_encryption_drops(n, put_drop, p);
    put_value(p, "shuffle_connections", "Open connections with peers.", n->pool.links_count);
    put_value(p, "shuffle_sent_bytes_total", "Bytes sent to peers.", n->pool.count.bytes_out);
    put_value(p, "shuffle_received_bytes_total", "Bytes received from peers.",
            n->pool.count.bytes_in);
    put_family(p, "shuffle_dropped_total", "Frames and connections that were dropped, by reason.");
    node_shuffle_drops(n, put_drop, p);
}

/* A peer has series only if this node sends to it. */
static void put_peer(struct page *p, const struct shuffle_info *peer, uint64_t value)
{
    if (peer->outgoing) {
        put_series(p, "{peer=\"%" PRIu64 "\"} %" PRIu64, peer->id, value);
    }
}

static void put_peers(struct page *p, const struct node *n)
{
    struct shuffle_info peer;

    put_family(p, "peer_queued_bytes", "Bytes queued for sending.");
    for (size_t i = 0; shuffle_info_at(&n->pool, i, &peer); i++) {
        put_peer(p, &peer, peer.queued_bytes);
    }
    put_family(p, "peer_unacked_records", "Records that the peer has not acknowledged.");
    for (size_t i = 0; shuffle_info_at(&n->pool, i, &peer); i++) {
        put_peer(p, &peer, shuffle_streams_count_flow(&n->streams, peer.id).unacked_records);
    }
    put_family(p, "peer_reconnects_total", "Connections that replaced a broken one.");
    for (size_t i = 0; shuffle_info_at(&n->pool, i, &peer); i++) {
        put_peer(p, &peer, peer.reconnects);
    }
}

/* --- stages --- */

/* Writes one stage's value of a field, if it is known. */
static void put_field(struct page *p, const struct row_metric *metric, struct bytes stage,
        const void *row, const struct row_field *field)
{
    double divisor = strstr(metric->name, "_seconds") != NULL ? 1e3 : 1;

    if (!row_has(row, field)) {
        return;
    }
    put(p, "weft_%s{stage=\"%s\"", metric->name, label(stage).text);
    if (metric->direction != NULL) {
        put(p, ",direction=\"%s\"", metric->direction);
    }
    put(p, "} %.15g\n", (double)*row_number(row, field) / divisor);
}

/* Begins a metric's family, unless the previous field has begun it. Returns false if the field has
 * no such metric. */
static bool begin_metric(struct page *p, const struct row_metric *metric)
{
    if (metric->name != NULL && metric->help != NULL) {
        put_family(p, metric->name, metric->help);
    }
    return metric->name != NULL;
}

/* Writes a zero for each stage that has sinks elsewhere but no client here yet. A source may
 * start and fail between two scrapes, and Prometheus only sees an increase if the counter
 * existed before. */
static void put_unused_stages(struct page *p, const struct node *n)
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
                put_series(p, "{stage=\"%s\"} 0", label(name).text);
            }
        }
    }
}

static void put_stages(struct page *p, const struct node *n)
{
    for (const struct row_field *field = rows_stage_fields; field->name != NULL; field++) {
        struct shuffle_stage_info stage = {.stage = NULL};

        if (!begin_metric(p, &field->metric)) {
            continue;
        }
        while (shuffle_streams_next_stage(&n->streams, &stage)) {
            put_field(p, &field->metric, stage.name, &stage, field);
        }
        if (field->offset == offsetof(struct shuffle_stage_info, lost_records)) {
            put_unused_stages(p, n);
        }
    }
}

/* `sums` has an item for each stage whose programs have reported. */
static void put_sums(struct page *p, const struct node_stage_backlog *sums, size_t count,
        unsigned uses, bool of_database)
{
    const struct row_field *table = request_report_fields;
    const struct row_field *field;

    while ((field = row_next(&table, uses)) != NULL) {
        const struct row_metric *metric = of_database ? &field->database_metric : &field->metric;

        if (!begin_metric(p, metric)) {
            continue;
        }
        for (size_t i = 0; i < count; i++) {
            put_field(p, metric, bytes_text(sums[i].stage),
                    of_database ? &sums[i].database : &sums[i].local, field);
        }
    }
}

/* A stage whose programs have never reported has no series, because its backlog is unknown. */
static void put_backlogs(struct page *p, const struct node *n)
{
    struct node_stage_backlog *sums = NULL;
    size_t count = 0;

    for (const struct node_program *s = n->programs.failures.first; s != NULL; s = s->next) {
        *ARRAY_PUSH(sums, count) = node_sum_reports(n, s);
    }
    put_sums(p, sums, count, ROW_BACKLOG, false);
    put_family(p, "stage_failures_total", "Failures that local programs have reported.");
    for (size_t i = 0; i < count; i++) {
        put_series(p, "{stage=\"%s\"} %.15g", sums[i].stage, (double)sums[i].failures);
    }
    put_family(p, "stage_failing", "1 while a local program reports an error.");
    for (size_t i = 0; i < count; i++) {
        put_series(p, "{stage=\"%s\"} %d", sums[i].stage,
                sums[i].is_failing || node_has_failing_source(n, bytes_text(sums[i].stage)));
    }
    put_sums(p, sums, count, ROW_TOTAL | ROW_WORK, false);
    put_sums(p, sums, count, ROW_BACKLOG | ROW_TOTAL, true);
    free(sums);
}

static void put_stage_state(struct page *p, const char *stage, enum monitor_state state)
{
    for (enum monitor_state s = MONITOR_IDLE; s <= MONITOR_STALLED; s++) {
        put_series(p, "{cluster=\"%s\",stage=\"%s\",state=\"%s\"} %d", p->cluster, stage,
                monitor_states[s], state == s);
    }
}

/* A failing group is exported like a stage, unless a stage has its name. An expired sample is
 * not exported, because its states may have ended long ago. */
static void put_stage_states(struct page *p, const struct node *n)
{
    const struct sample *sample = sample_current(n);

    put_family(p, "stage_state",
            "1 for the state that weft stages shows for the stage. All nodes report the same one.");
    for (size_t i = 0; i < sample->stages_count; i++) {
        put_stage_state(p, sample->stages[i].name, sample->stages[i].state);
    }
    for (const struct node_program *row = n->programs.incidents.first; row != NULL;
            row = row->next) {
        if (node_is_failing_group(n, row) && sample_find(sample, bytes_text(row->stage)) == NULL) {
            put_stage_state(p, row->stage, MONITOR_FAILING);
        }
    }
}

/* --- the peers of stages --- */

static void put_stuck_peers(struct page *p, const struct node *n)
{
    const struct sample *sample = sample_current(n);

    put_family(
            p, "stage_peer_stuck", "1 for one peer of the stage that is unresponsive or blocking.");
    for (size_t i = 0; i < sample->stages_count; i++) {
        const struct sample_stage *stage = &sample->stages[i];

        if (stage->stuck_peer != 0) {
            put_series(p,
                    "{cluster=\"%s\",stage=\"%s\",id=\"%" PRIu64 "\",name=\"%s\",state=\"%s\"} 1",
                    p->cluster, stage->name, stage->stuck_peer,
                    label(node_value_of(n, stage->stuck_peer, NODE_NAME_KEY)).text,
                    stage->is_peer_blocking ? "blocking" : "unresponsive");
        }
    }
    put_family(p, "stage_stuck_seconds",
            "How long the present stall of the stage's peers, or of one of them, has lasted.");
    for (size_t i = 0; i < sample->stages_count; i++) {
        if (sample->stages[i].stuck_ms != ROW_UNKNOWN) {
            put_series(p, "{cluster=\"%s\",stage=\"%s\"} %.15g", p->cluster, sample->stages[i].name,
                    (double)sample->stages[i].stuck_ms / 1e3);
        }
    }
}

static void put_crash_rows(struct page *p, const struct node *n, bool of_loops)
{
    for (const struct node_program *row = n->programs.incidents.first; row != NULL;
            row = row->next) {
        struct node_crash_total total = node_sum_crashes(n, row);

        if (total.crashes > 0) {
            put_series(p, "{cluster=\"%s\",stage=\"%s\",id=\"%" PRIu64 "\",name=\"%s\"} %" PRIu64,
                    p->cluster, row->stage, row->node, label(bytes_text(row->name)).text,
                    of_loops ? total.is_loop : total.crashes);
        }
    }
}

static void put_crashes(struct page *p, const struct node *n)
{
    put_family(p, "stage_peer_crashes",
            "Recent crashes of the stage's peers, by the name of their node and its latest id.");
    put_crash_rows(p, n, false);
    put_family(p, "crash_loop", "1 while the program on the node with this name keeps crashing.");
    put_crash_rows(p, n, true);
}

/* The series of a stage remain after its peer has gone, so that an alert can notice that. */
static bool has_had_peer(const struct shuffle_stage *stage)
{
    return stage->peer_run.opened_ms != 0;
}

static void put_peer_facts(struct page *p, const struct node *n)
{
    const struct shuffle_stage *first = n->streams.stages;

    put_value(p, "unread_records_total", "Records that local peers have discarded without reading.",
            n->streams.unread_records);
    put_family(p, "stage_peers", "1 if this node has a peer of the stage, and otherwise 0.");
    for (const struct shuffle_stage *s = first; s != NULL; s = s->next) {
        if (has_had_peer(s)) {
            put_series(p, "{stage=\"%s\"} %d", s->name,
                    s->sink != NULL && shuffle_sink_is_handle(s->sink));
        }
    }
    put_family(p, "stage_messages_read_total", "Messages that the local peer's program has read.");
    for (const struct shuffle_stage *s = first; s != NULL; s = s->next) {
        if (has_had_peer(s)) {
            put_series(p, "{stage=\"%s\"} %" PRIu64, s->name, s->messages_read);
        }
    }
    put_family(p, "stage_last_read_seconds",
            "Time since a local peer last read a message, or opened the stage if none was read.");
    for (const struct shuffle_stage *s = first; s != NULL; s = s->next) {
        uint64_t read_ms = s->last_read_ms != 0 ? s->last_read_ms : s->peer_run.opened_ms;

        if (has_had_peer(s)) {
            put_series(p, "{stage=\"%s\"} %.3f", s->name, (double)(n->now_ms - read_ms) / 1e3);
        }
    }
    put_family(
            p, "stage_last_alignment_seconds", "Time since a local peer last ended an alignment.");
    for (const struct shuffle_stage *s = first; s != NULL; s = s->next) {
        if (s->last_alignment_ms != 0) {
            put_series(p, "{stage=\"%s\"} %.3f", s->name,
                    (double)(n->now_ms - s->last_alignment_ms) / 1e3);
        }
    }
}

static void put_alignments(struct page *p, const struct node *n)
{
    put_typed_family(p, "stage_alignment_seconds", "summary",
            "Time from a barrier that pauses a sender until the local peer has resumed all "
            "senders.");
    for (const struct shuffle_stage *s = n->streams.stages; s != NULL; s = s->next) {
        if (s->sink != NULL || s->alignments > 0) {
            put_series(p, "_sum{stage=\"%s\"} %.3f", s->name, (double)s->aligned_ms / 1e3);
            put_series(p, "_count{stage=\"%s\"} %" PRIu64, s->name, s->alignments);
        }
    }
}

/* --- groups --- */

/* The name of a group is no label, because it often differs from run to run. */
static void put_groups(struct page *p, const struct node *n)
{
    size_t counts[SHUFFLE_ACTIVITY_COUNT] = {0};

    for (const struct shuffle_group *g = n->groups.first; g != NULL; g = g->next) {
        if (g->state != SHUFFLE_GROUP_LINGERING) {
            counts[shuffle_group_activity(g)]++;
        }
    }
    put_family(p, "groups", "Groups with a member on this node, by the state of that member.");
    for (enum shuffle_group_activity a = 0; a < SHUFFLE_ACTIVITY_COUNT; a++) {
        put_series(p, "{state=\"%s\"} %zu", shuffle_group_activity_name(a), counts[a]);
    }
    put_value(p, "group_failures_total", "Failed runs of groups that had a member on this node.",
            n->groups.failures);
}

/* --- commits --- */

static void put_trouble(struct page *p, const struct node *n)
{
    static const char *const causes[] = {
            [COMMIT_TROUBLE_DISK] = "disk",
            [COMMIT_TROUBLE_MAJORITY] = "majority",
            [COMMIT_TROUBLE_HISTORY] = "history",
            [COMMIT_TROUBLE_LINK] = "link",
    };
    enum commit_trouble trouble = node_find_trouble(n, NULL);

    put_family(p, "commit_trouble",
            "1 if this node cannot write to its disk, lacks a majority of the voters, sees a "
            "second commit history, or cannot commit because of a broken link; weft health has the "
            "details.");
    for (enum commit_trouble i = COMMIT_TROUBLE_DISK; i <= COMMIT_TROUBLE_LINK; i++) {
        put_series(p, "{cause=\"%s\"} %d", causes[i], trouble == i);
    }
}

static void put_disks(struct page *p, const struct node *n)
{
    const struct commit_disk_speed *speed = &n->commit.disk_speed;
    struct shuffle_stage_info stage = {.stage = NULL};

    put_typed_family(p, "disk_sync_duration_seconds", "summary",
            "Time to write and sync a change of the commit state in node.data_dir.");
    put_series(p, "_sum %.3f", (double)speed->total_ms / 1e3);
    put_series(p, "_count %" PRIu64, speed->writes);
    put_value(p, "disk_slow", "1 while the disk of node.data_dir counts as slow.", speed->is_slow);
    put_family(p, "stage_sink_slow",
            "1 for each stage whose local sink needs seconds to write its records to disk.");
    while (shuffle_streams_next_stage(&n->streams, &stage)) {
        if (stage.has_slow_sink) {
            put_series(p, "{stage=\"%s\"} 1", label(stage.name).text);
        }
    }
}

static void put_commits(struct page *p, const struct node *n)
{
    const struct stage_reasons *waiting = &n->streams.without_epochs;

    put_family(p, "commits_waiting",
            "1 for each exactly-once stage that cannot commit; weft info shows why.");
    for (size_t i = 0; i < waiting->count; i++) {
        if (waiting->items[i].code != SHUFFLE_WAIT_NETWORK_FULL) {
            put_series(p, "{cluster=\"%s\",stage=\"%s\"} 1", p->cluster,
                    label(waiting->items[i].stage).text);
        }
    }
    put_family(p, "zone_critical",
            "1 if the loss of one zone would stop commits; weft members names that zone.");
    put_series(p, "{cluster=\"%s\"} %d", p->cluster, commit_voters_need_any_zone(&n->commit));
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
    const struct checkpoint_history *log = &n->checkpoint.history;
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

static void put_checkpoints(struct page *p, const struct node *n)
{
    const struct node_totals *t = &n->totals;
    uint64_t count = 0;

    put_family(p, "checkpoints_total", "Checkpoints that this node took part in, by outcome.");
    for (size_t i = SHUFFLE_OUTCOME_COMMITTED; i < NODE_OUTCOMES; i++) {
        put_series(p, "{outcome=\"%s\"} %" PRIu64,
                shuffle_outcome_name((enum shuffle_outcome_code)i), t->outcomes[i]);
        count += t->outcomes[i];
    }
    put_family(p, "checkpoints_aborted_in_a_row",
            "Checkpoints aborted since the last committed checkpoint. Only the leader reports "
            "this.");
    if (n->checkpoint.leader == n->options.id) {
        put_series(p, " %zu", aborted_in_a_row(n));
    }
    put_typed_family(p, "checkpoint_duration_seconds", "histogram",
            "Time from the start of a checkpoint until this node knew its outcome.");
    for (size_t i = 0; i < NODE_DURATION_BUCKETS; i++) {
        put_series(p, "_bucket{le=\"%g\"} %" PRIu64, bucket_bounds[i], t->durations[i]);
    }
    put_series(p, "_bucket{le=\"+Inf\"} %" PRIu64, count);
    put_series(p, "_sum %.15g", (double)t->duration_us / 1e6);
    put_series(p, "_count %" PRIu64, count);
}

/* --- the whole text --- */

char *node_metrics(const struct node *n)
{
    const struct label cluster = label(bytes_text(n->options.cluster));
    struct page page = {.cluster = cluster.text};

    put_process(&page, &n->process);
    put_node(&page, n);
    put_member_states(&page, n);
    put_failure_detector(&page, n);
    put_traffic(&page, n);
    put_peers(&page, n);
    put_stages(&page, n);
    put_backlogs(&page, n);
    put_stage_states(&page, n);
    put_stuck_peers(&page, n);
    put_crashes(&page, n);
    put_peer_facts(&page, n);
    put_alignments(&page, n);
    put_groups(&page, n);
    put_commits(&page, n);
    put_trouble(&page, n);
    put_disks(&page, n);
    put_checkpoints(&page, n);
    put_resources(&page, n);
    return (char *)page.text.data;
}

void node_count_detection(struct node *n, uint64_t silence_ms)
{
    n->totals.detections++;
    n->totals.detection_ms += silence_ms;
}
