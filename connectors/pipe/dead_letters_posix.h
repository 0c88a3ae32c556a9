/* Counts dead letters: the records in a pipe's DIR/failed, for its reports to the node.
 *
 * An operator may edit, replay or delete these files at any time, so the count comes from the files
 * themselves. They are read again only after a name, a size or a timestamp has changed. A file that
 * is not empty counts as at least one record, even if it cannot be read. */
#pragma once

#include <stdint.h>

/* The caller sets the first three fields, which are borrowed, and leaves the others zero. */
struct dead_letters {
    int fd; /* The open directory DIR. */
    const char *stage; /* The stage of the pipe's input. */
    char terminator; /* The byte that ends each record. */
    uint64_t listing_hash; /* Identifies the files that `records` was counted in. */
    uint64_t records;
};

/* Returns the number of records that are set aside now. One thread at a time may use `d`. */
uint64_t dead_letters_count(struct dead_letters *d);
