/* A JSON reader (RFC 8259) that works in place.
 *
 * A value is represented by its slice of the input, without surrounding whitespace. Nothing is
 * decoded until it is needed, so numbers of any size stay exact, and the caller sees every field
 * even if names are repeated. json-c offers neither: it limits numbers to 64 bits, and keeps only
 * the last field of each name. It also finds a record's key at 150 instead of 880 MB/s. Each step
 * validates the text that it consumes.
 *
 * The reader never allocates memory; struct json_walk holds all of its state. */
#pragma once

#include "base/bytes.h"
#include "base/writer.h"

enum {
    JSON_WALK_DEPTH_MAX = 128, /* The limit on the nesting of arrays and objects. */
};

/* True if the whole text is one valid JSON value in UTF-8, optionally surrounded by whitespace.
 * Sets `*value` to the value without that whitespace. */
bool json_walk_document(struct bytes text, struct bytes *value);

enum json_walk_fault {
    JSON_WALK_VALID,
    JSON_WALK_NOT_OBJECT,
    JSON_WALK_TRUNCATED,
    JSON_WALK_BAD_VALUE,
    JSON_WALK_LEADING_ZERO,
    JSON_WALK_BAD_NAME,
    JSON_WALK_NO_COLON,
    JSON_WALK_NO_COMMA,
    JSON_WALK_CONTROL, /* A string contains a control character. */
    JSON_WALK_BAD_ESCAPE,
    JSON_WALK_TOO_DEEP,
    JSON_WALK_TRAILING, /* More text follows the object. */
};

/* Iterates over an array or an object. */
struct json_walk {
    struct bytes rest;
    bool failed; /* The text is not valid JSON. */
    /* The first error, and the number of bytes from there to the end of the text. */
    enum json_walk_fault fault;
    size_t fault_distance;
};

struct json_walk_error {
    enum json_walk_fault fault;
    /* The offset of the error. It equals the size of the text only if the text is truncated or
     * blank. */
    size_t offset;
};

/* Finds the first error that a walk over this object would meet. */
struct json_walk_error json_walk_check_object(struct bytes text);

/* Starts a walk over an object if `begin` is `{`, or over an array if it is `[`. Returns false if
 * `value` is of another type. */
bool json_walk_enter(struct bytes value, char begin, struct json_walk *walk);

/* Reads the next item. Returns false after the last item, or if the JSON is invalid. Pass NULL for
 * `name` when walking an array. A field's name is returned with its quotes and escapes. */
bool json_walk_next(struct json_walk *walk, struct bytes *name, struct bytes *value);

/* True if the walk has reached the end of its array or object, and nothing follows. Use this for
 * text that json_walk_document has not validated. */
bool json_walk_is_complete(const struct json_walk *walk);

bool json_walk_bool(struct bytes value, bool *is_true);

/* Parses a signed integer. Rejects 5.0, 5e0, -0 and numbers that are out of range. For an unsigned
 * integer, use bytes_to_u64. */
bool json_walk_i64(struct bytes value, int64_t *number);

/* Decodes a JSON string into `w`. Returns false if the value is not a string, if it contains an
 * unpaired surrogate, or if `w` is full. */
bool json_walk_text(struct bytes value, struct writer *w);

/* Returns the JSON text of a field's value, which is empty if there is no such field. Of several
 * fields with one name, it returns the last, as json-c does. */
struct bytes json_walk_field(struct bytes object, const char *name);

/* Reads a field whose value is a string of digits, which is how ids and epochs are written. Returns
 * false for any other value. */
bool json_walk_digits(struct bytes object, const char *name, uint64_t *number);
