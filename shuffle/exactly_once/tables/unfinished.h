/* A table of the sources that have begun in a job and have not finished
 * (shuffle/exactly_once/job.h).
 *
 * The entry of a named source has that name, and `node` 0. The entry of an unnamed source has the
 * source's id, and a name that is derived from it. In both, `began` is an epoch within the latest
 * job in which the source took part.
 *
 * A *tombstone* is the entry of a name that was forgotten and has not finished since. It overrules
 * a sink that remembers the name as finished. Its `ended` is the epoch of the removal, and its
 * `began` is 0 unless the name was unfinished in a job.
 *
 * A full table drops its oldest entry. Tombstones with a `began` of 0 can displace at most half of
 * the table, so that forgetting many old names does not affect a running job.
 *
 * A dropped entry leaves a *trace*: an entry of a reserved stage, whose name is the stage of the
 * dropped entry, and whose `began` is the latest that was dropped there. If there are too many
 * traces, the oldest is dropped in the same way, into a trace that stands for every stage.
 *
 * The decided state has such a table, which changes through *notes*: the nodes of sinks add them to
 * the names of a cut, and the leader adds them to the grants of names. A note has the form of the
 * removal of a name that does not exist. */
#pragma once

#include "shuffle/exactly_once/tables/name_list.h"
#include "shuffle/wire/wire.h"

enum {
    SHUFFLE_UNFINISHED_MAX = 512,
    SHUFFLE_TRACES_MAX = 32, /* A table holds these in addition to its sources. */
    SHUFFLE_NOTE_NAME_BYTES = SHUFFLE_STAGE_MAX + 1,
};

/* Returns the note that the source is running, whose name points into `text`. With `ended` set, the
 * note says that an unnamed source has finished. */
struct shuffle_name shuffle_unfinished_note(struct bytes stage,
        const struct shuffle_source_id *source, char text[static SHUFFLE_NOTE_NAME_BYTES]);

static inline bool shuffle_unfinished_is_note(const struct shuffle_name *name)
{
    return name->is_removed && name->node != 0;
}

/* Returns the entry that the note's source would have. `names` is the table of source names. The
 * entry's name is empty if the source no longer holds its name. */
struct shuffle_name shuffle_unfinished_entry(
        const struct shuffle_names *names, const struct shuffle_name *note);

/* Applies a note. A named source that no longer holds its name is ignored. */
void shuffle_unfinished_apply(struct shuffle_names *table, const struct shuffle_names *names,
        const struct shuffle_name *note, uint64_t epoch);

/* Stores a copy of the entry. */
void shuffle_unfinished_add(struct shuffle_names *table, const struct shuffle_name *entry);

/* Returns the latest `began` among the entries of the stage that may have been dropped, or 0. */
uint64_t shuffle_unfinished_dropped_epoch(const struct shuffle_names *table, struct bytes stage);

/* Records that the name was forgotten in that epoch. */
void shuffle_unfinished_add_tombstone(
        struct shuffle_names *table, const struct shuffle_name *name, uint64_t epoch);

bool shuffle_unfinished_has_tombstone(
        const struct shuffle_names *table, const struct shuffle_name *name);

/* Removes the entry with the same stage and name, if there is one. */
void shuffle_unfinished_remove(struct shuffle_names *table, const struct shuffle_name *name);

/* Drops notes until the names of a cut are no more than `count_max`. The notes of running sources
 * go first, because the next cut repeats them. */
void shuffle_unfinished_trim_notes(struct shuffle_names *list, size_t count_max);
