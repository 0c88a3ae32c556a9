/* File type detection: recognizes input that does not consist of lines, namely compressed files,
 * archives, spreadsheets, UTF-16, JSON arrays, and text whose lines end with a carriage return
 * alone.
 *
 * A gzip or zstd file is decompressed before it gets here (cli/formats/decompress.h), so
 * these two formats are found only in a file that was compressed twice.
 *
 * These formats are known by name so that a message can say how to convert them. Whether any other
 * file is text is decided in cli/formats/text.h. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "cli/formats/record_key.h"

struct magic {
    const char *bytes;
    size_t size;
    const char *what; /* a description that follows the file's name in a message */
    const char *command; /* A command that converts a named file to lines, or NULL. */
    const char *filter; /* A command that converts standard input to lines. */
};

enum magic_status {
    MAGIC_NONE,
    MAGIC_FOUND,
    MAGIC_MORE, /* More bytes are needed to decide. */
};

/* Examines `begin`, the part of a file that has arrived so far. `is_all` means that this is the
 * whole file, and `is_json` that the file should contain JSON objects. */
enum magic_status magic_find(
        struct bytes begin, bool is_all, bool is_json, const struct magic **found);

/* True if magic_find would report carriage returns as line ends if the file ended after `text`. */
bool magic_has_only_returns(struct bytes text);

/* Recognizes a CSV file whose first row ends with a carriage return alone, whatever follows that
 * row. Returns NULL for any other file. */
const struct magic *magic_find_in_csv(struct bytes begin, uint8_t delimiter);

/* Applies all of the above checks that concern input with these keys. */
enum magic_status magic_find_for_keys(struct bytes begin, bool is_all,
        const struct record_key_options *keys, const struct magic **found);
