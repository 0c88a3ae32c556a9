/* Table-driven access to the rows that describe programs, stages, samples and incidents.
 *
 * A row is a struct, and a table has one entry for each of its fields. The JSON forms of a row, its
 * metrics and its totals all follow from that table, in the table's order. The table for sinks is
 * in request_report.c, and the others are in node/monitor.
 *
 * The functions take a table, a set of uses and a row. They act on the fields that have at least
 * one of those uses. */
#pragma once

#include "base/bytes.h"

/* The value of a number that a row leaves out. */
#define ROW_UNKNOWN UINT64_MAX

enum row_type {
    ROW_TEXT, /* A struct bytes, which is empty if it is left out. */
    ROW_NAME, /* A string in a char array, which is empty if it is left out. */
    ROW_WORD, /* An enum. JSON has the word for its value. */
    ROW_FLAG, /* A bool. All remaining types are uint64_t. */
    ROW_DIGITS, /* It is always known. JSON has it as a string of digits. */
    ROW_ID, /* Like ROW_DIGITS, but the value 0 is left out. */
    ROW_COUNT, /* It is always known, and is 0 if it is left out. */
    ROW_CODE, /* Like ROW_COUNT, but the value 0 is left out. */
    ROW_NUMBER, /* It may be ROW_UNKNOWN. */
    ROW_AGE, /* Milliseconds that grow with time. It may be ROW_UNKNOWN. */
};

enum row_use {
    ROW_GOSSIP = 1 << 0, /* The field is published in a KV entry. */
    ROW_INFO = 1 << 1, /* It is in the answer to `info`. */
    ROW_SUMMARY = 1 << 2, /* It is sent to the node that gathers the view. */
    ROW_ANSWER = 1 << 3, /* It is in its row of the answer to `pipeline` or `timeline`. */
    ROW_BACKLOG = 1 << 4, /* Its total is in the stage's `backlog`. It is known if `batches` is. */
    ROW_TOTAL = 1 << 5, /* Its total is a field of the stage. */
    ROW_STATUS = 1 << 6, /* It is in the request `status`. */
    ROW_WORK = 1 << 7, /* Its sum over the running PostgreSQL workers is a field of the stage. */
    ROW_OPTIONAL = 1 << 8, /* Few rows have it, so JSON leaves it out instead of writing null. */
    ROW_ONLY_KNOWN = 1 << 9, /* No field has this use. It makes rows_write treat all as optional. */
    ROW_SAMPLE = 1 << 10, /* It is in the sample that the sampler sends to the other nodes. */
    ROW_CRASH = 1 << 11, /* It is in the answer's row of a crashed program that is no peer. */
};

/* A metric with one series for each stage. A name that ends in _total is a counter, and a name that
 * contains _seconds is converted from milliseconds. */
struct row_metric {
    const char *name; /* Without "weft_", or NULL if there is no metric. */
    const char *help; /* NULL if the previous field has the same metric. */
    const char *direction; /* A label that distinguishes two such fields, or NULL. */
};

struct row_field {
    const char *name; /* NULL at the end of the table. */
    enum row_type type;
    size_t offset;
    size_t size;
    unsigned uses;
    const char *const *words; /* The words for the values of a ROW_WORD, followed by NULL. */
    struct row_metric metric;
    struct row_metric database_metric; /* It replaces `metric` for workers with a database. */
};

/* Begins a table's entry for a member of the struct with this tag. */
#define ROW_FIELD(tag, member, json_name, kind)                                                    \
    .name = (json_name), .type = (kind), .offset = offsetof(struct tag, member),                   \
    .size = sizeof(((struct tag *)NULL)->member)

/* Returns the next field with one of these uses and advances `*table` past it, or returns NULL. */
const struct row_field *row_next(const struct row_field **table, unsigned uses);

/* These functions return a field's member. Like strchr, they drop the row's `const`. */
void *row_member(const void *row, const struct row_field *field);
struct bytes *row_text(const void *row, const struct row_field *field);
uint64_t *row_number(const void *row, const struct row_field *field);

/* Returns false for a value that is left out, and for a flag that is false. */
bool row_has(const void *row, const struct row_field *field);

uint64_t row_known_or_zero(uint64_t number);

/* Sets the fields, which must be numbers, to `value`. */
void row_fill(const struct row_field *table, unsigned uses, void *row, uint64_t value);

/* Adds the known numbers of `row` to `total`. Sums saturate, and the total of ages is the highest
 * age. An unknown total becomes known with its first number. */
void row_merge(const struct row_field *table, unsigned uses, void *total, const void *row);
