/* The tables of a cluster that has run many jobs. Its nodes abridge their states, and must evict an
 * entry for each new source name. */
#pragma once

#include "tests/sim/commits/recv.h"

/* Adds finished names, and half as many lost sources, until each running node has `names` names.
 * The first epoch must be decided, and no fault may have begun. */
void full_tables_fill(struct world *w, size_t names);

/* Adds names of the stage "archive", with the longest positions, to the archive of each running
 * node, under the same conditions. They are "old-0", "old-1" and so on. */
void full_tables_fill_archive(struct world *w, size_t names);

/* Fills the tables completely for some seeds, and gives them an archive. That slows a run down, so
 * other seeds get just enough entries for abridged states, and the remaining seeds get none. */
void full_tables_fill_by_seed(struct world *w);
