/* Converts a store that the example of Weft 0.12 has written. If you have no such store, delete
 * this file, migration.c, and the two lines of main.c that use them. */
#pragma once

#include "store.h"

/* Any number of copies may call this at once, and may crash during the call. */
void migration_run(const struct store *store, const struct input *input);
