/* The node's log: one line per message on standard error.
 *
 * Text on a terminal, otherwise JSON, unless `[log] format` is set. Logging never
 * blocks: a line that standard error does not accept at once is dropped, and the
 * next line reports the number of dropped ones.
 *
 * A warning or error that repeats, perhaps for another epoch, is counted instead: its next line, with the count,
 * follows after LOG_REPEAT_MS, or before the next line that is neither. So what a log
 * says last is still true. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/error.h"
#include "conf/conf.h"

enum {
    LOG_REPEAT_MS = 60000,
    LOG_REPEATS_MAX = 8, /* messages whose repetitions are counted */
};

struct log_repeat {
    enum log_level level;
    struct error text;
    uint64_t written_ms;
    uint64_t count; /* of repetitions since then */
};

struct log {
    enum log_level level; /* less urgent messages are not written */
    bool json;
    int fd;
    uint64_t dropped; /* since the latest written line */
    uint64_t now_ms; /* of log_tick */
    struct log_repeat repeats[LOG_REPEATS_MAX]; /* the oldest first */
    size_t repeats_count;
};

void log_init(struct log *log, enum log_level level, bool json);

void log_line(struct log *log, enum log_level level, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Sets the time, and writes the counts that are due. */
void log_tick(struct log *log, uint64_t now_ms);

/* Writes all counts. */
void log_end(struct log *log);
