/* File type detection: recognizes input that does not consist of lines, namely compressed files,
 * archives, spreadsheets, databases, UTF-16, UTF-32, JSON arrays, and text whose lines end with a
 * carriage return alone.
 *
 * These formats are known by name so that a message can say how to convert them. libmagic knows
 * more, but needs a database of 8 MB beside the executable. Whether any other file is text is
 * decided in connectors/formats/text.h. */
#pragma once

#include "base/text/record_key.h"

/* Examines `begin`, the part of a file that has arrived so far. `is_all` means that this is the
 * whole file. The checks that concern only CSV or JSON are skipped if `keys` is NULL.
 *
 * Returns a message that continues the file's name, or NULL if no foreign format is recognized. A
 * reader of a pipe repeats the call as bytes arrive, until the first line is complete. */
const char *magic_find(struct bytes begin, bool is_all, const struct record_key_options *keys);

/* True if magic_find would report carriage returns as line ends if the file ended after `text`. */
bool magic_has_only_returns(struct bytes text);
