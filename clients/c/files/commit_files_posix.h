/* The files of a committing sink: performs the steps of clients/c/files/commit_files.h in one
 * directory, for `weft recv --commit-to` and for batches (batches_posix.c).
 *
 * Each file of CSV records begins with their header. A sink that joins running sources
 * learns it only after the first records, just before their mark: then it is inserted.
 *
 * An unfinished file is locked with flock while its `recv` lives, so that another `recv`
 * in the same directory leaves it alone. The lock belongs to the file and stays when the
 * file is renamed.
 *
 * Functions return 0, or ERR_IO with a message that names the file and the cause. */
#pragma once

#include "clients/c/files/commit_files.h"

struct commit_directory {
    struct commit_files files;
    const char *path; /* borrowed */
    int fd;
    int current_fd; /* the files are locked; -1 = none */
    int marked_fd; /* the marked segment, or the file that is being settled */
    struct bytes header; /* the first bytes of each file; borrowed, or empty */
    size_t blank_bytes; /* a header of this size is replaced when a longer one is known */
    size_t current_header_bytes; /* at the begin of the current file */
    size_t marked_header_bytes;
    size_t pending_bytes; /* for base/files/writeback_posix.h */
    bool is_full; /* a step or a write has failed for lack of room on the disk */
};

/* Creates the directory if it is missing, and checks that files can be created there. */
int commit_files_open(
        struct commit_directory *d, const char *path, struct error *err);

/* Closes the unfinished files, which stay in the directory and lose their locks. */
void commit_files_release(struct commit_directory *d);
void commit_files_close(struct commit_directory *d);

/* Performs the steps of the latest event; COMMIT_ECHO is left to the caller. */
int commit_files_perform(struct commit_directory *d, struct error *err);

/* Writes whole records to the current file. */
int commit_files_write(
        struct commit_directory *d, struct bytes records, struct error *err);

/* Makes the names of its files permanent. */
int commit_files_sync(const struct commit_directory *d, struct error *err);

/* Reports errno: "cannot ACTION DIRECTORY/NAME: cause". Returns ERR_IO. */
int commit_files_fail(const struct commit_directory *d, const char *action,
        const char *name, struct error *err);
