/* Exchanges the table of sources with other nodes and with later runs. See source_reports.h. */
#include "node/monitor/programs/source_reports.h"

#include <json-c/json.h>
#include <string.h>

#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "node/core/cluster/member_view.h"
#include "node/core/cluster/session.h"
#include "node/core/state/output.h"
#include "shuffle/flow/source_state.h"

enum {
    CHECK_MS = 1000,
};

/* --- writing --- */

static struct json_object *new_row(
        const char *stage, const char *name, uint64_t node, enum node_source_state state)
{
    struct json_object *row = json_object_new_object();

    json_add_text(row, "stage", stage);
    json_add_text(row, "name", name);
    json_add_digits(row, "node", node);
    json_add_text(row, "state", node_source_state_name(state));
    return row;
}

static struct json_object *row_of(const struct node *n, const struct node_source *source)
{
    struct json_object *row =
            new_row(source->stage, source->name, source->node, node_source_state(n, source));

    if (source->error[0] != '\0') {
        json_add_text(row, "error", source->error);
    }
    return row;
}

void node_add_source_rows(struct json_object *rows, const struct node *n)
{
    for (size_t i = 0; i < n->sources.count; i++) {
        const struct node_source *source = &n->sources.items[i];
        struct json_object *row;

        if (!node_source_is_current(n, source)) {
            continue;
        }
        row = row_of(n, source);
        if (source->error[0] != '\0') {
            json_add_number(row, "error_ms", n->now_ms - source->failing_since_ms);
        }
        (void)json_object_array_add(rows, row);
    }
    for (const struct shuffle_source *s = n->streams.sources; s != NULL; s = s->next) {
        if (s->name.is_standby) {
            (void)json_object_array_add(rows,
                    new_row(s->stage->name, s->name.text, n->options.id, NODE_SOURCE_STANDBY));
        }
    }
}

/* Appends the watched sources that are in this state, as far as they fit. The rows have no ages, so
 * that the entry changes only when a source does. */
static void write_watched(struct writer *w, const struct node *n, enum node_source_state state)
{
    for (size_t i = 0; i < n->sources.count; i++) {
        const struct node_source *source = &n->sources.items[i];
        struct json_object *row;
        struct bytes text;

        if (!source->is_watched || node_source_state(n, source) != state) {
            continue;
        }
        row = row_of(n, source);
        json_add_digits(row, "generation", source->generation);
        json_add_digits(row, "number", source->number);
        text = bytes_text(json_object_to_json_string_ext(
                row, JSON_C_TO_STRING_PLAIN | JSON_C_TO_STRING_NOSLASHESCAPE));
        if (w->size + strlen(",]") + text.size <= NODE_SOURCES_ENTRY_BYTES) {
            writer_put(w, bytes_text(w->size > 1 ? "," : ""));
            writer_put(w, text);
        }
        json_close(row);
    }
}

/* An entry that has become empty is kept, because other nodes take only an existing entry as the
 * word of its node. */
bool node_publish_sources(struct node *n)
{
    struct bytes published = node_member_value(n->gossip.self, NODE_SOURCES_KEY);
    char text[NODE_SOURCES_ENTRY_BYTES + 1] = "";
    struct writer w = writer_of(text, NODE_SOURCES_ENTRY_BYTES);

    writer_put(&w, bytes_text("["));
    write_watched(&w, n, NODE_SOURCE_CRASHED);
    write_watched(&w, n, NODE_SOURCE_RUNNING);
    writer_put(&w, bytes_text("]"));
    if (bytes_equal_text(published.size == 0 ? bytes_text("[]") : published, text)) {
        return false;
    }
    node_publish(n, NODE_SOURCES_KEY, text);
    return true;
}

/* --- reading --- */

static struct json_object *parse_entry(struct bytes value)
{
    return value.size == 0 || value.size > NODE_SOURCES_ENTRY_BYTES ? NULL : json_parse(value);
}

struct json_object *node_read_source_rows(const struct gossip_member *m)
{
    return parse_entry(node_member_value(m, NODE_SOURCES_KEY));
}

static bool read_holder(struct json_object *row, struct shuffle_name *holder)
{
    *holder =
            (struct shuffle_name){.stage = json_text(row, "stage"), .name = json_text(row, "name")};
    return shuffle_wire_is_stage(holder->stage) && shuffle_wire_is_stage(holder->name) &&
           bytes_to_u64(json_text(row, "node"), &holder->node) &&
           bytes_to_u64(json_text(row, "generation"), &holder->generation) &&
           bytes_to_u64(json_text(row, "number"), &holder->number) && holder->generation != 0;
}

void node_restore_sources(struct node *n, struct bytes stored)
{
    struct json_object *rows = parse_entry(stored);
    struct shuffle_name holder;

    for (size_t i = 0; i < json_count(rows); i++) {
        if (read_holder(json_item(rows, i), &holder)) {
            node_adopt_source(n, &holder, json_text(json_item(rows, i), "error"), 0);
        }
    }
    json_close(rows);
}

/* Adopts the sources that ran in the member's own session, but not those that it has adopted. */
static void adopt_from(struct node *n, const struct gossip_member *m, uint64_t id, uint64_t session)
{
    struct json_object *rows = node_read_source_rows(m);
    struct shuffle_name holder;
    uint64_t silence_ms;

    if (!gossip_member_silence_ms(m, n->now_ms, &silence_ms)) {
        silence_ms = n->now_ms - m->added_ms;
    }
    for (size_t i = 0; i < json_count(rows); i++) {
        struct json_object *row = json_item(rows, i);

        if (read_holder(row, &holder) && holder.node == id && holder.generation == session) {
            node_adopt_source(n, &holder, json_text(row, "error"), silence_ms);
        }
    }
    json_close(rows);
}

/* While gossip knows a session, its entry replaces whatever was adopted from it. A node that was
 * only cut off, or whose last update arrives late, therefore leaves no false crash behind. After a
 * change of address, only the newest generation of the session counts. */
static void follow_member(struct node *n, const struct gossip_member *m)
{
    const struct gossip_member *newest;
    uint64_t session;
    uint64_t id;

    if (node_member_value(m, NODE_SOURCES_KEY).size == 0 || !gossip_member_node_id(m, &id) ||
            id == n->options.id || (newest = node_member(n, id)) == NULL) {
        return;
    }
    session = node_session_of(n, m);
    if (session == 0 || (m != newest && session == node_session_of(n, newest))) {
        return;
    }
    node_drop_adopted_sources(n, id, session);
    if (m != newest || node_member_has_left(m) || !node_session_is_live(n, m)) {
        adopt_from(n, m, id, session);
    }
}

bool node_check_sources(struct node *n)
{
    if (n->now_ms < n->sources.check_ms) {
        return false;
    }
    n->sources.check_ms = n->now_ms + CHECK_MS;
    node_expire_sources(n);
    for (size_t i = 0; n->commit.decided.named_sources.count > 0 && i < n->gossip.members.count;
            i++) {
        follow_member(n, n->gossip.members.list[i]);
    }
    return node_publish_sources(n);
}
