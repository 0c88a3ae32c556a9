#include "table.h"

#include <stdlib.h>
#include <string.h>

#include "query.h"
#include "util.h"

#define NONE SIZE_MAX

static struct row *row_at(const struct table *table, size_t position)
{
    return (struct row *)(table->rows + position * query_info.row_size);
}

static size_t position_of(const struct table *table, const struct row *row)
{
    return (size_t)((const char *)row - table->rows) / query_info.row_size;
}

void table_add(struct table *table, const struct row *row)
{
    if (table->count == table->capacity) {
        table->capacity = 2 * (table->count + 1);
        table->rows = resize(table->rows, table->capacity, query_info.row_size);
    }
    memcpy(row_at(table, table->count++), row, query_info.row_size);
}

static struct row *scan_from(const struct table *table, const char *bytes)
{
    for (; bytes < (char *)row_at(table, table->count); bytes += query_info.row_size) {
        if (query_time((const struct row *)bytes) >= table->horizon) {
            return (struct row *)bytes;
        }
    }
    return NULL;
}

struct row *table_first(const struct table *table)
{
    return table->count > 0 ? scan_from(table, table->rows) : NULL;
}

struct row *table_next(const struct table *table, const struct row *row)
{
    return scan_from(table, (const char *)row + query_info.row_size);
}

static size_t *bucket_of(const struct table *table, uint64_t key)
{
    return &table->buckets[hash_number(key) & (table->bucket_count - 1)];
}

static void update_index(struct table *table)
{
    if (table->count >= table->bucket_count) {
        table->bucket_count = 64;
        while (table->bucket_count < 2 * table->count) {
            table->bucket_count *= 2;
        }
        table->buckets = resize(table->buckets, table->bucket_count, sizeof(size_t));
        table->links = resize(table->links, table->bucket_count, sizeof(size_t));
        table->indexed_count = 0;
        for (size_t i = 0; i < table->bucket_count; i++) {
            table->buckets[i] = NONE;
        }
    }
    for (size_t i = table->indexed_count; i < table->count; i++) {
        size_t *bucket = bucket_of(table, query_key(row_at(table, i)));

        table->links[i] = *bucket;
        *bucket = i;
    }
    table->indexed_count = table->count;
}

static struct row *search_from(const struct table *table, size_t position, uint64_t key)
{
    for (; position != NONE; position = table->links[position]) {
        struct row *row = row_at(table, position);

        if (query_key(row) == key && query_time(row) >= table->horizon) {
            return row;
        }
    }
    return NULL;
}

struct row *table_find(struct table *table, uint64_t key)
{
    update_index(table);
    return search_from(table, *bucket_of(table, key), key);
}

struct row *table_find_next(const struct table *table, const struct row *row)
{
    return search_from(table, table->links[position_of(table, row)], query_key(row));
}

void table_expire(struct table *table, uint64_t lifetime_ms, uint64_t watermark)
{
    if (watermark >= lifetime_ms) {
        table->horizon = watermark - lifetime_ms + 1;
    }
    /* Waiting until the table has doubled keeps the cost for each row constant. */
    if (table->count > 2 * table->compacted_count) {
        table_compact(table);
    }
}

void table_compact(struct table *table)
{
    size_t kept = 0;

    for (const struct row *row = table_first(table); row; row = table_next(table, row)) {
        memmove(row_at(table, kept++), row, query_info.row_size);
    }
    if (kept < table->count) {
        table->bucket_count = 0; /* Rows have moved, so the next lookup must rebuild the index. */
    }
    table->count = kept;
    table->compacted_count = kept;
}

void table_clear(struct table *table)
{
    free(table->rows);
    free(table->buckets);
    free(table->links);
    *table = (struct table){0};
}
