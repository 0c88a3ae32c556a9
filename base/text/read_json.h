/* Reads JSON from other programs with json-c.
 *
 * A field that is absent, null or of another type reads as an empty text, 0 or false.
 * Every function accepts NULL for a value, as json-c does. */
#pragma once

#include "base/bytes.h"

struct json_object;

/* Parses a document, which the caller releases with json_close. Returns NULL if the text is not
 * exactly one JSON value (RFC 8259), or is nested more deeply than json-c allows. */
struct json_object *json_parse(struct bytes text);
void json_close(struct json_object *document);

/* Returns the value of a field, or NULL. `name` may be a path such as `gossip.sent.bytes`. */
struct json_object *json_field(struct json_object *object, const char *name);

/* Returns the text of a string, which is valid until json_close. */
struct bytes json_string(struct json_object *value);

struct bytes json_text(struct json_object *object, const char *name);
uint64_t json_number(struct json_object *object, const char *name);
bool json_flag(struct json_object *object, const char *name);

/* Returns a number that is written as a string of digits. */
uint64_t json_digits(struct json_object *object, const char *name);

/* Return the length of an array and its item at index `i`, or 0 and NULL for any other value. */
size_t json_count(struct json_object *array);
struct json_object *json_item(struct json_object *array, size_t i);

/* Returns the first item of an array whose field `name` has this text, or NULL. If `name` is empty,
 * the item itself is compared. */
struct json_object *json_find_item(struct json_object *array, const char *name, struct bytes text);
