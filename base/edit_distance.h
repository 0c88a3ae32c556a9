/* Edit distance, used to suggest corrections for mistyped names.
 *
 * Comparisons ignore case and treat `-` and `_` as equal. The metric is the optimal string
 * alignment distance (Damerau, 1964): the number of insertions, deletions, substitutions and
 * transpositions of adjacent bytes. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "base/bytes.h"

enum {
    EDIT_WORD_BYTES = 64, /* Only this many bytes of a name count toward the distance. */
    EDIT_HINT_BYTES = 4 * EDIT_WORD_BYTES,
};

/* True if the names are equal, ignoring case and the difference between `-` and `_`. */
bool edit_is_same(struct bytes a, struct bytes b);

size_t edit_distance(const char *a, const char *b);

/* Returns the name that is closest to `word`, or NULL if there is a tie or the closest name is too
 * different. A name is close enough if it needs at most two edits, and at most one per three bytes.
 * A name that starts with `word` is always close enough, and counts as one edit, provided that
 * `word` has at least three bytes. */
const char *edit_nearest(const char *word, const char *const names[], size_t count);

/* Formats the end of an error message about an unknown word, and returns `hint`. The text is "; the
 * nearest is NAME" if there is a suggestion, and otherwise "; there are NAME, NAME" with as many
 * names as fit. */
const char *edit_hint(const char *word, const char *const names[], size_t count,
        char hint[static EDIT_HINT_BYTES]);
