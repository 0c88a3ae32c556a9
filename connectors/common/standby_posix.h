/* The standby of a partition: a `weft recv` or `weft pipe` that waits for the lock on a directory
 * which another worker is using, or for the cluster to grant the partition. */
#pragma once

#include "connectors/common/progress_posix.h"

struct standby {
    struct progress progress;
    struct error reason; /* At first this is the wait for the lock. The caller may replace it. */
    uint64_t deadline_ms;
};

void standby_init(struct standby *s, bool shows_progress, const char *path, uint64_t deadline_ms);

/* Reports the wait, and sleeps until the next attempt. After the deadline, it prints an error and
 * returns false. */
bool standby_pause(struct standby *s);

/* Removes the report from the terminal. */
void standby_end(struct standby *s);
