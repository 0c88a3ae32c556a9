#include "base/text/build_json.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <json-c/json.h>

#include "base/xmalloc.h"

void json_add(struct json_object *object, const char *name, struct json_object *value)
{
    (void)json_object_object_add(object, name, value);
}

void json_add_bytes(struct json_object *object, const char *name, struct bytes text)
{
    text = bytes_trim_partial_utf8(text);
    json_add(object, name,
            json_object_new_string_len(
                    text.size == 0 ? "" : (const char *)text.data, (int)text.size));
}

void json_add_text(struct json_object *object, const char *name, const char *text)
{
    json_add_bytes(object, name, bytes_text(text));
}

void json_add_text_or_null(struct json_object *object, const char *name, const char *text)
{
    json_add_bytes_or_null(object, name, bytes_text(text));
}

void json_add_number(struct json_object *object, const char *name, uint64_t number)
{
    json_add(object, name, json_object_new_uint64(number));
}

void json_add_flag(struct json_object *object, const char *name, bool flag)
{
    json_add(object, name, json_object_new_boolean(flag));
}

static struct json_object *digits_of(uint64_t number)
{
    char digits[24];

    (void)snprintf(digits, sizeof(digits), "%" PRIu64, number);
    return json_object_new_string(digits);
}

void json_add_digits(struct json_object *object, const char *name, uint64_t number)
{
    json_add(object, name, digits_of(number));
}

void json_add_digits_or_null(struct json_object *object, const char *name, uint64_t number)
{
    json_add(object, name, number == 0 ? NULL : digits_of(number));
}

void json_add_addr(struct json_object *object, const char *name, const struct addr *addr)
{
    char text[ADDR_TEXT_BYTES];

    json_add_text_or_null(object, name, addr->family == ADDR_NONE ? "" : addr_format(addr, text));
}

void json_add_bytes_or_null(struct json_object *object, const char *name, struct bytes text)
{
    if (text.size > 0) {
        json_add_bytes(object, name, text);
    } else {
        json_add(object, name, NULL);
    }
}

void json_add_number_or_null(
        struct json_object *object, const char *name, bool is_known, uint64_t number)
{
    json_add(object, name, is_known ? json_object_new_uint64(number) : NULL);
}

struct json_object *json_add_object(struct json_object *object, const char *name)
{
    json_add(object, name, json_object_new_object());
    return json_object_object_get(object, name);
}

struct json_object *json_add_array(struct json_object *object, const char *name)
{
    json_add(object, name, json_object_new_array());
    return json_object_object_get(object, name);
}

void json_append_id(struct json_object *array, uint64_t id)
{
    (void)json_object_array_add(array, digits_of(id));
}

void json_add_ids(struct json_object *object, const char *name, const uint64_t *ids, size_t count)
{
    struct json_object *array = json_add_array(object, name);

    for (size_t i = 0; i < count; i++) {
        json_append_id(array, ids[i]);
    }
}

struct json_object *json_append_object(struct json_object *array)
{
    struct json_object *added = json_object_new_object();

    (void)json_object_array_add(array, added);
    return added;
}

struct json_object *json_append_row(struct json_object *object, const char *name)
{
    struct json_object *rows = json_object_object_get(object, name);

    return json_append_object(rows != NULL ? rows : json_add_array(object, name));
}

char *json_finish(struct json_object *document)
{
    const char *text = json_object_to_json_string_ext(
            document, JSON_C_TO_STRING_PLAIN | JSON_C_TO_STRING_NOSLASHESCAPE);
    size_t size = strlen(text) + 1;
    char *copy = xmemdup(text, size);

    (void)json_object_put(document);
    return copy;
}
