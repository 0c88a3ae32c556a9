/* Writes JSON without allocation. */
#pragma once

#include "base/error.h"
#include "base/writer.h"

/* Punctuation, names and words, as they are. */
void json_write(struct writer *w, const char *text);

void json_write_number(struct writer *w, uint64_t number);
void json_write_digits(struct writer *w, uint64_t number); /* "5" */

/* A string with its quotes. Bytes that are not UTF-8 become U+FFFD, and exactly the
 * characters that serde_json escapes are escaped. */
void json_write_text(struct writer *w, struct bytes text);

/* Adds the NUL that ends a document. ERR_FULL if the text did not fit. */
int json_write_end(struct writer *w);

/* As json_write_text, for a buffer of at least three bytes: adds a NUL, cuts what does not fit, and
 * returns `out`. */
const char *json_quote(struct bytes text, char *out, size_t capacity);
