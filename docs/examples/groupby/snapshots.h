/* The files of one peer: its two latest snapshots, its epoch and its result. Each is replaced as a
 * whole, and survives a power failure. Every function ends the program if the disk fails. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* The place in the input up to which all rows are in the states of the peers. */
struct position {
    uint64_t snapshot; /* Snapshot 0 is the empty state, and has no file. */
    uint64_t offset;
    uint64_t lines;
};

/* Creates the directory if necessary, and locks it. */
void snapshots_open(const char *directory);

/* Stores a line that describes a part of the job, and ends the program if that has changed. */
void snapshots_claim(const char *part, const char *description);

uint64_t snapshots_newest(void);

/* Saves the query's state together with the position. */
void snapshots_save(struct position position);

/* Returns the query to a snapshot, and deletes everything that is newer. */
struct position snapshots_restore(uint64_t number);

uint64_t snapshots_read_epoch(void);
void snapshots_write_epoch(uint64_t epoch);

void snapshots_write_result(void);
bool snapshots_have_result(void);
