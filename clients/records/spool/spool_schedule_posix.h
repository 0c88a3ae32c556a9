/* Polling with backoff: decides when a spool lists its directory again.
 *
 * The spool calls stat on its path every SPOOL_POLL_MS, and lists the directory when its
 * modification time has changed. That time can be coarse, cached or never updated, and closing a
 * file does not change it. So the directory is also listed after pauses that double up to a
 * limit. The limit grows with the number of entries, which keeps an idle command cheap. */
#pragma once

#include "clients/records/spool/spool_listing_posix.h"

enum {
    SPOOL_POLL_MS = 100,
};

/* A zeroed schedule is due at once. Times are monotonic. */
struct spool_schedule {
    struct file_status status; /* the directory's status at the latest listing */
    uint64_t earliest_ms; /* no listing is due before this time */
    /* A listing is due at this time, even without a change. */
    uint64_t latest_ms;
    uint64_t pause_ms;
};

/* True if the directory, which now has this status, should be listed. */
bool spool_schedule_is_due(struct spool_schedule *s, struct file_status status, uint64_t now_ms);

/* Plans the next listing after `l` has turned out to contain nothing to send. */
void spool_schedule_pause(struct spool_schedule *s, const struct spool_listing *l, uint64_t now_ms);
