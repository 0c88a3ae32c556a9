/* The standby of a partition: a `weft recv` or `weft pipe` that waits for the lock on a directory
 * which another worker is using, or for the cluster to grant the partition. */
#pragma once

#include "cli/common/cli.h"
#include "cli/common/progress_posix.h"
#include "clients/c/exactly_once/files/commit_files.h"

struct standby {
    struct progress progress;
    struct error reason; /* At first this is the wait for the lock. The caller may replace it. */
    uint64_t deadline_ms;
};

/* Returns the value of --partition. Its count is 0 if the flag was not given. */
struct commit_partition standby_partition(const struct cli *cli);

void standby_init(struct standby *s, const struct cli *cli, const char *path, uint64_t deadline_ms);

/* Reports the wait, and sleeps until the next attempt. After the deadline, it prints an error and
 * returns false. */
bool standby_pause(struct standby *s);

/* Removes the report from the terminal. */
void standby_end(struct standby *s);
