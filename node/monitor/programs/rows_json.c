#include "node/monitor/programs/rows_json.h"

#include <stdlib.h>
#include <string.h>

#include <json-c/json.h>

#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "node/core/cluster/member_view.h"
#include "shuffle/report.h"

#define SOURCE(member, kind) ROW_FIELD(source_row, member, #member, kind)
#define STAGE(member) ROW_FIELD(shuffle_stage_info, member, #member, ROW_COUNT)

enum {
    GATHERED = ROW_SUMMARY | ROW_ANSWER,
};

const char *const node_source_states[] = {
        "stopped", "ended", "failed", "crashed", "running", "standby", NULL};

/* Ages are not gossiped, so that the KV entry changes only when a source does. */
const struct row_field rows_source_fields[] = {
        {SOURCE(stage, ROW_TEXT), .uses = ROW_GOSSIP | ROW_SUMMARY},
        {SOURCE(name, ROW_TEXT), .uses = ROW_GOSSIP | GATHERED},
        {SOURCE(node, ROW_ID), .uses = ROW_GOSSIP | GATHERED},
        {SOURCE(records, ROW_COUNT), .uses = ROW_ANSWER},
        {SOURCE(ended, ROW_FLAG), .uses = ROW_ANSWER},
        {SOURCE(state, ROW_WORD), .uses = ROW_GOSSIP | GATHERED, .words = node_source_states},
        {SOURCE(error, ROW_TEXT), .uses = ROW_GOSSIP | GATHERED},
        {SOURCE(error_ms, ROW_AGE), .uses = GATHERED},
        {SOURCE(generation, ROW_DIGITS), .uses = ROW_GOSSIP},
        {SOURCE(number, ROW_DIGITS), .uses = ROW_GOSSIP},
        {.name = NULL},
};

/* In `info`, a stage's row begins with its programs and its placement. The fields with ROW_INFO
 * follow. */
const struct row_field rows_stage_fields[] = {
        {STAGE(sources), .uses = GATHERED | ROW_TOTAL},
        {STAGE(sinks), .uses = GATHERED | ROW_TOTAL},
        {STAGE(records_in), .uses = ROW_INFO | GATHERED | ROW_TOTAL,
                .metric = {"stage_records_total",
                        "Records from local sources (in) and to the local sink (out).", "in"}},
        {STAGE(records_out), .uses = ROW_INFO | GATHERED | ROW_TOTAL,
                .metric = {"stage_records_total", NULL, "out"}},
        {STAGE(bytes_in), .uses = ROW_INFO,
                .metric = {"stage_bytes_total",
                        "Bytes of records from local sources (in) and to the local sink (out).",
                        "in"}},
        {STAGE(bytes_out), .uses = ROW_INFO, .metric = {"stage_bytes_total", NULL, "out"}},
        {STAGE(waiting_bytes), .uses = ROW_INFO,
                .metric = {"stage_waiting_bytes", "Bytes of records buffered in this node.", NULL}},
        {STAGE(longest_without_credit_ms), .uses = ROW_INFO},
        {STAGE(without_credit_ms),
                .metric = {"stage_credit_wait_seconds_total",
                        "Time that local sources spent waiting for a sink to accept more records.",
                        NULL}},
        {STAGE(lost_records),
                .metric = {"stage_lost_records_total",
                        "Records of failed local sources that no sink had acknowledged.", NULL}},
        {.name = NULL},
};

static void write_field(const struct row_field *field, const void *row, struct json_object *object)
{
    switch (field->type) {
    case ROW_TEXT:
        json_add_bytes_or_null(object, field->name, *row_text(row, field));
        break;
    case ROW_NAME:
        json_add_text_or_null(object, field->name, row_member(row, field));
        break;
    case ROW_WORD:
        json_add_text(object, field->name, field->words[*(unsigned *)row_member(row, field)]);
        break;
    case ROW_FLAG:
        json_add_flag(object, field->name, row_has(row, field));
        break;
    case ROW_DIGITS:
        json_add_digits(object, field->name, *row_number(row, field));
        break;
    case ROW_ID:
        json_add_digits_or_null(object, field->name, *row_number(row, field));
        break;
    case ROW_COUNT:
    case ROW_CODE:
    case ROW_NUMBER:
    case ROW_AGE:
        json_add_number_or_null(object, field->name, row_has(row, field), *row_number(row, field));
        break;
    }
}

struct json_object *rows_write(
        const struct row_field *table, unsigned uses, const void *row, struct json_object *object)
{
    bool writes_null = (uses & ROW_ONLY_KNOWN) == 0;
    const struct row_field *field;

    while ((field = row_next(&table, uses)) != NULL) {
        if (row_has(row, field) || (writes_null && (field->uses & ROW_OPTIONAL) == 0)) {
            write_field(field, row, object);
        }
    }
    return object;
}

static bool read_word(const struct row_field *field, struct bytes word, unsigned *value)
{
    assert(field->size == sizeof(*value));
    for (unsigned i = 0; field->words[i] != NULL; i++) {
        if (bytes_equal_text(word, field->words[i])) {
            *value = i;
            return true;
        }
    }
    return false;
}

static bool read_field(const struct row_field *field, void *row, struct json_object *object)
{
    struct json_object *value = json_field(object, field->name);

    switch (field->type) {
    case ROW_TEXT:
        *row_text(row, field) = json_string(value);
        break;
    case ROW_NAME:
        return rows_copy_name(json_string(value), row_member(row, field), field->size);
    case ROW_WORD:
        return read_word(field, json_string(value), row_member(row, field));
    case ROW_FLAG:
        *(bool *)row_member(row, field) = json_flag(object, field->name);
        break;
    case ROW_DIGITS:
        return bytes_to_u64(json_string(value), row_number(row, field));
    case ROW_ID:
        *row_number(row, field) = json_digits(object, field->name);
        break;
    case ROW_COUNT:
    case ROW_CODE:
        *row_number(row, field) = json_number(object, field->name);
        break;
    case ROW_NUMBER:
    case ROW_AGE:
        *row_number(row, field) = json_object_is_type(value, json_type_int)
                                          ? json_object_get_uint64(value)
                                          : ROW_UNKNOWN;
        break;
    }
    return true;
}

bool rows_read(const struct row_field *table, unsigned uses, void *row, struct json_object *object)
{
    const struct row_field *field;
    bool is_valid = true;

    while ((field = row_next(&table, uses)) != NULL) {
        is_valid &= read_field(field, row, object);
    }
    return is_valid;
}

void rows_copy_texts(const struct row_field *table, void *row, size_t size_max)
{
    for (const struct row_field *field = table; field->name != NULL; field++) {
        if (field->type == ROW_TEXT) {
            struct bytes *text = row_text(row, field);
            size_t size = bytes_shorten_utf8(*text, size_max).size;

            *text = size == 0 ? bytes_text("")
                              : bytes_of(memcpy(xcalloc(1, size + 1), text->data, size), size);
        }
    }
}

void rows_free_texts(const struct row_field *table, const void *row)
{
    for (const struct row_field *field = table; field->name != NULL; field++) {
        if (field->type == ROW_TEXT && row_has(row, field)) {
            free((void *)(uintptr_t)row_text(row, field)->data);
        }
    }
}

bool rows_copy_name(struct bytes name, char *out, size_t capacity)
{
    bool is_valid = name.size < capacity && bytes_is_utf8(name);

    (void)format_shortened(is_valid ? name : bytes_text(""), out, capacity);
    return is_valid;
}

void rows_add_optional(struct json_object *object, const char *name, uint64_t number)
{
    json_add_number_or_null(object, name, number != ROW_UNKNOWN, number);
}

bool rows_append(struct json_object *array, struct json_object *object, size_t *room)
{
    size_t size = strlen(json_object_to_json_string_ext(
            object, JSON_C_TO_STRING_PLAIN | JSON_C_TO_STRING_NOSLASHESCAPE));

    if (size >= *room) {
        json_close(object);
        return false;
    }
    *room -= size + 1;
    (void)json_object_array_add(array, object);
    return true;
}

void rows_publish(struct node *n, const char *key, struct json_object *document)
{
    struct bytes published = node_member_value(n->gossip.self, key);
    char *text = json_finish(document);

    if (!bytes_equal_text(published.size == 0 ? bytes_text("[]") : published, text)) {
        node_publish(n, key, text);
    }
    free(text);
}
