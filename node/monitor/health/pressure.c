#include "node/monitor/health/pressure.h"

#include "node/core/cluster/member_view.h"
#include "node/core/state/output.h"

enum {
    PERIOD_MS = 3000,
    /* A node becomes starved above the first share of its time, and recovers below the second. */
    STARVED_PERCENT = 50,
    RECOVERED_PERCENT = 25,
};

bool node_is_starved(const struct node *n, uint64_t id)
{
    return node_value_of(n, id, NODE_PRESSURE_KEY).size > 0 && node_is_running(n, id);
}

void node_check_pressure(struct node *n)
{
    struct node_pressure *period = &n->health.pressure;
    bool was_starved = node_value_of(n, n->options.id, NODE_PRESSURE_KEY).size > 0;
    uint64_t percent;

    if (n->now_ms < period->begun_ms + PERIOD_MS) {
        return;
    }
    percent = (n->loop.pressure_us - period->pressure_us) / 10 / (n->now_ms - period->begun_ms);
    *period = (struct node_pressure){.begun_ms = n->now_ms, .pressure_us = n->loop.pressure_us};
    if (!was_starved && percent > STARVED_PERCENT) {
        node_publish(n, NODE_PRESSURE_KEY, "high");
    } else if (was_starved && percent < RECOVERED_PERCENT) {
        node_unpublish(n, NODE_PRESSURE_KEY);
    }
}
