/* Reports what a follower survives, but its operator must know: lines that are skipped or come too
 * late, and a log that yields no lines although it should. */
#pragma once

#include "connectors/follow/follow.h"

void follow_watch_report(const struct follow *f, enum follow_level level, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Makes all checks if they are due, which is once a second. */
void follow_watch_check(struct follow *f, uint64_t now_ms);

/* Reports the skipped lines that have not been reported yet. */
void follow_watch_skipped(struct follow *f);

/* Reports lines that were appended to the previous file after the follower had left it. */
void follow_watch_previous(struct follow *f);
