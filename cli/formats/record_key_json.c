#include "cli/formats/record_key_json.h"

#include <string.h>

#include "base/text/json_walk.h"

/* Decodes a JSON string. Returns false if it contains an unpaired surrogate. */
static bool decode(struct bytes string, uint8_t *scratch, size_t capacity, struct bytes *text)
{
    struct writer w = writer_of(scratch, capacity);

    if (memchr(string.data, '\\', string.size) == NULL) {
        *text = bytes_of(string.data + 1, string.size - 2);
        return true;
    }
    if (!json_walk_text(string, &w)) {
        return false;
    }
    *text = writer_bytes(&w);
    return true;
}

/* Finds the last member with this name, and leaves `value` empty if there is none. Returns false
 * if the text is not an object. */
static bool find_member(
        struct bytes object, struct bytes wanted, uint8_t *scratch, struct bytes *value)
{
    struct json_walk walk;
    struct bytes name;
    struct bytes found;

    *value = bytes_of(NULL, 0);
    if (!json_walk_enter(object, '{', &walk)) {
        return false;
    }
    while (json_walk_next(&walk, &name, &found)) {
        if (decode(name, scratch, object.size, &name) && bytes_equal(name, wanted)) {
            *value = found;
        }
    }
    return json_walk_is_complete(&walk);
}

/* Descends into nested objects until the rest of the path is the name of a member. */
static bool find_value(
        struct bytes object, struct bytes path, uint8_t *scratch, struct bytes *value)
{
    bool is_object = find_member(object, path, scratch, value);

    while (is_object && value->size == 0) {
        struct bytes first = bytes_cut(&path, '.');

        if (first.size == 0 || !find_member(object, first, scratch, &object) || object.size == 0 ||
                object.data[0] != '{') {
            break;
        }
        (void)find_member(object, path, scratch, value);
    }
    return is_object;
}

enum record_key_status record_key_json_find(
        struct bytes record, struct bytes name, uint8_t *scratch, struct bytes *text)
{
    struct bytes object = bytes_line(record);
    struct bytes value;

    *text = bytes_of(NULL, 0);
    while (object.size > 0 && (object.data[0] == ' ' || object.data[0] == '\t')) {
        object = bytes_skip(object, 1);
    }
    if (object.size == 0) {
        return RECORD_KEY_MISSING;
    }
    if (!find_value(object, name, scratch, &value)) {
        return RECORD_KEY_NOT_OBJECT;
    }
    if (value.size == 0 || bytes_equal_text(value, "null")) {
        return RECORD_KEY_MISSING;
    }
    if (value.data[0] == '{' || value.data[0] == '[') {
        return RECORD_KEY_NOT_SCALAR;
    }
    if (value.data[0] == '"' && !decode(value, scratch, record.size, &value)) {
        return RECORD_KEY_SURROGATE;
    }
    *text = value;
    return RECORD_KEY_FOUND;
}
