/* The directory of batches, as its program reads it: a queue of files.
 *
 * The thread of batch_sink_posix.h writes the files, under the names of commit_files.h. The program
 * reads them in the order of their epochs, and removes them when it has processed them.
 * A lock on the directory admits one program at a time. In a file, all integers are little-endian:
 *
 *   bytes 89 57 42 01               a magic number that no text file begins with
 *   header_length u32, header       the CSV header, which is empty if there is none
 *   length u32, bytes               each record, as in DATA frames of format 1
 *
 * Because records are prefixed with their length, they may contain line feeds.
 *
 * Functions return 0, or a negative code with a message. */
#pragma once

#include <sys/types.h>

#include "base/byte_queue.h"
#include "clients/c/exactly_once/files/commit_files.h"

/* --- one file --- */

enum {
    BATCH_HEAD_BYTES = 8, /* The size of the magic number and the header's length. */
    BATCH_HEADER_MAX = 1 << 20,
};

/* Writes the first bytes of a file, up to the header. */
void batch_files_head(size_t header_bytes, uint8_t head[static BATCH_HEAD_BYTES]);

/* Set `fd` to -1 and the other fields to 0 before the first call. */
struct batch_file {
    int fd;
    char path[420]; /* The path for messages, which may be truncated. */
    off_t offset; /* The read position, kept here so that a forked child cannot move it. */
    struct byte_queue in; /* The bytes that were read from the file, but not parsed yet. */
    char *header; /* The CSV header of the latest file, followed by a NUL, or NULL. */
    size_t header_size;
};

/* Closes the previous file, opens `name` in the directory `parent`, and reads its header. The
 * caller has set `path`. After an error, no file is open. */
int batch_file_open(struct batch_file *f, int parent, const char *name, struct error *err);

void batch_file_close(struct batch_file *f);

/* Reads the next record, which is valid until the next call. Returns 1, or 0 at the end of the file
 * or if no file is open. */
int batch_file_record(struct batch_file *f, struct bytes *record, struct error *err);

/* Works like batch_file_record, but returns one or more records with their lengths. */
int batch_file_take(struct batch_file *f, struct bytes *records, struct error *err);

/* --- the directory --- */

struct batch_name {
    uint64_t epoch;
    uint64_t node;
};

struct batch_files {
    const char *path; /* borrowed */
    const char *stage; /* borrowed */
    int fd; /* The open directory. */
    struct batch_name *names; /* the known committed files, in order */
    size_t names_count;
    size_t names_capacity;
    size_t names_first; /* The index of the next file to open. Earlier files are not removed yet. */
    uint64_t listed_epoch; /* batch_files_next has listed the files up to this epoch. */
    struct commit_file removed; /* The marker that the latest removal has left. */
    bool needs_sync; /* A removal may not be durable yet. */
    struct batch_file file;
};

#define BATCH_FILES_CLOSED ((struct batch_files){.fd = -1, .file = {.fd = -1}})

/* Opens the directory, which must exist. Does not open a batch file yet. */
int batch_files_open(struct batch_files *f, const char *path, const char *stage, struct error *err);
void batch_files_close(struct batch_files *f);

/* Appends the files that have been committed after the known ones to `names`, up to this epoch. */
int batch_files_list(struct batch_files *f, uint64_t epoch, struct error *err);

/* Formats the name of the known file with this index. */
void batch_files_name(
        const struct batch_files *f, size_t index, char name[static COMMIT_NAME_BYTES]);

/* The disk usage of the committed files of a directory. */
struct batch_usage {
    uint64_t files;
    uint64_t bytes;
    /* The lowest epoch, and the time at which its file received its final name. Both are 0 if there
     * are no files. */
    uint64_t oldest_epoch;
    uint64_t oldest_unix_ms;
    /* The name of the middle file among the readable files, or "" if there are none. Once this file
     * is gone, the program has removed half of the batches. */
    char middle[COMMIT_NAME_BYTES];
};

/* Measures the committed files. The program may read the files up to epoch `ready`, and may remove
 * them during the measurement. */
int batch_files_measure(const char *path, const char *stage, uint64_t ready,
        struct batch_usage *usage, struct error *err);

/* Measures the committed files after an epoch, without `middle`. Returns false if that fails. */
bool batch_files_measure_after(
        const char *path, const char *stage, uint64_t after, struct batch_usage *usage);

/* Opens the next file if its epoch is at most `*epoch`, and stores its epoch there. Returns 1, or 0
 * if there is no such file. All files up to that epoch must have their final names. After an error,
 * the next call tries the same file again. */
int batch_files_next(struct batch_files *f, uint64_t *epoch, struct error *err);

/* Returns the highest epoch, at most `until`, up to which all files have the same header as the
 * open file. A file that cannot be read ends the series, and fails when its turn comes. */
uint64_t batch_files_same_header_until(const struct batch_files *f, uint64_t until);

/* Rewinds to the first file that has not been removed. */
void batch_files_rewind(struct batch_files *f);

/* Fails if a batch later than `after` has been removed, so that the program would miss it. */
int batch_files_check_gap(const struct batch_files *f, uint64_t after, struct error *err);

/* Durably removes the known files up to this epoch, and records the last one in a marker. */
int batch_files_remove(struct batch_files *f, uint64_t epoch, struct error *err);

/* These two are the steps of batch_files_remove. The second does nothing if it is not needed. */
int batch_files_unlink(struct batch_files *f, uint64_t epoch, struct error *err);
int batch_files_sync(struct batch_files *f, struct error *err);
