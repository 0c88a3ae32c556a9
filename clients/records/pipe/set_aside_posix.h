/* The dead-letter directory of a pipe: DIR/failed holds the input on which the program has failed
 * --max-failures times.
 *
 *   copy of the input ──commit──► DIR/failed-EPOCH-RECORDS ──publish──► DIR/failed/STAGE-EPOCH
 *
 * The first rename is the commit point. Before it, the batches are still the input of the next
 * run. After it, the pipe removes the batches up to EPOCH and then publishes the file; after a
 * crash, the next pipe completes both steps before it runs the program. Each record is therefore
 * either processed or set aside, and never both.
 *
 * Weft never removes a published file. */
#pragma once

#include <stdint.h>

#include "base/error.h"
#include "clients/records/replay_posix.h"

#define SET_ASIDE_DIRECTORY REPLAY_DIRECTORY
/* Matches the name of a file that is not published yet. */
#define SET_ASIDE_PENDING "failed-[0-9]*-[0-9]*"

enum {
    SET_ASIDE_NAME_BYTES = 128,
};

struct set_aside {
    const char *path; /* the pipe's directory; borrowed */
    int fd; /* the pipe's directory, opened; borrowed */
    const char *stage; /* borrowed */
    uint64_t records; /* records that this process has set aside */
};

struct set_aside_usage {
    uint64_t files;
    uint64_t bytes;
};

struct set_aside_usage set_aside_measure(const struct set_aside *a);

/* Creates DIR/failed if it is missing. Returns 0, or -1 and sets errno. */
int set_aside_prepare(const struct set_aside *a);

/* Records what sending the next file again will need (clients/records/replay_posix.h). The notes
 * become durable with the file's commit point. Returns 0, or -1 and sets errno. */
int set_aside_note_format(const struct set_aside *a, bool has_header, bool has_keys);

/* Write and parse the name of a file that is not published yet. */
void set_aside_name(uint64_t epoch, uint64_t records, char name[static SET_ASIDE_NAME_BYTES]);
uint64_t set_aside_epoch(const char *name);

/* Moves the file into DIR/failed and reports it. Its batches must have been removed. Returns 0, or
 * the exit code after a message. */
int set_aside_publish(struct set_aside *a, const char *name);

/* Reports the input that has been set aside, also by earlier pipes. Returns CLI_EXIT_FAILURE if there
 * is any, and 0 otherwise. */
int set_aside_report(const struct set_aside *a);
