/* An intent log that lets a spool take many files with one sync of its directory.
 *
 * A power failure can undo a rename that was not synced, although records of that file have been
 * committed. The plan, in the file .source.plan, says which files are taken next and under which
 * serial numbers, so that recovery can repeat such a rename. Each entry has the form
 *
 *   SERIAL SIZE MODIFIED_NS NAME NUL
 *
 * The spool relies on a plan only after it is durable, so a torn plan is harmless. */
#pragma once

#include "clients/records/spool/spool_listing_posix.h"
#include "clients/records/spool/spool_names_posix.h"

enum {
    SPOOL_PLAN_MAX = 256, /* files in one plan */
};

/* Durably replaces the plan. The first of the files gets the number `serial`. Returns false if
 * the plan cannot be stored. */
bool spool_plan_store(
        int directory, uint64_t serial, const struct spool_entry *const *files, size_t count);

/* Finds the file that was planned for `serial`. Returns false if there is none, or if that file
 * is no longer in the directory unchanged. */
bool spool_plan_find(int directory, uint64_t serial, char name[static SPOOL_NAME_BYTES]);

void spool_plan_remove(int directory);
