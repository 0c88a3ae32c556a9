/* Progress indicator: a status line on standard error.
 *
 * On a terminal the line is rewritten in place when it changes, at most every
 * PROGRESS_MS, and removed before any other output. There is no line where it would
 * overwrite what the user types: if standard input is the terminal, if the command runs
 * in the background, or if a pager reads single keys. A long wait is reported as a
 * message, unless the line shows its whole reason, and again when that reason changes. The message
 * includes any fault that the local node knows of, because that is often the cause.
 *
 * base/terminal_posix.h describes how other processes share the terminal with the line. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum {
    PROGRESS_MS = 200, /* minimum time between two updates of the line */
    /* A short command draws no counts, which would mix with the output of a background job.
     * This time must not exceed the time that PROGRESS_SAMPLES samples cover. */
    PROGRESS_QUIET_MS = 1000,
    PROGRESS_LONG_MS = 3000, /* a wait is reported after this time */
    PROGRESS_TYPED_MS = 500, /* replaces PROGRESS_LONG_MS if the user is typing the records */
    PROGRESS_LINE_BYTES = 512,
    PROGRESS_SAMPLES = 6, /* enough samples to compute the rate over the last second */
};

struct progress_sample {
    uint64_t at_ms;
    uint64_t records;
};

struct progress {
    bool is_wanted; /* If this is false, nothing is written. */
    bool has_line; /* standard error is a terminal with escape sequences */
    bool is_typed; /* records are typed on the terminal */
    bool is_truncated; /* The latest text was too long for the line. */
    bool is_reported; /* a wait was reported as a message */
    char line[PROGRESS_LINE_BYTES]; /* The text that is on the terminal, or "" if there is none. */
    uint64_t refreshed_ms; /* When the line was last drawn again without a change. */
    struct progress_sample samples[PROGRESS_SAMPLES]; /* newest first */
    size_t samples_count;
    /* When the wait began, or 0 if there is no wait to report. */
    uint64_t waits_ms;
    struct error waiting; /* the current reason for waiting */
    struct error reported; /* the reason that was last printed as a message */
    const char *socket; /* The node that is asked for the cause of a long wait, or NULL. */
    uint64_t asked_ms; /* When the reason and its cause were last checked. */
    struct error cause; /* The clauses that followed `reported` in its message. */
};

/* `is_typed` means that the command reads its input from a terminal. `socket` is borrowed. Unless
 * it is NULL, this begins a wait that has no reason yet, and is reported only if the node at
 * `socket` has a fault. Later waits ask that node too. */
void progress_init(struct progress *p, bool is_wanted, bool is_typed, const char *socket);

/* Returns the faults of a node as clauses that each begin with "; ", or "" if it has none. Waits at
 * most a second for the node. */
struct error progress_ask_cause(const char *socket);

/* Shows a sentence on the line at once. */
void progress_show(struct progress *p, struct bytes sentence);

/* Begins a wait, or updates its reason; progress_clear ends it. Unless the line shows it,
 * progress_tick prints the reason after a delay, and again whenever it has changed. */
void progress_wait(struct progress *p, uint64_t now_ms, struct bytes sentence);
void progress_tick(struct progress *p, uint64_t now_ms);

/* Reports why the standby of a partition is waiting, and sleeps until its next attempt. After the
 * deadline, it prints an error and returns false. */
bool progress_stand_by(struct progress *p, const char *reason, uint64_t deadline_ms);

/* Reports why a running stage is stalled, once for each reason. Does nothing if the status line
 * shows all of its text. */
void progress_stall(struct progress *p, const char *sentence);

/* Reports the end of a wait that was reported as a message. */
void progress_report_resumed(struct progress *p, const char *stage);

/* Returns true, and takes a sample of `records`, if it is time to call progress_count. */
bool progress_is_due(struct progress *p, uint64_t now_ms, uint64_t records);

/* Returns true if the number of records has not changed for a second. */
bool progress_is_stalled(const struct progress *p);

/* Shows records, bytes, the rate of the last second, and `waits` unless it is "". */
void progress_count(struct progress *p, uint64_t bytes, const char *waits);

/* Shortens the poll timeout `left_ms` (-1 = none) to the time until the next update is due. */
int progress_left_ms(const struct progress *p, int left_ms);

void progress_clear(struct progress *p);
