/* Writes JSON into a fixed buffer, for the paths on which json-c would allocate for every value. */
#pragma once

#include "base/error.h"
#include "base/writer.h"

/* Writes the text verbatim, without quotes or escapes. Use it for punctuation and fixed names. */
void json_write(struct writer *w, const char *text);

void json_write_number(struct writer *w, uint64_t number);
void json_write_digits(struct writer *w, uint64_t number); /* As a string: "5". */

/* Writes a quoted string. Invalid UTF-8 is replaced with U+FFFD. Exactly the characters that
 * serde_json escapes are escaped. */
void json_write_text(struct writer *w, struct bytes text);

/* Terminates the document with a NUL. Returns ERR_FULL if the document did not fit. */
int json_write_end(struct writer *w);

/* Like json_write_text, but writes a NUL-terminated string to `out`, truncates it if necessary, and
 * returns `out`. `capacity` must be at least 3. It is meant for messages, and so also escapes the
 * other control characters that format_control_size knows. */
const char *json_quote(struct bytes text, char *out, size_t capacity);
