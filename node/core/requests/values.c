#include "node/core/requests/values.h"

#include <assert.h>
#include <stdlib.h>

#include "base/text/json_walk.h"
#include "base/text/write_json.h"
#include "base/xmalloc.h"
#include "node/admission/destinations.h"
#include "node/core/requests/request.h"
#include "node/core/state/output.h"
#include "node/monitor/programs/source_reports.h"

enum {
    RETRY_MS = 1000,
    ESCAPED_MAX = 6, /* One byte of text needs at most this many bytes of JSON. */
    PUNCTUATION_BYTES = 8, /* The room per entry for quotes, colon, comma and NUL. */
};

static const struct bytes ALL = {NULL, 0};

static const struct kv_entry *value_of(const struct node *n, struct bytes key)
{
    return kv_state_get(&n->gossip.self->state, key);
}

static void add_name(struct node *n, struct bytes key)
{
    int code = kv_state_set(&n->values.names, key, bytes_of(NULL, 0), KV_SET, n->now_ms);

    assert(code == 0);
    (void)code;
}

/* Sets a KV entry for each member of a JSON object. `buffer` is scratch memory of the same size as
 * `stored`. Returns false if the text is damaged or an entry cannot be set. */
static bool restore(struct node *n, struct bytes stored, uint8_t *buffer)
{
    struct json_walk walk;
    struct bytes name;
    struct bytes text;

    if (!json_walk_document(stored, &text) || !json_walk_enter(text, '{', &walk)) {
        return false;
    }
    while (json_walk_next(&walk, &name, &text)) {
        struct writer key = writer_of(buffer, stored.size);
        bool is_text = json_walk_text(name, &key);
        struct writer value = writer_of(buffer + key.size, stored.size - key.size);

        if (!is_text || !json_walk_text(text, &value)) {
            return false;
        }
        if (bytes_equal_text(writer_bytes(&key), NODE_SOURCES_KEY)) {
            node_restore_sources(n, writer_bytes(&value));
            (void)node_publish_sources(n);
        } else if (gossip_kv_set(&n->gossip, writer_bytes(&key), writer_bytes(&value), NULL) != 0) {
            return false;
        }
        if (bytes_equal_text(writer_bytes(&key), NODE_DESTINATIONS_KEY)) {
            node_restore_destinations(n, writer_bytes(&value));
        }
        add_name(n, writer_bytes(&key));
    }
    return true;
}

void node_values_init(struct node *n)
{
    n->values.budget.max_bytes = SIZE_MAX;
    kv_state_init(&n->values.names, &n->values.budget, 1);
}

int node_values_restore(struct node *n, struct error *err)
{
    struct bytes stored = bytes_text(n->options.values == NULL ? "{}" : n->options.values);
    uint8_t *buffer = xmalloc(stored.size + 1);
    bool is_restored;

    n->options.values = NULL;
    is_restored = restore(n, stored, buffer);
    free(buffer);
    if (!is_restored) {
        return error_set(err, ERR_INVALID,
                "the file \"values\" in node.data_dir is damaged; move it away to start without "
                "the KV entries that were set with --keep");
    }
    return 0;
}

void node_values_close(struct node *n)
{
    kv_state_close(&n->values.names);
    free(n->values.text);
}

/* --- writing --- */

/* Returns the total size of all persistent KV entries other than `key`. */
static size_t bytes_without(const struct node *n, struct bytes key)
{
    size_t bytes = 0;

    for (const struct kv_entry *e = kv_state_first(&n->values.names, ALL); e != NULL;
            e = kv_state_next(&n->values.names, e, ALL)) {
        const struct kv_entry *value = value_of(n, e->node.key);

        if (value != NULL && !bytes_equal(e->node.key, key)) {
            bytes += e->node.key.size + value->value.size;
        }
    }
    return bytes;
}

static char *format_values(const struct node *n)
{
    size_t size =
            ESCAPED_MAX * bytes_without(n, ALL) + PUNCTUATION_BYTES * (n->values.names.visible + 1);
    char *text = xmalloc(size);
    struct writer w = writer_of((uint8_t *)text, size);
    const char *before = "{";

    for (const struct kv_entry *e = kv_state_first(&n->values.names, ALL); e != NULL;
            e = kv_state_next(&n->values.names, e, ALL)) {
        const struct kv_entry *value = value_of(n, e->node.key);

        if (value != NULL) {
            json_write(&w, before);
            json_write_text(&w, e->node.key);
            json_write(&w, ":");
            json_write_text(&w, value->value);
            before = ",\n";
        }
    }
    json_write(&w, *before == '{' ? "{}\n" : "}\n");
    (void)json_write_end(&w);
    assert(!w.failed);
    return text;
}

static void start_write(struct node *n)
{
    free(n->values.text);
    n->values.text = format_values(n);
    n->values.writing = n->values.changes;
    node_queue_action(n, &(struct node_action){.type = NODE_STORE_VALUES, .text = n->values.text});
}

int node_check_persistent_value(
        const struct node *n, struct bytes key, struct bytes value, struct error *err)
{
    if (!n->options.checkpoint.has_disk) {
        return error_set(err, ERR_INVALID,
                "--keep needs a data directory, and this node has none; set node.data_dir");
    }
    if (bytes_without(n, key) + key.size + value.size > NODE_VALUES_MAX_BYTES) {
        return error_set(err, ERR_FULL,
                "the KV entries that are set with --keep would exceed their limit of %d KiB in "
                "total",
                NODE_VALUES_MAX_BYTES >> 10);
    }
    return 0;
}

uint64_t node_value_changed(struct node *n, struct bytes key, bool is_persistent)
{
    if (!is_persistent && kv_state_get(&n->values.names, key) == NULL) {
        return 0;
    }
    if (is_persistent) {
        add_name(n, key);
    } else {
        (void)kv_state_delete(&n->values.names, key, n->now_ms);
        (void)kv_state_collect(&n->values.names, n->now_ms, 0);
    }
    n->values.changes++;
    if (n->values.writing == 0) {
        start_write(n);
    }
    return n->values.changes;
}

void node_store_sources(struct node *n, bool has_changed)
{
    if (has_changed && n->options.checkpoint.has_disk) {
        (void)node_value_changed(n, bytes_text(NODE_SOURCES_KEY), true);
    }
}

void node_values_written(struct node *n, const char *why)
{
    uint64_t written = n->values.writing;

    n->values.writing = 0;
    n->values.retry_ms = why == NULL ? 0 : n->now_ms + RETRY_MS;
    node_answer_stored(n, written, why);
    if (n->values.changes > written) {
        start_write(n);
    }
}

void node_check_values(struct node *n)
{
    if (n->values.retry_ms != 0 && n->now_ms >= n->values.retry_ms && n->values.writing == 0) {
        start_write(n);
    }
}
