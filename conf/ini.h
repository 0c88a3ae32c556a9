/* INI files, read line by line with inih.
 *
 * inih alone would misread some lines. It splits a line of 200 bytes, takes an indented
 * line for another value of the key above, takes a colon for an equals sign, and cuts a
 * section's name after 49 bytes. So each line is checked first, and inih gets only
 * pairs, without indentation. Any other line is a mistake with its number. A comment
 * may follow a section or a value, and a comment line may have any length.
 *
 * The file is in UTF-8, with or without a byte-order mark. UTF-16 and UTF-32 are
 * recognized by their byte-order mark, or by the zero bytes of a file that begins with
 * an ASCII character. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "base/error.h"
#include "conf/conf.h"

enum {
    CONF_LINE_MAX = 199, /* bytes of a line that inih reads whole */
    CONF_SECTION_MAX = 49, /* bytes of a section's name */
};

struct conf_ini_reader {
    void *owner;
    /* False, after reporting why: the pairs of this section are skipped. */
    bool (*section)(void *owner, unsigned line, const char *name);
    void (*pair)(
            void *owner, unsigned line, const char *section, const char *key, const char *value);
};

/* Reads `text` as the contents of `file`. Another encoding than UTF-8 is one mistake,
 * and false. */
bool conf_ini_read(struct bytes text, const char *file, const struct conf_ini_reader *reader,
        struct conf_report *report);

/* Reads the file itself. A file that cannot be read is one mistake, and false. */
bool conf_ini_read_file(
        const char *file, const struct conf_ini_reader *reader, struct conf_report *report);

/* Removes a byte-order mark. ERR_INVALID for UTF-16 and UTF-32. */
int conf_ini_check_encoding(struct bytes *text, struct error *err);

/* Reads a small UTF-8 file whole, into `capacity` bytes at `data`. `text` gets its
 * content after the byte-order mark. ERR_IO with the system's reason, ERR_FULL for a
 * larger file, ERR_INVALID for another encoding; the sentence does not repeat the path.
 */
int conf_ini_load(
        const char *path, void *data, size_t capacity, struct bytes *text, struct error *err);
