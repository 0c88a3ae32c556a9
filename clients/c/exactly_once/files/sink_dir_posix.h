/* The directory of a committing sink: where its committed and unfinished files are stored.
 *
 * A private directory (batches and pipes) holds both kinds of files side by side. An output
 * directory (`weft recv --commit-to`) is read by other programs, and the globs of some of them,
 * such as DuckDB, match hidden files. It therefore keeps unfinished files in a subdirectory:
 *
 *     DIR/orders-000000000041-2.csv               committed, with the optional suffix
 *     DIR/.weft/.orders-000000000042-2.977        unfinished; commit_files.h explains the names
 *
 * The subdirectory also holds the marker of the latest commit (epoch_marker_posix.h). The last
 * process to close the directory removes the subdirectory if it is empty. Every operation
 * recreates the subdirectory if necessary, so no process has to know who is last.
 *
 * Locks. A process holds an flock on each unfinished file that it is using. The lock stays with
 * the file when it is renamed. Any process may settle or move a file that is not locked.
 *
 * Migration. Releases 0.2 and 0.3 have left their unfinished files in DIR itself, with the same
 * names. Opening the directory moves those of the stage into the subdirectory.
 *
 * Rotation. An output directory is identified by its path. If the path leads to another
 * directory, or to none, the next operation opens or creates the directory at the path and moves
 * the unfinished files of the stage there. Committed files and their marker stay behind. A
 * locked file that was deleted, or is on another file system, is copied from its descriptor.
 *
 * Partitions. The directory of a partition has the marker .STAGE.I-of-N.partition beside the marker
 * of the latest commit, and its worker locks it (directory_lock_posix.h). The latest commit is
 * the worker's proof that it has all records of the partition, so both markers and the lock move
 * along in a rotation.
 *
 * Unless stated otherwise, functions return 0, or ERR_IO with a message that names the file and
 * the cause. */
#pragma once

#include "base/files/listing_posix.h"
#include "clients/c/exactly_once/files/commit_files.h"

#define SINK_DIR_HIDDEN ".weft"
#define SINK_DIR_ATTRIBUTE "user.weft." /* followed by the stage */

/* The format of the reason why a standby waits. Its argument is the directory. */
#define SINK_DIR_AWAITED "waiting for the worker that is using %.300s to stop"

enum {
    SINK_DIR_SUFFIX_MAX = 32,
    SINK_DIR_NAME_BYTES = COMMIT_NAME_BYTES + SINK_DIR_SUFFIX_MAX,
    /* Two files for writing, two for settling, and the run marker. */
    SINK_DIR_TRACKED_MAX = 5,
};

/* An unfinished file that this process has opened and locked. */
struct sink_file {
    int fd; /* -1 if no file is open */
    char name[SINK_DIR_NAME_BYTES];
    off_t header_bytes; /* The size of the header that precedes its records. */
};

struct sink_dir {
    const char *path; /* borrowed */
    struct bytes stage; /* borrowed */
    /* Appended to the names of committed files; borrowed. NULL in a private directory. */
    const char *suffix;
    int fd;
    int hidden_fd; /* the subdirectory; -1 in a private directory */
    int lock_fd; /* the lock file, which is beside the markers; -1 unless it is locked or awaited */
    /* The highest epoch of the committed files, or of removed batches, when it was opened. */
    uint64_t highest_epoch;
    bool needs_sync; /* `fd` has a committed file whose name is not durable yet. */
    struct commit_partition partition; /* The caller sets it before sink_dir_acquire. */
    bool is_awaited; /* The latest sink_dir_acquire found the directory locked. */
    bool is_acquired; /* This process has locked the directory and marked it for `partition`. */
    struct commit_file latest; /* The highest marker of a commit that was read or written. */
    /* The files that move along when the directory is rotated. */
    struct sink_file *tracked[SINK_DIR_TRACKED_MAX];
    size_t tracked_count;
    /* Describes the latest rotation. The caller reports it and clears the text. */
    struct error rotation;
};

/* --- life cycle --- */

/* `suffix` is NULL for a private directory, and possibly empty for an output directory. */
void sink_dir_init(struct sink_dir *dir, const char *path, struct bytes stage, const char *suffix);

/* Initializes `file` as closed. It must stay at its address while `dir` is in use. */
void sink_dir_track(struct sink_dir *dir, struct sink_file *file);

/* Creates the directory if it is missing, and checks that files can be created in it. */
int sink_dir_open(struct sink_dir *dir, struct error *err);

/* Closes the directory and the tracked files, which stay on disk. */
void sink_dir_close(struct sink_dir *dir);

/* Switches to the directory that is now at the path, if an output directory has been rotated.
 * If the path is missing, waits a moment for the user to supply a directory before creating one. */
int sink_dir_follow(struct sink_dir *dir, struct error *err);

/* True if something would have to move in a rotation: an open file, or a partition's markers. */
bool sink_dir_must_follow(const struct sink_dir *dir);

/* Makes the names of new, renamed and published files durable. */
int sink_dir_sync(struct sink_dir *dir, struct error *err);

/* Lists the entries that may be unfinished files. */
struct listing sink_dir_list(const struct sink_dir *dir);

/* Closes a listing of the directory or its subdirectory. Returns its error, or else `rc`. */
int sink_dir_end_list(const struct sink_dir *dir, struct listing *list, int rc, struct error *err);

/* --- unfinished files, which stay locked until their descriptors are closed --- */

/* Opens and locks an existing file. Returns enum sink_lock, or ERR_IO. */
int sink_dir_lock(
        const struct sink_dir *dir, struct sink_file *file, const char *name, struct error *err);

/* Creates and locks a file whose name no other process creates. Another process may lock the new
 * file first: the result is then SINK_HELD, unless `waits`. Returns enum sink_lock, or ERR_IO. */
int sink_dir_create(struct sink_dir *dir, struct sink_file *file, const char *name, bool waits,
        struct error *err);

/* Gives the file another unfinished name, replacing any file with that name. */
int sink_dir_rename(
        struct sink_dir *dir, struct sink_file *file, const char *name, struct error *err);

/* Follows a rotation of an output directory, and restores the file if it has been deleted. */
int sink_dir_restore(struct sink_dir *dir, struct sink_file *file, struct error *err);

/* Appends the bytes of `from` after `offset` to `to`. Returns false and sets errno on failure. */
bool sink_dir_append(const struct sink_file *to, const struct sink_file *from, off_t offset);

/* Deletes and closes the file. */
int sink_dir_remove(const struct sink_dir *dir, struct sink_file *file, struct error *err);

/* --- the sources of a job ---
 *
 * The file .STAGE.sources (job_list_posix.h) lies beside the run markers, and moves with them in a
 * rotation. These functions report no errors, and do not follow a rotation themselves. */

/* Reads the file into `text`. The result is empty if that fails. */
struct bytes sink_dir_read_sources(const struct sink_dir *dir, char *text, size_t size);

/* Replaces the file durably, or removes it if that fails. */
void sink_dir_store_sources(struct sink_dir *dir, struct bytes text);

void sink_dir_remove_sources(const struct sink_dir *dir);

/* --- partitions --- */

/* Returns ERR_INVALID if the directory is marked for a partition other than `dir->partition`, or if
 * the sink has a partition and the directory has received commits without one. */
int sink_dir_check_partition(const struct sink_dir *dir, struct error *err);

/* Checks the open directory, locks it, and marks it for the sink's partition, if there is one. An
 * output directory without a partition is not locked, because several sinks may share it. Returns
 * SINK_LOCKED, an error, or SINK_HELD, after which the caller may try again. */
int sink_dir_acquire(struct sink_dir *dir, struct error *err);

/* Returns false if a file server has given the lock of a acquired directory to another process. */
bool sink_dir_keeps_lock(struct sink_dir *dir);

/* Unlocks and closes the directory and the tracked files. It may then be opened again. */
void sink_dir_give_up(struct sink_dir *dir);

/* True if the directory has received no commit, and has no file that may be committed. */
bool sink_dir_is_unused(const struct sink_dir *dir);

/* Removes the partition's marker and returns true, unless the directory has received commits. */
bool sink_dir_release_unused(struct sink_dir *dir);

/* Removes the lock file of an unused directory. The directory must not be changed again. */
void sink_dir_remove_lock(const struct sink_dir *dir);

/* --- committed files --- */

/* Fails if a committed file called `name` exists, with any suffix or none. */
int sink_dir_check_unused(const struct sink_dir *dir, const char *name, struct error *err);

/* Renames the file to `name` plus the suffix, and closes it. Never replaces a file. */
int sink_dir_publish(
        struct sink_dir *dir, struct sink_file *file, const char *name, struct error *err);

/* Records that `file` is committed, in the marker of the latest commit. */
void sink_dir_note_latest(struct sink_dir *dir, const struct commit_file *file);

/* Moves the marker of the latest commit into an extended attribute, because an output directory
 * must contain only committed files after a clean exit. On a file system without extended
 * attributes, the marker is lost. */
void sink_dir_hide_latest(const struct sink_dir *dir);

/* Reads the marker of the latest commit from its file, or else from the extended attribute. Its
 * epoch is 0 if there is none. */
int sink_dir_read_latest(struct sink_dir *dir, struct commit_file *marker, struct error *err);

/* --- messages --- */

/* Extends the reason why the directory is refused, if it has the extended attribute. The user
 * cannot see the attribute, and does not remove it by emptying the directory. */
void sink_dir_mention_attribute(const struct sink_dir *dir, struct error *err);

/* Returns the location of unfinished files within the directory, which is ".weft/" or "". */
const char *sink_dir_prefix(const struct sink_dir *dir);

/* Report errno, which is preserved, as "cannot ACTION PATH: cause". Both return ERR_IO. */
int sink_dir_fail(
        const struct sink_dir *dir, const char *action, const char *name, struct error *err);
int sink_dir_fail_file(const struct sink_dir *dir, const char *action, const struct sink_file *file,
        struct error *err);
