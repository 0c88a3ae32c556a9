/* Suggestions for mistyped names.
 *
 * Names are equal regardless of case, and `-` equals `_`. The distance is the
 * optimal string alignment: bytes inserted, removed or replaced, and neighbours
 * exchanged (Damerau, 1964). */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/bytes.h"

enum {
    EDIT_WORD_BYTES = 64, /* longer names are compared by their first part */
    EDIT_HINT_BYTES = 4 * EDIT_WORD_BYTES,
};

bool edit_is_same(struct bytes a, struct bytes b);

size_t edit_distance(const char *a, const char *b);

/* The only name with the lowest cost, or NULL. The cost is the distance, but at most 1
 * if `word` is a prefix of the name of three bytes or more. It may be at most 2, and at
 * most one in three bytes unless `word` is a prefix. */
const char *edit_nearest(const char *word, const char *const names[], size_t count);

/* The end of an error message about an unknown word: "; the nearest is NAME", or ";
 * there are NAME, NAME" with as many names as fit. Returns `hint`. */
const char *edit_hint(const char *word, const char *const names[], size_t count,
        char hint[static EDIT_HINT_BYTES]);
