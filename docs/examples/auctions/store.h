/* Snapshots and their atomic commit, in a directory that all copies share.
 *
 *     job/identity                         the job's id, its query and its input
 *     job/program-ID-CHECKSUM              an empty file, whose name identifies the executable
 *     job/head-ID-...                      an empty file, whose name is the committed snapshot
 *     parts/jobID-N-ATTEMPT-RANK.state     one copy's part of snapshot N
 *     parts/jobID-N-ATTEMPT-RANK.results   that copy's results, until they are published
 *     output/N-RANK.csv                    published results, which readers may delete
 *
 * A commit renames the head. No name ever returns, so each snapshot has exactly one successor,
 * however many groups of copies believe that they run the job. The names contain the job's id, so a
 * copy that wakes after the store was emptied cannot touch the next job's files. */
#pragma once

#include <dirent.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "input.h"
#include "util.h"

#define STORE_FORMAT 2

/* A listing that overlaps a commit may contain two heads or none, and is then repeated. */
#define LISTINGS_MAX 100

struct identity {
    uint64_t job_id;
    uint64_t query_version;
    uint64_t row_size;
    /* The seal, or the checksum of the names if the job began with --follow. */
    uint64_t input_checksum;
};

struct store {
    const char *path;
    int fd;
    struct identity identity;
};

struct snapshot {
    uint64_t format; /* The format of the parts. */
    uint64_t sweep_id; /* Random if store_sweep has renamed the head, and otherwise 0. */
    uint64_t seal; /* The checksum of the whole input, or 0 while the input may grow. */
    uint64_t number;
    uint64_t attempt;
    uint64_t parts;
    uint64_t watermark;
};

void store_open(struct store *store, const char *path);
bool store_has_job(const struct store *store);

/* Of several copies that create a job at once, one succeeds, and the others change nothing. */
void store_create_job(struct store *store, const struct input *input);

/* Reads the job's identity. Exits if the job has another input, query or executable. */
void store_join_job(struct store *store, const struct input *input);

/* Exits if the input does not match the seal. A seal of 0 matches any input. */
void store_require_seal(const struct store *store, uint64_t seal, const struct input *input);

/* Exits if the store now belongs to another job. */
struct snapshot store_read_head(const struct store *store);

/* Replaces `head` by `next`, whose parts must be durable. Returns NULL, or why it has failed. */
const char *store_commit(const struct store *store, struct snapshot head, struct snapshot next);

/* Publishes a committed snapshot's results, and deletes the parts that it has made obsolete. This
 * must precede the next commit. Any copy may repeat it at any later time. */
void store_publish(const struct store *store, struct snapshot head);

/* Deletes the parts of uncommitted snapshots if they have piled up or room is short. It renames the
 * head first, so the commit of every attempt that has already begun will fail. */
void store_sweep(const struct store *store, struct snapshot *head);

/* --- Single files --- */

/* Renames the head, unless it no longer has the name `from`. Returns whether it did so. */
bool store_move_head(const struct store *store, struct name from, struct snapshot to);

/* Moves one part's results to the output. The commit of their snapshot must be durable. */
void store_publish_part(
        const struct store *store, struct name results, uint64_t number, size_t rank);

struct name store_part_name(
        const struct store *store, struct snapshot snapshot, size_t rank, const char *suffix);

/* Returns NULL if the file does not exist. */
FILE *store_open_file(const struct store *store, const char *name);
FILE *store_create_file(const struct store *store, const char *name);

/* Syncs and closes a new file. Returns false if NFS reports that another copy has deleted it. */
bool store_finish_file(const struct store *store, FILE *file);
void store_sync_directory(const struct store *store, const char *name);

/* Returns the number of entries, which are sorted by name. The caller frees each, and the array. */
int store_list_directory(const struct store *store, const char *name, struct dirent ***entries);
