#include "node/monitor/programs/source_reports.h"

#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "node/core/state/output.h"
#include "node/monitor/programs/sink_reports.h"
#include "shuffle/flow/source_state.h"

const char *node_source_state_name(enum node_source_state state)
{
    static const char *const names[] = {
            [NODE_SOURCE_STOPPED] = "stopped",
            [NODE_SOURCE_ENDED] = "ended",
            [NODE_SOURCE_FAILED] = "failed",
            [NODE_SOURCE_CRASHED] = "crashed",
            [NODE_SOURCE_RUNNING] = "running",
            [NODE_SOURCE_STANDBY] = "standby",
    };

    return names[state];
}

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

enum node_source_state node_source_state(const struct node *n, const struct node_source *source)
{
    if (!holds_name(source)) {
        return NODE_SOURCE_FAILED;
    }
    if (is_attached(n, source)) {
        return NODE_SOURCE_RUNNING;
    }
    return source->is_watched ? NODE_SOURCE_CRASHED : NODE_SOURCE_STOPPED;
}

/* A stopped source needs its entry only until its name is released, because the table of names
 * shows it as the holder until then. */
bool node_source_is_current(const struct node *n, const struct node_source *source)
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
                strcmp(source->stage, stage) == 0 && node_source_is_current(n, source)) {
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

/* `out` must have room for the text and a NUL. */
static void copy_text(char *out, struct bytes text)
{
    if (text.size > 0) {
        memcpy(out, text.data, text.size);
    }
    out[text.size] = '\0';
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
    copy_text(source->stage, stage);
    copy_text(source->name, name);
    return source;
}

static void drop(struct node *n, struct node_source *source)
{
    struct node_sources *table = &n->sources;

    if (source != NULL) {
        table->count--;
        memmove(source, source + 1,
                (size_t)(table->items + table->count - source) * sizeof(*source));
    }
}

static void set_error(struct node_source *source, struct bytes error, uint64_t since_ms)
{
    char text[sizeof(source->error)];

    if (source->error[0] == '\0') {
        source->failing_since_ms = since_ms;
    }
    copy_text(source->error,
            bytes_trim_partial_utf8(bytes_text(format_printable(error, text, sizeof(text)))));
}

void node_note_source_granted(struct node *n, const struct shuffle_name *name)
{
    struct node_source *source;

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
        source->changed_ms = n->now_ms;
    }
}

void node_adopt_source(struct node *n, const struct source_row *holder, uint64_t age_ms)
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
        drop(n, node_source_is_current(n, source) ? NULL : source);
    }
}

void node_drop_adopted_sources(struct node *n, uint64_t node, uint64_t session)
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

void node_expire_sources(struct node *n)
{
    for (size_t i = n->sources.count; i-- > 0;) {
        struct node_source *source = &n->sources.items[i];

        if (!node_source_is_current(n, source)) {
            drop(n, source);
        } else if (source->error[0] != '\0' && has_recovered(n, source)) {
            source->error[0] = '\0';
        }
    }
}

void node_sources_close(struct node *n)
{
    free(n->sources.items);
    n->sources = (struct node_sources){.count = 0};
}

/* --- the request --- */

/* `source` is the entry of the source that has failed, or NULL if that source holds no name. */
static void store_failure(struct node *n, struct node_source *source, const struct request *r)
{
    char stage[SHUFFLE_STAGE_MAX + 1];

    copy_text(stage, r->stage);
    node_count_failures(n, stage, 1);
    if (source == NULL) {
        source = find(n, r->stage, r->name, false);
    }
    if (source == NULL && (source = add(n, r->stage, r->name, false)) == NULL) {
        return;
    }
    set_error(source, r->source.error.size > 0 ? r->source.error : bytes_text("unknown error"),
            n->now_ms);
    source->changed_ms = n->now_ms;
    source->records = UINT64_MAX; /* The commit of its last records is not a recovery. */
    if (node_may_log_again(n, &source->error_logged_ms)) {
        node_log(n, NODE_WARNING, "%s%s of stage %s has failed: %s",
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
