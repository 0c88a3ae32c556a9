/* Short wrappers for json-c, which build JSON for other programs. */
#pragma once

#include "base/addr.h"
#include "base/bytes.h"

struct json_object;

/* These functions add a field to an object. json_add takes ownership of `value`, and adds a JSON
 * null if it is NULL. */
void json_add(struct json_object *object, const char *name, struct json_object *value);
void json_add_text(struct json_object *object, const char *name, const char *text);
void json_add_bytes(struct json_object *object, const char *name, struct bytes text);
void json_add_number(struct json_object *object, const char *name, uint64_t number);
void json_add_flag(struct json_object *object, const char *name, bool flag);

/* Adds a number as a decimal string, because many JSON readers cannot represent all 64 bits. */
void json_add_digits(struct json_object *object, const char *name, uint64_t number);

/* These add null in place of an empty text, the number 0 and ADDR_NONE, respectively. */
void json_add_text_or_null(struct json_object *object, const char *name, const char *text);
void json_add_digits_or_null(struct json_object *object, const char *name, uint64_t number);
void json_add_addr(struct json_object *object, const char *name, const struct addr *addr);

/* These add null in place of an empty text and of a number that is not known, respectively. */
void json_add_bytes_or_null(struct json_object *object, const char *name, struct bytes text);
void json_add_number_or_null(
        struct json_object *object, const char *name, bool is_known, uint64_t number);

/* These functions add an empty object or array and return it. The parent owns the result. */
struct json_object *json_add_object(struct json_object *object, const char *name);
struct json_object *json_add_array(struct json_object *object, const char *name);
struct json_object *json_append_object(struct json_object *array);

/* Appends an empty object to the array in this field, which is added if necessary. */
struct json_object *json_append_row(struct json_object *object, const char *name);

/* Ids are written as decimal strings. */
void json_append_id(struct json_object *array, uint64_t id);
void json_add_ids(struct json_object *object, const char *name, const uint64_t *ids, size_t count);

/* Frees the document and returns its text, which the caller releases with free(). */
char *json_finish(struct json_object *document);
