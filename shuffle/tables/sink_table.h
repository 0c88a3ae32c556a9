/* The sinks that one node publishes, with a lookup by stage.
 *
 * The sinks are divided into numbered *lists*, each of which is one KV entry. A change therefore
 * touches only one list, whose replacement reports the stages that differ. List 0 has the
 * exactly-once sinks. While a sink moves to another list, its stage may be in both. */
#pragma once

#include "base/bytes.h"

/* This bit is set in the number of a sink that belongs to the handle of a peer. */
#define SHUFFLE_SINK_HANDLE (UINT64_C(1) << 48)

/* These bits describe the sink of a job (shuffle/sources_sinks/spare.h). */
#define SHUFFLE_SINK_COUNTS_SOURCES (UINT64_C(1) << 49) /* It is exactly-once, and has no list. */
#define SHUFFLE_SINK_NEW (UINT64_C(1) << 50) /* It is exactly-once, and resumes no job. */
#define SHUFFLE_SINK_SPARE (UINT64_C(1) << 51) /* It has joined a running job. */

/* Returns the number without the bits above, which rises with each sink of a node. */
static inline uint64_t shuffle_sink_serial(uint64_t sink_number)
{
    return sink_number & (SHUFFLE_SINK_HANDLE - 1);
}

static inline bool shuffle_is_handle_number(uint64_t sink_number)
{
    return (sink_number & SHUFFLE_SINK_HANDLE) != 0;
}

enum {
    SHUFFLE_SINK_LISTS_MAX = 256, /* The highest number of a list. */
    SHUFFLE_SHORT_LIST_SINKS = 16,
    /* Below this protocol level, a node reads only the first few lists. Only those may be long. */
    SHUFFLE_SHORT_LISTS_LEVEL = 15,
    SHUFFLE_LONG_LISTS = 4,
    SHUFFLE_LONG_LIST_SINKS = 256,
};

struct shuffle_member_sink {
    struct bytes stage;
    uint64_t number;
    bool commits; /* it is an exactly-once sink */
};

/* Identifies the value of a list's KV entry. Both fields are 0 if there is no entry. */
struct shuffle_list_version {
    uint64_t generation;
    uint64_t version;
};

/* The new contents of one list. */
struct shuffle_sink_list {
    size_t number;
    struct shuffle_list_version version;
    const struct shuffle_member_sink *sinks;
    size_t count;
};

/* A zeroed struct is an empty table. */
struct shuffle_sink_table {
    /* The exactly-once sinks come first, and each kind is sorted by stage. The table owns the
     * bytes of the names. */
    struct shuffle_member_sink *sinks;
    uint16_t *list_of; /* For each sink, the number of its list. */
    size_t count;
    struct shuffle_list_state {
        struct shuffle_list_version version;
        size_t count;
    } * lists;
    size_t lists_count; /* All further lists are empty. */
};

void shuffle_sink_table_close(struct shuffle_sink_table *table);

/* Orders two `struct shuffle_member_sink`: exactly-once sinks come first, and then by stage. */
int shuffle_sink_table_compare(const void *a, const void *b);

/* Returns the index of the stage's newest at-most-once sink, or `count`. */
size_t shuffle_sink_table_find(const struct shuffle_sink_table *table, struct bytes stage);

/* Returns the number of the stage's newest at-most-once sink, or 0. */
uint64_t shuffle_sink_table_number(const struct shuffle_sink_table *table, struct bytes stage);

/* Returns the state of any list, which is all zeros if the table has never had that list. */
struct shuffle_list_state shuffle_sink_table_list(
        const struct shuffle_sink_table *table, size_t list);

/* Adds a copy of the sink to a list, or replaces the sink of that stage in the list. Returns false
 * if the list already had that very sink. */
bool shuffle_sink_table_put(
        struct shuffle_sink_table *table, size_t list, const struct shuffle_member_sink *sink);

/* Moves a sink to a list that has no sink of its stage. Its index stays the same. */
void shuffle_sink_table_move(struct shuffle_sink_table *table, size_t index, size_t list);

void shuffle_sink_table_remove(struct shuffle_sink_table *table, size_t index);

/* Replaces a list, whose new sinks must not point into the table. Calls `on_change` for each stage
 * whose sink appears, changes or disappears. */
void shuffle_sink_table_replace(struct shuffle_sink_table *table,
        const struct shuffle_sink_list *list, void (*on_change)(void *context, struct bytes stage),
        void *context);
