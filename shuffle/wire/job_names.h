/* The list of the sources that a job waits for, each with what is known about its end.
 *
 * The text of a list separates the names by commas, and may end with a comma. A name is followed by
 * "+" if its source has finished, and by "!" if its source has ended incomplete:
 *
 *     east+,north!,west
 *
 * A sink sends this text in ATTACH, and the node returns it in SOURCES whenever it changes. The sink
 * stores the latest text, because the cluster evicts the oldest names. A user writes a list without
 * these signs. Nothing here allocates memory. */
#pragma once

#include "base/error.h"
#include "shuffle/wire/wire.h"

enum shuffle_job_name_state {
    SHUFFLE_NAME_MISSING,
    SHUFFLE_NAME_FINISHED,
    SHUFFLE_NAME_INCOMPLETE,
};

struct shuffle_job_name {
    char text[SHUFFLE_STAGE_MAX + 1];
    uint8_t state; /* enum shuffle_job_name_state */
};

/* The names are distinct, and in ascending order. */
struct shuffle_job_names {
    size_t count;
    struct shuffle_job_name items[SHUFFLE_JOB_NAMES_MAX];
};

/* Returns ERR_INVALID for an empty or overlong list, an invalid name, or a repeated name. A sign
 * after a name is invalid unless `has_states` is set. */
int shuffle_job_names_parse(
        struct shuffle_job_names *names, struct bytes text, bool has_states, struct error *err);

/* Writes the text of the list, which takes at most SHUFFLE_JOB_NAMES_BYTES. */
void shuffle_job_names_format(const struct shuffle_job_names *names, struct writer *w);

/* Returns the index of the name, or `count` if it is not listed. */
size_t shuffle_job_names_find(const struct shuffle_job_names *names, struct bytes name);

size_t shuffle_job_names_count(
        const struct shuffle_job_names *names, enum shuffle_job_name_state state);

/* True if both lists have the same names, whatever their states. */
bool shuffle_job_names_match(const struct shuffle_job_names *a, const struct shuffle_job_names *b);

/* Makes every name missing. */
void shuffle_job_names_clear_states(struct shuffle_job_names *names);

/* Gives each missing name the state that it has in `known`, which may list other names. */
void shuffle_job_names_merge(
        struct shuffle_job_names *names, const struct shuffle_job_names *known);

/* Writes the names that have the state for a message, such as "east, north and 12 more", with as
 * many names as fit. `size` must be at least 96. Returns `text`. */
const char *shuffle_job_names_describe(const struct shuffle_job_names *names,
        enum shuffle_job_name_state state, char *text, size_t size);
