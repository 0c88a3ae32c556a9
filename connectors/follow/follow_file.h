/* An open file of a log, and how it is recognized by its content (follow_position.h). */
#pragma once

#include "connectors/follow/follow_files.h"
#include "connectors/follow/follow_position.h"

enum {
    FOLLOW_HEAD_BYTES_MAX = 1 << 20, /* A longer first record is identified by this much of it. */
    /* Different files of a log are assumed to differ within this many bytes. */
    FOLLOW_BANNER_BYTES = 4096,
    FOLLOW_HISTORY_MAX = 1024,
};

/* How the files of a log are read. */
struct follow_log {
    const struct follow_files *files;
    const struct rows_options *rows;
};

/* A struct that is all zeros is closed. */
struct follow_file {
    void *handle;
    char name[ROWS_NAME_BYTES]; /* The name under which it was opened. */
    bool is_live; /* That name was the name of the live file. */
    struct follow_stat stat; /* As of the time when it was opened. */
    /* The offset of the content. A program that does not append, and whose file was truncated,
     * leaves NUL bytes before it. */
    uint64_t begin;
    uint64_t head; /* 0 if the file contains no complete record yet. */
    bool is_unended; /* Its first record has no line end, so `head` changes if the file grows. */
};

/* Opens a file and computes its head. In a rotated file, a last line without an end is complete. */
int follow_file_open(const struct follow_log *log, const char *name, bool is_live,
        struct follow_file *file, struct error *err);
void follow_file_close(const struct follow_log *log, struct follow_file *file);

/* Returns the beginning of the content, or no bytes after an error. */
struct bytes follow_file_start(const struct follow_log *log, const struct follow_file *file,
        uint8_t memory[static FOLLOW_BANNER_BYTES]);

/* Reads the window before an offset. Returns 1, 0 if the file is shorter, or an error. */
int follow_file_read_window(const struct follow_log *log, const struct follow_file *file,
        uint64_t offset, struct follow_window *window, struct error *err);

/* Returns 1 if the file contained the place's head when it was opened and contains its window now,
 * 0 if it does not, or an error. */
int follow_file_contains(const struct follow_log *log, const struct follow_file *file,
        const struct follow_place *place, struct error *err);

/* Returns 1 if the file still has the head with which it was opened, 0 if not, or an error. */
int follow_file_has_same_head(
        const struct follow_log *log, const struct follow_file *file, struct error *err);

/* True if the file `next` continues the JSON object that is the unread rest of `in`. */
bool follow_file_continues_object(
        const struct follow_log *log, const struct follow_file *next, const struct input *in);

struct follow_fingerprint {
    struct bytes start; /* Up to FOLLOW_BANNER_BYTES from the beginning of the content. */
    struct follow_place end; /* If `is_partial` is set, this is only the end of `start`. */
    uint64_t inode;
    bool is_partial;
    bool is_presumed; /* Only its place in a listing shows that the file was passed. */
    uint8_t *memory; /* The history's own copy of `start`. */
};

/* Fingerprints of the files that a follower has passed, by which it recognizes their copies.
 *
 * The history is not stored. A follower that starts rebuilds it from the older files that still
 * exist. When it is full, the oldest fingerprint is dropped. A zeroed struct is empty. */
struct follow_history {
    struct follow_fingerprint *files;
    size_t count;
};

/* Copies the fingerprint and its `start`. */
void follow_history_add(struct follow_history *h, struct follow_fingerprint file);

/* Adds a file that this command has not read, as far as `size`, or all of it if that is 0. */
void follow_history_presume(struct follow_history *h, const struct follow_log *log,
        const struct follow_file *file, uint64_t size);

void follow_history_close(struct follow_history *h);
