/* Reads one input file of `weft send`, and decompresses it if it is gzip or zstd.
 *
 * The format is recognized by the first bytes, not by the file's name, so it works for pipes
 * and standard input too. Uncompressed bytes are read directly into the caller's buffer.
 *
 *     input_file_init(&file, fd, name, true);
 *     whenever input_file_is_pending(&file), or poll reports input at fd:
 *         status = input_file_read(&file, buffer, capacity, &size, &err);
 *     input_file_close(&file);
 */
#pragma once

#include "connectors/formats/decompress.h"

enum input_file_status {
    INPUT_FILE_MORE, /* the end has not been reached */
    INPUT_FILE_END, /* the file is complete */
};

struct input_file {
    int fd; /* borrowed */
    const char *name; /* for messages; borrowed */
    enum compression compression;
    /* The first bytes, which are held back while the compression is undecided. */
    uint8_t head[DECOMPRESS_MAGIC_BYTES];
    size_t head_size;
    struct decompress decompress;
    uint8_t *buffer; /* for compressed bytes; NULL if the file has none */
    struct bytes unconsumed; /* the part of `buffer` that is still needed */
    int64_t opened_bytes; /* the size of a regular file when it was opened, or 0 */
    bool is_at_end; /* the descriptor has reported its end */
    bool is_pending;
    /* Where pread continues, or -1 to use read, which moves the file position. */
    int64_t peek_offset;
};

/* Unless `decompresses` is set, the file's bytes are returned unchanged. */
void input_file_init(struct input_file *f, int fd, const char *name, bool decompresses);

/* Does not close the descriptor. Also accepts a struct that is all zeros or already closed. */
void input_file_close(struct input_file *f);

/* Stores up to `capacity` bytes, which must be at least DECOMPRESS_MAGIC_BYTES, and sets `size`
 * to their number. Calls read(2) at most once, and not at all if the file is pending, so a
 * blocking descriptor can be used together with poll.
 *
 * Returns INPUT_FILE_MORE, possibly with no bytes. Otherwise `size` is 0, and the result is
 * INPUT_FILE_END, ERR_INVALID for a truncated or corrupt file, or ERR_IO, which includes a file
 * that shrinks while it is being read. After an error, the bytes that follow the last line end
 * are not a complete record. */
int input_file_read(
        struct input_file *f, uint8_t *to, size_t capacity, size_t *size, struct error *err);

/* Starts to read a regular file again from its first byte. */
int input_file_rewind(struct input_file *f, struct error *err);

/* True if input_file_read must be called again without waiting for the descriptor. */
bool input_file_is_pending(const struct input_file *f);

/* Returns ERR_INVALID, with `problem` as a message about the file's decompressed content. */
int input_file_refuse(
        const char *name, enum compression compression, const char *problem, struct error *err);

struct input_file_preview {
    size_t size;
    bool is_complete; /* the bytes are the whole content of an intact file */
    enum compression compression; /* It may be undecided if no bytes were stored. */
};

/* Stores the first bytes that input_file_read would return for `path`, where "-" is standard
 * input, without consuming them. The preview is empty and incomplete for anything but a
 * readable regular file. Damage only shortens the preview; input_file_read reports it. */
struct input_file_preview input_file_peek(
        const char *path, bool decompresses, uint8_t *to, size_t capacity);
