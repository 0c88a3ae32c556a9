/* Performs the writes to the file `commits` that agreement/commit/tables/journal.h encodes.
 *
 * A new file is filled with real zeros, because writing into a hole or into space from fallocate
 * changes metadata, which a sync would have to commit too. Entries bypass the page cache where the
 * file system allows it, so that an entry costs a sector instead of a page. */
#pragma once

#include "agreement/commit/tables/journal.h"

#define STORE_COMMITS "commits"

/* A zeroed struct has no open file. */
struct store_journal {
    bool is_open;
    int fd;
};

/* Performs the write in the directory and syncs it. Returns false and sets errno on failure, after
 * which the write may or may not survive a crash, and the next write must begin a new file. */
bool store_journal_write(struct store_journal *j, int dir_fd, const struct commit_write *write);

void store_journal_close(struct store_journal *j);
