/* Errors: a negative code for the caller, and a message for the operator.
 *
 * Functions that can fail return 0 or one of the codes below. The message names the subject, quotes
 * the value, states the limit and says what to change. It starts in lower case and has no full
 * stop. `struct error *err` is the last parameter and may be NULL. */
#pragma once

#include <stdarg.h>

enum {
    ERR_INVALID = -1, /* The input is invalid, so a retry will not help. */
    ERR_FULL = -2, /* A documented limit was reached. */
    ERR_IO = -3, /* A system call failed. A retry may help. */
    ERR_DENIED = -4, /* The caller lacks permission. */
    ERR_NOT_FOUND = -5, /* The node, name or key does not exist. */
};

struct error {
    char text[512]; /* NUL-terminated. A longer message is truncated. */
    int system_error; /* The errno that caused the error, or 0. Set by error_set_system. */
};

/* Writes the message into `err` unless it is NULL, and returns `code`, so that
 * failing takes one statement. */
int error_set(struct error *err, int code, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Like error_set, for a failed system call. Appends a colon and the description of the errno
 * `system_error`, and keeps that number, so that callers need not examine the message. */
int error_set_system(struct error *err, int code, int system_error, const char *format, ...)
        __attribute__((format(printf, 4, 5)));

/* Appends to the message in `err`, unless `err` is NULL. */
void error_append(struct error *err, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Puts a prefix in front of the message in `err`, such as "weft.ini:12: ". Returns
 * `code`. */
int error_prefix(struct error *err, int code, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Like error_set for a fixed text, which must fit. It is cheap enough to run for every message. */
int error_set_text(struct error *err, int code, const char *text);
