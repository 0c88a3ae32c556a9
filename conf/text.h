/* Parsing and formatting of setting values: words, lists, durations and sizes.
 *
 * Case and space around a unit do not matter. A duration is one number with a unit, or
 * several with the largest unit first: `500ms`, `0.5 s`, `1h30m`, `90 sec`, `7 days`. A
 * size is a number of bytes, KiB, MiB, GiB or TiB, also written `16K` or `16Ki`. `KB`
 * and `MB` are rejected, because some programs read them as powers of 1024 and others
 * as powers of 1000. There is no sign. A fraction is rounded to whole milliseconds or
 * bytes, and rejected if that gives 0. Formatted text parses to the same number.
 *
 * Whitespace includes the characters that appear in text copied from web pages: besides space, tab
 * and line ends, these are the non-breaking, thin, ideographic and zero-width spaces, and U+FEFF.
 * Matching quotes around a value are removed, including typographic ones, because no setting needs
 * them. A comment starts at a `;` or `#` that follows whitespace, and runs to the end of the
 * line. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"

enum {
    CONF_TEXT_BYTES = 32, /* Room for the longest number with its unit and a NUL. */
};

/* Writes an error message that starts with the rejected text in quotes. Returns ERR_INVALID. */
int conf_text_reject(struct bytes text, struct error *err, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* conf_text_skip strips leading whitespace, and conf_text_trim strips it from both ends. */
struct bytes conf_text_skip(struct bytes text);
struct bytes conf_text_trim(struct bytes text);

/* The lines of an INI file. Set `rest` to the whole text, and leave the other fields zero. */
struct conf_lines {
    struct bytes rest;
    struct bytes line; /* The current line, without surrounding whitespace. */
    unsigned number; /* The number of the current line, starting at 1. */
};

/* Advances to the next line that is neither blank nor a comment, or returns false at the end. A
 * line ends at `\n`, `\r\n` or `\r`. */
bool conf_text_next_line(struct conf_lines *lines);

/* Returns the offset of the first comment, or the size of `text` if there is none. */
size_t conf_text_before_comment(struct bytes text);

/* Strips whitespace from both ends, and any comment from the last line. */
struct bytes conf_text_uncomment(struct bytes text);

/* Strips whitespace and quotes around `text`, and a comment after the closing quote. Returns
 * ERR_INVALID if an opening quote is not matched at the end. */
int conf_text_unquote(struct bytes *text, struct error *err);

/* Consumes the next item of a list. Items are separated by whitespace, commas and comments. Returns
 * false if no item remains. */
bool conf_text_item(struct bytes *text, struct bytes *item);

/* True if `text` is one of these words, which are separated by spaces. */
bool conf_text_is_one_of(struct bytes text, const char *words);

/* These parsers return false if the text is malformed or the number overflows. A duration of 0
 * needs no unit. */
bool conf_text_to_duration(struct bytes text, uint64_t *ms);
bool conf_text_to_size(struct bytes text, uint64_t *size_bytes);
bool conf_text_to_ratio(struct bytes text, double *ratio); /* `8`, `8.25` */

/* Suggests a unit for a duration that lacks one, such as `500ms` for 500. Returns false if the text
 * is not a bare number, or if no unit brings it within the limits. */
bool conf_text_add_unit(
        struct bytes text, uint64_t min_ms, uint64_t max_ms, char written[static CONF_TEXT_BYTES]);

/* Parses a size in KB, MB, GB or TB as both a binary and a decimal quantity, for use in an error
 * message. Returns false for any other text. */
bool conf_text_to_both_sizes(struct bytes text, uint64_t *binary_bytes, uint64_t *decimal_bytes);

/* Each function writes the number in the largest unit that needs no fraction, and
 * returns `text`. */
const char *conf_text_duration(uint64_t ms, char text[static CONF_TEXT_BYTES]);
const char *conf_text_size(uint64_t size_bytes, char text[static CONF_TEXT_BYTES]);
const char *conf_text_ratio(double ratio, char text[static CONF_TEXT_BYTES]);
