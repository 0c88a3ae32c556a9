/* Formatting of numbers for people to read, and escaping of strings for a terminal or a shell. */
#pragma once

#include "base/bytes.h"

enum {
    FORMAT_TEXT_BYTES = 48, /* The size of the longest formatted number, including its NUL. */
    FORMAT_ESCAPE_BYTES = 4, /* The size of one escaped byte, such as \x1b. */
};

/* Each function writes a number and returns `text`. */
const char *format_count(uint64_t count, char text[static FORMAT_TEXT_BYTES]); /* 1,204,332 */
const char *format_bytes(uint64_t size_bytes, char text[static FORMAT_TEXT_BYTES]); /* 1.2 MiB */
const char *format_ms(uint64_t ms, char text[static FORMAT_TEXT_BYTES]); /* 250 ms, 4.2 s, 3m 05s */
const char *format_us(uint64_t us, char text[static FORMAT_TEXT_BYTES]); /* 85 us, 1.2 ms */

/* Appends to the string `text`, whose buffer has `capacity` bytes, and truncates if necessary. */
void format_append(char *text, size_t capacity, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* If the text begins with a control character, stores its code point and returns its size, and
 * otherwise returns 0. Control characters are C0, DEL and C1, and the Unicode characters that break
 * a line or reorder the text around them. The text must not be empty. */
size_t format_control_size(struct bytes text, unsigned *code);

/* Each function below writes a NUL-terminated string to `out`, truncates it if necessary, and
 * returns `out`. */

/* Writes control characters as escapes, so that text from another node can neither
 * control a terminal nor add a line to a log. */
const char *format_printable(struct bytes text, char *out, size_t capacity);

/* Copies a message. A message that does not fit ends with "..." after its last whole word, or
 * within a word that is too long to omit. `capacity` must be at least 4 (asserted). */
const char *format_shortened(struct bytes text, char *out, size_t capacity);

/* Writes one word of a shell command, in quotes if it needs them. */
const char *format_shell_word(const char *word, char *out, size_t capacity);
