/* The listed jobs (job.h) that have ended with a sink on this node.
 *
 * A sink may find that all its listed sources have already finished. Either it was a little late
 * for its job, or its user has reused the names of an earlier job, and expects new records.
 *
 * Rule: the sink is *late*, and shares the job's result, if its own node has not served that list,
 * and another node has served it within SHUFFLE_SERVED_RECENT_MS. Each node therefore gossips the
 * lists that it has served within that time. No clocks are compared.
 *
 * The table holds SHUFFLE_SERVED_MAX lists. When it is full, a new list replaces the oldest. */
#pragma once

#include "base/bytes.h"

enum {
    SHUFFLE_SERVED_MAX = 128,
    SHUFFLE_SERVED_RECENT_MS = 60000,
    SHUFFLE_SERVED_TEXT_BYTES = SHUFFLE_SERVED_MAX * sizeof("18446744073709551615") + 1,
};

/* A zeroed struct is empty. */
struct shuffle_served_lists {
    struct shuffle_served_list {
        uint64_t id;
        uint64_t ended_ms;
    } items[SHUFFLE_SERVED_MAX]; /* The oldest comes first. */
    size_t count;
    uint64_t format_ms; /* When the text of the recent lists changes next. */
};

/* Identifies a list of a stage. Nodes compare these ids, so the algorithm must not change. */
uint64_t shuffle_served_lists_id(const char *stage, uint64_t list_hash);

void shuffle_served_lists_add(struct shuffle_served_lists *lists, uint64_t now_ms, uint64_t id);
bool shuffle_served_lists_contain(const struct shuffle_served_lists *lists, uint64_t id);

/* Writes the ids of the recent lists in decimal, each followed by a comma. Returns false, and
 * writes nothing, if the text cannot have changed since the previous call. */
bool shuffle_served_lists_format(struct shuffle_served_lists *lists, uint64_t now_ms,
        char text[static SHUFFLE_SERVED_TEXT_BYTES]);

/* Searches such a text, which may come from another node. */
bool shuffle_served_lists_text_contains(struct bytes text, uint64_t id);
