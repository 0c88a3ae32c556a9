/* Template-driven rendering of JSON answers. A line of output is a template (show.h), and a table
 * is a list of headings and field names. */
#include "cli/common/show.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/json_walk.h"
#include "base/text/read_json.h"
#include "base/writer.h"
#include "base/xmalloc.h"

enum {
    HEARD_RECENTLY_MS = 2000,
    NAME_BYTES = 64, /* path of a field */
    MISSING_MAX = 3, /* the most members that show_missing lists */
};

static bool has_string(struct bytes object, const char *field)
{
    return bytes_starts_with(json_walk_field(object, field), bytes_text("\""));
}

/* Builds no objects, which would double the cost of a long list. */
bool answer_has_field(struct bytes json, const char *field)
{
    struct json_walk rows;
    struct bytes row;

    if (!json_walk_enter(json, '[', &rows)) {
        return json_walk_document(json, &row) && has_string(row, field);
    }
    while (json_walk_next(&rows, NULL, &row)) {
        if (!has_string(row, field)) {
            return false;
        }
    }
    return json_walk_is_complete(&rows) && bytes_is_utf8(json);
}

/* --- values and lines --- */

static bool ends_with(const char *name, const char *end)
{
    size_t size = strlen(name);

    return size >= strlen(end) && strcmp(name + size - strlen(end), end) == 0;
}

static const char *format_rate(uint64_t rate, char text[static FORMAT_TEXT_BYTES])
{
    if (rate < 1000) {
        (void)snprintf(text, FORMAT_TEXT_BYTES, "%" PRIu64 "/s", rate);
    } else if (rate < 999950) {
        (void)snprintf(text, FORMAT_TEXT_BYTES, "%.1fk/s", (double)rate / 1e3);
    } else {
        (void)snprintf(text, FORMAT_TEXT_BYTES, "%.1fM/s", (double)rate / 1e6);
    }
    return text;
}

static const char *format_per_minute(uint64_t rate, char text[static FORMAT_TEXT_BYTES])
{
    if (rate == 0 || rate >= 600) {
        return format_rate(rate / 60 + (rate % 60 >= 30 ? 1 : 0), text);
    }
    (void)snprintf(text, FORMAT_TEXT_BYTES, "%.1f/s", (double)rate / 60);
    return text;
}

static const char *format_number(
        uint64_t number, const char *name, char text[static FORMAT_TEXT_BYTES])
{
    if (ends_with(name, "_ms")) {
        return format_ms(number, text);
    }
    if (ends_with(name, "_us")) {
        return format_us(number, text);
    }
    if (ends_with(name, "_per_minute")) {
        return format_per_minute(number, text);
    }
    if (strncmp(name, "rate", strlen("rate")) == 0) {
        return format_rate(number, text);
    }
    return strstr(name, "bytes") != NULL ? format_bytes(number, text) : format_count(number, text);
}

struct bytes show_field(
        struct json_object *object, const char *name, char text[static FORMAT_TEXT_BYTES])
{
    struct json_object *value = json_field(object, name);

    if (json_object_is_type(value, json_type_double)) {
        (void)snprintf(text, FORMAT_TEXT_BYTES, "%.2f", json_object_get_double(value));
        return bytes_text(text);
    }
    if (json_object_is_type(value, json_type_int)) {
        return bytes_text(format_number(json_object_get_uint64(value), name, text));
    }
    return json_string(value).size > 0 ? json_string(value) : bytes_text("-");
}

/* True unless the field is absent, null, empty or a count of 0. A time of 0 is a value. */
static bool has_value(struct json_object *object, const char *name)
{
    struct json_object *value = json_field(object, name);

    if (ends_with(name, "_ms") || ends_with(name, "_us")) {
        return value != NULL;
    }
    return json_string(value).size > 0 || json_count(value) > 0 || json_number(object, name) > 0;
}

/* Copies the name in the next braces, and returns the text that follows the name. */
static const char *next_name(const char *template, char name[static NAME_BYTES])
{
    const char *begin = strchr(template, '{') + 1;
    size_t size = strcspn(begin, "|}");

    (void)snprintf(name, NAME_BYTES, "%.*s", (int)size, begin);
    return begin + size;
}

static void print_braces(FILE *out, struct json_object *object, const char *braces)
{
    char text[FORMAT_TEXT_BYTES];
    char name[NAME_BYTES];
    const char *word = next_name(braces, name);
    struct json_object *value = json_field(object, name);

    if (*word == '|') {
        if (json_count(value) != 1 && json_number(object, name) != 1) {
            word = strchr(word + 1, '|');
        }
        (void)fwrite(word + 1, 1, strcspn(word + 1, "|}"), out);
    } else if (json_count(value) == 0) {
        columns_put_text(show_field(object, name, text), out);
    } else {
        for (size_t i = 0; i < json_count(value); i++) {
            const char *item = json_object_get_string(json_item(value, i));

            (void)fputs(i == 0 ? "" : ", ", out);
            columns_put_text(bytes_text(item == NULL ? "" : item), out);
        }
    }
}

void show_template(FILE *out, struct json_object *object, const char *template)
{
    while (*template != '\0') {
        size_t plain = strcspn(template, "{[]");
        char name[NAME_BYTES];

        (void)fwrite(template, 1, plain, out);
        template += plain;
        if (*template == '{') {
            print_braces(out, object, template);
            template = strchr(template, '}');
        } else if (*template == '[') {
            (void)next_name(template, name);
            template = has_value(object, name) ? template : strchr(template, ']');
        }
        template += *template != '\0';
    }
}

/* --- tables --- */

void show_table(FILE *out, struct json_object *rows, const struct table_column *shown, size_t count,
        const struct columns_style *style)
{
    struct column columns[COLUMNS_MAX];
    struct columns c;

    for (size_t i = 0; i < count; i++) {
        columns[i] = shown[i].column;
    }
    columns_init(&c, columns, count, style);
    for (size_t i = 0; i < json_count(rows) * count; i++) {
        struct json_object *row = json_item(rows, i / count);
        const struct table_column *s = &shown[i % count];
        char text[FORMAT_TEXT_BYTES];

        if (s->cell != NULL) {
            s->cell(&c, row, s->field);
        } else {
            columns_cell(&c, show_field(row, s->field, text));
        }
    }
    columns_finish(&c, out);
}

void show_rows(FILE *out, struct json_object *rows, const struct table_column *shown, size_t count,
        const struct columns_style *style)
{
    if (json_count(rows) > 0) {
        (void)fputc('\n', out);
        show_table(out, rows, shown, count, style);
    }
}

/* --- cluster keys --- */

/* Adds a cell with the number of nodes in an array. */
static void cell_count(struct columns *c, struct json_object *row, const char *field)
{
    char text[FORMAT_TEXT_BYTES];

    columns_cell(c, bytes_text(format_count(json_count(json_field(row, field)), text)));
}

void show_keyring(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    static const struct table_column shown[] = {
            {{"FINGERPRINT", false, 0}, "fingerprint", NULL},
            {{"USED BY", true, 0}, "used_by", cell_count},
            {{"HELD BY", true, 0}, "held_by", cell_count},
            {{"MISSING", true, 0}, "missing", cell_count},
    };

    show_table(out, answer, shown, COUNT_OF(shown), style);
}

/* --- members --- */

/* A member that is not a Weft node has no name, so its gossip id is shown instead. */
static void cell_name(struct columns *c, struct json_object *member, const char *field)
{
    char text[FORMAT_TEXT_BYTES];

    columns_cell(c, show_field(member, has_value(member, field) ? field : "gossip_id", text));
}

static void cell_state(struct columns *c, struct json_object *member, const char *field)
{
    char text[FORMAT_TEXT_BYTES];
    struct bytes state = show_field(member, field, text);

    /* The state that a member last published is out of date once it is dead. */
    if (!json_flag(member, "live") && !bytes_equal_text(state, "left") &&
            !bytes_equal_text(state, "joining")) {
        columns_coloured(c, bytes_text("dead"), COLUMNS_BAD);
    } else if (json_flag(member, "suspended")) {
        columns_coloured(c, bytes_text("suspended"), COLUMNS_BAD);
    } else if (bytes_equal_text(state, "refused")) {
        columns_coloured(c, state, COLUMNS_BAD);
    } else {
        columns_coloured(
                c, state, bytes_equal_text(state, "active") ? COLUMNS_GOOD : COLUMNS_FAINT);
    }
}

static void cell_live(struct columns *c, struct json_object *member, const char *field)
{
    bool is_live = json_flag(member, field);

    columns_coloured(c, bytes_text(is_live ? "yes" : "no"), is_live ? COLUMNS_GOOD : COLUMNS_BAD);
}

static void cell_heard(struct columns *c, struct json_object *member, const char *field)
{
    char text[FORMAT_TEXT_BYTES];

    columns_cell(c, json_flag(member, "self")           ? bytes_text("self")
                    : json_field(member, field) == NULL ? bytes_text("never")
                                                        : show_field(member, field, text));
}

/* Names each critical zone once. */
static void put_critical_zones(struct json_object *members, FILE *out)
{
    for (size_t i = 0; i < json_count(members); i++) {
        struct json_object *member = json_item(members, i);

        if (json_flag(member, "zone_critical") &&
                json_find_item(members, "zone", json_text(member, "zone")) == member) {
            show_template(out, member,
                    has_value(member, "zone") ? "\nLosing zone {zone}"
                                              : "\nLosing the nodes without a zone");
            (void)fputs(" would stop commits, because too few voters are present in other zones.\n",
                    out);
        }
    }
}

void show_members(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    static const struct table_column shown[] = {
            {{"ID", true, 0}, "id", NULL},
            {{"NAME", false, 0}, "name", cell_name},
            {{"STATE", false, 0}, "state", cell_state},
            {{"LIVE", false, 0}, "live", cell_live},
            {{"HEARD", true, 0}, "last_heard_ms", cell_heard},
            {{"PHI", true, 3}, "phi", NULL},
            {{"SHUFFLE", false, 4}, "shuffle_addr", NULL},
            {{"GOSSIP", false, 0}, "gossip_addr", NULL},
            {{"PROTOCOL", false, 2}, "protocol", NULL},
            {{"VERSION", false, 5}, "version", NULL},
            {{"ENTRIES", true, 1}, "keys", NULL},
            {{"ZONE", false, 0}, "zone", NULL},
    };
    bool has_zones = false;

    for (size_t i = 0; i < json_count(answer); i++) {
        has_zones |= has_value(json_item(answer, i), "zone");
    }
    show_table(out, answer, shown, COUNT_OF(shown) - (has_zones ? 0 : 1), style);
    put_critical_zones(answer, out);
}

static bool is_active(struct json_object *member)
{
    return json_flag(member, "live") && !json_flag(member, "suspended") &&
           bytes_equal_text(json_text(member, "state"), "active");
}

uint64_t show_count_active(struct json_object *members)
{
    uint64_t active = 0;

    for (size_t i = 0; i < json_count(members); i++) {
        active += is_active(json_item(members, i));
    }
    return active;
}

/* A member counts as live only after several heartbeats, and as dead as soon as its port is
 * closed. So a recent heartbeat does not tell which of the two has happened. */
static const char *explain_not_live(struct json_object *member)
{
    bool is_joining = bytes_equal_text(json_text(member, "state"), "joining");

    if (json_field(member, "last_heard_ms") == NULL) {
        return "not live: this node has never heard from it";
    }
    if (is_joining || json_number(member, "last_heard_ms") < HEARD_RECENTLY_MS) {
        return "not live: it has stopped or is still starting (last heard {last_heard_ms} ago)";
    }
    return "dead (last heard {last_heard_ms} ago)";
}

/* Prints, for example, "; node 3 (loom, 10.0.0.3:7741) is dead (last heard 12.0 s ago)". */
static void put_missing(struct json_object *member, FILE *out)
{
    show_template(out, member, "; node {id} ([{name}, ]{gossip_addr}) is ");
    if (!json_flag(member, "live")) {
        show_template(out, member, explain_not_live(member));
    } else if (json_flag(member, "suspended")) {
        (void)fputs("suspended", out);
    } else {
        show_template(out, member, has_value(member, "state") ? "{state}" : "joining");
    }
}

bool show_missing(struct json_object *members, uint64_t wanted, FILE *out)
{
    size_t count = json_count(members);
    uint64_t active = show_count_active(members);
    size_t missing = 0;

    (void)fprintf(out, "%" PRIu64 " of %" PRIu64 " members %s active and live", active, wanted,
            active == 1 ? "is" : "are");
    for (size_t i = 0; i < count && missing < MISSING_MAX; i++) {
        struct json_object *member = json_item(members, i);

        if (!is_active(member) && !bytes_equal_text(json_text(member, "state"), "left")) {
            put_missing(member, out);
            missing++;
        }
    }
    (void)fputs(missing == 0 ? "; no other members are known" : "", out);
    return active < wanted;
}

/* --- voters --- */

/* Prints, for example, "1, 2, 3 (absent)". */
static void put_voters(struct json_object *voters, FILE *out)
{
    for (size_t i = 0; i < json_count(voters); i++) {
        struct json_object *voter = json_item(voters, i);

        show_template(out, voter, i == 0 ? "{id}" : ", {id}");
        (void)fputs(json_flag(voter, "present") ? "" : " (absent)", out);
    }
}

bool show_missing_voters(struct json_object *info, uint64_t wanted, FILE *out)
{
    struct json_object *commits = json_field(info, "commits");
    struct json_object *voters = json_field(commits, "voters");
    uint64_t present = 0;

    for (size_t i = 0; i < json_count(voters); i++) {
        present += json_flag(json_item(voters, i), "present");
    }
    if (json_count(voters) > 0) {
        (void)fprintf(out, "%" PRIu64 " of %" PRIu64 " voters %s present; the voters are ", present,
                wanted, present == 1 ? "is" : "are");
        put_voters(voters, out);
    } else if (has_value(commits, "voters_obstacle")) {
        show_template(out, commits, "the cluster has no voters yet: {voters_obstacle}");
    } else {
        (void)fputs(
                "this node knows of no voters; a cluster chooses them with its first commit", out);
    }
    return present < wanted;
}

/* The field `not_voters` includes the nodes that are unknown. */
static void put_forgotten(FILE *out, struct json_object *answer)
{
    struct json_object *ids = json_field(answer, "not_voters");
    struct json_object *unknown = json_field(answer, "unknown");
    struct json_object *known = json_add_array(answer, "known");

    for (size_t i = 0; i < json_count(ids); i++) {
        if (json_find_item(unknown, "", json_string(json_item(ids, i))) == NULL) {
            (void)json_object_array_add(known, json_object_get(json_item(ids, i)));
        }
    }
    show_template(out, answer, "[forgot {known|node|nodes} {known}\n]");
}

void show_forgotten(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    struct json_object *voters = json_field(answer, "voters");

    (void)style;
    show_template(out, answer,
            "[this node does not know {unknown|node|nodes} {unknown}; weft members lists the known "
            "nodes\n]");
    if (json_flag(answer, "is_diskless")) {
        put_forgotten(out, answer);
        return;
    }
    show_template(out, answer,
            "[removed {removed|node|nodes} {removed} from the voters\n]"
            "[{not_voters|node|nodes} {not_voters} {not_voters|was not a voter|were not "
            "voters}\n]");
    if (json_flag(answer, "recovered")) {
        show_template(out, answer, "recovered by force; commits resume after epoch {epoch}\n");
    }
    if (json_count(voters) > 0) {
        (void)fputs("voters: ", out);
        put_voters(voters, out);
        (void)fputc('\n', out);
    } else {
        show_template(out, answer, "the cluster has no voters yet[: {voters_obstacle}]\n");
    }
}

void show_owner(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    (void)style;
    if (json_field(answer, "partitions") != NULL) {
        show_template(out, answer, "partition {partition}/{partitions}, ");
    }
    show_template(out, answer,
            json_field(answer, "node") != NULL ? "held by node {node}[ ({node_name})]\n"
                                               : "not held by any node\n");
}

/* --- info --- */

/* Prints the reasons whose count is above 0, as in "dropped 3 foreign_cluster, 1,000 junk". */
static void put_dropped(struct json_object *section, FILE *out)
{
    struct json_object *dropped = json_field(section, "dropped");
    const char *before = "           dropped  ";

    if (!json_object_is_type(dropped, json_type_object)) {
        return;
    }
    json_object_object_foreach(dropped, reason, count)
    {
        uint64_t times = json_object_get_uint64(count);
        char text[FORMAT_TEXT_BYTES];

        if (times > 0) {
            (void)fprintf(out, "%s%s ", before, format_count(times, text));
            columns_put_text(bytes_text(reason), out);
            before = ", ";
        }
    }
    (void)fputs(before[0] == ',' ? "\n" : "", out);
}

static void put_checkpoint(struct json_object *checkpoint, FILE *out)
{
    bool is_running = json_flag(checkpoint, "running");

    if (has_value(checkpoint, "last_outcome")) {
        show_template(
                out, checkpoint, "checkpoint epoch {epoch} {last_outcome} in {last_duration_us}");
        (void)fputs(is_running ? ", the next is running\n" : "\n", out);
        show_template(out, checkpoint, "[           {last_reason}\n]");
    } else if (is_running) {
        (void)fputs("checkpoint the first one is running\n", out);
    }
    show_template(out, checkpoint, "[           left out: {suspended|node|nodes} {suspended}\n]");
    put_dropped(checkpoint, out);
}

static void put_commits(struct json_object *commits, FILE *out)
{
    if (commits == NULL) {
        return;
    }
    show_template(out, commits, "commits    epoch {epoch}[; {obstacle}]\n");
    if (has_value(commits, "history")) {
        show_template(out, commits,
                "           history  {history}[ (latest epoch from node {proposer}, generation "
                "{proposer_generation})]\n           voters   ");
        put_voters(json_field(commits, "voters"), out);
        (void)fputc('\n', out);
    }
    show_template(out, commits, "[           voters   none yet: {voters_obstacle}\n]");
}

/* Adds a cell with the strings of an array, separated by spaces. */
static void cell_ids(struct columns *c, struct json_object *stage, const char *field)
{
    struct json_object *ids = json_field(stage, field);
    size_t capacity = 1;
    struct writer w;

    for (size_t i = 0; i < json_count(ids); i++) {
        capacity += json_string(json_item(ids, i)).size + 1;
    }
    w = writer_of(xmalloc(capacity), capacity);
    for (size_t i = 0; i < json_count(ids); i++) {
        writer_put(&w, bytes_text(i > 0 ? " " : ""));
        writer_put(&w, json_string(json_item(ids, i)));
    }
    columns_cell(c, w.size > 0 ? writer_bytes(&w) : bytes_text("-"));
    free(w.data);
}

static const struct table_column peers_shown[] = {
        {{"PEER", true, 0}, "id", NULL},
        {{"ADDRESS", false, 0}, "addr", NULL},
        {{"PROTOCOL", false, 0}, "dialect", NULL},
        {{"DIRECTION", false, 0}, "direction", NULL},
        {{"STATE", false, 0}, "state", NULL},
        {{"QUEUED", true, 0}, "queued_bytes", NULL},
        {{"UNCONFIRMED", true, 0}, "unconfirmed_records", NULL},
        {{"FRAMES", true, 0}, "frames", NULL},
        {{"BYTES", true, 0}, "bytes", NULL},
        {{"RECONNECTS", true, 0}, "reconnects", NULL},
        {{"CIPHER", false, 0}, "cipher", NULL},
        {{"LAST ERROR", false, 0}, "last_error", NULL},
};

static const struct table_column stages_shown[] = {
        {{"STAGE", false, 0}, "name", NULL},
        {{"SOURCES", true, 0}, "sources", NULL},
        {{"SINKS", true, 0}, "sinks", NULL},
        {{"IN", true, 0}, "records_in", NULL},
        {{"OUT", true, 0}, "records_out", NULL},
        {{"BYTES IN", true, 0}, "bytes_in", NULL},
        {{"BYTES OUT", true, 0}, "bytes_out", NULL},
        {{"WAITING", true, 0}, "waiting_bytes", NULL},
        {{"NO CREDIT FOR", true, 0}, "longest_without_credit_ms", NULL},
        {{"PLACEMENT", false, 0}, "placement", cell_ids},
};

static const struct table_column shared_memory_shown[] = {
        {{"PEER OF STAGE", false, 0}, "stage", NULL},
        {{"SHARED MEMORY", true, 0}, "bytes", NULL},
        {{"AREAS", true, 0}, "areas", NULL},
        {{"MISSING", true, 0}, "missing_areas", NULL},
};

static const struct table_column names_shown[] = {
        {{"SOURCE", false, 0}, "name", NULL},
        {{"STAGE", false, 0}, "stage", NULL},
        {{"COMMITTED", true, 0}, "records", NULL},
        {{"NODE", true, 0}, "node", NULL},
        {{"ENDED IN EPOCH", true, 0}, "ended", NULL},
};

/* Prints, for example, "orders has 3 partitions; this node holds partitions 0, 2", and then the
 * reasons why stages are stalled. */
static void put_stage_notes(FILE *out, struct json_object *stages)
{
    for (size_t i = 0; i < json_count(stages); i++) {
        struct json_object *stage = json_item(stages, i);

        if (has_value(stage, "partitions")) {
            show_template(out, stage, "{name} has {partitions} {partitions|partition|partitions}");
            show_template(out, stage,
                    has_value(stage, "held_partitions")
                            ? "; this node holds {held_partitions|partition|partitions} "
                              "{held_partitions}\n"
                            : "; this node holds none\n");
        }
    }
    for (size_t i = 0; i < json_count(stages); i++) {
        if (has_value(json_item(stages, i), "obstacle")) {
            show_template(out, json_item(stages, i), "{name} {obstacle}\n");
        }
    }
}

/* Prints what a sink has reported about its directory. */
static void put_report(FILE *out, struct json_object *report)
{
    show_template(out, report, "{stage} in {directory}: ");
    if (json_field(report, "batches") == NULL) {
        (void)fputs("backlog unknown", out);
    } else if (json_number(report, "batches") == 0) {
        (void)fputs("no backlog", out);
    } else {
        show_template(out, report, "backlog of {batches} {batches|batch|batches}[ ({bytes})]");
        if (json_number(report, "oldest_ms") > 0) {
            show_template(out, report, ", waiting for {oldest_ms}");
        }
    }
    show_template(out, report,
            json_flag(report, "is_stale") ? "; last report {report_age_ms} ago\n" : "\n");
}

static void put_programs(FILE *out, struct json_object *programs)
{
    for (size_t i = 0; i < json_count(programs); i++) {
        struct json_object *program = json_item(programs, i);

        if (has_value(program, "directory")) {
            put_report(out, program);
        }
        if (has_value(program, "status") || !has_value(program, "directory")) {
            show_template(out, program, "{stage}, for {age_ms}: {status}\n");
        } else if (has_value(program, "error")) {
            show_template(out, program, "{stage}, for {error_ms}: {error}\n");
        }
    }
}

void show_info(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    show_template(out, answer,
            "node       {id} {name}, {state} for {uptime_ms}\n"
            "           version {version}, generation {generation}\n"
            "cluster    {cluster}, leader {leader}\n");
    if (json_field(answer, "health") != NULL) {
        (void)fputs("health     ", out);
        show_health(json_field(answer, "health"), style, out);
    }
    show_template(out, json_field(answer, "gossip"),
            "gossip     {addr}, {dialect}, protocol {protocol}, {rounds} "
            "rounds\n"
            "           members  {live} live, {dead} dead[, {deaths} "
            "deaths][, {resets} resets]\n"
            "           sent     {sent.packets} packets, {sent.bytes}; requests: {syns_sent.v0} in "
            "v0, "
            "{syns_sent.v1} in v1\n"
            "           received {received.packets} packets, {received.bytes}; requests: "
            "{syns_received.v0} in v0, {syns_received.v1} in v1\n");
    put_dropped(json_field(answer, "gossip"), out);
    show_template(out, json_field(answer, "gossip.encryption"), "[encryption key {key}\n]");
    put_dropped(json_field(answer, "gossip.encryption"), out);
    show_template(out, json_field(answer, "shuffle"),
            "shuffle    {addr}, {connections} connections\n"
            "           sent     {sent.frames} frames, {sent.bytes}\n"
            "           received {received.frames} frames, {received.bytes}\n");
    put_dropped(json_field(answer, "shuffle"), out);
    put_checkpoint(json_field(answer, "checkpoint"), out);
    put_commits(json_field(answer, "commits"), out);
    show_template(out, answer,
            "memory     {memory.queued_bytes} queued of {memory.budget_bytes}; KV entries of "
            "others "
            "{memory.remote_bytes} of {memory.max_remote_bytes}\n"
            "loop       longest turn {loop.longest_turn_us}, latest round {loop.latest_round_ms} "
            "late\n");
    show_rows(out, json_field(answer, "shuffle.peers"), peers_shown, COUNT_OF(peers_shown), style);
    show_rows(out, json_field(answer, "stages"), stages_shown, COUNT_OF(stages_shown), style);
    show_rows(out, json_field(answer, "shared_memory"), shared_memory_shown,
            COUNT_OF(shared_memory_shown), style);
    put_stage_notes(out, json_field(answer, "stages"));
    put_programs(out, json_field(answer, "programs"));
    show_rows(out, json_field(answer, "commits.names"), names_shown, COUNT_OF(names_shown), style);
}

/* --- checkpoints --- */

/* Prints, for example, "epoch 5 committed by leader 1 on 3 nodes in 2.1 ms". */
void show_barrier(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    (void)style;
    show_template(out, answer,
            "epoch {epoch} {outcome} by leader {leader} on {participants_count} "
            "{participants_count|node|nodes}[ in {duration_us}]"
            "[, without {left_out|node|nodes} {left_out} (suspended)][: {reason}]\n");
}

static void cell_outcome(struct columns *c, struct json_object *checkpoint, const char *field)
{
    struct bytes outcome = json_text(checkpoint, field);

    if (outcome.size == 0) {
        columns_cell(c, bytes_text("running"));
    } else {
        columns_coloured(
                c, outcome, bytes_equal_text(outcome, "committed") ? COLUMNS_GOOD : COLUMNS_BAD);
    }
}

void show_checkpoints(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    static const struct table_column shown[] = {
            {{"EPOCH", true, 0}, "epoch", NULL},
            {{"LEADER", true, 0}, "leader", NULL},
            {{"OUTCOME", false, 0}, "outcome", cell_outcome},
            {{"AGE", true, 0}, "age_ms", NULL},
            {{"NODES", true, 0}, "participants_count", NULL},
            {{"MARKED", true, 0}, "marked_us", NULL},
            {{"ALIGNED", true, 0}, "aligned_us", NULL},
            {{"WRITTEN", true, 0}, "written_us", NULL},
            {{"ACKED", true, 0}, "acked_us", NULL},
            {{"DECIDED", true, 0}, "decided_us", NULL},
            {{"KNOWN", true, 0}, "known_us", NULL},
            {{"PARKED", true, 0}, "parked_bytes", NULL},
            {{"LAST", true, 0}, "last_acked", NULL},
            {{"REASON", false, 0}, "reason", NULL},
    };

    show_table(out, answer, shown, COUNT_OF(shown), style);
}

/* --- KV entries and health --- */

/* Adds the cells of one KV entry. `buffer` must be as large as the row. */
static void add_entry(struct columns *c, struct bytes row, uint8_t *buffer)
{
    static const char *const names[] = {"\"node\"", "\"version\"", "\"key\"", "\"value\""};
    struct bytes values[COUNT_OF(names)] = {{NULL, 0}};
    struct json_walk fields;
    struct bytes name;
    struct bytes value;

    (void)json_walk_enter(row, '{', &fields);
    while (json_walk_next(&fields, &name, &value)) {
        for (size_t i = 0; i < COUNT_OF(names); i++) {
            if (bytes_equal_text(name, names[i])) {
                values[i] = value;
            }
        }
    }
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        struct writer text = writer_of(buffer, row.size);

        (void)json_walk_text(values[i], &text);
        columns_cell(c, writer_bytes(&text));
    }
}

/* Prints the table directly from the JSON text. Building an object for each row would be most of
 * the cost of a long table. */
static void put_entries(struct bytes json, const struct columns_style *style, FILE *out)
{
    static const struct column columns[] = {
            {"NODE", true, 0}, {"VERSION", true, 0}, {"NAME", false, 0}, {"VALUE", false, 0}};
    uint8_t *buffer = xmalloc(json.size + 1);
    struct columns c;
    struct json_walk rows;
    struct bytes row;

    columns_init(&c, columns, COUNT_OF(columns), style);
    if (json_walk_enter(json, '[', &rows)) {
        while (json_walk_next(&rows, NULL, &row)) {
            add_entry(&c, row, buffer);
        }
    }
    columns_finish(&c, out);
    free(buffer);
}

void show_keys(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    const char *json = json_object_to_json_string_ext(answer, JSON_C_TO_STRING_PLAIN);

    put_entries(bytes_text(json == NULL ? "" : json), style, out);
}

void show_value(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    struct bytes value = json_text(answer, "value");

    (void)style;
    (void)fwrite(value.data, 1, value.size, out);
    (void)fputc('\n', out);
}

void show_health(struct json_object *answer, const struct columns_style *style, FILE *out)
{
    (void)style;
    (void)fputs(json_flag(answer, "healthy") ? "healthy: " : "unhealthy: ", out);
    show_template(out, answer, has_value(answer, "reason") ? "{reason}" : "{state}");
    show_template(out, answer, "[; {commit_trouble}]");
    show_template(out, answer, "[; the stage is {stage_state}][: {stage_cause}]\n");
}

/* --- any answer --- */

void show_answer(show_view *view, struct bytes json, const struct columns_style *style, FILE *out)
{
    struct json_object *answer;

    if (view == show_keys) {
        put_entries(json, style, out);
        return;
    }
    answer = json_parse(json);
    view(answer, style, out);
    json_close(answer);
}
