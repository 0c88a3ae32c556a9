/* Reads one file of a directory of batches (batch_files_posix.h). All integers are little-endian:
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
#include "base/error.h"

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

/* Closes the file, but keeps its header, and the buffer for the next file. */
void batch_file_release(struct batch_file *f);

void batch_file_close(struct batch_file *f);

/* Reads the next record, which is valid until the next call. Returns 1, or 0 at the end of the file
 * or if no file is open. */
int batch_file_record(struct batch_file *f, struct bytes *record, struct error *err);

/* Works like batch_file_record, but returns one or more records with their lengths. */
int batch_file_take(struct batch_file *f, struct bytes *records, struct error *err);
