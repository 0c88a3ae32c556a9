/* A simulated disk that loses unsynced changes, behind the operations of base/files/directory.h.
 *
 * Every operation that changes or syncs something is a step. A test sets `steps_left`, and runs the
 * code under test until the power fails. From then on every operation fails and changes nothing, so
 * the code returns as it would after an I/O error. disk_restart then decides what has survived:
 *
 *     for (uint64_t steps = 0; !is_finished; steps++) {
 *         disk_copy(&disk, &initial);
 *         disk.steps_left = steps;
 *         is_finished = run(&disk);
 *         disk_restart(&disk, DISK_LOSES_ANY, &prng);
 *         ...
 *     }
 *
 * The disk promises no more than POSIX does. Syncing a file does not make its name durable, and
 * syncing a directory does not make the contents of its files durable. A rename between two
 * directories is atomic, but is certain to survive only after both are synced. Changes that involve
 * the same name reach the disk in their order. There are no links. */
#pragma once

#include "base/files/directory.h"
#include "base/prng.h"

enum {
    DISK_PATH_BYTES = 128,
};

#define DISK_NO_LIMIT UINT64_MAX

enum disk_loss {
    /* Only the process is killed. The unsynced changes stay visible, and stay unsynced. */
    DISK_LOSES_NOTHING,
    DISK_LOSES_ALL, /* Every unsynced change is lost. */
    /* The changes of names are lost from a random one on, as in a file system with a journal. A
     * file with unsynced contents gets its synced contents back, or keeps a random prefix. */
    DISK_LOSES_LATEST,
    DISK_LOSES_ANY, /* Like DISK_LOSES_LATEST, but each change of a name has its own fate. */
};

enum {
    DISK_LOSSES = DISK_LOSES_ANY + 1
};

struct disk_contents {
    struct bytes bytes; /* The disk owns them. */
    uint64_t modified_ns;
};

struct disk_file {
    struct disk_contents current;
    struct disk_contents synced;
    bool is_directory;
};

struct disk_entry {
    char path[DISK_PATH_BYTES];
    size_t file; /* An index into `files`. */
    uint64_t named_ns; /* When the file got this path. */
};

struct disk_entries {
    struct disk_entry *items;
    size_t count;
};

/* The creation, renaming or removal of a file. */
struct disk_change {
    char from[DISK_PATH_BYTES]; /* This is empty for a creation. */
    struct disk_entry to; /* Its path is empty for a removal. */
    bool is_from_synced; /* The directory of `from` has been synced since. */
    bool is_to_synced;
    bool survives;
};

struct disk {
    /* A test may set these four at any time. */
    uint64_t steps_left; /* The power fails instead of the step after these. */
    /* Syncs of the paths that match this shell pattern do nothing, so that a test can show that
     * they are needed. The root is ".". NULL matches no path. */
    const char *ignored_syncs;
    /* Unless it is NULL, this is called before each step, so that another program can act there. */
    void (*before_step)(void *context);
    void *context;

    bool is_off; /* The power has failed. */
    uint64_t now_ns; /* Advances with each step. */
    struct disk_file *files;
    size_t files_count;
    struct disk_entries current;
    struct disk_entries synced;
    struct disk_change *changes; /* The changes that lead from `synced` to `current`. */
    size_t changes_count;
};

/* A new disk has an empty root directory, and no limit on its steps. */
void disk_init(struct disk *disk);
void disk_close(struct disk *disk);

/* Initializes `to` as an independent copy of `from`, including its unsynced changes. */
void disk_copy(struct disk *to, const struct disk *from);

/* Returns the directory at `path`, which is borrowed. The root is ".". */
struct directory disk_directory(struct disk *disk, const char *path);

/* Counts a step, and returns false if the power has failed. A test calls this before an event
 * outside the disk, such as a commit, so that the power can fail there too. */
bool disk_step(struct disk *disk);

/* Loses unsynced changes, restores the power and removes the limit on steps. */
void disk_restart(struct disk *disk, enum disk_loss loss, struct prng *prng);

/* Makes everything durable. This is not a step. */
void disk_sync_all(struct disk *disk);

/* Prints the current files to standard error. */
void disk_print(const struct disk *disk);
