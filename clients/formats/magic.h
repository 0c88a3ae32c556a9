/* Recognizes input that is not lines: compressed files, spreadsheets and UTF-16, by their
 * first bytes, files whose lines end with a carriage return alone, and JSON arrays. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

struct magic {
    const char *bytes;
    size_t size;
    const char *what; /* continues the file's name */
    const char *command; /* converts a named file to lines; NULL = none */
    const char *filter; /* converts standard input */
};

enum magic_status {
    MAGIC_NONE,
    MAGIC_FOUND,
    MAGIC_MORE, /* not certain before more bytes arrive */
};

/* `begin` is the part of a file that has arrived; `is_all`: it is the whole file.
 * `is_json`: it should have JSON objects. */
enum magic_status magic_find(struct bytes begin, bool is_all, bool is_json,
        const struct magic **found);
