#include "clients/records/spool/spool_schedule_posix.h"

enum {
    IDLE_PAUSE_MS = 2000, /* The longest pause when idle. Each entry adds 1 ms. */
    /* The longest pause while a file is waiting. Every WAITING_ENTRIES_PER_MS entries add 1 ms. */
    WAITING_PAUSE_MS = 200,
    WAITING_ENTRIES_PER_MS = 10,
    /* Bounds the cost of a large directory that changes all the time. */
    CHANGED_ENTRIES_PER_MS = 50,
};

bool spool_schedule_is_due(struct spool_schedule *s, struct file_status status, uint64_t now_ms)
{
    if (now_ms < s->earliest_ms) {
        return false;
    }
    if (!directory_is_unmodified(status, s->status)) {
        *s = (struct spool_schedule){.status = status};
    }
    return now_ms >= s->latest_ms;
}

static bool has_waiting_file(const struct spool_listing *l)
{
    for (size_t i = 0; i < l->count; i++) {
        const struct spool_entry *entry = &l->entries[i];

        if (spool_listing_is_blocked(entry) || entry->state == SPOOL_SETTLING ||
                entry->state == SPOOL_JUST_CREATED) {
            return true;
        }
    }
    return false;
}

void spool_schedule_pause(struct spool_schedule *s, const struct spool_listing *l, uint64_t now_ms)
{
    uint64_t limit_ms = has_waiting_file(l) ? WAITING_PAUSE_MS + l->count / WAITING_ENTRIES_PER_MS
                                            : IDLE_PAUSE_MS + l->count;
    uint64_t doubled_ms = 2 * s->pause_ms + SPOOL_POLL_MS;

    s->pause_ms = doubled_ms < limit_ms ? doubled_ms : limit_ms;
    s->earliest_ms = now_ms + l->count / CHANGED_ENTRIES_PER_MS;
    s->latest_ms = now_ms + s->pause_ms;
}
