/* The leader's policy for source names: which are granted, removed and evicted.
 *
 * A node repeats its request to the leader until it sees the result. The leader collects the
 * requests, and lists the resulting changes in the next epoch. A name can be granted or removed
 * only if no source holds it: the previous source has ended, or its node is not live.
 *
 * Eviction. When the table is full, each new name replaces a name whose source has ended. A user's
 * name moves into the archive (tables/archive.h), and returns from there when a source asks for it.
 * Pipes and `send --from` generate a disposable name for every run, which is dropped instead. A
 * user's name is evicted only while users hold more than half of the table, and the archive has
 * room. If no name can be evicted, the new source waits.
 *
 * The archive makes room by condensing its oldest entries, once all participants have
 * COMMIT_EXTENDED_ARCHIVE_LEVEL. A condensed name is never granted. When even the condensed names
 * have reached their limit, only users' new names wait. Disposable names can then move at most half
 * a table of further names into the archive. */
#pragma once

#include "commit/state/state.h"

/* Returns whether the table has room for that name, possibly after an eviction. */
bool commit_name_plan_has_room(const struct commit *c, const struct shuffle_name *name);

/* Returns whether the result of the request is already decided, and its sender has missed that. */
bool commit_name_plan_is_outdated(const struct commit *c, const struct shuffle_name *wanted);

/* Turns the noted requests into the changes of the next epoch. The caller frees the list. */
struct shuffle_names commit_name_plan_make(struct commit *c);

/* Sets the fields of a value that describe what its changes of names do to the archive. */
void commit_name_plan_mark_archiving(const struct commit *c, struct epoch_value *value);

/* True for a request from the source that was granted a finished name. The request has the epoch of
 * that earlier end, and either reopens the name or finishes it again. */
static inline bool commit_name_plan_is_for_rerun(const struct shuffle_name *wanted)
{
    return !wanted->is_removed && wanted->ended != 0;
}
