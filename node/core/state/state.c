#include "node/core/state/state.h"

enum {
    US_PER_MS = 1000,
};

const char *node_state_name(enum node_state state)
{
    static const char *const names[] = {"joining", "active", "draining", "left"};

    return names[state];
}

size_t node_queued_bytes(const struct node *n)
{
    return n->budget.used_bytes + n->streams.headroom.lent_bytes -
           shuffle_pool_idle_bytes(&n->pool) - n->local.reserve.max_bytes +
           n->local.reserve.used_bytes;
}

uint64_t node_now_us(const struct node *n)
{
    uint64_t now_us = n->now_ms * US_PER_MS;

    return n->clock_us > now_us ? n->clock_us : now_us;
}

void node_request_stop(struct node *n)
{
    if (n->is_stopping) {
        return;
    }
    n->is_stopping = true;
    n->stop_ms = n->now_ms;
    n->placement_changed = true;
    checkpoint_drain(&n->checkpoint, node_now_us(n));
}

void node_begin_control_event(struct node *n, uint64_t now_ms)
{
    n->now_ms = now_ms;
    node_leave_fast_path(n);
}

void node_begin_record_event(struct node *n, uint64_t now_ms)
{
    n->now_ms = now_ms;
}

void node_leave_fast_path(struct node *n)
{
    n->fast_path_until_ms = 0;
}

void node_note_clock_reading(struct node *n, uint64_t now_us)
{
    n->clock_us = now_us;
    if (now_us / US_PER_MS > n->now_ms) {
        n->now_ms = now_us / US_PER_MS;
    }
}

void node_count_invalid_control(struct node *n)
{
    n->invalid_control_count++;
}
