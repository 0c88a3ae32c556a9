/* The interface through which a follower sees its log: the live file, and the rotated files beside
 * it. connectors/follow/send_follow_posix.c implements it, and so does the simulated directory of
 * the tests. A follower never changes a file. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/error.h"

struct follow_stat {
    /* Never 0. An inode identifies a file only while the file is open, because it is reused. */
    uint64_t inode;
    uint64_t size; /* The size on disk. */
    uint64_t modified_ns;
    /* These two fields are valid only for an open file. */
    bool is_deleted;
    bool is_compressed;
};

/* Receives one file of a listing. `name` is borrowed. */
typedef void follow_add_function(void *listing, const char *name, const struct follow_stat *stat);

enum follow_level {
    FOLLOW_NOTICE,
    FOLLOW_WARNING, /* This and the following levels are shown even with --quiet. */
    FOLLOW_WAIT, /* No lines can be read. The report is repeated every second while that lasts. */
    FOLLOW_LOSS, /* Lines were not sent, or may have been missed. */
};

struct follow_files {
    const char *path; /* The name of the live file. */
    /* The user has given a pattern, so every listed file is a rotated file. Otherwise the listing
     * contains the files whose names begin with `path`, and the follower selects among them. */
    bool has_pattern;
    bool is_dated; /* `path` is a pattern too, and the newest listed file is the live file. */
    void *context;
    int (*list)(void *context, follow_add_function *add, void *listing, struct error *err);
    /* Examines the live file. Returns ERR_NOT_FOUND if it does not exist. */
    int (*stat_path)(void *context, struct follow_stat *stat, struct error *err);
    int (*open)(void *context, const char *name, void **handle, struct error *err);
    void (*stat)(void *handle, struct follow_stat *stat);
    /* Reads the decompressed content at `offset`. `size` is less than `capacity` only at the end of
     * the file. Reading backwards in a compressed file is slow. */
    int (*read)(void *handle, uint64_t offset, uint8_t *to, size_t capacity, size_t *size,
            struct error *err);
    void (*close)(void *handle);
    /* Tells the user something. Waits and losses also reach the cluster. */
    void (*report)(void *context, enum follow_level level, const char *text);
};
