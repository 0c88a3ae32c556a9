/* Text output: validates a node's JSON answers and renders them for people.
 *
 * The caller has checked the whole answer with answer_has_field. */
#pragma once

#include <stdio.h>

#include "base/bytes.h"
#include "base/text/columns.h"
#include "base/text/format.h"

struct json_object;

/* Returns true if the answer is an object with a string in `field`, or an array of such objects. */
bool answer_has_field(struct bytes json, const char *field);

/* Formats the value of a field, or returns "-" if it is absent, null or empty. The name selects the
 * format of a number: `_ms` and `_us` are times, `rate` and `_per_minute` are rates, and `bytes` is
 * a size. */
struct bytes show_field(
        struct json_object *object, const char *name, char text[static FORMAT_TEXT_BYTES]);

/* Prints a template. `{name}` is the value of a field, or the items of an array with commas.
 * `{name|node|nodes}` is the first word if the number is 1 or the array has one item, and otherwise
 * the second. A part in brackets is printed only if its first field has a value. */
void show_template(FILE *out, struct json_object *object, const char *template);

struct table_column {
    struct column column;
    const char *field;
    /* Adds the cell. If this is NULL, the cell shows the value of the field. */
    void (*cell)(struct columns *c, struct json_object *row, const char *field);
};

/* Prints a table with a row for each item of the array `rows`. */
void show_table(FILE *out, struct json_object *rows, const struct table_column *shown, size_t count,
        const struct columns_style *style);

/* Prints an empty line and such a table, unless there are no rows. */
void show_rows(FILE *out, struct json_object *rows, const struct table_column *shown, size_t count,
        const struct columns_style *style);

/* A view prints one kind of answer. */
typedef void show_view(struct json_object *answer, const struct columns_style *style, FILE *out);
void show_answer(show_view *view, struct bytes json, const struct columns_style *style, FILE *out);

show_view show_members;
show_view show_info;
show_view show_health;
show_view show_keys;
show_view show_value; /* only the value, for `kv get` */
show_view show_forgotten; /* what `forget node` has done */
show_view show_owner; /* the partition and the node of a key */
show_view show_keyring; /* the cluster keys */
show_view show_barrier; /* the outcome of one checkpoint in a line */
show_view show_checkpoints; /* the steps of the latest checkpoints */

/* Returns the number of members that are live and ready for work. */
uint64_t show_count_active(struct json_object *members);

/* For a command that waits until `wanted` members are live and active, prints a sentence with
 * their current number and the state of the other members. Returns false if there are enough. */
bool show_missing(struct json_object *members, uint64_t wanted, FILE *out);

/* Does the same for a command that waits until `wanted` voters are present. */
bool show_missing_voters(struct json_object *info, uint64_t wanted, FILE *out);
