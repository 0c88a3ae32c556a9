/* Rate limiting for the log of requests that were answered with an error.
 *
 * The first refusal is logged at once. Those that follow within REFUSALS_INTERVAL_MS share one
 * line, which shows the latest and counts the others. No I/O and no allocation. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/error.h"

enum {
    REFUSALS_INTERVAL_MS = 1000,
};

/* A zeroed struct is ready for use. */
struct refusals {
    uint64_t count; /* The number of refusals since the previous line. */
    struct error latest;
    uint64_t next_line_ms;
};

void refusals_add(struct refusals *r, unsigned status, const char *reason);

/* Returns the time at which the next line is due, or UINT64_MAX if there is nothing to log. */
uint64_t refusals_deadline_ms(const struct refusals *r);

/* Returns true, and writes `line`, if a line is due. */
bool refusals_next_line(struct refusals *r, uint64_t now_ms, struct error *line);
