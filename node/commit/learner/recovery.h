/* Recovery: rebuilds the state of an earlier run from the snapshot and the entries of its journal
 * (node/commit/tables/journal.h).
 *
 * If entries are missing, the node may have forgotten a promise or an accepted value, so it takes a
 * new disk id and thereby loses its vote. It keeps the epochs before the damage, like any node that
 * lags. Without a history there are no voters and disk ids protect nothing, so it must not start. */
#pragma once

#include "node/commit/state/state.h"

/* Restores the contents of the file `commits` into a new core, and queues no action. The placements
 * stay unconfirmed, because other nodes may have decided later epochs. Returns false if the node
 * must not start with this file. */
bool commit_recovery_restore(struct commit *c, struct bytes file);
