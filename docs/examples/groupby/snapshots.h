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
    uint64_t inputs_checksum; /* This covers the input files of all peers. */
    uint64_t largest_snapshot_bytes; /* The maximum over all peers, one round earlier. */
};

/* Creates the directory if necessary, and locks it. */
void snapshots_open(const char *directory);

/* Stores the checksum of a part of the job. Ends the program instead if the directory contains
 * snapshots that were taken with another checksum. The part "code" must be claimed first. */
void snapshots_claim(const char *part, uint64_t checksum);

uint64_t snapshots_newest(void);

/* Returns the size in bytes of one of the two latest snapshots. */
uint64_t snapshots_size(uint64_t number);

/* Saves the query's state together with the position. */
void snapshots_save(struct position position);

/* Returns the query to a snapshot, and deletes everything that is newer. Ends the program if the
 * snapshot was computed from other inputs. */
struct position snapshots_restore(uint64_t number, uint64_t inputs_checksum);

/* Deletes the result, and all snapshots with a higher number. */
void snapshots_delete_after(uint64_t number);

uint64_t snapshots_read_epoch(void);
void snapshots_write_epoch(uint64_t epoch);

void snapshots_write_result(void);
bool snapshots_have_result(void);

/* Only a result that this process has written is known to match the inputs of the other peers. */
bool snapshots_result_is_current(void);
