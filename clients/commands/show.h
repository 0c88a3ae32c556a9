/* Checks a node's answers, and prints them as text for people.
 *
 * The caller has checked the whole answer with answer_fits. */
#pragma once

#include <stdio.h>

#include "base/bytes.h"
#include "base/text/columns.h"

struct json_object;

/* False unless the answer is an object with a string in this field, or an array of such
 * objects. */
bool answer_fits(struct bytes json, const char *field);

enum {
    ANSWER_TEXT_BYTES = 512,
};

/* Copies a string, or the first string of an array, from one object of an answer.
 * False, and "", if there is none. */
bool answer_text(
        struct bytes json, size_t index, const char *field, char text[static ANSWER_TEXT_BYTES]);

/* Prints an answer in one of the ways below. */
typedef void show_view(struct json_object *answer, const struct columns_style *style, FILE *out);
void show_answer(show_view *view, struct bytes json, const struct columns_style *style, FILE *out);

show_view show_members;
show_view show_info;
show_view show_health;
show_view show_keys;
show_view show_value; /* alone, for kv get */
show_view show_forgotten; /* what `forget node` has done */
show_view show_keyring; /* the keys of the cluster */
show_view show_barrier; /* the outcome of one checkpoint in a line */
show_view show_checkpoints; /* the steps of the latest ones */

/* One sentence from the list of members, for a command that waits until `wanted` of
 * them are live and active: how many are, and the state of the others. False if they are
 * enough. */
bool show_missing(struct bytes json, uint64_t wanted, FILE *out);
