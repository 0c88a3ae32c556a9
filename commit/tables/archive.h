/* The archive: finished source names that the table of names has evicted.
 *
 * The newest COMMIT_ARCHIVE_ENTRIES_MAX names have an *entry* with their record count and their
 * position. A source that asks for such a name gets it back into the table, and resumes as if it
 * had never left. Older names are *condensed* to a fingerprint of 8 bytes, which shows only that
 * they have finished. A source that asks for a condensed name is refused.
 *
 * The archive is too large for one message, so it is a hash table whose buckets are copied one by
 * one. Each bucket is a string of bytes with a checksum. A *listing* describes all buckets, and
 * includes the bytes of some. Numbers are little-endian.
 *
 *   bucket       entries in the order of their arrival; then, if it has condensed names, 41 bytes
 *                0xff and one group for each of their stages
 *   entry        XXH3-64 of "STAGE NAME" u64, XXH3-64 of the stage u64, records u64, ended u64,
 *                position_at u64, size of the position u8, position; if 128 is added to that size,
 *                the name's beginning u64 follows
 *   group        XXH3-64 of the stage u64, count u32, and that many fingerprints
 *   fingerprint  XXH3-64 of "STAGE NAME" u64; its lowest byte, which the bucket implies, is
 *                replaced by 1 if the source ended without all its input, and otherwise by 0
 *   listing      for each bucket: checksum u64 (0 if it is empty), size u32, and that many bytes,
 *                which are either the whole bucket or nothing
 *
 * An archive is *extended* if it has groups or beginnings, which release 0.16 cannot read.
 *
 * A lookup or a change touches one bucket, and an epoch without a new name touches none. */
#pragma once

#include "base/writer.h"
#include "shuffle/exactly_once/tables/name_list.h"

enum {
    COMMIT_ARCHIVE_ENTRIES_MAX = 32000,
    /* When the groups have this size, which is 8 million names, new names wait
     * (policy/name_plan.h). Each bucket then still fits into a message. */
    COMMIT_ARCHIVE_GROUPS_BYTES_MAX = 64 * 1000 * 1000,
    COMMIT_ARCHIVE_BUCKETS = 256,
    /* The protocol level of the nodes that can keep an extended archive. */
    COMMIT_EXTENDED_ARCHIVE_LEVEL = 15,
};

struct commit_bucket {
    uint8_t *data;
    size_t size;
    uint64_t checksum;
};

/* A zeroed struct is an empty archive. */
struct commit_archive {
    struct commit_bucket buckets[COMMIT_ARCHIVE_BUCKETS];
    /* All names, the names with an entry, and the entries with a beginning. */
    size_t count;
    size_t entries_count;
    size_t beginnings_count;
    size_t groups_bytes;
    /* The buckets of a newer archive that have arrived so far. They are not replicated state. */
    struct commit_bucket received[COMMIT_ARCHIVE_BUCKETS];
    size_t received_bytes;
};

void commit_archive_close(struct commit_archive *a);

static inline bool commit_archive_is_extended(const struct commit_archive *a)
{
    return a->groups_bytes > 0 || a->beginnings_count > 0;
}

static inline bool commit_archive_is_full(const struct commit_archive *a)
{
    return a->groups_bytes >= COMMIT_ARCHIVE_GROUPS_BYTES_MAX;
}

/* Sets `entry` and returns true if the archive has the stage and name of `name`. The entry has no
 * holder, borrows from `name`, and is valid until the archive changes. A condensed name is
 * presented as having ended in epoch 1, without records. */
bool commit_archive_find(const struct commit_archive *a, const struct shuffle_name *name,
        struct shuffle_name *entry);

bool commit_archive_is_condensed(const struct commit_archive *a, const struct shuffle_name *name);

/* Adds an entry for a name that the archive does not have. */
void commit_archive_add(struct commit_archive *a, const struct shuffle_name *name);

/* Condenses the oldest entries until at most COMMIT_ARCHIVE_ENTRIES_MAX remain. */
void commit_archive_condense(struct commit_archive *a);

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
