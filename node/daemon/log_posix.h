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
    uint64_t dropped; /* The number of lines dropped since the last successful write. */
    uint64_t now_ms; /* The time that was passed to the latest log_tick. */
    struct log_repeat repeats[LOG_REPEATS_MAX]; /* Oldest first. */
    size_t repeats_count;
};

void log_init(struct log *log, enum log_level level, bool json);

void log_line(struct log *log, enum log_level level, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Sets the current time, and writes the repeat counts that are due. */
void log_tick(struct log *log, uint64_t now_ms);

/* Writes all pending repeat counts. */
void log_flush_repeats(struct log *log);
