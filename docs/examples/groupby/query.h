/* The query, which is the only part that you need to replace. This one stands for
 *
 *     SELECT key, count(*), sum(value) FROM input GROUP BY key
 *
 * A row is a line of text without its line ending. */
#pragma once

#include <stddef.h>
#include <stdio.h>

struct key {
    const char *data;
    size_t size;
};

/* Finds the part of a row that selects its peer. Returns NULL, or else what is wrong with the
 * row. */
const char *query_find_key(const char *row, struct key *key);

/* Adds a valid row to the state. Rows arrive in no particular order. */
void query_add(const char *row);

/* Writes the state to a snapshot. */
void query_save(FILE *file);

/* Replaces the state with the contents of a snapshot, or empties it if `file` is NULL. */
void query_load(FILE *file);

void query_print_result(FILE *file);
