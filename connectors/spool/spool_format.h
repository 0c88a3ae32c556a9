/* The stored format of a spool directory: the files that `weft send --from` keeps in it.
 *
 *   .sent-RECORDS-SERIAL-NAME   a taken file, which is being sent
 *   .held-…                     a committed file that may still be open (spool_posix.c)
 *   .kept-RECORDS-SERIAL-NAME   a file that was modified after it was taken
 *   .source                     the source's name, unless the command line gives it
 *   .source.sending-RECORDS     the marker, an empty file that identifies the oldest open file
 *   .source.plan                the plan, an intent log of the files that are taken next
 *
 * RECORDS is the number of records that the source sent before the file. SERIAL numbers the files,
 * since some may have no records. Both have 20 digits, so that the names sort in the order of the
 * files. NAME is the former name, and is left out if it is too long. Each entry of the plan is
 *
 *   SERIAL SIZE MODIFIED_NS NAME NUL
 *
 * spool_queue.h explains when these files are written, and how they are used after a crash. */
#pragma once

#include "base/files/directory.h"
#include "shuffle/wire/wire.h"

/* The names of the marker, the plan and the lock file also begin with the name of this file. */
#define SPOOL_SOURCE_FILE ".source"
#define SPOOL_PLAN_FILE SPOOL_SOURCE_FILE ".plan"
#define SPOOL_TAKEN_PREFIX ".sent-"
#define SPOOL_HELD_PREFIX ".held-"

/* RECORDS of a file that an earlier command took, while that file waits for its turn. */
#define SPOOL_UNNUMBERED UINT64_MAX

enum {
    SPOOL_PLAN_MAX = 256, /* The most files in one plan. */
};

/* A file that has not been taken yet. */
struct spool_candidate {
    const char *name; /* borrowed */
    struct file_status status;
};

/* A taken file. */
struct spool_file {
    char name[DIRECTORY_NAME_BYTES];
    uint64_t begin; /* RECORDS in its name. */
    uint64_t serial;
    uint64_t end; /* RECORDS of the next file, or UINT64_MAX until this file has been read. */
    struct file_status status; /* The file's status when it was opened for sending. */
};

/* --- names --- */

/* Describes the file that `former_name` becomes when it is taken. */
struct spool_file spool_format_taken(const char *former_name, uint64_t begin, uint64_t serial);

/* Returns false if `name` is not the name of a taken file. */
bool spool_format_parse_taken(struct spool_file *file, const char *name);

/* Describes `file` after RECORDS in its name has been changed to `begin`. */
struct spool_file spool_format_renumbered(const struct spool_file *file, uint64_t begin);

/* Returns the name that the file had before it was taken, or `file->name` if that is unknown. */
const char *spool_format_former_name(const struct spool_file *file);

/* These two write a name, and return it. */
const char *spool_format_kept(
        const struct spool_file *file, uint64_t serial, char name[static DIRECTORY_NAME_BYTES]);
const char *spool_format_marker(uint64_t begin, char name[static DIRECTORY_NAME_BYTES]);

bool spool_format_parse_marker(uint64_t *begin, const char *name);

/* --- the plan --- */

/* Durably replaces the plan. The first of the files gets the number `serial`. Returns false if the
 * plan cannot be stored. */
bool spool_format_store_plan(
        struct directory *d, uint64_t serial, const struct spool_candidate *files, size_t count);

/* Finds the file that was planned for `serial`. Returns false if there is none, or if that file is
 * no longer in the directory unchanged. */
bool spool_format_find_planned(
        struct directory *d, uint64_t serial, char name[static DIRECTORY_NAME_BYTES]);

/* --- the source's name --- */

/* Reads the source's name. Returns ERR_NOT_FOUND if the directory stores none. */
int spool_format_load_source(
        struct directory *d, char source[static SHUFFLE_STAGE_MAX + 1], struct error *err);

/* Stores the source's name durably, replacing any other. Returns 0, or the code of the directory
 * operation that failed. */
int spool_format_store_source(struct directory *d, const char *source, struct error *err);
