/* A directory of a simulated host, with files of records.
 *
 * A crash of the host takes back what was not synced: the latest changes of names, from
 * some change on, and the latest records of each file, from some record on. */
#pragma once

#include "clients/c/exactly_once/files/commit_files.h"
#include "tests/sim/harness.h"

struct world_file {
    struct world_record *records;
    size_t count;
    size_t synced; /* of these */
    bool is_copy; /* The file was copied from another directory, which keeps the original. */
};

struct world_entry {
    char name[COMMIT_NAME_BYTES];
    struct world_file *file;
};

struct world_entries {
    struct world_entry *items;
    size_t count;
};

struct world_change {
    char name[COMMIT_NAME_BYTES]; /* before; empty: the file is new */
    char to[COMMIT_NAME_BYTES]; /* afterwards; empty: the file is removed */
    struct world_file *file;
};

/* Zero-initialised, it is empty. */
struct world_directory {
    struct world_entries now;
    struct world_entries synced;
    struct world_change *changes; /* that are not synced */
    size_t changes_count;
    struct world_file **files; /* of all time */
    size_t files_count;
};

void world_directory_free(struct world_directory *d);

/* NULL: there is no such file. */
struct world_file *world_directory_find(const struct world_directory *d, const char *name);

/* Creates, renames or removes a file, as in struct world_change. A file that has the name
 * `to` is replaced. */
void world_directory_change(struct world_directory *d, const char *name, const char *to);
void world_directory_sync(struct world_directory *d);
void world_directory_crash(struct world *w, struct world_directory *d);
/* Copies all files into the empty directory `to`, and syncs them there. */
void world_directory_copy(struct world_directory *to, const struct world_directory *from);

void world_file_append(struct world_file *f, const struct world_record *record);
