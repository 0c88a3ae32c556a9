/* Compares and describes the CSV headers that sources send ahead of their records.
 *
 * An empty header means that the records have none. A header does not state its delimiter, so the
 * comparison tries each delimiter that the header may have. Nothing here allocates memory. */
#pragma once

#include "base/bytes.h"

enum {
    SHUFFLE_COLUMNS_TEXT_BYTES = 80,
};

/* True if the headers have the same names in the same order, with the same delimiter. The quotes
 * and spaces around a name, a byte order mark and a final carriage return are ignored, because
 * programs write them differently. An empty header equals only another empty header. */
bool shuffle_columns_equal(struct bytes a, struct bytes b);

/* Writes `the header "id,city"` or `no header` as UTF-8, and returns `text`. A long header is
 * shortened to the part in which it begins to differ from `other`. */
const char *shuffle_columns_describe(
        struct bytes header, struct bytes other, char text[static SHUFFLE_COLUMNS_TEXT_BYTES]);
