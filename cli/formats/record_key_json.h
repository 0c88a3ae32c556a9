/* JSON key extraction: finds the text of one member of an object.
 *
 * `name` is looked up as a member of the object first, and then as a path, in which a.b means
 * the member b of a. */
#pragma once

#include "cli/formats/record_key.h"

/* `text` is borrowed from the record, or written to `scratch`, which has at least the record's
 * size. */
enum record_key_status record_key_json_find(
        struct bytes record, struct bytes name, uint8_t *scratch, struct bytes *text);
