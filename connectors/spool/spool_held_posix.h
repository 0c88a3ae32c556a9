/* Delayed deletion of the files of a spool whose writers cannot be detected.
 *
 * Such a file only seems complete (spool_listing_posix.h), and its upload may have stalled. When
 * its records are committed, it is therefore *held* for a day, and checked from time to time:
 *
 *   .sent-… ──commit──► .held-SECONDS-SIZE-MODIFIED_NS-NAME ──┬──► removed after a day
 *                                                             └──► .kept-…, if it has changed
 *
 * SECONDS is the Unix time of the commit. SIZE and MODIFIED_NS describe the file as it was sent, so
 * a later command can continue the checks. */
#pragma once

#include "connectors/spool/spool_format.h"
#include "connectors/spool/spool_listing_posix.h"

/* Renames a committed file to the name of a held file. Returns the code of the rename. */
int spool_held_add(struct directory *d, const struct spool_file *file);

/* Checks all held files, and returns their number. Reports each file that has changed, and adds it
 * to `kept`. A file that cannot be renamed or removed stays for the next check. */
size_t spool_held_check(struct directory *d, const struct spool_report *report, uint64_t *kept);
