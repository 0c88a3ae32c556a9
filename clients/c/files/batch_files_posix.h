/* The directory of batches, as its program reads it: a queue of files.
 *
 * The thread of batch_sink_posix.h writes the files, under the names of commit_files.h. The
 * program reads them in the order of their epochs, and removes them when they are counted.
 * All integers are little-endian:
 *
 *   bytes 89 57 42 01               no text begins with them
 *   header_length u32, header       of CSV records; empty = there is none
 *   length u32, bytes               each record, as in DATA frames of format 1
 *
 * So a record may contain line feeds. One program at a time has the directory: it holds a
 * lock on it. Functions return 0, or a negative code with a message. */
#pragma once

#include <sys/types.h>

#include "clients/c/files/commit_files.h"

enum {
    BATCH_HEAD_BYTES = 8, /* before the header */
    BATCH_HEADER_MAX = 1 << 20,
};

/* Writes the first bytes of a file, up to the header. */
void batch_files_head(size_t header_bytes, uint8_t head[static BATCH_HEAD_BYTES]);

struct batch_name {
    uint64_t epoch;
    uint64_t node;
};

struct batch_files {
    const char *path; /* borrowed */
    const char *stage; /* borrowed */
    int fd; /* of the directory */
    struct batch_name *names; /* of committed files, in their order */
    size_t names_count;
    size_t names_first; /* the next one to open; those before it are not removed yet */
    int file_fd; /* of the open file; -1 = none */
    off_t offset; /* of what is read next: a copy in another process has its own */
    uint8_t *data; /* of the file, from start to end */
    size_t start;
    size_t end;
    size_t capacity;
    char *header; /* of the file, with a NUL; "" = none */
};

/* The directory exists. Opens no file yet. */
int batch_files_open(struct batch_files *f, const char *path, const char *stage, struct error *err);
void batch_files_close(struct batch_files *f);

/* The highest epoch of a committed file, or 0, and the lowest of an unfinished one, or
 * UINT64_MAX. */
int batch_files_scan(
        const struct batch_files *f, uint64_t *highest, uint64_t *lowest, struct error *err);

/* Looks for new files. They are behind those that are known. */
int batch_files_list(struct batch_files *f, struct error *err);

/* The committed files of a directory. */
struct batch_usage {
    uint64_t bytes;
    /* of those that the program may read; "" = none */
    char middle[COMMIT_NAME_BYTES];
};

/* The program may read the files up to epoch `ready`, and may remove them meanwhile. */
int batch_files_measure(const char *path, const char *stage, uint64_t ready,
        struct batch_usage *usage, struct error *err);

/* Opens the next file, if its epoch is at most `*epoch`, which is then that of the file: 1, or
 * 0 if there is none. */
int batch_files_next(struct batch_files *f, uint64_t *epoch, struct error *err);

/* The highest epoch, at most `until`, whose files have the same header as the open one, and
 * all before them too. 0 after an error. */
uint64_t batch_files_alike(const struct batch_files *f, uint64_t until, struct error *err);

/* The first file that is not removed is the next one again. */
void batch_files_repeat(struct batch_files *f);

/* The next record of the open file, borrowed until the next call: 1, or 0 at the end. */
int batch_files_record(struct batch_files *f, struct bytes *record, struct error *err);

/* Fails if a batch later than `after` has been removed, so that the program would miss it. An
 * `after` of 0 always passes, because programs that store no number use it at every start. */
int batch_files_check_gap(const struct batch_files *f, uint64_t after, struct error *err);

/* Durably removes the known files up to this epoch, and records the last one in a marker. */
int batch_files_remove(struct batch_files *f, uint64_t epoch, struct error *err);
