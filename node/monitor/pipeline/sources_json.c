#include "node/monitor/pipeline/sources_json.h"

#include <string.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "node/monitor/pipeline/complete.h"

/* Returns the row of the source with this name, or NULL. The rows of standbys are skipped. */
static struct pipeline_source *find(const struct pipeline_stage *stage, struct bytes name)
{
    for (size_t i = 0; i < stage->sources_count; i++) {
        struct pipeline_source *source = &stage->sources[i];

        if (source->state != NODE_SOURCE_STANDBY && bytes_equal_text(name, source->name)) {
            return source;
        }
    }
    return NULL;
}

/* --- reading --- */

static bool read_state(struct bytes text, enum node_source_state *state)
{
    for (*state = NODE_SOURCE_STOPPED; *state < NODE_SOURCE_STANDBY; (*state)++) {
        if (bytes_equal_text(text, node_source_state_name(*state))) {
            return true;
        }
    }
    return bytes_equal_text(text, node_source_state_name(NODE_SOURCE_STANDBY));
}

static bool read_source(struct json_object *row, struct pipeline_source *source)
{
    struct bytes name = json_text(row, "name");
    struct bytes error = pipeline_cut_text(json_text(row, "error"));

    *source = (struct pipeline_source){.error_ms = json_number(row, "error_ms")};
    if (!read_state(json_text(row, "state"), &source->state) ||
            !bytes_to_u64(json_text(row, "node"), &source->node) ||
            !(shuffle_wire_is_stage(name) ||
                    (name.size == 0 && source->state == NODE_SOURCE_FAILED))) {
        return false;
    }
    if (name.size > 0) {
        memcpy(source->name, name.data, name.size);
    }
    if (error.size > 0) {
        memcpy(source->error, error.data, error.size);
    }
    return true;
}

/* Several nodes report a source whose node has died, and they may disagree for a moment after it
 * has returned. */
static void add(struct pipeline_view *view, struct pipeline_stage *stage,
        const struct pipeline_source *source)
{
    struct pipeline_source *known =
            source->state == NODE_SOURCE_STANDBY ? NULL : find(stage, bytes_text(source->name));

    if (known != NULL) {
        if (source->state > known->state) {
            *known = *source;
        }
    } else if (view->source_rows == PIPELINE_SOURCE_ROWS_MAX) {
        view->is_truncated = true;
    } else {
        stage->sources = xreallocarray(stage->sources, stage->sources_count + 1, sizeof(*source));
        stage->sources[stage->sources_count++] = *source;
        view->source_rows++;
    }
}

void pipeline_sources_read(struct pipeline_view *view, struct json_object *rows)
{
    for (size_t i = 0; i < json_count(rows); i++) {
        struct json_object *row = json_item(rows, i);
        struct pipeline_source source;
        struct pipeline_stage *stage;

        if (read_source(row, &source) &&
                (stage = pipeline_view_stage(view, json_text(row, "stage"))) != NULL) {
            stage->is_exactly_once |= source.state != NODE_SOURCE_FAILED;
            add(view, stage, &source);
        }
    }
}

const struct pipeline_source *pipeline_sources_find_fault(const struct pipeline_stage *stage)
{
    const struct pipeline_source *found = NULL;

    for (size_t i = 0; i < stage->sources_count; i++) {
        const struct pipeline_source *source = &stage->sources[i];

        if (source->state == NODE_SOURCE_CRASHED) {
            return source;
        }
        found = found == NULL && source->error[0] != '\0' ? source : found;
    }
    return found;
}

/* --- writing --- */

/* A node of an earlier release reports no sources, so the table of names is all that is known about
 * them. That table cannot show a crash. */
static struct pipeline_source describe_name(const struct node *n, const struct pipeline_view *view,
        const struct pipeline_stage *stage, const struct shuffle_name *name)
{
    const struct pipeline_source *reported = find(stage, name->name);
    struct pipeline_source source = {.node = name->node, .state = NODE_SOURCE_STOPPED};

    if (reported != NULL) {
        source = *reported;
    } else if (commit_participants_hold_name(&n->commit, name) &&
               pipeline_presence_of(n, view, name->node) != PIPELINE_LEFT) {
        source.state = NODE_SOURCE_RUNNING;
    }
    if (source.state < NODE_SOURCE_CRASHED) {
        source.state = name->ended != 0 ? NODE_SOURCE_ENDED : NODE_SOURCE_STOPPED;
        source.node = 0;
    }
    return source;
}

static void write_row(struct json_object *rows, const struct shuffle_name *name,
        const struct pipeline_source *source)
{
    struct json_object *row = json_append_object(rows);

    json_add_bytes(row, "name", name->name);
    json_add_digits_or_null(row, "node", source->node);
    json_add_number(row, "records", name->records);
    json_add_flag(row, "ended", name->ended != 0);
    json_add_text(row, "state", node_source_state_name(source->state));
    json_add_text_or_null(row, "error", source->error);
    json_add_number_or_null(row, "error_ms", source->error[0] != '\0', source->error_ms);
}

/* The standbys come last, so that the first row of a name is always that of its holder. */
size_t pipeline_sources_write(struct json_object *rows, const struct node *n,
        const struct pipeline_view *view, const struct pipeline_stage *stage, size_t limit)
{
    const struct shuffle_names *names = &n->commit.decided.named_sources;
    struct bytes stage_name = bytes_text(stage->name);
    size_t count = 0;

    for (size_t i = 0; i < names->count; i++) {
        if (bytes_equal(names->items[i].stage, stage_name) && count++ < limit) {
            struct pipeline_source source = describe_name(n, view, stage, &names->items[i]);

            write_row(rows, &names->items[i], &source);
        }
    }
    for (size_t i = 0; i < stage->sources_count; i++) {
        const struct pipeline_source *source = &stage->sources[i];
        const struct shuffle_name *name =
                source->state == NODE_SOURCE_STANDBY
                        ? shuffle_names_find(names, stage_name, bytes_text(source->name))
                        : NULL;

        if (name != NULL && count++ < limit) {
            write_row(rows, name, source);
        }
    }
    return count - MIN(count, limit);
}
