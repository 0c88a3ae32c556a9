/* The text of one member of a JSON object, for a key.
 *
 * `name` is a member of the object, or else a path: in a.b it is the member b of a. */
#pragma once

#include "clients/formats/keys.h"

/* `text` is borrowed from the record, or written to `room`, which has at least the record's
 * size. */
enum keys_status keys_json_find(
        struct bytes record, struct bytes name, uint8_t *room, struct bytes *text);
