/* INI files in UTF-8, which inih parses.
 *
 * On its own, inih would misread some lines: it splits lines of 200 bytes or more, treats an
 * indented line as a continuation, accepts a colon in place of an equals sign, ignores the text
 * after a section header, and truncates section names to 49 bytes. It therefore gets its lines from
 * conf_text_next_line, and only those that are valid. Every other line is reported with its number.
 * inih would also truncate a line at ` ;`, so it sees no semicolons. A value is taken from the line
 * itself, so it keeps its comment and can be longer than inih's buffer. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "base/error.h"
#include "conf/conf.h"

enum {
    CONF_LINE_MAX = 199, /* The longest line that inih reads without splitting it. */
    CONF_SECTION_MAX = 49, /* The longest section name. */
};

struct conf_ini_reader {
    void *owner;
    /* Called for each section header. To reject a section, report the error and return false; its
     * pairs are then skipped. */
    bool (*section)(void *owner, unsigned line, const char *name);
    void (*pair)(
            void *owner, unsigned line, const char *section, const char *key, const char *value);
    /* Whether a value can have any length. Otherwise, a line has at most CONF_LINE_MAX bytes. */
    bool accepts_long_values;
};

/* Parses `text` as the contents of `file`. If it is not UTF-8, reports one error and returns
 * false. */
bool conf_ini_read(struct bytes text, const char *file, const struct conf_ini_reader *reader,
        struct conf_report *report);

/* Reads and parses a file. If it cannot be read, reports one error and returns false. */
bool conf_ini_read_file(
        const char *file, const struct conf_ini_reader *reader, struct conf_report *report);

/* Strips a UTF-8 byte-order mark. Returns ERR_INVALID if the text contains a NUL. */
int conf_ini_check_encoding(struct bytes *text, struct error *err);

/* Reads a whole UTF-8 file into the `capacity` bytes at `data`, and sets `*text` to its content
 * without the byte-order mark. Returns ERR_IO if the file cannot be read, ERR_FULL if it is too
 * large, and ERR_INVALID if it has another encoding. The message does not include the path. */
int conf_ini_load(
        const char *path, void *data, size_t capacity, struct bytes *text, struct error *err);
