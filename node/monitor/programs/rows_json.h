/* The rows of sources and stages, and the conversion of any row (api/row.h) to and from JSON.
 * The formats are in docs/internals/requests.md and in docs/internals/queries.md, "Queries". */
#pragma once

#include "api/row.h"

struct json_object;
struct node;

/* The states of a source, in ascending order of precedence when nodes disagree. */
enum node_source_state {
    NODE_SOURCE_STOPPED,
    NODE_SOURCE_ENDED,
    NODE_SOURCE_FAILED, /* A source that held no name has exited with an error. */
    NODE_SOURCE_CRASHED,
    NODE_SOURCE_RUNNING,
    NODE_SOURCE_STANDBY,
};

extern const char *const node_source_states[];

/* A source, as nodes report it to each other and to clients. */
struct source_row {
    struct bytes stage;
    struct bytes name; /* Empty if the source has no name. */
    uint64_t node;
    uint64_t records; /* The records that are committed under the name. */
    bool ended;
    enum node_source_state state;
    struct bytes error;
    uint64_t error_ms;
    /* Together with `node`, these two fields identify the holder of the name. */
    uint64_t generation;
    uint64_t number;
};

extern const struct row_field rows_source_fields[]; /* Describes struct source_row. */
extern const struct row_field rows_stage_fields[]; /* Describes struct shuffle_stage_info. */

/* Adds the fields to a JSON object, and returns that object. Values that are left out become
 * null. */
struct json_object *rows_write(
        const struct row_field *table, unsigned uses, const void *row, struct json_object *object);

/* Reads the fields from a JSON object, and borrows its texts. A value of the wrong type counts as
 * left out. Returns false if a ROW_DIGITS, ROW_WORD or ROW_NAME is invalid. */
bool rows_read(const struct row_field *table, unsigned uses, void *row, struct json_object *object);

/* Replaces the borrowed texts of a row with copies of at most `size_max` bytes, which are followed
 * by a NUL. rows_free_texts releases them. */
void rows_copy_texts(const struct row_field *table, void *row, size_t size_max);
void rows_free_texts(const struct row_field *table, const void *row);

/* Copies a name as a string. A name that does not fit or is not UTF-8 is left out, and the result
 * is then false. */
bool rows_copy_name(struct bytes name, char *out, size_t capacity);

/* Adds a single number that may be ROW_UNKNOWN, which is null in JSON. */
void rows_add_optional(struct json_object *object, const char *name, uint64_t number);

/* Appends the object to the array if it fits into `*room` bytes together with a comma, and reduces
 * `*room`. Otherwise releases the object and returns false. */
bool rows_append(struct json_object *array, struct json_object *object, size_t *room);

/* Frees the document and publishes it, unless the KV entry has that value already. An absent entry
 * equals an empty array. */
void rows_publish(struct node *n, const char *key, struct json_object *document);
