/* Snapshots and their atomic commit, in a directory that all copies share.
 *
 *     job/identity                        the job's id, its query and its input
 *     job/head-N-ATTEMPT-PARTS-WATERMARK  an empty file, whose name is the committed snapshot
 *     parts/N-ATTEMPT-RANK.state          one copy's part of snapshot N
 *     parts/N-ATTEMPT-RANK.results        that copy's results, until they are published
 *     output/N-RANK.csv                   published results, which readers may delete
 *
 * A commit renames the head. No name ever returns, so each snapshot has exactly one successor,
 * however many groups of copies believe that they run the job. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

struct store {
    const char *path;
    int fd;
};

struct snapshot {
    uint64_t number;
    uint64_t attempt;
    uint64_t parts;
    uint64_t watermark;
};

struct name {
    char text[128];
};

void store_open(struct store *store, const char *path);
bool store_has_job(const struct store *store);

/* Of several copies that create a job at once, one succeeds, and the others change nothing. */
void store_create_job(const struct store *store, uint64_t input_checksum);

/* Returns the job's id. Exits if the job has another input or query. */
uint64_t store_join_job(const struct store *store, uint64_t input_checksum);

struct snapshot store_read_head(const struct store *store);

/* Replaces `head` by `next`, whose parts must be durable. Returns NULL, or why it has failed. */
const char *store_commit(const struct store *store, struct snapshot head, struct snapshot next);

/* Publishes a committed snapshot's results, and deletes older parts. This must precede the next
 * commit. Any copy may repeat it at any later time. */
void store_publish(const struct store *store, struct snapshot head);

struct name store_part_name(struct snapshot snapshot, size_t rank, const char *suffix);

/* Returns NULL if the file does not exist. */
FILE *store_open_file(const struct store *store, const char *name);
FILE *store_create_file(const struct store *store, const char *name);

/* Syncs and closes a new file. Returns false if NFS reports that another copy has deleted it. */
bool store_finish_file(const struct store *store, FILE *file);
void store_sync_directory(const struct store *store, const char *name);
