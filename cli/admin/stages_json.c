/* The node decides every state, and this file only prints it.
 *
 * In the tables, a cell shows "?" for a value that is unknown, and "-" for one that does not apply.
 * All texts pass through base/text/columns.h, which escapes control characters. */
#include "cli/admin/stages_json.h"

#include <inttypes.h>
#include <stdarg.h>
#include <string.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"

enum {
    CELL_BYTES = 128,
    /* Directories are shortened, so that a row fits into 100 columns. */
    DIRECTORY_WIDTH = 30,
    /* A program whose counter changes reports every second. If it has been quiet for this long, its
     * counter has not changed. */
    QUIET_MS = 2000,
    /* A node that owns more than this percentage of an equal share of the keys is reported. */
    UNEVEN_PERCENT = 125,
};

/* --- rates --- */

/* Returns the rate of a counter, rounded to a whole number, or NULL if it is unknown. */
static struct json_object *rate_of(struct json_object *before, struct json_object *after,
        const char *counter, double elapsed_ms)
{
    uint64_t first = json_number(before, counter);
    uint64_t last = json_number(after, counter);
    double rate;

    if (json_field(before, counter) == NULL || json_field(after, counter) == NULL || last < first ||
            elapsed_ms < 1) {
        return NULL;
    }
    rate = (double)(last - first) * 1000 / elapsed_ms + 0.5;
    return rate < (double)INT64_MAX ? json_object_new_int64((int64_t)rate) : NULL;
}

static bool has_same(struct json_object *a, struct json_object *b, const char *field)
{
    return bytes_equal(json_text(a, field), json_text(b, field));
}

/* Returns the row that has the same values as `wanted` in both identifying fields, and the same
 * worker if it has one. Returns NULL if there is no such row. */
static struct json_object *find_row(
        struct json_object *rows, struct json_object *wanted, const char *one, const char *other)
{
    for (size_t i = 0; i < json_count(rows); i++) {
        struct json_object *row = json_item(rows, i);

        if (has_same(row, wanted, one) && has_same(row, wanted, other) &&
                json_number(row, "worker") == json_number(wanted, "worker")) {
            return row;
        }
    }
    return NULL;
}

/* A sink's counter dates from its last report, so its rate spans the time between two reports. */
static struct json_object *rate_of_sink(
        struct json_object *before, struct json_object *after, double elapsed_ms)
{
    uint64_t age_ms = json_number(after, "age_ms");

    if (json_flag(after, "is_stale") || json_field(after, "records") == NULL) {
        return NULL;
    }
    if (age_ms >= QUIET_MS) {
        return json_object_new_int64(0);
    }
    if ((double)age_ms >= elapsed_ms) {
        return NULL; /* Both answers contain the same report. */
    }
    return rate_of(before, after, "records",
            elapsed_ms + (double)json_number(before, "age_ms") - (double)age_ms);
}

static void add_rates(struct json_object *stage, struct json_object *before, double elapsed_ms)
{
    struct json_object *sinks = json_field(stage, "sink_rows");

    json_add(stage, "rate_in", rate_of(before, stage, "records_in", elapsed_ms));
    json_add(stage, "rate_out", rate_of(before, stage, "records_out", elapsed_ms));
    for (size_t i = 0; i < json_count(sinks); i++) {
        struct json_object *sink = json_item(sinks, i);
        struct json_object *same =
                find_row(json_field(before, "sink_rows"), sink, "node", "directory");

        if (json_object_is_type(sink, json_type_object)) {
            json_add(sink, "rate", rate_of_sink(same, sink, elapsed_ms));
        }
    }
}

static void add_peer_rates(struct json_object *peers, struct json_object *before, double elapsed_ms)
{
    for (size_t i = 0; i < json_count(peers); i++) {
        struct json_object *peer = json_item(peers, i);
        struct json_object *same = find_row(before, peer, "node", "generation");

        if (json_object_is_type(peer, json_type_object)) {
            json_add(peer, "rate_in", rate_of(same, peer, "records_in", elapsed_ms));
            json_add(peer, "rate_out", rate_of(same, peer, "records_out", elapsed_ms));
        }
        if (json_field(peer, "taken_per_minute") != NULL) {
            json_add_number(peer, "rate_out", (json_number(peer, "taken_per_minute") + 30) / 60);
        }
    }
}

char *stages_add_rates(struct bytes earlier, struct bytes later)
{
    struct json_object *first = json_parse(earlier);
    struct json_object *second = json_parse(later);
    struct json_object *stages = json_field(second, "stages");
    double elapsed_ms =
            (double)json_number(second, "now_ms") - (double)json_number(first, "now_ms");

    for (size_t i = 0; i < json_count(stages); i++) {
        struct json_object *stage = json_item(stages, i);

        if (json_object_is_type(stage, json_type_object)) {
            add_rates(stage, find_row(json_field(first, "stages"), stage, "name", "counters_id"),
                    elapsed_ms);
            add_peer_rates(json_field(stage, "peer_rows"),
                    json_field(find_row(json_field(first, "stages"), stage, "name", "mode"),
                            "peer_rows"),
                    elapsed_ms);
        }
    }
    json_close(first);
    return json_finish(second);
}

/* --- cells --- */

static void put_cell(struct columns *c, const char *format, ...)
        __attribute__((format(printf, 2, 3)));

static void put_cell(struct columns *c, const char *format, ...)
{
    char text[CELL_BYTES];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    columns_cell(c, bytes_text(text));
}

static void put_text(struct columns *c, struct bytes text)
{
    columns_cell(c, text.size > 0 ? text : bytes_text("-"));
}

static void put_number(
        struct columns *c, struct json_object *row, const char *field, const char *otherwise)
{
    char text[FORMAT_TEXT_BYTES];

    columns_cell(c,
            json_field(row, field) == NULL ? bytes_text(otherwise) : show_field(row, field, text));
}

/* A node of release 0.16 sends no `condition`, so the state of its sinks is unknown. */
static void put_state(struct columns *c, struct json_object *row, const char *field)
{
    static const char *const faults[] = {
            "behind", "failing", "stalled", "crashed", "missing", "node down"};
    struct bytes state = json_text(row, json_field(row, field) != NULL ? field : "state");
    enum columns_colour colour = COLUMNS_PLAIN;

    if (bytes_equal_text(state, "ok")) {
        colour = COLUMNS_GOOD;
    } else if (bytes_equal_text(state, "idle")) {
        colour = COLUMNS_FAINT;
    }
    for (size_t i = 0; i < COUNT_OF(faults); i++) {
        if (bytes_equal_text(state, faults[i]) || json_flag(row, "is_stale")) {
            colour = COLUMNS_BAD;
        }
    }
    columns_coloured(c, state.size > 0 ? state : bytes_text("?"), colour);
}

/* Keeps the end of a long path, which tells the directories of a stage apart. */
static void put_directory(struct columns *c, struct bytes path)
{
    if (path.size <= DIRECTORY_WIDTH) {
        put_text(c, path);
        return;
    }
    path = bytes_skip(path, path.size - DIRECTORY_WIDTH + strlen("..."));
    while (path.size > 0 && !bytes_is_utf8(path)) {
        path = bytes_skip(path, 1);
    }
    put_cell(c, "...%.*s", (int)path.size, (const char *)path.data);
}

/* Shows, for example, "41 (88.0 MiB)", or "41+ (88.0 MiB)" if there may be more batches. */
static void put_backlog(struct columns *c, struct json_object *backlog, const char *otherwise)
{
    char count[FORMAT_TEXT_BYTES];
    char size[FORMAT_TEXT_BYTES];

    if (json_number(backlog, "batches") == 0) {
        put_number(c, backlog, "batches", otherwise);
        return;
    }
    put_cell(c, "%s%s (%s)", format_count(json_number(backlog, "batches"), count),
            json_flag(backlog, "is_partial") ? "+" : "",
            json_field(backlog, "bytes") == NULL
                    ? "?"
                    : format_bytes(json_number(backlog, "bytes"), size));
}

/* Shows, for example, "1,200 records", or "1,200 records (est.)" for an estimate. */
static void put_waiting(struct columns *c, struct json_object *stage)
{
    uint64_t records = json_number(stage, "waiting_records");
    char count[FORMAT_TEXT_BYTES];

    put_cell(c, "%s%s record%s%s", format_count(records, count),
            json_flag(json_field(stage, "backlog"), "is_partial") ? "+" : "",
            records == 1 ? "" : "s", json_number(stage, "estimated_records") > 0 ? " (est.)" : "");
}

/* Returns the cell for an absent value that only exactly-once stages have. */
static const char *absent_text(struct json_object *stage)
{
    return bytes_equal_text(json_text(stage, "mode"), "exactly-once") ? "?" : "-";
}

/* --- stages --- */

static void put_stage(struct columns *c, struct json_object *stage)
{
    char age[FORMAT_TEXT_BYTES];

    put_text(c, json_text(stage, "name"));
    put_state(c, stage, "state");
    put_number(c, stage, "sources", "?");
    put_number(c, stage, "sinks", "?");
    put_number(c, stage, "rate_out", "?");
    if (json_field(stage, "last_commit_ms") != NULL) {
        put_cell(c, "%s ago", format_ms(json_number(stage, "last_commit_ms"), age));
    } else {
        put_cell(c, "%s", absent_text(stage));
    }
    if (json_number(stage, "waiting_records") > 0) {
        put_waiting(c, stage);
    } else {
        put_backlog(c, json_field(stage, "backlog"), absent_text(stage));
    }
}

/* Prints a line below a table. The first such line follows an empty line. */
static void put_note(FILE *out, bool *has_notes, struct json_object *object, const char *template)
{
    (void)fputs(*has_notes ? "" : "\n", out);
    *has_notes = true;
    show_template(out, object, template);
}

/* Prints a sentence about the work of each stage's PostgreSQL workers. It does not begin with the
 * stage's name, so that scripts cannot take it for a row or a fault. */
static void put_progress(FILE *out, struct json_object *stages)
{
    bool has_notes = false;

    for (size_t i = 0; i < json_count(stages); i++) {
        struct json_object *stage = json_item(stages, i);

        if (json_field(stage, "processed_per_minute") == NULL) {
            continue;
        }
        put_note(out, &has_notes, stage,
                "In {name}, {stored_per_minute} arrive and {processed_per_minute} are processed");
        if (json_field(stage, "threads") != NULL) {
            show_template(out, stage, ", with {busy_threads} of {threads} threads busy");
        }
        show_template(out, stage, "[; the backlog ends in about {remaining_ms}].\n");
    }
}

static void put_notes(FILE *out, struct json_object *answer)
{
    struct json_object *faults = json_field(answer, "faults");
    struct json_object *crashed = json_field(answer, "crashed_programs");
    struct json_object *dead = json_field(answer, "dead_nodes");
    bool has_notes = false;

    for (size_t i = 0; i < json_count(faults); i++) {
        show_template(out, json_item(faults, i),
                "\n{stages}: {cause}\n[  {remedy}\n][  {nodes|Node|Nodes}: {nodes}\n]");
    }
    for (size_t i = 0; i < json_count(crashed); i++) {
        put_note(out, &has_notes, json_item(crashed, i), "{note}\n");
    }
    if (json_text(answer, "trouble").size > 0) {
        put_note(out, &has_notes, answer, "cluster: {trouble}\n");
    }
    for (size_t i = 0; i < json_count(dead); i++) {
        put_note(out, &has_notes, json_item(dead, i), "node {node} is dead\n");
    }
    if (json_count(json_field(answer, "unanswered")) > 0) {
        put_note(out, &has_notes, answer, "{unanswered|node|nodes} {unanswered} did not answer");
        (void)fprintf(out, "%s, so the figures may be incomplete\n",
                json_flag(answer, "is_network_slow") ? " in time over a full connection" : "");
    }
    if (json_flag(answer, "is_truncated")) {
        put_note(out, &has_notes, answer,
                "the cluster has too many stages or sinks to show them all; weft info on a node "
                "shows all of its own\n");
    }
}

/* Shows, for example, "3 (weft-2)". */
static void put_node(struct columns *c, struct json_object *sink, const char *field)
{
    struct bytes id = json_text(sink, field);
    char name[CELL_BYTES / 2];

    if (json_text(sink, "name").size == 0) {
        put_text(c, id);
        return;
    }
    put_cell(c, "%.*s (%s)", (int)id.size, (const char *)id.data,
            format_printable(json_text(sink, "name"), name, sizeof(name)));
}

/* A group that is waiting is followed by its members, which reveals the missing or late ones. */
static void put_groups(FILE *out, struct json_object *groups, const struct columns_style *style)
{
    static const struct table_column groups_shown[] = {
            {{"GROUP", false, 0}, "name", NULL},
            {{"SIZE", true, 0}, "size", NULL},
            {{"RUNNING", true, 0}, "running", NULL},
            {{"JOINING", true, 0}, "joining", NULL},
            {{"STATE", false, 0}, "condition", put_state},
    };
    static const struct table_column members_shown[] = {
            {{"NODE", false, 0}, "node", put_node},
            {{"STATE", false, 0}, "state", NULL},
            {{"RANK", true, 0}, "rank", NULL},
            {{"BARRIER", true, 0}, "barrier", NULL},
    };

    show_table(out, groups, groups_shown, COUNT_OF(groups_shown), style);
    for (size_t i = 0; i < json_count(groups); i++) {
        struct json_object *group = json_item(groups, i);
        struct json_object *members = json_field(group, "members");

        if (json_text(group, "wait").size == 0) {
            continue;
        }
        show_template(out, group, "\n{name}: {wait}\n");
        if (json_count(members) > 0) {
            show_table(out, members, members_shown, COUNT_OF(members_shown), style);
        }
    }
}

/* Prints a row for each peer of the stage, and then the node's notes about them. */
static void put_peers(FILE *out, struct json_object *stage, const struct columns_style *style)
{
    static const struct column columns[] = {{"PEER", false, 0}, {"STATE", false, 0},
            {"SENDS", true, 0}, {"RECEIVES", true, 0}, {"AWAITED", true, 0}, {"LOST", true, 0},
            {"ALIGNMENT", true, 1}};
    struct json_object *peers = json_field(stage, "peer_rows");
    bool has_notes = false;
    struct columns c;

    if (json_count(peers) == 0) {
        return;
    }
    columns_init(&c, columns, COUNT_OF(columns), style);
    for (size_t i = 0; i < json_count(peers); i++) {
        struct json_object *peer = json_item(peers, i);
        struct bytes state = json_text(peer, "state");
        const char *absent =
                bytes_equal_text(state, "gone") || bytes_equal_text(state, "crashed") ? "-" : "?";

        put_node(&c, peer, "node");
        put_text(&c, state);
        put_number(&c, peer, "rate_in", absent);
        put_number(&c, peer, "rate_out", absent);
        put_cell(&c, "%" PRIu64 "%%", json_number(peer, "wait_percent"));
        put_number(&c, peer, "lost_messages", "?");
        put_number(&c, peer, "alignment_ms", "-");
    }
    show_template(out, stage,
            "\nThe peers of {name}[; last read {last_read_ms} ago]"
            "[; last alignment {last_alignment_ms} ago]\n");
    columns_finish(&c, out);
    for (size_t i = 0; i < json_count(peers); i++) {
        struct bytes note = json_text(json_item(peers, i), "note");

        /* The stage's cause is printed with the faults. */
        if (note.size > 0 && !bytes_equal(note, json_text(stage, "cause"))) {
            put_note(out, &has_notes, stage, "{name}: ");
            show_template(out, json_item(peers, i), "{note}\n");
        }
    }
}

static void put_stages(FILE *out, struct json_object *stages, const struct columns_style *style)
{
    static const struct column columns[] = {{"STAGE", false, 0}, {"STATE", false, 0},
            {"SOURCES", true, 2}, {"SINKS", true, 3}, {"RATE", true, 0}, {"LAST COMMIT", true, 4},
            {"BACKLOG", true, 0}};
    struct columns c;

    columns_init(&c, columns, COUNT_OF(columns), style);
    for (size_t i = 0; i < json_count(stages); i++) {
        put_stage(&c, json_item(stages, i));
    }
    columns_finish(&c, out);
    put_progress(out, stages);
    for (size_t i = 0; i < json_count(stages); i++) {
        put_peers(out, json_item(stages, i), style);
    }
}

void stages_show_all(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    struct json_object *stages = json_field(answer, "stages");
    struct json_object *groups = json_field(answer, "groups");

    if (json_count(stages) > 0 || json_count(groups) == 0) {
        put_stages(out, stages, style);
    }
    if (json_count(groups) > 0) {
        (void)fputs(json_count(stages) > 0 ? "\n" : "", out);
        put_groups(out, groups, style);
    }
    put_notes(out, answer);
}

/* --- the sinks and sources of one stage --- */

static void put_sink(struct columns *c, struct json_object *stage, struct json_object *sink)
{
    struct bytes kind = json_text(sink, "kind");

    put_node(c, sink, "node");
    if (json_field(sink, "partition") != NULL) {
        put_cell(c, "%" PRIu64 "/%" PRIu64, json_number(sink, "partition"),
                json_number(stage, "partitions"));
    } else {
        put_cell(c, "-");
    }
    put_text(c, bytes_equal_text(kind, "standby") ? bytes_text("") : kind);
    put_state(c, sink, "condition");
    put_number(c, sink, "rate", json_flag(sink, "is_stale") ? "-" : "?");
    put_backlog(c, sink, absent_text(stage));
    if (json_number(sink, "batches") > 0) {
        put_number(c, sink, "oldest_ms", "?");
    } else {
        put_cell(c, "-");
    }
    put_directory(c, json_text(sink, "directory"));
}

static void put_sinks(FILE *out, struct json_object *stage, const struct columns_style *style)
{
    struct json_object *sinks = json_field(stage, "sink_rows");
    bool has_database = json_find_item(sinks, "kind", bytes_text("postgres")) != NULL;
    const struct column columns[] = {{"NODE", true, 0}, {"PARTITION", false, 0}, {"SINK", false, 1},
            {"STATE", false, 0}, {"RATE", true, 0}, {"BACKLOG", true, 0}, {"OLDEST", true, 3},
            {has_database ? "DATABASE" : "DIRECTORY", false, 2}};
    struct columns c;

    columns_init(&c, columns, COUNT_OF(columns), style);
    for (size_t i = 0; i < json_count(sinks); i++) {
        put_sink(&c, stage, json_item(sinks, i));
    }
    (void)fputc('\n', out);
    columns_finish(&c, out);
}

/* Prints a row for each running PostgreSQL worker that reports its work. */
static void put_workers(FILE *out, struct json_object *sinks, const struct columns_style *style)
{
    static const struct column columns[] = {{"NODE", true, 0}, {"PID", true, 0},
            {"STORED", true, 0}, {"PROCESSED", true, 0}, {"BUSY THREADS", true, 0}};
    struct columns c;

    columns_init(&c, columns, COUNT_OF(columns), style);
    for (size_t i = 0; i < json_count(sinks); i++) {
        struct json_object *sink = json_item(sinks, i);

        if (json_field(sink, "processed_per_minute") != NULL) {
            put_node(&c, sink, "node");
            put_cell(&c, "%" PRIu64, json_number(sink, "pid"));
            put_number(&c, sink, "stored_per_minute", "?");
            put_number(&c, sink, "processed_per_minute", "?");
            if (json_field(sink, "threads") != NULL) {
                put_cell(&c, "%" PRIu64 " of %" PRIu64, json_number(sink, "busy_threads"),
                        json_number(sink, "threads"));
            } else {
                put_cell(&c, "-");
            }
        }
    }
    (void)fputc('\n', out);
    columns_finish(&c, out);
}

static void put_answer(struct columns *c, struct json_object *row, const char *field)
{
    put_cell(c, json_flag(row, field) ? "yes" : "no");
}

static const struct table_column sources_shown[] = {
        {{"SOURCE", false, 0}, "name", NULL},
        {{"NODE", true, 0}, "node", NULL},
        {{"COMMITTED", true, 0}, "records", NULL},
        {{"ENDED", false, 0}, "ended", put_answer},
        {{"STATE", false, 0}, "condition", put_state},
};

/* Each attached peer also has a row among the sinks. */
static bool has_other_sinks(struct json_object *stage)
{
    struct json_object *peers = json_field(stage, "peer_rows");
    size_t attached = 0;

    for (size_t i = 0; i < json_count(peers); i++) {
        attached += json_field(json_item(peers, i), "generation") != NULL;
    }
    return json_count(json_field(stage, "sink_rows")) > attached;
}

void stages_show_one(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    struct json_object *stage = json_item(json_field(answer, "stages"), 0);

    stages_show_all(answer, style, out);
    if (has_other_sinks(stage)) {
        put_sinks(out, stage, style);
    }
    if (json_field(stage, "processed_per_minute") != NULL) {
        put_workers(out, json_field(stage, "sink_rows"), style);
    }
    show_rows(out, json_field(stage, "source_rows"), sources_shown, COUNT_OF(sources_shown), style);
    if (json_number(stage, "fullest_percent") > UNEVEN_PERCENT) {
        (void)fprintf(out,
                "\nThe fullest sink owns %.2f times an equal share of the keys, because "
                "shuffle.vnodes is %" PRIu64 ".\nA higher number divides keys more evenly. "
                "Change it only while all nodes are stopped.\n",
                (double)json_number(stage, "fullest_percent") / 100, json_number(stage, "vnodes"));
    }
    show_template(out, stage, "[\nrows left out: {rows_left_out}\n]");
}
