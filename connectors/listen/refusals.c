#include "connectors/listen/refusals.h"

#include "base/text/format.h"

void refusals_add(struct refusals *r, unsigned status, const char *reason)
{
    r->count++;
    (void)error_set(&r->latest, 0, "status %u: %s", status, reason);
}

uint64_t refusals_deadline_ms(const struct refusals *r)
{
    return r->count == 0 ? UINT64_MAX : r->next_line_ms;
}

bool refusals_next_line(struct refusals *r, uint64_t now_ms, struct error *line)
{
    char count[FORMAT_TEXT_BYTES];

    if (now_ms < refusals_deadline_ms(r)) {
        return false;
    }
    if (r->count == 1) {
        (void)error_set(line, 0, "a request failed with %s", r->latest.text);
    } else {
        (void)error_set(line, 0, "%s requests failed, the latest with %s",
                format_count(r->count, count), r->latest.text);
    }
    r->count = 0;
    r->next_line_ms = now_ms + REFUSALS_INTERVAL_MS;
    return true;
}
