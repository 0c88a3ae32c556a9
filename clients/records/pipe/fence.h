/* Fencing for a pipe's directory.
 *
 * A lock on shared storage can expire while its holder is frozen, and the holder is not told. A pipe
 * that has taken the lock therefore also puts a random token into the names of two files:
 *
 *   DIR/.owner-TOKEN   exists for as long as no other pipe has taken over
 *   DIR/output-TOKEN   the output of the current run
 *
 * The next pipe renames both files, in this order. A pipe calls fence_check before each change to
 * the directory. At the commit point of a run, the file system enforces the fence too: if the check
 * passes after the output was created, then a successor finds that output, and either renames it
 * first, which makes the commit fail, or sees the completed run.
 *
 * Functions return 0, or a negative code with a message. */
#pragma once

#include "base/files/directory.h"

enum {
    FENCE_NAME_BYTES = 32,
};

/* The caller sets the first two fields. */
struct fence {
    struct directory directory; /* The pipe's directory, which the caller has locked. */
    /* Returns true if another process has locked the directory. A pipe of release 0.4 or earlier
     * leaves the marker alone, so only its lock reveals it. */
    bool (*is_lock_lost)(const struct directory *directory);
    char owner[FENCE_NAME_BYTES];
    char output[FENCE_NAME_BYTES];
};

/* Takes the directory over. If an earlier pipe has left an unfinished output, that file is then
 * called `output`. Its writer may still have it open, so it must be replaced and not reused. */
int fence_raise(struct fence *f, uint64_t token, struct error *err);

/* Returns ERR_DENIED if another pipe has taken over. Any thread may call this. */
int fence_check(const struct fence *f, struct error *err);
