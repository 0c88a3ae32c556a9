#include "api/fields.h"

#include <string.h>

#include "base/text/json_walk.h"

struct bytes fields_find(struct bytes object, const char *name)
{
    struct bytes last = bytes_of(NULL, 0);
    struct json_walk walk;
    struct bytes found;
    struct bytes value;

    if (json_walk_enter(object, '{', &walk)) {
        while (json_walk_next(&walk, &found, &value)) {
            if (found.size == strlen(name) + 2 &&
                    memcmp(found.data + 1, name, found.size - 2) == 0) {
                last = value;
            }
        }
    }
    return last;
}

bool fields_digits(struct bytes object, const char *name, uint64_t *number)
{
    struct bytes value = fields_find(object, name);

    return value.size > 2 && value.data[0] == '"' &&
           bytes_to_u64(bytes_of(value.data + 1, value.size - 2), number);
}
