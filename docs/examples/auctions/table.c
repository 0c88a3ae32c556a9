#include "table.h"

#include <err.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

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
    if (query_time(row) < table->horizon) {
        errx(1,
                "the query adds a row with the time %" PRIu64
                " to a table whose rows before %" PRIu64
                " have expired; give table_expire a longer lifetime",
                query_time(row), table->horizon);
    }
    if (table->count == table->capacity) {
        table->capacity = 2 * (table->count + 1);
        table->rows = resize(table->rows, table->capacity, query_info.row_size);
        table->is_removed = resize(table->is_removed, table->capacity, sizeof(bool));
    }
    table->is_removed[table->count] = false;
    memcpy(row_at(table, table->count++), row, query_info.row_size);
}

void table_add_all(struct table *table, const void *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        table_add(table, (const struct row *)((const char *)rows + i * query_info.row_size));
    }
}

static bool is_live(const struct table *table, size_t position)
{
    return !table->is_removed[position] && query_time(row_at(table, position)) >= table->horizon;
}

static struct row *scan_from(const struct table *table, size_t position)
{
    for (; position < table->count; position++) {
        if (is_live(table, position)) {
            return row_at(table, position);
        }
    }
    return NULL;
}

struct row *table_first(const struct table *table)
{
    return scan_from(table, 0);
}

struct row *table_next(const struct table *table, const struct row *row)
{
    return scan_from(table, position_of(table, row) + 1);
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
        if (!table->is_removed[i]) {
            *bucket = i;
        }
    }
    table->indexed_count = table->count;
}

static struct row *search_from(const struct table *table, size_t position, uint64_t key)
{
    for (; position != NONE; position = table->links[position]) {
        struct row *row = row_at(table, position);

        if (query_key(row) == key && is_live(table, position)) {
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

void table_remove(struct table *table, const struct row *row)
{
    size_t position = position_of(table, row);

    table->is_removed[position] = true;
    if (table->bucket_count == 0) {
        return;
    }
    /* A busy key would otherwise make each lookup pass all of its removed rows. */
    for (size_t *link = bucket_of(table, query_key(row)); *link != NONE;
            link = &table->links[*link]) {
        if (*link == position) {
            *link = table->links[position];
            return;
        }
    }
}

void table_expire(struct table *table, uint64_t lifetime_ms, uint64_t watermark)
{
    if (watermark >= lifetime_ms) {
        table->horizon = MAX(table->horizon, watermark - lifetime_ms + 1);
    }
    /* Waiting until the table has doubled keeps the cost for each row constant. */
    if (table->count > 2 * table->compacted_count) {
        table_compact(table);
    }
}

void table_compact(struct table *table)
{
    size_t kept = 0;

    for (size_t i = 0; i < table->count; i++) {
        if (is_live(table, i)) {
            table->is_removed[kept] = false;
            memmove(row_at(table, kept++), row_at(table, i), query_info.row_size);
        }
    }
    if (kept < table->count) {
        table->bucket_count = 0; /* Rows have moved, so the next lookup must rebuild the index. */
    }
    table->count = kept;
    table->compacted_count = kept;
}

void table_truncate(struct table *table)
{
    table->count = 0;
    table->compacted_count = 0;
    table->bucket_count = 0;
}

void table_clear(struct table *table)
{
    free(table->rows);
    free(table->is_removed);
    free(table->buckets);
    free(table->links);
    *table = (struct table){0};
}
