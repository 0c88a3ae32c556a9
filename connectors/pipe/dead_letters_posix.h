/* Dead letters: the input that a pipe has set aside in DIR/failed.
 *
 * The pipe counts their records for its reports to the node. An operator may edit, replay or delete
 * these files at any time, so the count comes from the files themselves. They are read again only
 * after a name, a size or a timestamp has changed. A file that is not empty counts as at least one
 * record, even if it cannot be read.
 *
 * Such a file contains records but not their keys, so it must be sent again with the flags of its
 * first `weft send`. The pipe does not know those flags, but it can tell that some were needed, and
 * leaves an empty file in DIR to say so. `weft send` then refuses the files in DIR/failed unless it
 * has flags of that kind. */
#pragma once

#include "connectors/input/send_input_options_posix.h"

/* The files begin with a CSV header. */
#define DEAD_LETTERS_HAS_HEADER ".failed-header"
/* The files contain records that are not their own keys. */
#define DEAD_LETTERS_HAS_KEYS ".failed-keys"

/* The caller sets the first three fields, which are borrowed, and leaves the others zero. */
struct dead_letters {
    int fd; /* The open directory DIR. */
    const char *stage; /* The stage of the pipe's input. */
    uint8_t terminator; /* The byte that ends each record. */
    uint64_t listing_hash; /* Identifies the files that `records` was counted in. */
    uint64_t records;
};

/* Returns the number of records that are set aside now. One thread at a time may use `d`. */
uint64_t dead_letters_count(struct dead_letters *d);

/* Checks the files of `options`, or the directory `spool_path` if that is not NULL. Returns 0, or
 * the exit code after a message. */
int dead_letters_check_replay(const struct send_input_options *options, const char *spool_path);
