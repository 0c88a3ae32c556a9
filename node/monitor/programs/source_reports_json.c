/* Exchanges the table of sources with other nodes and with later runs. See source_reports.h. */
#include "node/monitor/programs/source_reports.h"

#include <stdlib.h>
#include <string.h>

#include <json-c/json.h>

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

static struct source_row row_of(const struct node *n, const struct node_source *source)
{
    return (struct source_row){.stage = bytes_text(source->stage),
            .name = bytes_text(source->name),
            .node = source->node,
            .state = bytes_text(node_source_state_name(node_source_state(n, source))),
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
    rows_write_known(rows_source_fields, use, &row, object);
    return object;
}

void node_add_source_rows(struct json_object *rows, const struct node *n)
{
    for (size_t i = 0; i < n->sources.count; i++) {
        const struct node_source *source = &n->sources.items[i];

        if (node_source_is_current(n, source)) {
            (void)json_object_array_add(rows, write_row(row_of(n, source), ROW_SUMMARY));
        }
    }
    for (const struct shuffle_source *s = n->streams.sources; s != NULL; s = s->next) {
        if (s->name.is_standby) {
            struct source_row row = {.stage = bytes_text(s->stage->name),
                    .name = bytes_text(s->name.text),
                    .node = n->options.id,
                    .state = bytes_text(node_source_state_name(NODE_SOURCE_STANDBY)),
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

        if (source->is_watched && node_source_state(n, source) == state) {
            (void)rows_append(rows, write_row(row_of(n, source), ROW_GOSSIP), room);
        }
    }
}

/* An entry that has become empty is kept, because other nodes take only an existing entry as the
 * word of its node. */
bool node_publish_sources(struct node *n)
{
    struct bytes published = node_member_value(n->gossip.self, NODE_SOURCES_KEY);
    struct json_object *rows = json_object_new_array();
    size_t room = NODE_SOURCES_ENTRY_BYTES - strlen("[");
    bool has_changed;
    char *text;

    append_watched(rows, n, NODE_SOURCE_CRASHED, &room);
    append_watched(rows, n, NODE_SOURCE_RUNNING, &room);
    text = json_finish(rows);
    has_changed = !bytes_equal_text(published.size == 0 ? bytes_text("[]") : published, text);
    if (has_changed) {
        node_publish(n, NODE_SOURCES_KEY, text);
    }
    free(text);
    return has_changed;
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

static bool read_holder(struct json_object *object, struct source_row *holder)
{
    return rows_read(rows_source_fields, ROW_GOSSIP, holder, object) &&
           shuffle_wire_is_stage(holder->stage) && shuffle_wire_is_stage(holder->name) &&
           holder->generation != 0;
}

void node_restore_sources(struct node *n, struct bytes stored)
{
    struct json_object *rows = parse_entry(stored);
    struct source_row holder;

    for (size_t i = 0; i < json_count(rows); i++) {
        if (read_holder(json_item(rows, i), &holder)) {
            node_adopt_source(n, &holder, 0);
        }
    }
    json_close(rows);
}

/* Adopts the sources that ran in the member's own session, but not those that it has adopted. */
static void adopt_from(struct node *n, const struct gossip_member *m, uint64_t id, uint64_t session)
{
    struct json_object *rows = node_read_source_rows(m);
    struct source_row holder;
    uint64_t silence_ms;

    if (!gossip_member_silence_ms(m, n->now_ms, &silence_ms)) {
        silence_ms = n->now_ms - m->added_ms;
    }
    for (size_t i = 0; i < json_count(rows); i++) {
        struct json_object *row = json_item(rows, i);

        if (read_holder(row, &holder) && holder.node == id && holder.generation == session) {
            node_adopt_source(n, &holder, silence_ms);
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
