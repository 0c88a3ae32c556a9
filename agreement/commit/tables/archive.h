/* The archive: finished source names that the table of names has evicted.
 *
 * An archived name is reduced to a fingerprint, but keeps its record count and its position. A
 * source that asks for it gets it back into the table, and resumes as if it had never left.
 *
 * The archive is too large for one message, so it is a hash table whose buckets are copied one by
 * one. Each bucket is a string of entries in the order of their arrival, and has a checksum. A
 * *listing* describes all buckets, and includes the entries of some. Numbers are little-endian.
 *
 *   entry     XXH3-64 of "STAGE NAME" u64, XXH3-64 of the stage u64, records u64, ended u64,
 *             position_at u64, size of the position u8, position
 *   listing   for each bucket: checksum u64 (0 if it is empty), size u32, and that many bytes,
 *             which are either all of its entries or none
 *
 * A lookup or a change touches one bucket, and an epoch without a new name touches none. */
#pragma once

#include "base/writer.h"
#include "shuffle/exactly_once/tables/name_list.h"

enum {
    /* When the archive has this many names, the leader archives no more (policy/name_plan.h). */
    COMMIT_ARCHIVE_NAMES_MAX = 32000,
    COMMIT_ARCHIVE_BUCKETS = 256,
    /* The protocol level of the nodes that can keep an archive. */
    COMMIT_ARCHIVE_LEVEL = 14,
};

struct commit_bucket {
    uint8_t *entries;
    size_t size;
    uint64_t checksum;
};

/* A zeroed struct is an empty archive. */
struct commit_archive {
    struct commit_bucket buckets[COMMIT_ARCHIVE_BUCKETS];
    size_t count;
    /* The buckets of a newer archive that have arrived so far. They are not replicated state. */
    struct commit_bucket received[COMMIT_ARCHIVE_BUCKETS];
    size_t received_bytes;
};

void commit_archive_close(struct commit_archive *a);

/* Sets `entry` and returns true if the archive has the stage and name of `name`. The entry has no
 * holder, borrows from `name`, and is valid until the archive changes. */
bool commit_archive_find(const struct commit_archive *a, const struct shuffle_name *name,
        struct shuffle_name *entry);

/* Adds a name that the archive does not have. */
void commit_archive_add(struct commit_archive *a, const struct shuffle_name *name);

/* Removes the name, if the archive has it. */
void commit_archive_remove(struct commit_archive *a, const struct shuffle_name *name);

/* These two visit the whole archive. */
size_t commit_archive_count_stage(const struct commit_archive *a, struct bytes stage);
void commit_archive_remove_stage(struct commit_archive *a, struct bytes stage);

/* --- copying to another node, or to the disk --- */

/* Appends a listing to `w`, whose memory is from malloc and grows. It includes the buckets that the
 * listing `known` does not show, up to about `bytes_max`. Returns whether it includes all those. */
bool commit_archive_list(
        const struct commit_archive *a, struct bytes known, size_t bytes_max, struct writer *w);

/* Like commit_archive_list, but includes no entries, and counts the received buckets as known. */
void commit_archive_list_known(const struct commit_archive *a, struct writer *w);

/* Keeps the buckets that the listing includes. Returns whether any of them is new. */
bool commit_archive_receive(struct commit_archive *a, struct bytes listing);

/* Returns whether this node has, or has received, every bucket of the listing. An empty listing
 * describes an empty archive. */
bool commit_archive_can_load(const struct commit_archive *a, struct bytes listing);

/* Becomes the archive that the listing describes, which commit_archive_can_load must allow. */
void commit_archive_load(struct commit_archive *a, struct bytes listing);
