/* Non-blocking logger: one line per message on standard error.
 *
 * The output is text on a terminal and JSON otherwise, unless `[log] format` is set. Logging never
 * blocks: a line that standard error does not accept at once is dropped, and the next line reports
 * the number of dropped lines. Debug messages are dropped long before a pipe or socket is full, so
 * that they leave room for warnings.
 *
 * A warning or error that repeats, even with another epoch number, is counted instead of
 * written. The count is written after LOG_REPEAT_MS, or before the next message of the level
 * info, so that the last line of the log is never out of date. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/error.h"
#include "conf/conf.h"

enum {
    LOG_REPEAT_MS = 60000,
    LOG_REPEATS_MAX = 8, /* Repetitions are counted for this many different messages. */
    LOG_TEXT_BYTES = 1404,
};

struct log_repeat {
    enum log_level level;
    struct error text;
    uint64_t written_ms;
    uint64_t count; /* The number of repetitions since `written_ms`. */
};

struct log {
    enum log_level level; /* Messages below this level are not written. */
    bool json;
    int fd;
    /* If set, this function receives the messages instead of `fd`, each with the number of messages
     * that were dropped directly before it. It returns false to drop one. */
    bool (*divert)(void *owner, const struct log_repeat *message, uint64_t dropped);
    void *owner;
    uint64_t dropped; /* The number of lines dropped since the last successful write. */
    uint64_t now_ms; /* The time that was passed to the latest log_tick. */
    struct log_repeat repeats[LOG_REPEATS_MAX]; /* Oldest first. */
    size_t repeats_count;
};

void log_init(struct log *log, enum log_level level, bool json);

void log_line(struct log *log, enum log_level level, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Writes a message that was diverted, without reading the environment. `dropped` is the number of
 * messages before it that were not accepted. */
void log_write_diverted(struct log *log, const struct log_repeat *message, uint64_t dropped);

/* Writes the message's text and counts, without a time or a level. Returns `text`. */
const char *log_text(
        const struct log_repeat *message, uint64_t dropped, char text[static LOG_TEXT_BYTES]);

/* Sets the current time, and writes the repeat counts that are due. */
void log_tick(struct log *log, uint64_t now_ms);

/* Writes all pending repeat counts. */
void log_flush_repeats(struct log *log);
