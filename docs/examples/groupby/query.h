/* The query, which is the only part that you need to replace. This one stands for
 *
 *     SELECT key, count(*), sum(value) FROM input GROUP BY key
 *
 * A row is a line of text without its line ending. */
#pragma once

#include <stddef.h>
#include <stdio.h>

enum {
    ROW_BYTES = 64 << 10 /* A row is shorter than this. */
};

#define QUERY_SKIP ""

struct key {
    const char *data;
    size_t size;
};

/* Finds the key of a row, which selects its peer and must stay valid until the query's next call.
 * Returns NULL, or QUERY_SKIP to ignore a row such as a header, or else what is wrong with it. */
const char *query_find_key(const char *row, struct key *key);

/* Adds a valid row to the state. Rows arrive in no particular order. */
void query_add(const char *row);

/* Writes the state to a snapshot. */
void query_save(FILE *file);

/* Replaces the state with the contents of a snapshot, or empties it if `file` is NULL. */
void query_load(FILE *file);

void query_print_result(FILE *file);
