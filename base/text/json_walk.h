/* A JSON reader (RFC 8259) that works in place.
 *
 * A value is its piece of the text, borrowed and without the space around it. Nothing
 * is decoded before it is needed, so numbers of any size stay exact, and a caller sees
 * every field of an object with a repeated name. json-c does neither: it limits a
 * number to 64 bits, and keeps the last of several fields. Each step checks the text
 * that it passes.
 *
 * No allocation; the walk holds all state. */
#pragma once

#include "base/bytes.h"
#include "base/writer.h"

enum {
    JSON_WALK_DEPTH_MAX = 128, /* nested arrays and objects */
};

/* True if all of the text is one value in UTF-8, with optional space around it. */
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
    JSON_WALK_CONTROL, /* a control character in a string */
    JSON_WALK_BAD_ESCAPE,
    JSON_WALK_TOO_DEEP,
    JSON_WALK_TRAILING, /* text after the object */
};

/* Iterates over an array or an object. */
struct json_walk {
    struct bytes rest;
    bool failed; /* the text is not JSON */
    /* The first error, and the number of bytes from there to the end of the text. */
    enum json_walk_fault fault;
    size_t fault_distance;
};

struct json_walk_error {
    enum json_walk_fault fault;
    /* Where the error is. Before the end of the text, unless the text is truncated or blank. */
    size_t offset;
};

/* Finds the first error that a walk over this object would meet. */
struct json_walk_error json_walk_check_object(struct bytes text);

/* `begin` is `{` for an object, and `[` for an array. False for any other value. */
bool json_walk_enter(struct bytes value, char begin, struct json_walk *walk);

/* False after the last item, and for invalid JSON. `name` is NULL in an array; a field's
 * name is a string with its quotes and escapes. */
bool json_walk_next(struct json_walk *walk, struct bytes *name, struct bytes *value);

/* True if the walk has reached the end of its array or object, and nothing follows. For
 * text that was not checked by json_walk_document. */
bool json_walk_is_complete(const struct json_walk *walk);

bool json_walk_bool(struct bytes value, bool *is_true);

/* Digits with an optional minus. 5.0, 5e0 and -0 are rejected, and so is a number that
 * does not fit. For a number without a sign, see bytes_to_u64. */
bool json_walk_i64(struct bytes value, int64_t *number);

/* Writes a string without its quotes and escapes. False for any other kind of value,
 * for half a surrogate pair, and if `w` is full. */
bool json_walk_text(struct bytes value, struct writer *w);
