/* The interface of the query. To run a query of your own, replace query.c and nothing else.
 *
 *     line -> query_parse -> shuffle -> query_add -> query_advance
 *                         -> shuffle -> query_add -> query_write_results
 *
 * A query keeps all of its state as rows in `tables`. The job saves these rows, restores them, and
 * moves them between copies by their keys. Anything that a query keeps elsewhere will be wrong
 * after a rollback.
 *
 * Each input file must be ordered by time, but a shuffle delivers rows in no particular order. The
 * watermark is the time before which all input rows have arrived. After the last row of the input,
 * it is TIME_END, which is far beyond any row's time.
 *
 * A changed query needs a new store, because the job refuses the store of another executable. */
#pragma once

#include <stdint.h>
#include <stdio.h>

#include "group.h"
#include "table.h"

#define QUERY_TABLES 8
#define TIME_MAX (UINT64_C(1) << 61) /* The latest time that a row may have. */
#define TIME_END (UINT64_C(1) << 62) /* The watermark after the last row. */

/* query.c defines this struct, which serves for input, messages and state. It is sent and stored as
 * bytes, so it must not contain pointers. Keep text in arrays of char. */
struct row;

struct query_info {
    uint64_t version;
    size_t row_size;
    const char *line_format; /* Follows "expected" in the message about an invalid line. */
};

extern const struct query_info query_info;

enum line_kind {
    LINE_ROW,
    LINE_IGNORED, /* For example, a header. Such a line does not advance the watermark. */
    LINE_INVALID
};

/* Fills in a zeroed row from a line, which is not blank and has no line break. */
enum line_kind query_parse(const char *line, struct row *row);

/* Returns the row's event time in milliseconds, which must not change while it is in a table. */
uint64_t query_time(const struct row *row);

/* Returns the row's key, which must not change either. Rows with equal keys meet in the same copy.
 * For text or several fields, return hash_bytes of them, and compare the fields after a lookup. */
uint64_t query_key(const struct row *row);

/* Sends a row to the copy that owns its key. */
static inline void group_send(struct group *group, const struct row *row)
{
    group_send_to(group, group_owner(group, query_key(row)), row, query_info.row_size);
}

/* Adds a row from either shuffle to the state. Whatever it stores must have that row's key, but
 * may have another time. To tell the shuffles apart, give the rows a field for their kind. */
void query_add(struct table tables[QUERY_TABLES], const struct row *row);

/* Runs between the two shuffles of each round, and passes rows to the second with group_send. They
 * all arrive before query_write_results sees this watermark. In a query that needs only one
 * shuffle, this function does nothing. */
void query_advance(struct table tables[QUERY_TABLES], uint64_t watermark, struct group *group);

/* Runs before each snapshot. Prints the results that are final, and expires their rows. */
void query_write_results(struct table tables[QUERY_TABLES], uint64_t watermark, FILE *results);
