#include "node/monitor/programs/source_reports_json.h"

#include <string.h>

#include <json-c/json.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/programs/crash_log.h"
#include "node/monitor/programs/sink_reports.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/exactly_once/named_source.h"

/* --- reading --- */

static bool holds_name(const struct node_source *source)
{
    return source->generation != 0;
}

static bool is_adopted(const struct node *n, const struct node_source *source)
{
    return holds_name(source) &&
           (source->node != n->options.id || source->generation != n->streams.options.generation);
}

/* Returns the entry of the source's name, or NULL if the source is not its latest holder. A
 * released name has no node, but keeps the generation and the number of its last holder. */
static const struct shuffle_name *name_of(const struct node *n, const struct node_source *source)
{
    const struct shuffle_name *name = shuffle_names_find(
            &n->commit.decided.named_sources, bytes_text(source->stage), bytes_text(source->name));

    return name != NULL && (name->node == 0 || name->node == source->node) &&
                           name->generation == source->generation && name->number == source->number
                   ? name
                   : NULL;
}

static bool is_attached(const struct node *n, const struct node_source *source)
{
    if (!holds_name(source) || is_adopted(n, source)) {
        return false;
    }
    for (const struct shuffle_source *s = n->streams.sources; s != NULL; s = s->next) {
        if (s->number == source->number) {
            return s->program.client != 0;
        }
    }
    return false;
}

static enum node_source_state state_of(const struct node *n, const struct node_source *source)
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
static bool is_current(const struct node *n, const struct node_source *source)
{
    const struct shuffle_name *name;

    if (!holds_name(source)) {
        return n->now_ms < source->changed_ms + NODE_REPORT_EXPIRY_MS;
    }
    name = name_of(n, source);
    return name != NULL &&
           (is_attached(n, source) || (source->is_watched ? name->ended == 0 : name->node != 0));
}

bool node_has_failing_source(const struct node *n, const char *stage)
{
    for (size_t i = 0; i < n->sources.count; i++) {
        const struct node_source *source = &n->sources.items[i];

        if (source->error[0] != '\0' && source->node == n->options.id &&
                strcmp(source->stage, stage) == 0 && is_current(n, source)) {
            return true;
        }
    }
    return false;
}

/* --- the table --- */

/* A name has at most two entries: one for its holder, and one for a source that failed without
 * holding it. */
static struct node_source *find(
        const struct node *n, struct bytes stage, struct bytes name, bool is_holder)
{
    for (size_t i = 0; i < n->sources.count; i++) {
        struct node_source *source = &n->sources.items[i];

        if (holds_name(source) == is_holder && bytes_equal_text(name, source->name) &&
                bytes_equal_text(stage, source->stage)) {
            return source;
        }
    }
    return NULL;
}

/* Returns NULL if the table is full. Sources without a name may take only half of it. */
static struct node_source *add(
        struct node *n, struct bytes stage, struct bytes name, bool is_holder)
{
    struct node_sources *table = &n->sources;
    struct node_source *source;

    assert(stage.size <= SHUFFLE_STAGE_MAX && name.size <= SHUFFLE_STAGE_MAX);
    if (table->count >= (is_holder ? NODE_SOURCES_MAX : NODE_SOURCES_MAX / 2)) {
        return NULL;
    }
    table->items = xreallocarray(table->items, table->count + 1, sizeof(*source));
    source = &table->items[table->count++];
    *source = (struct node_source){.node = n->options.id, .changed_ms = n->now_ms};
    (void)format_shortened(stage, source->stage, sizeof(source->stage));
    (void)format_shortened(name, source->name, sizeof(source->name));
    return source;
}

static void drop(struct node *n, struct node_source *source)
{
    struct node_sources *table = &n->sources;

    if (source != NULL) {
        array_remove(table->items, &table->count, (size_t)(source - table->items), 1,
                sizeof(*table->items));
    }
}

static void set_error(struct node_source *source, struct bytes error, uint64_t since_ms)
{
    char text[NODE_REPORT_ERROR_BYTES];

    if (source->error[0] == '\0') {
        source->failing_since_ms = since_ms;
    }
    error = bytes_trim_partial_utf8(bytes_text(format_printable(error, text, sizeof(text))));
    (void)format_shortened(error, source->error, sizeof(source->error));
}

/* True if a local source has disappeared without reporting a stop or a failure, and the log does
 * not say so yet. A node that is stopping detaches its sources itself. */
static bool has_unlogged_crash(const struct node *n, const struct node_source *source)
{
    return source->end != NODE_SOURCE_END_LOGGED && n->state < NODE_DRAINING &&
           !is_adopted(n, source) && state_of(n, source) == NODE_SOURCE_CRASHED;
}

static void log_crash(struct node *n, struct node_source *source)
{
    struct error program;

    (void)error_set(
            &program, 0, "the source %s of stage %s on this node", source->name, source->stage);
    node_crash_log_add(n, program.text, 1, "");
    source->end = NODE_SOURCE_END_LOGGED;
}

/* A source's last report uses a connection of its own, and can arrive after the source has
 * detached. A crash is therefore logged only by the second check that sees it. */
static void check_crashes(struct node *n)
{
    for (size_t i = 0; i < n->sources.count; i++) {
        struct node_source *source = &n->sources.items[i];

        if (!has_unlogged_crash(n, source)) {
            continue;
        }
        if (source->end == NODE_SOURCE_END_SUSPECTED) {
            log_crash(n, source);
        } else {
            source->end = NODE_SOURCE_END_SUSPECTED;
        }
    }
}

void node_note_source_granted(struct node *n, const struct shuffle_name *name)
{
    struct node_source *source = find(n, name->stage, name->name, true);

    if (name->node != 0 && name->ended == 0 && source != NULL && has_unlogged_crash(n, source)) {
        log_crash(n, source); /* Its successor has arrived before the next check. */
    }
    if (name->node != 0) {
        drop(n, find(n, name->stage, name->name, false));
    }
    if (name->node != n->options.id || name->generation != n->streams.options.generation) {
        return;
    }
    source = find(n, name->stage, name->name, true);
    if (source == NULL) {
        source = add(n, name->stage, name->name, true);
    } else if (is_adopted(n, source)) {
        source->error[0] = '\0'; /* The source has lost its node, and did not fail by itself. */
    }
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
    struct node_source *source = find(n, holder->stage, holder->name, true) == NULL
                                         ? add(n, holder->stage, holder->name, true)
                                         : NULL;

    if (source != NULL) {
        source->node = holder->node;
        source->generation = holder->generation;
        source->number = holder->number;
        set_error(source, holder->error, n->now_ms - MIN(age_ms, n->now_ms));
        source->is_watched = true;
        drop(n, is_current(n, source) ? NULL : source);
    }
}

/* Drops the entries that were adopted from this session of another node. */
static void drop_adopted(struct node *n, uint64_t node, uint64_t session)
{
    for (size_t i = n->sources.count; i-- > 0;) {
        struct node_source *source = &n->sources.items[i];

        if (source->node == node && source->generation == session) {
            drop(n, source);
        }
    }
}

static bool has_recovered(const struct node *n, const struct node_source *source)
{
    return is_attached(n, source) && n->now_ms >= source->error_kept_ms &&
           (n->now_ms >= source->changed_ms + NODE_SOURCE_RECOVERY_MS ||
                   name_of(n, source)->records > source->records);
}

/* Drops the entries and the errors that no longer apply. */
static void expire(struct node *n)
{
    for (size_t i = n->sources.count; i-- > 0;) {
        struct node_source *source = &n->sources.items[i];

        if (!is_current(n, source)) {
            drop(n, source);
        } else if (source->error[0] != '\0' && has_recovered(n, source)) {
            source->error[0] = '\0';
        }
    }
}

/* --- the request --- */

/* `source` is the entry of the source that has failed, or NULL if that source holds no name. */
static void store_failure(struct node *n, struct node_source *source, const struct request *r)
{
    char stage[SHUFFLE_STAGE_MAX + 1];

    node_count_failures(n, format_shortened(r->stage, stage, sizeof(stage)), 1);
    if (source == NULL) {
        source = find(n, r->stage, r->name, false);
    }
    if (source == NULL && (source = add(n, r->stage, r->name, false)) == NULL) {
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
                source->error);
    }
}

/* A wait is reported again while it lasts. It counts once, and does not hide a loss. */
static void store_trouble(struct node *n, struct node_source *source, const struct request *r)
{
    bool is_loss = r->source.state == REQUEST_SOURCE_LOSING;
    uint64_t kept_ms = n->now_ms + (is_loss ? NODE_SOURCE_LOSS_MS : NODE_SOURCE_RECOVERY_MS);

    if (is_loss || n->now_ms >= source->error_kept_ms) {
        node_count_failures(n, source->stage, 1);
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
    struct node_source *holder = find(n, r->stage, r->name, true);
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
            holder->error[0] = '\0';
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

static struct source_row row_of(const struct node *n, const struct node_source *source)
{
    return (struct source_row){.stage = bytes_text(source->stage),
            .name = bytes_text(source->name),
            .node = source->node,
            .state = state_of(n, source),
            .error = bytes_text(source->error),
            .error_ms =
                    source->error[0] != '\0' ? n->now_ms - source->failing_since_ms : ROW_UNKNOWN,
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
    for (size_t i = 0; i < n->sources.count; i++) {
        const struct node_source *source = &n->sources.items[i];

        if (is_current(n, source)) {
            (void)json_object_array_add(rows, write_row(row_of(n, source), ROW_SUMMARY));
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
    for (size_t i = 0; i < n->sources.count; i++) {
        const struct node_source *source = &n->sources.items[i];

        if (source->is_watched && state_of(n, source) == state) {
            (void)rows_append(rows, write_row(row_of(n, source), ROW_GOSSIP), room);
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
    expire(n);
    check_crashes(n);
    for (size_t i = 0; n->commit.decided.named_sources.count > 0 && i < n->gossip.members.count;
            i++) {
        follow_member(n, n->gossip.members.list[i]);
    }
    node_publish_sources(n);
}
