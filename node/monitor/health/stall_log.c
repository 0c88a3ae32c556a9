#include "node/monitor/health/stall_log.h"

#include "base/text/format.h"
#include "node/core/state/output.h"

enum {
    EVERY_MS = 1000,
};

static void log_wait(struct node *n, const struct stage_reason *wait)
{
    bool commits = stage_reasons_find(&n->commit.waiting, wait->stage) != NULL;

    node_log(n, NODE_WARNING, "stage %.*s %s for 10 s: %.*s", (int)wait->stage.size,
            (const char *)wait->stage.data, commits ? "has not committed" : "has been stalled",
            (int)wait->text.size, (const char *)wait->text.data);
}

/* The stall may have ended because the programs exited, so the message does not claim that records
 * are flowing again. */
static void log_end(struct node *n, const struct stage_reason *wait)
{
    char took[FORMAT_TEXT_BYTES];

    node_log(n, NODE_NOTICE, "stage %.*s is no longer waiting (after %s)", (int)wait->stage.size,
            (const char *)wait->stage.data, format_ms(n->now_ms - wait->since_ms, took));
}

void node_check_waits(struct node *n)
{
    const struct stage_reasons *waits = &n->streams.waits;
    struct stage_reasons reported = {.items = NULL};

    if (n->now_ms < n->waits.check_ms) {
        return;
    }
    n->waits.check_ms = n->now_ms + EVERY_MS;
    shuffle_stalled_update(&n->streams, n->now_ms);
    for (size_t i = 0; i < waits->count; i++) {
        const struct stage_reason *wait = &waits->items[i];

        if (n->now_ms < wait->since_ms + SHUFFLE_STALLED_REPORT_MS) {
            continue;
        }
        if (stage_reasons_find(&n->waits.logged, wait->stage) == NULL) {
            log_wait(n, wait);
        }
        stage_reasons_copy(&reported, wait);
        reported.items[reported.count - 1].since_ms = wait->since_ms;
    }
    for (size_t i = 0; i < n->waits.logged.count; i++) {
        const struct stage_reason *before = &n->waits.logged.items[i];

        if (stage_reasons_find(&reported, before->stage) == NULL) {
            log_end(n, before);
        }
    }
    stage_reasons_clear(&n->waits.logged);
    n->waits.logged = reported;
}
