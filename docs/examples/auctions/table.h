/* A hash table of rows, in which keys may repeat and rows expire. A zeroed table is empty.
 * A pointer to a row is valid until its table is added to, expired, compacted or emptied. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct row;

struct table {
    char *rows; /* One array, which a snapshot can write at once. */
    bool *is_removed; /* A removed row keeps its place until the next compaction. */
    size_t count;
    size_t capacity;
    uint64_t horizon; /* Rows with earlier times have expired, and await the next compaction. */
    size_t compacted_count; /* The number of rows after the last compaction. */

    /* Lookups build the index, so a table that is only scanned needs none. */
    size_t *buckets; /* The position of the first row in each bucket. */
    size_t *links; /* For each row, the position of the next one in its bucket. */
    size_t bucket_count; /* A power of two, or 0 if there is no index. */
    size_t indexed_count;
};

/* Stores a copy of a row, which must not lie in this table itself. Exits with a message if rows of
 * that time have already expired. */
void table_add(struct table *table, const struct row *row);

/* Calls table_add for each row of an array. */
void table_add_all(struct table *table, const void *rows, size_t count);

/* Removes a row of the table. The row stays readable, and an iteration can continue from it. To
 * change a row's time, as when a session grows, remove the row and add a changed copy. */
void table_remove(struct table *table, const struct row *row);

/* These iterate over all rows, and return NULL after the last. */
struct row *table_first(const struct table *table);
struct row *table_next(const struct table *table, const struct row *row);

/* These iterate over the rows with one key, and return NULL after the last. */
struct row *table_find(struct table *table, uint64_t key);
struct row *table_find_next(const struct table *table, const struct row *row);

/* Removes the rows for which time + lifetime_ms <= watermark. From then on, the table refuses rows
 * with such times. */
void table_expire(struct table *table, uint64_t lifetime_ms, uint64_t watermark);

/* Reclaims the space of expired and removed rows. A query need not call this. */
void table_compact(struct table *table);

/* Removes all rows, but keeps the table's memory. The table still refuses expired times. */
void table_truncate(struct table *table);

/* Removes all rows, and frees the table's memory. */
void table_clear(struct table *table);
