/* All single typing mistakes in a name, and what a hint may suggest for them. */
#pragma once

#include <stdbool.h>

#include "tests/cmocka.h"

enum {
    TYPO_BYTES = 80,
};

/* The n-th mistake in a letter of `name`: inserted, replaced, removed, or exchanged
 * with the next one. False after the last. */
static inline bool typo_make(const char *name, size_t n, char typed[static TYPO_BYTES])
{
    static const char letters[] = "abcdefghijklmnopqrstuvwxyz_";
    size_t count = sizeof(letters) - 1;
    size_t at = n / (2 * count + 2);
    size_t way = n % (2 * count + 2);

    if (at >= strlen(name)) {
        return false;
    }
    if (way < 2 * count) {
        (void)snprintf(typed, TYPO_BYTES, "%.*s%c%s", (int)at, name, letters[way % count],
                name + at + way / count);
    } else if (way == 2 * count) {
        (void)snprintf(typed, TYPO_BYTES, "%.*s%s", (int)at, name, name + at + 1);
    } else {
        (void)snprintf(typed, TYPO_BYTES, "%s", name);
        if (name[at + 1] != '\0') {
            typed[at] = name[at + 1];
            typed[at + 1] = name[at];
        }
    }
    return true;
}

/* Checks that the message suggests `meant` or nothing; true if it suggests `meant`. */
static inline bool typo_expect(const char *sentence, const char *typed, const char *meant)
{
    static const char nearest[] = "the nearest is ";
    const char *named = strstr(sentence, nearest);
    size_t size = strlen(meant);

    if (named == NULL) {
        return false;
    }
    named += sizeof(nearest) - 1;
    if (strncmp(named, meant, size) != 0 || (named[size] != '\0' && named[size] != ',')) {
        print_message("%s: %s\n", typed, sentence);
        fail();
    }
    return true;
}
