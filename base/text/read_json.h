/* Reads JSON from other programs with json-c.
 *
 * A field that is absent, null or of another type reads as an empty text, 0 or false.
 * Every function accepts NULL for a value, as json-c does. */
#pragma once

#include "base/bytes.h"

struct json_object;

/* The document, which the caller releases with json_close. NULL unless all of the text
 * is one JSON value (RFC 8259), and for one nested deeper than json-c allows. */
struct json_object *json_parse(struct bytes text);
void json_close(struct json_object *document);

/* The value of a field, or NULL. `name` may be a path: `gossip.sent.bytes`. */
struct json_object *json_field(struct json_object *object, const char *name);

/* A string's text, borrowed until json_close. */
struct bytes json_string(struct json_object *value);

struct bytes json_text(struct json_object *object, const char *name);
uint64_t json_number(struct json_object *object, const char *name);
bool json_flag(struct json_object *object, const char *name);

/* The items of an array; 0 and NULL for any other value. */
size_t json_count(struct json_object *array);
struct json_object *json_item(struct json_object *array, size_t i);
