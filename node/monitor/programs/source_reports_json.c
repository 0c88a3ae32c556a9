#include "node/monitor/programs/source_reports_json.h"

#include <string.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/programs/crash_log.h"
#include "node/monitor/programs/sink_reports.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/exactly_once/named_source.h"

/* --- reading --- */

static struct node_program *sources_of(const struct node *n, struct bytes stage)
{
    return node_programs_of(&n->programs.sources, stage);
}

static bool holds_name(const struct node_program *source)
{
    return source->generation != 0;
}

static bool is_adopted(const struct node *n, const struct node_program *source)
{
    return holds_name(source) &&
           (source->node != n->options.id || source->generation != n->streams.options.generation);
}

/* Returns the entry of the source's name, or NULL if the source is not its latest holder. A
 * released name has no node, but keeps the generation and the number of its last holder. */
static const struct shuffle_name *name_of(const struct node *n, const struct node_program *source)
{
    const struct shuffle_name *name = shuffle_names_find(
            &n->commit.decided.named_sources, bytes_text(source->stage), bytes_text(source->name));

    return name != NULL && (name->node == 0 || name->node == source->node) &&
                           name->generation == source->generation && name->number == source->number
                   ? name
                   : NULL;
}

static bool is_attached(const struct node *n, const struct node_program *source)
{
    const struct shuffle_stage *stage = shuffle_stage_find(&n->streams, bytes_text(source->stage));

    if (stage == NULL || !holds_name(source) || is_adopted(n, source)) {
        return false;
    }
    for (const struct shuffle_source *s = stage->sources; s != NULL; s = s->next_of_stage) {
        if (s->number == source->number) {
            return s->program.client != 0;
        }
    }
    return false;
}

static enum node_source_state state_of(const struct node *n, const struct node_program *source)
{
    if (!holds_name(source)) {
        return NODE_SOURCE_FAILED;
    }
    if (is_attached(n, source)) {
        return NODE_SOURCE_RUNNING;
    }
    return source->is_watched ? NODE_SOURCE_CRASHED : NODE_SOURCE_STOPPED;
}

/* Returns false if the source has ended, has a successor or is forgotten, or if the error of a
 * source without a name has expired. A stopped source needs its entry only until its name is
 * released, because the table of names shows it as the holder until then. */
static bool is_current(const struct node *n, const struct node_program *source)
{
    const struct shuffle_name *name;

    if (!holds_name(source)) {
        return n->now_ms < source->changed_ms + NODE_REPORT_EXPIRY_MS;
    }
    name = name_of(n, source);
    return name != NULL &&
           (is_attached(n, source) || (source->is_watched ? name->ended == 0 : name->node != 0));
}

bool node_has_failing_source(const struct node *n, struct bytes stage)
{
    for (const struct node_program *p = sources_of(n, stage); p != NULL; p = p->next_of_stage) {
        if (p->report.error.size > 0 && p->node == n->options.id && is_current(n, p)) {
            return true;
        }
    }
    return false;
}

/* --- the list --- */

/* A name has at most two entries: one for its holder, and one for a source that failed without
 * holding it. */
static struct node_program *find(
        const struct node *n, struct bytes stage, struct bytes name, bool is_holder)
{
    for (struct node_program *p = sources_of(n, stage); p != NULL; p = p->next_of_stage) {
        if (holds_name(p) == is_holder && bytes_equal_text(name, p->name)) {
            return p;
        }
    }
    return NULL;
}

/* Returns NULL if the list is full. Sources without a name may take only half of it. */
static struct node_program *find_or_add(
        struct node *n, struct bytes stage, struct bytes name, bool is_holder)
{
    struct node_program *known = find(n, stage, name, is_holder);
    struct node_program source = {.node = n->options.id};

    if (known != NULL || (!is_holder && n->programs.sources.count >= NODE_SOURCES_MAX / 2)) {
        return known;
    }
    (void)rows_copy_name(name, source.name, sizeof(source.name));
    return node_programs_add(&n->programs.sources, stage, &source);
}

static void set_error(struct node_program *source, struct bytes error, uint64_t since_ms)
{
    char printable[NODE_REPORT_ERROR_BYTES];
    char text[NODE_REPORT_TEXT_BYTES];

    if (source->report.error.size == 0) {
        source->failing_since_ms = since_ms;
    }
    error = bytes_text(format_printable(error, printable, sizeof(printable)));
    node_program_set_error(
            source, format_shortened(bytes_trim_partial_utf8(error), text, sizeof(text)));
}

/* True if a local source has disappeared without reporting a stop or a failure, and the log does
 * not say so yet. A node that is stopping detaches its sources itself. */
static bool has_unlogged_crash(const struct node *n, const struct node_program *source)
{
    return source->end != NODE_SOURCE_END_LOGGED && n->state < NODE_DRAINING &&
           !is_adopted(n, source) && state_of(n, source) == NODE_SOURCE_CRASHED;
}

static void log_crash(struct node *n, struct node_program *source)
{
    struct error program;

    (void)error_set(
            &program, 0, "the source %s of stage %s on this node", source->name, source->stage);
    node_crash_log_add(n, program.text, 1, "");
    source->end = NODE_SOURCE_END_LOGGED;
}

void node_note_source_granted(struct node *n, const struct shuffle_name *name)
{
    struct node_program *source = find(n, name->stage, name->name, true);
    struct node_program *refused = find(n, name->stage, name->name, false);

    if (name->node != 0 && name->ended == 0 && source != NULL && has_unlogged_crash(n, source)) {
        log_crash(n, source); /* Its successor has arrived before the next check. */
    }
    if (name->node != 0 && refused != NULL) {
        node_programs_drop(&n->programs.sources, refused);
    }
    if (name->node != n->options.id || name->generation != n->streams.options.generation) {
        return;
    }
    if (source != NULL && is_adopted(n, source)) {
        node_program_set_error(source, ""); /* It has lost its node, and did not fail by itself. */
    }
    source = find_or_add(n, name->stage, name->name, true);
    if (source != NULL) {
        source->node = name->node;
        source->generation = name->generation;
        source->number = name->number;
        source->records = name->records;
        source->is_watched = false;
        source->end = NODE_SOURCE_END_UNSEEN;
        source->changed_ms = n->now_ms;
    }
}

/* Adds a source of another node or of an earlier session as crashed, unless it is not current or
 * the table already has an entry for its name. */
static void adopt(struct node *n, const struct source_row *holder, uint64_t age_ms)
{
    struct node_program source = {.node = holder->node,
            .generation = holder->generation,
            .changed_ms = n->now_ms,
            .number = holder->number,
            .is_watched = true};
    struct node_program *added;

    (void)rows_copy_name(holder->stage, source.stage, sizeof(source.stage));
    (void)rows_copy_name(holder->name, source.name, sizeof(source.name));
    if (find(n, holder->stage, holder->name, true) == NULL && is_current(n, &source) &&
            (added = node_programs_add(&n->programs.sources, holder->stage, &source)) != NULL) {
        set_error(added, holder->error, n->now_ms - MIN(age_ms, n->now_ms));
    }
}

/* Drops the entries that were adopted from this session of another node. */
static void drop_adopted(struct node *n, uint64_t node, uint64_t session)
{
    for (struct node_program *p = n->programs.sources.first, *next; p != NULL; p = next) {
        next = p->next;
        if (p->node == node && p->generation == session) {
            node_programs_drop(&n->programs.sources, p);
        }
    }
}

static bool has_recovered(const struct node *n, const struct node_program *source)
{
    return is_attached(n, source) && n->now_ms >= source->error_kept_ms &&
           (n->now_ms >= source->changed_ms + NODE_SOURCE_RECOVERY_MS ||
                   name_of(n, source)->records > source->records);
}

/* Clears an error that no longer applies, logs a crash, and returns whether the entry is current.
 * A source's last report uses a connection of its own, and can arrive after the source has
 * detached. A crash is therefore logged only by the second check that sees it. */
static bool check_source(struct node *n, struct node_program *source)
{
    if (!is_current(n, source)) {
        return false;
    }
    if (source->report.error.size > 0 && has_recovered(n, source)) {
        node_program_set_error(source, "");
    }
    if (has_unlogged_crash(n, source) && source->end == NODE_SOURCE_END_SUSPECTED) {
        log_crash(n, source);
    } else if (has_unlogged_crash(n, source)) {
        source->end = NODE_SOURCE_END_SUSPECTED;
    }
    return true;
}

/* --- the request --- */

/* `source` is the entry of the source that has failed, or NULL if that source holds no name. */
static void store_failure(struct node *n, struct node_program *source, const struct request *r)
{
    node_count_failures(n, r->stage, 1);
    if (source == NULL && (source = find_or_add(n, r->stage, r->name, false)) == NULL) {
        return;
    }
    set_error(source, r->source.error.size > 0 ? r->source.error : bytes_text("unknown error"),
            n->now_ms);
    source->changed_ms = n->now_ms;
    source->end = NODE_SOURCE_END_LOGGED;
    source->records = UINT64_MAX; /* The commit of its last records is not a recovery. */
    if (node_may_log_again(n, &source->error_logged_ms)) {
        node_log(n, LOG_WARN, "%s%s of stage %s has failed: %s",
                r->name.size == 0 ? "a source" : "the source ", source->name, source->stage,
                (const char *)source->report.error.data);
    }
}

/* A wait is reported again while it lasts. It counts once, and does not hide a loss. */
static void store_trouble(struct node *n, struct node_program *source, const struct request *r)
{
    bool is_loss = r->source.state == REQUEST_SOURCE_LOSING;
    uint64_t kept_ms = n->now_ms + (is_loss ? NODE_SOURCE_LOSS_MS : NODE_SOURCE_RECOVERY_MS);

    if (is_loss || n->now_ms >= source->error_kept_ms) {
        node_count_failures(n, r->stage, 1);
    }
    if (kept_ms >= source->error_kept_ms) {
        source->error_kept_ms = kept_ms;
        set_error(source, r->source.error, n->now_ms);
    }
}

/* A program may learn late that it has lost its name, so only the run that reported "running" can
 * change the entry of the holder. */
void node_store_source_status(struct node *n, const struct request *r)
{
    struct node_program *holder = find(n, r->stage, r->name, true);
    bool is_local = holder != NULL && !is_adopted(n, holder);
    bool is_same_run = is_local && holder->is_watched && holder->run == r->source.run;

    switch (r->source.state) {
    case REQUEST_SOURCE_RUNNING:
        if (is_local) {
            holder->is_watched = true;
            holder->run = r->source.run;
        }
        break;
    case REQUEST_SOURCE_STOPPED:
        if (is_same_run) {
            holder->is_watched = false;
            node_program_set_error(holder, "");
            holder->error_kept_ms = 0;
        }
        break;
    case REQUEST_SOURCE_WAITING:
    case REQUEST_SOURCE_LOSING:
        if (is_local) {
            store_trouble(n, holder, r);
        }
        break;
    case REQUEST_SOURCE_FAILED:
        store_failure(n, is_same_run ? holder : NULL, r);
        break;
    }
}

/* --- telling other nodes and later runs --- */

static struct source_row row_of(const struct node *n, const struct node_program *source)
{
    return (struct source_row){.stage = bytes_text(source->stage),
            .name = bytes_text(source->name),
            .node = source->node,
            .state = state_of(n, source),
            .error = source->report.error,
            .error_ms = source->report.error.size > 0 ? n->now_ms - source->failing_since_ms
                                                      : ROW_UNKNOWN,
            .generation = source->generation,
            .number = source->number};
}

static struct json_object *write_row(struct source_row row, enum row_use use)
{
    struct json_object *object = json_object_new_object();

    /* A row begins with these two fields even if the source has no name. */
    json_add_bytes(object, "stage", row.stage);
    json_add_bytes(object, "name", row.name);
    return rows_write(rows_source_fields, use | ROW_ONLY_KNOWN, &row, object);
}

void node_add_source_rows(struct json_object *rows, const struct node *n)
{
    for (const struct node_program *p = n->programs.sources.first; p != NULL; p = p->next) {
        if (is_current(n, p)) {
            (void)json_object_array_add(rows, write_row(row_of(n, p), ROW_SUMMARY));
        }
    }
    for (const struct shuffle_source *s = n->streams.sources; s != NULL; s = s->next) {
        if (shuffle_named_is_standby(s)) {
            struct source_row row = {.stage = bytes_text(s->stage->name),
                    .name = bytes_text(s->name->text),
                    .node = n->options.id,
                    .state = NODE_SOURCE_STANDBY,
                    .error_ms = ROW_UNKNOWN};

            (void)json_object_array_add(rows, write_row(row, ROW_SUMMARY));
        }
    }
}

/* Appends the watched sources that are in this state, as far as they fit. */
static void append_watched(
        struct json_object *rows, const struct node *n, enum node_source_state state, size_t *room)
{
    for (const struct node_program *p = n->programs.sources.first; p != NULL; p = p->next) {
        if (p->is_watched && state_of(n, p) == state) {
            (void)rows_append(rows, write_row(row_of(n, p), ROW_GOSSIP), room);
        }
    }
}

/* An entry that has become empty is kept, because other nodes take only an existing entry as the
 * word of its node. */
void node_publish_sources(struct node *n)
{
    struct json_object *rows = json_object_new_array();
    size_t room = NODE_SOURCES_ENTRY_BYTES - strlen("[");

    append_watched(rows, n, NODE_SOURCE_CRASHED, &room);
    append_watched(rows, n, NODE_SOURCE_RUNNING, &room);
    rows_publish(n, NODE_SOURCES_KEY, rows);
}

/* --- learning from other nodes and earlier runs --- */

static struct json_object *parse_entry(struct bytes value)
{
    return value.size == 0 || value.size > NODE_SOURCES_ENTRY_BYTES ? NULL : json_parse(value);
}

struct json_object *node_read_source_rows(const struct gossip_member *m)
{
    return parse_entry(node_member_value(m, NODE_SOURCES_KEY));
}

/* Adopts the entry's sources that ran in this session of a node, or all if `session` is 0. */
static void adopt_entry(
        struct node *n, struct bytes entry, uint64_t id, uint64_t session, uint64_t age_ms)
{
    struct json_object *rows = parse_entry(entry);
    struct source_row holder;

    for (size_t i = 0; i < json_count(rows); i++) {
        if (rows_read(rows_source_fields, ROW_GOSSIP, &holder, json_item(rows, i)) &&
                shuffle_wire_is_stage(holder.stage) && shuffle_wire_is_stage(holder.name) &&
                holder.generation != 0 &&
                (session == 0 || (holder.node == id && holder.generation == session))) {
            adopt(n, &holder, age_ms);
        }
    }
    json_close(rows);
}

void node_restore_sources(struct node *n, struct bytes stored)
{
    adopt_entry(n, stored, 0, 0, 0);
}

/* While gossip knows a session, its entry replaces whatever was adopted from it. A node that was
 * only cut off, or whose last update arrives late, therefore leaves no false crash behind. After a
 * change of address, only the newest generation of the session counts. */
static void follow_member(struct node *n, const struct gossip_member *m)
{
    struct bytes entry = node_member_value(m, NODE_SOURCES_KEY);
    const struct gossip_member *newest;
    uint64_t session;
    uint64_t id;

    if (entry.size == 0 || !gossip_member_node_id(m, &id) || id == n->options.id ||
            (newest = node_member(n, id)) == NULL) {
        return;
    }
    session = node_session_of(n, m);
    if (session == 0 || (m != newest && session == node_session_of(n, newest))) {
        return;
    }
    drop_adopted(n, id, session);
    if (m != newest || node_member_has_left(m) || !node_session_is_live(n, m)) {
        adopt_entry(n, entry, id, session, node_member_silence_ms(n, m));
    }
}

void node_check_sources(struct node *n)
{
    node_programs_expire(n, &n->programs.sources, check_source);
    for (size_t i = 0; n->commit.decided.named_sources.count > 0 && i < n->gossip.members.count;
            i++) {
        follow_member(n, n->gossip.members.list[i]);
    }
    node_publish_sources(n);
}
