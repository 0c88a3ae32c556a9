/* The rows of sources and stages, and the conversion of any row (api/row.h) to and from JSON.
 * The formats are in docs/internals/requests.md and in docs/internals/queries.md, "Queries". */
#pragma once

#include "api/row.h"

struct json_object;
struct node;

/* A source, as nodes report it to each other and to clients. */
struct source_row {
    struct bytes stage;
    struct bytes name; /* Empty if the source has no name. */
    uint64_t node;
    uint64_t records; /* The records that are committed under the name. */
    bool ended;
    struct bytes state; /* The name of an enum node_source_state. */
    struct bytes error;
    uint64_t error_ms;
    /* Together with `node`, these two fields identify the holder of the name. */
    uint64_t generation;
    uint64_t number;
};

extern const struct row_field rows_source_fields[]; /* Describes struct source_row. */
extern const struct row_field rows_stage_fields[]; /* Describes struct shuffle_stage_info. */

/* Adds the fields to a JSON object. Empty texts, unknown numbers and the id 0 become null. */
void rows_write(
        const struct row_field *table, unsigned uses, const void *row, struct json_object *object);

/* Reads the fields from a JSON object, and borrows its texts. A value of the wrong type counts as
 * left out. Returns false if an id is left out or invalid. */
bool rows_read(const struct row_field *table, unsigned uses, void *row, struct json_object *object);

/* These write and read a single number that may be ROW_UNKNOWN, which is null in JSON. */
void rows_add_optional(struct json_object *object, const char *name, uint64_t number);
uint64_t rows_read_optional(struct json_object *object, const char *name);

/* Appends the object to the array if it fits into `*room` bytes together with a comma, and reduces
 * `*room`. Otherwise releases the object and returns false. */
bool rows_append(struct json_object *array, struct json_object *object, size_t *room);

/* Frees the document and publishes it, unless the KV entry has that value already. An absent entry
 * equals an empty array. */
void rows_publish(struct node *n, const char *key, struct json_object *document);
