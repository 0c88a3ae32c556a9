#include "base/text/read_json.h"

#include <limits.h>
#include <string.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/json_walk.h"

enum {
    NAME_BYTES = 64, /* The size of the buffer for a field's name. */
};

/* json_walk_document checks the grammar, because no mode of json-c does: strict mode
 * accepts control characters and invalid UTF-8 in 0.16, and rejects every byte above
 * 0x7f in 0.18. */
struct json_object *json_parse(struct bytes text)
{
    struct json_tokener *tokener = json_tokener_new();
    struct json_object *document = NULL;
    struct bytes value;

    if (tokener != NULL && text.size <= INT_MAX && json_walk_document(text, &value)) {
        document = json_tokener_parse_ex(tokener, (const char *)text.data, (int)text.size);
    }
    if (tokener != NULL) {
        json_tokener_free(tokener);
    }
    return document;
}

void json_close(struct json_object *document)
{
    (void)json_object_put(document);
}

struct json_object *json_field(struct json_object *object, const char *name)
{
    struct json_object *field = object;

    while (field != NULL && *name != '\0') {
        size_t size = strcspn(name, ".");
        char part[NAME_BYTES] = "";

        memcpy(part, name, MIN(size, sizeof(part) - 1));
        field = json_object_object_get(field, part);
        name += size + (name[size] == '.');
    }
    return field;
}

struct bytes json_string(struct json_object *value)
{
    return json_object_is_type(value, json_type_string)
                   ? bytes_of(json_object_get_string(value),
                             (size_t)json_object_get_string_len(value))
                   : bytes_of("", 0);
}

struct bytes json_text(struct json_object *object, const char *name)
{
    return json_string(json_field(object, name));
}

uint64_t json_number(struct json_object *object, const char *name)
{
    struct json_object *field = json_field(object, name);

    return json_object_is_type(field, json_type_int) ? json_object_get_uint64(field) : 0;
}

bool json_flag(struct json_object *object, const char *name)
{
    struct json_object *field = json_field(object, name);

    return json_object_is_type(field, json_type_boolean) && json_object_get_boolean(field);
}

uint64_t json_digits(struct json_object *object, const char *name)
{
    uint64_t number;

    return bytes_to_u64(json_text(object, name), &number) ? number : 0;
}

size_t json_count(struct json_object *array)
{
    return json_object_is_type(array, json_type_array) ? json_object_array_length(array) : 0;
}

struct json_object *json_item(struct json_object *array, size_t i)
{
    return i < json_count(array) ? json_object_array_get_idx(array, i) : NULL;
}

struct json_object *json_find_item(struct json_object *array, const char *name, struct bytes text)
{
    for (size_t i = 0; i < json_count(array); i++) {
        if (bytes_equal(json_text(json_item(array, i), name), text)) {
            return json_item(array, i);
        }
    }
    return NULL;
}
