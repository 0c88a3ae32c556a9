/* The queue of files that a spool has taken: renamed, and not yet committed.
 *
 * A taken file is called .sent-RECORDS-SERIAL-NAME. RECORDS is the number of records that the
 * source sent before this file. SERIAL numbers the files, since some may have no records. NAME is
 * the former name, and is left out if it is too long. RECORDS is SPOOL_UNNUMBERED while a file
 * that an earlier command took waits for its turn. Every operation on the queue takes amortised
 * constant time.
 *
 * An empty file .source.sending-RECORDS marks the oldest open file, so that the next command
 * notices if someone has removed that file after a part of it was committed. The marker only causes
 * a message, so it is not synced, and a failure to write it is ignored. */
#pragma once

#include "clients/records/spool/spool_listing_posix.h"
#include "clients/records/spool/spool_names_posix.h"

#define SPOOL_UNNUMBERED UINT64_MAX

struct spool_file {
    uint64_t begin; /* The number of records before this file, which is RECORDS in its name. */
    uint64_t end; /* RECORDS of the next file, or UINT64_MAX until this file has been read. */
    uint64_t serial;
    struct spool_version version; /* The file's version when it was opened for sending. */
    char name[SPOOL_NAME_BYTES];
};

struct spool_taken {
    struct spool_file *slots;
    size_t capacity;
    size_t first; /* slot of the oldest file */
    size_t count;
    uint64_t serial; /* serial number of the newest file */
    bool has_marker;
    uint64_t marked; /* RECORDS in the name of the marker. */
};

/* Fills an empty queue with the taken files of a directory. Returns false and sets errno on
 * failure. */
bool spool_taken_load(struct spool_taken *t, int directory);
void spool_taken_close(struct spool_taken *t);

/* Index 0 is the oldest file. The pointer is valid until the next push. */
struct spool_file *spool_taken_at(const struct spool_taken *t, size_t index);

/* Renames the file `name` and appends it, without syncing the directory. Returns false and sets
 * errno on failure. */
bool spool_taken_push(struct spool_taken *t, int directory, const char *name, uint64_t begin);

/* Stores the name that a file would have with `begin` as RECORDS. */
void spool_taken_name_with(
        const struct spool_file *file, uint64_t begin, char name[static SPOOL_NAME_BYTES]);

/* Changes RECORDS in the name of a file, without syncing the directory. Returns false and sets
 * errno on failure. */
bool spool_taken_renumber(struct spool_file *file, int directory, uint64_t begin);

/* Renames a file to .kept-RECORDS-SERIAL-NAME, and stores that name. Every job counts from the same
 * numbers, so SERIAL is raised until the name is unused. Returns false and sets errno on
 * failure. */
bool spool_taken_keep(
        const struct spool_file *file, int directory, char name[static SPOOL_NAME_BYTES]);

/* Moves the marker to `file`, or removes it if `file` is NULL. */
void spool_taken_mark(struct spool_taken *t, int directory, const struct spool_file *file);

/* Returns how many of the `committed` records were in files that someone else has removed before
 * they were committed completely. */
uint64_t spool_taken_count_removed(const struct spool_taken *t, uint64_t committed);

/* Forgets the oldest file. */
void spool_taken_pop(struct spool_taken *t);

/* Renames the newest file back and forgets it. Returns false if its former name is unknown or
 * in use. */
bool spool_taken_undo(struct spool_taken *t, int directory);

/* Returns the name that the file had before it was taken, or its current name if that is
 * unknown. */
const char *spool_taken_former_name(const struct spool_file *file);
