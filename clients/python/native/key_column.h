/* Finds the owner of each key in an Arrow column.
 *
 * A string or a binary value is its own key, an integer stands for its decimal text, and a null for
 * the empty key. A column may also be a dictionary of such values. Other types are refused, because
 * their equal values can have different bytes.
 *
 * Arrow does not tell the sizes of most buffers, so its producer is trusted for those. Offsets,
 * views and the indices of a dictionary are checked. Nothing here allocates memory. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/error.h"
#include "clients/python/native/arrow_abi.h"

enum key_layout {
    KEY_LAYOUT_NULL, /* Every value is null. */
    KEY_LAYOUT_SIGNED,
    KEY_LAYOUT_UNSIGNED,
    KEY_LAYOUT_FIXED, /* All values have the same number of bytes. */
    KEY_LAYOUT_OFFSETS, /* Each value lies between two offsets. */
    KEY_LAYOUT_VIEWS, /* Each value is in its view, or in the buffer that the view names. */
};

struct key_format {
    enum key_layout layout;
    size_t item_bytes; /* The size of an integer, a fixed value, an offset or a view. */
};

struct key_type {
    struct key_format values;
    bool is_dictionary;
    struct key_format indices; /* Valid only for a dictionary. */
};

/* Returns ERR_INVALID if the values of this schema cannot be keys. */
int key_column_read_type(
        const struct arrow_schema *schema, struct key_type *type, struct error *err);

/* Stores what weft_peers_owner returns for each row in `owners`. Returns ERR_INVALID if the column
 * is malformed. */
int key_column_find_owners(const struct key_type *type, const struct arrow_array *column,
        const uint64_t *nodes, size_t nodes_count, uint64_t *owners, struct error *err);
