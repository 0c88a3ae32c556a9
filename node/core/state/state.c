#include "node/core/state/state.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    US_PER_MS = 1000,
    LOG_EVERY_MS = 60000,
    NUMBER_BYTES = sizeof("18446744073709551615"),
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
    node_note_placement_changed(n);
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

void node_enter_fast_path(struct node *n, uint64_t until_ms)
{
    n->fast_path_until_ms = until_ms;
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

void node_note_placement_changed(struct node *n)
{
    n->placement_changed = true;
}

bool node_take_placement_changed(struct node *n)
{
    bool has_changed = n->placement_changed;

    n->placement_changed = false;
    return has_changed;
}

void node_count_invalid_control(struct node *n)
{
    n->invalid_control_count++;
}

/* --- output --- */

void node_queue_action(struct node *n, const struct node_action *action)
{
    *(struct node_action *)actions_push(&n->own) = *action;
}

/* Traces have a limit of their own, so that they displace no other message. */
static bool has_room(const struct node *n, enum log_level urgency)
{
    if (urgency == LOG_DEBUG) {
        return n->queued_traces < NODE_QUEUED_ACTIONS_MAX;
    }
    return n->own.count - n->queued_traces < NODE_QUEUED_ACTIONS_MAX;
}

void node_log(struct node *n, enum log_level urgency, const char *format, ...)
{
    struct error line;
    va_list args;

    if (!has_room(n, urgency)) {
        return;
    }
    if (urgency == LOG_DEBUG) {
        n->queued_traces++;
    }
    va_start(args, format);
    (void)vsnprintf(line.text, sizeof(line.text), format, args);
    va_end(args);
    node_queue_action(n, &(struct node_action){.type = NODE_LOG,
                                 .urgency = urgency,
                                 .text = actions_copy(&n->own, line.text, strlen(line.text) + 1)});
}

bool node_may_log_again(const struct node *n, uint64_t *logged_ms)
{
    if (*logged_ms != 0 && n->now_ms < *logged_ms + LOG_EVERY_MS) {
        return false;
    }
    *logged_ms = n->now_ms;
    return true;
}

void node_publish(struct node *n, const char *key, const char *value)
{
    struct error err;

    if (gossip_kv_publish(&n->gossip, bytes_text(key), bytes_text(value), &err) != 0) {
        node_log(n, LOG_ERROR, "cannot publish %s: %s", key, err.text);
    }
}

void node_publish_number(struct node *n, const char *key, uint64_t number)
{
    char value[NUMBER_BYTES];

    (void)snprintf(value, sizeof(value), "%" PRIu64, number);
    node_publish(n, key, value);
}

void node_publish_order(struct node *n, const char *key, uint64_t number)
{
    char value[NUMBER_BYTES];
    struct error err;

    (void)snprintf(value, sizeof(value), "%" PRIu64, number);
    if (gossip_kv_set_with_ttl(&n->gossip, n->now_ms, bytes_text(key), bytes_text(value), &err) !=
            0) {
        node_log(n, LOG_ERROR, "cannot publish %s: %s", key, err.text);
    }
}

void node_unpublish(struct node *n, const char *key)
{
    (void)gossip_kv_delete(&n->gossip, n->now_ms, bytes_text(key), NULL);
}

bool node_next_own_action(struct node *n, struct node_action *action)
{
    const struct node_action *own = actions_pop(&n->own);

    if (own == NULL) {
        return false;
    }
    if (own->type == NODE_LOG && own->urgency == LOG_DEBUG) {
        n->queued_traces--;
    }
    *action = *own;
    return true;
}
