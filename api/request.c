#include "api/request.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/macros.h"
#include "base/text/write_json.h"
#include "shuffle/wire/wire.h"

enum {
    ESCAPE_MAX = 6, /* the longest escape for one byte: \u0000 */
    FIELDS_BYTES = 512, /* room for the field names and numbers */
    QUOTED_BYTES = 64, /* the most that an error message quotes */
};

#define NAME(command, name, handler, access) [command] = (name),
static const char *const names[] = {REQUEST_TABLE(NAME)};

const char *request_name(enum request_command command)
{
    return (size_t)command < COUNT_OF(names) ? names[command] : NULL;
}

const char *request_source_state_name(enum request_source_state state)
{
    static const char *const states[] = {
            [REQUEST_SOURCE_RUNNING] = "running",
            [REQUEST_SOURCE_STOPPED] = "stopped",
            [REQUEST_SOURCE_FAILED] = "failed",
            [REQUEST_SOURCE_WAITING] = "waiting",
            [REQUEST_SOURCE_LOSING] = "losing",
    };

    return (size_t)state < COUNT_OF(states) ? states[state] : NULL;
}

struct bytes request_excerpt(struct bytes text)
{
    if (text.size == 0) {
        return bytes_text("");
    }
    return bytes_shorten_utf8(text, QUOTED_BYTES);
}

int request_read_partition(struct bytes text, uint32_t *partition, struct error *err)
{
    uint64_t index;

    if (bytes_to_u64(text, &index) && index < SHUFFLE_PARTITIONS_MAX) {
        *partition = (uint32_t)index;
        return 0;
    }
    text = request_excerpt(text);
    return error_set(err, ERR_INVALID,
            "\"%.*s\" is not the index of a partition, which is a number from 0 to %d, such as 2 "
            "for the partition 2/3",
            (int)text.size, (const char *)text.data, SHUFFLE_PARTITIONS_MAX - 1);
}

int request_read_node(struct bytes text, uint64_t *id, struct error *err)
{
    if (bytes_to_u64(text, id) && *id != 0) {
        return 0;
    }
    text = request_excerpt(text);
    return error_set(err, ERR_INVALID,
            "\"%.*s\" is not a node id, which is a number from 1 to 2^64-1", (int)text.size,
            (const char *)text.data);
}

int request_add_node(struct request *r, struct bytes text, struct error *err)
{
    uint64_t id;

    if (request_read_node(text, &id, err) != 0) {
        return ERR_INVALID;
    }
    for (size_t i = 0; i < r->nodes_count; i++) {
        if (r->nodes[i] == id) {
            return error_set(err, ERR_INVALID, "node %" PRIu64 " is listed twice", id);
        }
    }
    if (r->nodes_count == REQUEST_NODES_MAX) {
        return error_set(err, ERR_INVALID,
                "at most %d nodes can be listed, because a cluster has no more voters than that",
                REQUEST_NODES_MAX);
    }
    r->nodes[r->nodes_count++] = id;
    return 0;
}

/* Text that is not UTF-8 is replaced by an invalid string, so that the node rejects the request. */
static void add_text(struct writer *w, const char *name, struct bytes text)
{
    json_write(w, name);
    if (bytes_is_utf8(text)) {
        json_write_text(w, text);
    } else {
        json_write(w, "\"\xff\"");
    }
}

static void add_digits(struct writer *w, const char *name, uint64_t number)
{
    json_write(w, name);
    json_write_digits(w, number);
}

static void add_flag(struct writer *w, const char *name, bool flag)
{
    json_write(w, name);
    json_write(w, flag ? "true" : "false");
}

/* Adds the fields that any request may have. A field with its default value is omitted, because
 * parsing is most of what a simple request costs the node. */
static void add_common_fields(struct writer *w, const struct request *r)
{
    const struct {
        const char *name;
        struct bytes text;
    } texts[] = {{",\"key\":", r->key}, {",\"value\":", r->value}, {",\"prefix\":", r->prefix},
            {",\"stage\":", r->stage}};
    const struct {
        const char *name;
        uint64_t number;
    } ids[] = {{",\"node\":", r->node}, {",\"epoch\":", r->epoch},
            {",\"checkpoint\":", r->checkpoint}};

    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        if (texts[i].text.size > 0) {
            add_text(w, texts[i].name, texts[i].text);
        }
    }
    for (size_t i = 0; i < COUNT_OF(ids); i++) {
        if (ids[i].number != 0) {
            add_digits(w, ids[i].name, ids[i].number);
        }
    }
    if (r->wait != 0) {
        json_write(w, ",\"wait\":");
        json_write_number(w, r->wait);
    }
    json_write(w, r->ttl ? ",\"ttl\":true" : "");
    json_write(w, r->keep ? ",\"keep\":true" : "");
    json_write(w, r->all ? ",\"all\":true" : "");
    json_write(w, r->dead ? ",\"dead\":true" : "");
    json_write(w, r->exact ? ",\"exact\":true" : "");
}

char *request_format(const struct request *r)
{
    size_t capacity = ESCAPE_MAX * (r->key.size + r->value.size + r->prefix.size + r->stage.size +
                                           r->name.size + r->address.size + r->reason.size +
                                           r->source.error.size) +
                      FIELDS_BYTES;
    char *json = malloc(capacity);
    struct writer w = writer_of(json, capacity);
    int rc;

    if (json == NULL) {
        return NULL;
    }
    add_text(&w, "{\"cmd\":", bytes_text(names[r->command]));
    add_common_fields(&w, r);
    if (r->command == REQUEST_FORGET_SOURCE || r->command == REQUEST_SOURCE_STATUS) {
        add_text(&w, ",\"name\":", r->name);
    }
    if (r->command == REQUEST_SOURCE_STATUS) {
        add_text(&w, ",\"state\":", bytes_text(request_source_state_name(r->source.state)));
        add_digits(&w, ",\"run\":", r->source.run);
        /* An error may quote a path or a record that is not UTF-8. */
        json_write(&w, ",\"error\":");
        json_write_text(&w, r->source.error);
    }
    if (r->command == REQUEST_PROGRAM_ENDED) {
        json_write(&w, ",\"exit_code\":");
        json_write_number(&w, r->end.exit_code);
        json_write(&w, ",\"signal\":");
        json_write_number(&w, r->end.signal);
        add_flag(&w, ",\"was_stopped\":", r->end.was_stopped);
    }
    if (r->command == REQUEST_FORGET_PARTITION) {
        json_write(&w, ",\"partition\":");
        json_write_number(&w, r->partition);
    }
    if (r->command == REQUEST_REGISTER_PEER) {
        json_write(&w, ",\"address\":");
        json_write_text(&w, r->address);
    }
    if (r->command == REQUEST_ABORT_GROUP) {
        add_text(&w, ",\"name\":", r->name);
        json_write(&w, ",\"reason\":");
        json_write_text(&w, r->reason);
    }
    if (r->command == REQUEST_OWNER) {
        add_digits(&w, ",\"hash\":", r->hash);
    }
    if (r->command == REQUEST_FORGET_NODE) {
        json_write(&w, ",\"nodes\":[");
        for (size_t i = 0; i < r->nodes_count; i++) {
            add_digits(&w, i == 0 ? "" : ",", r->nodes[i]);
        }
        add_flag(&w, "],\"force\":", r->force);
    }
    json_write(&w, "}");
    rc = json_write_end(&w);
    assert(rc == 0);
    return json;
}
