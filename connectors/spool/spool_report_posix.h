/* Rate-limited messages about the entries that a spool ignores or waits for.
 *
 * Each entry is reported once for each reason. For each reason, the first few entries get a line
 * of their own, and the rest are counted in a summary line. When a reason has used up its lines,
 * further entries are reported after the next ten-minute period has begun. */
#pragma once

#include "connectors/spool/spool_listing_posix.h"

struct spool_report {
    /* Prints one message. `is_problem` is false for a mere notice. If this function is NULL,
     * nothing is printed. */
    void (*print)(void *context, bool is_problem, const char *text);
    void *context;
    uint64_t period_ms; /* when the current period began */
    uint8_t lines[SPOOL_STATES]; /* The number of lines printed for each state in this period. */
};

void spool_report_line(const struct spool_report *r, bool is_problem, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Reports the entries of the directory `path` that have not been reported yet. */
void spool_report_listing(struct spool_report *r, struct spool_listing *l, const char *path);

/* Describes the entry and its obstacle in one sentence. */
void spool_report_describe(const struct spool_entry *entry, const char *path, struct error *text);
