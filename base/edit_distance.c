#include "base/edit_distance.h"

#include <stdio.h>
#include <string.h>

#include "base/macros.h"

enum {
    EDITS_MAX = 2, /* A suggestion may differ by at most this many edits. */
};

static char fold(char c)
{
    if (c >= 'A' && c <= 'Z') {
        return (char)(c - 'A' + 'a');
    }
    return c == '-' ? '_' : c;
}

bool edit_is_same(struct bytes a, struct bytes b)
{
    if (a.size != b.size) {
        return false;
    }
    for (size_t i = 0; i < a.size; i++) {
        if (fold((char)a.data[i]) != fold((char)b.data[i])) {
            return false;
        }
    }
    return true;
}

/* cost[i][j] is the cost of turning the first i bytes of `a` into the first j bytes of `b`. */
size_t edit_distance(const char *a, const char *b)
{
    size_t cost[EDIT_WORD_BYTES + 1][EDIT_WORD_BYTES + 1];
    size_t a_size = MIN(strlen(a), EDIT_WORD_BYTES);
    size_t b_size = MIN(strlen(b), EDIT_WORD_BYTES);

    for (size_t j = 0; j <= b_size; j++) {
        cost[0][j] = j;
    }
    for (size_t i = 1; i <= a_size; i++) {
        cost[i][0] = i;
        for (size_t j = 1; j <= b_size; j++) {
            size_t replaced = cost[i - 1][j - 1] + (fold(a[i - 1]) != fold(b[j - 1]));
            size_t inserted_or_deleted = MIN(cost[i][j - 1], cost[i - 1][j]) + 1;

            cost[i][j] = MIN(replaced, inserted_or_deleted);
            if (i > 1 && j > 1 && fold(a[i - 1]) == fold(b[j - 2]) &&
                    fold(a[i - 2]) == fold(b[j - 1])) {
                cost[i][j] = MIN(cost[i][j], cost[i - 2][j - 2] + 1);
            }
        }
    }
    return cost[a_size][b_size];
}

static bool is_prefix_of(const char *word, const char *name)
{
    size_t size = strlen(word);

    return size >= 3 && size < strlen(name) && edit_is_same(bytes_text(word), bytes_of(name, size));
}

const char *edit_nearest(const char *word, const char *const names[], size_t count)
{
    const char *nearest = NULL;
    size_t nearest_cost = SIZE_MAX;

    for (size_t i = 0; i < count; i++) {
        size_t edits = edit_distance(word, names[i]);
        bool is_prefix = is_prefix_of(word, names[i]);
        size_t cost = is_prefix ? MIN(edits, 1) : edits;
        size_t longest = strlen(word) > strlen(names[i]) ? strlen(word) : strlen(names[i]);
        bool is_near = is_prefix || (edits <= EDITS_MAX && 3 * edits <= longest);

        if (cost < nearest_cost) {
            nearest = is_near ? names[i] : NULL;
            nearest_cost = cost;
        } else if (cost == nearest_cost) {
            nearest = NULL; /* A tie yields no suggestion. */
        }
    }
    return nearest;
}

static void list_names(const char *const names[], size_t count, char hint[static EDIT_HINT_BYTES])
{
    size_t size = (size_t)snprintf(hint, EDIT_HINT_BYTES, "; there are ");

    for (size_t i = 0; i < count; i++) {
        const char *comma = i == 0 ? "" : ", ";

        if (size + strlen(comma) + strlen(names[i]) >= EDIT_HINT_BYTES) {
            return;
        }
        size += (size_t)snprintf(hint + size, EDIT_HINT_BYTES - size, "%s%s", comma, names[i]);
    }
}

const char *edit_hint(const char *word, const char *const names[], size_t count,
        char hint[static EDIT_HINT_BYTES])
{
    const char *nearest = edit_nearest(word, names, count);

    if (nearest == NULL) {
        list_names(names, count, hint);
    } else {
        (void)snprintf(hint, EDIT_HINT_BYTES, "; the nearest is %s", nearest);
    }
    return hint;
}
