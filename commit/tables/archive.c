#include "commit/tables/archive.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/reader.h"
#include "base/xmalloc.h"
#include "shuffle/wire/passed_position.h"
#include "shuffle/wire/wire.h"

enum {
    ENTRY_HEAD_BYTES = 5 * 8 + 1,
    ENTRY_BYTES_MAX = ENTRY_HEAD_BYTES + SHUFFLE_POSITION_MAX + 8,
    HAS_BEGINNING = 128,
    /* The groups of a bucket follow ENTRY_HEAD_BYTES of these, which cannot begin an entry. */
    SEPARATOR = 0xff,
    GROUP_HEAD_BYTES = 8 + 4,
    FINGERPRINT_BYTES = 8,
    BUCKET_HEAD_BYTES = 8 + 4,
    /* Twice the size of the largest archive. No node has a reason to send more. */
    RECEIVED_BYTES_MAX =
            2 * (COMMIT_ARCHIVE_ENTRIES_MAX * ENTRY_BYTES_MAX + COMMIT_ARCHIVE_GROUPS_BYTES_MAX),
};

static_assert(COMMIT_ARCHIVE_BUCKETS == 256, "a bucket implies one byte of its fingerprints");

/* --- reading a bucket --- */

/* The two hashes that identify a name. */
struct key {
    uint64_t name_hash;
    uint64_t stage_hash;
};

static struct key key_of(const struct shuffle_name *name)
{
    uint8_t text[2 * SHUFFLE_STAGE_MAX + 1];
    struct writer w = writer_of(text, sizeof(text));

    writer_put(&w, name->stage);
    writer_u8(&w, ' ');
    writer_put(&w, name->name);
    assert(!w.failed);
    return (struct key){hash_xxh3(writer_bytes(&w)), hash_xxh3(name->stage)};
}

static size_t bucket_of(struct key key)
{
    return (size_t)(key.name_hash % COMMIT_ARCHIVE_BUCKETS);
}

static struct bytes bytes_in(const struct commit_bucket *b)
{
    return bytes_of(b->data, b->size);
}

/* Returns the bytes of the next entry, which are empty after the last or if it is malformed. */
static struct bytes take_entry(struct reader *r)
{
    size_t position_size;
    size_t size;

    if (r->rest.size < ENTRY_HEAD_BYTES) {
        return bytes_of(NULL, 0);
    }
    position_size = r->rest.data[ENTRY_HEAD_BYTES - 1] % HAS_BEGINNING;
    size = ENTRY_HEAD_BYTES + position_size;
    if (r->rest.data[ENTRY_HEAD_BYTES - 1] >= HAS_BEGINNING) {
        size += 8;
    }
    if (position_size > SHUFFLE_POSITION_MAX || size > r->rest.size) {
        return bytes_of(NULL, 0);
    }
    return reader_take(r, size);
}

static struct key key_in(struct bytes entry)
{
    struct reader r = reader_of(entry);
    struct key key;

    key.name_hash = reader_u64le(&r);
    key.stage_hash = reader_u64le(&r);
    return key;
}

/* Sets the fields of `name` that an entry stores. */
static void decode_entry(struct bytes entry, struct shuffle_name *name)
{
    struct reader r = reader_of(bytes_skip(entry, sizeof(struct key)));

    name->records = reader_u64le(&r);
    name->ended = reader_u64le(&r);
    name->position_at = reader_u64le(&r);
    name->position = reader_take(&r, reader_u8(&r) % HAS_BEGINNING);
    name->beginning = r.rest.size > 0 ? reader_u64le(&r) : 0;
}

/* Returns the bytes of the entry, which are empty if there is none. */
static struct bytes find_entry(const struct commit_bucket *b, struct key key)
{
    struct reader r = reader_of(bytes_in(b));
    struct bytes entry;

    while ((entry = take_entry(&r)).size > 0) {
        struct key found = key_in(entry);

        if (found.name_hash == key.name_hash && found.stage_hash == key.stage_hash) {
            break;
        }
    }
    return entry;
}

/* Returns the offset of the separator, or the bucket's size if there is none. */
static size_t end_of_entries(const struct commit_bucket *b)
{
    struct reader r = reader_of(bytes_in(b));

    while (take_entry(&r).size > 0) {
    }
    return b->size - r.rest.size;
}

struct group {
    uint64_t stage_hash;
    struct bytes fingerprints;
};

/* The fingerprints are empty after the last group, or if it is malformed. */
static struct group take_group(struct reader *r)
{
    struct group group;

    group.stage_hash = reader_u64le(r);
    group.fingerprints = reader_take(r, (size_t)reader_u32le(r) * FINGERPRINT_BYTES);
    return group;
}

/* Returns the fingerprints of a stage, which are empty if there are none. */
static struct bytes find_group(const struct commit_bucket *b, uint64_t stage_hash)
{
    struct reader r = reader_of(bytes_in(b));
    struct group group;

    (void)reader_take(&r, end_of_entries(b) + ENTRY_HEAD_BYTES);
    do {
        group = take_group(&r);
    } while (group.fingerprints.size > 0 && group.stage_hash != stage_hash);
    return group.fingerprints;
}

/* Returns the name's fingerprint in its group, or NULL. */
static const uint8_t *find_fingerprint(struct bytes group, struct key key)
{
    uint8_t wanted[FINGERPRINT_BYTES];
    struct writer w = writer_of(wanted, sizeof(wanted));

    writer_u64le(&w, key.name_hash);
    for (size_t at = 0; at < group.size; at += FINGERPRINT_BYTES) {
        if (memcmp(group.data + at + 1, wanted + 1, FINGERPRINT_BYTES - 1) == 0) {
            return group.data + at;
        }
    }
    return NULL;
}

/* The contents of a bucket. All numbers are 0 if it is malformed. */
struct tally {
    size_t names;
    size_t entries;
    size_t beginnings;
    size_t groups_bytes;
};

static struct tally tally_of(struct bytes bucket)
{
    const struct tally malformed = {.names = 0};
    struct reader r = reader_of(bucket);
    struct tally tally = {.names = 0};
    struct bytes entry;

    while ((entry = take_entry(&r)).size > 0) {
        tally.names++;
        tally.entries++;
        tally.beginnings += entry.data[ENTRY_HEAD_BYTES - 1] / HAS_BEGINNING;
    }
    if (r.rest.size == 0) {
        return tally;
    }
    if (r.rest.size <= ENTRY_HEAD_BYTES || r.rest.data[ENTRY_HEAD_BYTES - 1] != SEPARATOR) {
        return malformed;
    }
    (void)reader_take(&r, ENTRY_HEAD_BYTES);
    tally.groups_bytes = r.rest.size;
    while (r.rest.size > 0) {
        size_t count = take_group(&r).fingerprints.size / FINGERPRINT_BYTES;

        if (count == 0) {
            return malformed;
        }
        tally.names += count;
    }
    return tally;
}

/* --- changing a bucket --- */

static uint64_t checksum_of(struct bytes bucket)
{
    return bucket.size == 0 ? 0 : hash_xxh3(bucket) | 1;
}

/* Every change of a bucket lies between these two calls, which maintain the totals. */
static void begin_change(struct commit_archive *a, const struct commit_bucket *b)
{
    struct tally tally = tally_of(bytes_in(b));

    a->count -= tally.names;
    a->entries_count -= tally.entries;
    a->beginnings_count -= tally.beginnings;
    a->groups_bytes -= tally.groups_bytes;
}

static void end_change(struct commit_archive *a, struct commit_bucket *b)
{
    struct tally tally = tally_of(bytes_in(b));

    assert((tally.names == 0) == (b->size == 0));
    a->count += tally.names;
    a->entries_count += tally.entries;
    a->beginnings_count += tally.beginnings;
    a->groups_bytes += tally.groups_bytes;
    b->checksum = checksum_of(bytes_in(b));
}

static size_t offset_of(const struct commit_bucket *b, const uint8_t *at)
{
    return (size_t)(at - b->data);
}

/* Opens a gap, and returns a writer for it. */
static struct writer insert(struct commit_bucket *b, size_t at, size_t size)
{
    b->data = xrealloc(b->data, b->size + size);
    memmove(b->data + at + size, b->data + at, b->size - at);
    b->size += size;
    return writer_of(b->data + at, size);
}

static void erase(struct commit_bucket *b, size_t at, size_t size)
{
    array_remove(b->data, &b->size, at, size, 1);
}

/* Sets the count of the group whose fingerprints begin at the offset `at`. */
static void set_group_size(struct commit_bucket *b, size_t at, size_t size)
{
    struct writer w = writer_of(b->data + at - 4, 4);

    writer_u32le(&w, (uint32_t)(size / FINGERPRINT_BYTES));
}

static void add_fingerprint(struct commit_bucket *b, struct key key, bool is_incomplete)
{
    struct bytes group = find_group(b, key.stage_hash);
    struct writer w;
    size_t at;

    if (end_of_entries(b) == b->size) {
        w = insert(b, b->size, ENTRY_HEAD_BYTES);
        memset(w.data, SEPARATOR, ENTRY_HEAD_BYTES);
    }
    if (group.size == 0) {
        w = insert(b, b->size, GROUP_HEAD_BYTES);
        writer_u64le(&w, key.stage_hash);
        at = b->size;
    } else {
        at = offset_of(b, group.data);
    }
    w = insert(b, at + group.size, FINGERPRINT_BYTES);
    writer_u64le(&w, (key.name_hash & ~UINT64_C(0xff)) | (is_incomplete ? 1 : 0));
    set_group_size(b, at, group.size + FINGERPRINT_BYTES);
}

/* Removes some fingerprints of a group. An empty group is removed too, and so is the separator with
 * the last group. */
static void erase_fingerprints(struct commit_bucket *b, struct bytes group, struct bytes erased)
{
    size_t at = offset_of(b, group.data);

    if (erased.size < group.size) {
        erase(b, offset_of(b, erased.data), erased.size);
        set_group_size(b, at, group.size - erased.size);
        return;
    }
    erase(b, at - GROUP_HEAD_BYTES, GROUP_HEAD_BYTES + group.size);
    if (end_of_entries(b) + ENTRY_HEAD_BYTES == b->size) {
        b->size -= ENTRY_HEAD_BYTES;
    }
}

static void clear_bucket(struct commit_bucket *b)
{
    free(b->data);
    *b = (struct commit_bucket){.data = NULL};
}

static void drop_received(struct commit_archive *a)
{
    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        clear_bucket(&a->received[i]);
    }
    a->received_bytes = 0;
}

void commit_archive_close(struct commit_archive *a)
{
    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        clear_bucket(&a->buckets[i]);
    }
    drop_received(a);
    *a = (struct commit_archive){.count = 0};
}

/* --- names --- */

bool commit_archive_find(
        const struct commit_archive *a, const struct shuffle_name *name, struct shuffle_name *entry)
{
    struct key key = key_of(name);
    const struct commit_bucket *b = &a->buckets[bucket_of(key)];
    struct bytes found = find_entry(b, key);
    const uint8_t *fingerprint;

    if (found.size > 0) {
        *entry = (struct shuffle_name){.stage = name->stage, .name = name->name};
        decode_entry(found, entry);
        return true;
    }
    fingerprint = find_fingerprint(find_group(b, key.stage_hash), key);
    if (fingerprint == NULL) {
        return false;
    }
    *entry = (struct shuffle_name){.stage = name->stage,
            .name = name->name,
            .ended = 1,
            .position = bytes_text(fingerprint[0] != 0 ? SHUFFLE_INCOMPLETE_POSITION : ""),
            .is_condensed = true};
    return true;
}

bool commit_archive_is_condensed(const struct commit_archive *a, const struct shuffle_name *name)
{
    struct shuffle_name entry;

    return commit_archive_find(a, name, &entry) && entry.is_condensed;
}

void commit_archive_add(struct commit_archive *a, const struct shuffle_name *name)
{
    struct key key = key_of(name);
    struct commit_bucket *b = &a->buckets[bucket_of(key)];
    bool has_beginning = name->beginning != 0;
    struct writer w;

    begin_change(a, b);
    w = insert(
            b, end_of_entries(b), ENTRY_HEAD_BYTES + name->position.size + (has_beginning ? 8 : 0));
    writer_u64le(&w, key.name_hash);
    writer_u64le(&w, key.stage_hash);
    writer_u64le(&w, name->records);
    writer_u64le(&w, name->ended);
    writer_u64le(&w, name->position_at);
    writer_u8(&w, (uint8_t)(name->position.size + (has_beginning ? HAS_BEGINNING : 0)));
    writer_put(&w, name->position);
    if (has_beginning) {
        writer_u64le(&w, name->beginning);
    }
    assert(!w.failed);
    end_change(a, b);
}

static struct bytes first_entry(const struct commit_bucket *b)
{
    struct reader r = reader_of(bytes_in(b));

    return take_entry(&r);
}

/* Names are evicted in the order of their ends, so the oldest entry is the first of its bucket. */
static struct commit_bucket *find_oldest_bucket(struct commit_archive *a)
{
    struct commit_bucket *oldest = NULL;
    uint64_t oldest_ended = 0;

    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        struct bytes entry = first_entry(&a->buckets[i]);
        struct shuffle_name name;

        if (entry.size == 0) {
            continue;
        }
        decode_entry(entry, &name);
        if (oldest == NULL || name.ended < oldest_ended) {
            oldest = &a->buckets[i];
            oldest_ended = name.ended;
        }
    }
    assert(oldest != NULL);
    return oldest;
}

void commit_archive_condense(struct commit_archive *a)
{
    while (a->entries_count > COMMIT_ARCHIVE_ENTRIES_MAX) {
        struct commit_bucket *b = find_oldest_bucket(a);
        struct bytes entry = first_entry(b);
        struct shuffle_name name;

        decode_entry(entry, &name);
        begin_change(a, b);
        add_fingerprint(b, key_in(entry), shuffle_name_is_incomplete(&name));
        erase(b, 0, entry.size);
        end_change(a, b);
    }
}

void commit_archive_remove(struct commit_archive *a, const struct shuffle_name *name)
{
    struct key key = key_of(name);
    struct commit_bucket *b = &a->buckets[bucket_of(key)];
    struct bytes entry = find_entry(b, key);
    struct bytes group = find_group(b, key.stage_hash);
    const uint8_t *fingerprint = find_fingerprint(group, key);

    if (entry.size == 0 && fingerprint == NULL) {
        return;
    }
    begin_change(a, b);
    if (entry.size > 0) {
        erase(b, offset_of(b, entry.data), entry.size);
    } else {
        erase_fingerprints(b, group, bytes_of(fingerprint, FINGERPRINT_BYTES));
    }
    end_change(a, b);
}

size_t commit_archive_count_stage(const struct commit_archive *a, struct bytes stage)
{
    uint64_t stage_hash = hash_xxh3(stage);
    size_t count = 0;

    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        struct reader r = reader_of(bytes_in(&a->buckets[i]));
        struct bytes entry;

        while ((entry = take_entry(&r)).size > 0) {
            count += key_in(entry).stage_hash == stage_hash ? 1 : 0;
        }
        count += find_group(&a->buckets[i], stage_hash).size / FINGERPRINT_BYTES;
    }
    return count;
}

static void erase_stage(struct commit_bucket *b, uint64_t stage_hash)
{
    struct bytes group = find_group(b, stage_hash);
    struct reader r;
    struct bytes entry;
    size_t kept_bytes = 0;

    if (group.size > 0) {
        erase_fingerprints(b, group, group);
    }
    r = reader_of(bytes_in(b));
    while ((entry = take_entry(&r)).size > 0) {
        if (key_in(entry).stage_hash != stage_hash) {
            memmove(b->data + kept_bytes, entry.data, entry.size);
            kept_bytes += entry.size;
        }
    }
    if (kept_bytes + r.rest.size < b->size) {
        erase(b, kept_bytes, b->size - r.rest.size - kept_bytes);
    }
}

void commit_archive_remove_stage(struct commit_archive *a, struct bytes stage)
{
    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        begin_change(a, &a->buckets[i]);
        erase_stage(&a->buckets[i], hash_xxh3(stage));
        end_change(a, &a->buckets[i]);
    }
}

/* --- listings --- */

/* A bucket as a listing describes it. */
struct listed {
    uint64_t checksum;
    struct bytes bucket;
};

/* After the end of the listing, all buckets are empty. */
static struct listed take_listed(struct reader *r)
{
    struct listed listed;

    listed.checksum = reader_u64le(r);
    listed.bucket = reader_take(r, reader_u32le(r));
    return listed;
}

static void put_listed(struct writer *w, struct listed listed)
{
    w->data = array_reserve(
            w->data, &w->capacity, w->size + BUCKET_HEAD_BYTES + listed.bucket.size, 1);
    writer_u64le(w, listed.checksum);
    writer_u32le(w, (uint32_t)listed.bucket.size);
    writer_put(w, listed.bucket);
}

bool commit_archive_list(
        const struct commit_archive *a, struct bytes known, size_t bytes_max, struct writer *w)
{
    struct reader r = reader_of(known);
    size_t included_bytes = 0;
    bool is_complete = true;

    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        const struct commit_bucket *b = &a->buckets[i];
        struct listed listed = {.checksum = b->checksum};
        bool is_needed = take_listed(&r).checksum != b->checksum && b->size > 0;

        if (is_needed && included_bytes < bytes_max) {
            listed.bucket = bytes_in(b);
            included_bytes += b->size;
        } else if (is_needed) {
            is_complete = false;
        }
        put_listed(w, listed);
    }
    return is_complete;
}

void commit_archive_list_known(const struct commit_archive *a, struct writer *w)
{
    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        const struct commit_bucket *b = a->received[i].size > 0 ? &a->received[i] : &a->buckets[i];

        put_listed(w, (struct listed){.checksum = b->checksum});
    }
}

bool commit_archive_receive(struct commit_archive *a, struct bytes listing)
{
    struct reader r = reader_of(listing);
    bool has_news = false;

    if (a->received_bytes > RECEIVED_BYTES_MAX) {
        drop_received(a);
    }
    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        struct commit_bucket *b = &a->received[i];
        struct listed listed = take_listed(&r);

        if (listed.checksum != b->checksum && tally_of(listed.bucket).names > 0 &&
                checksum_of(listed.bucket) == listed.checksum) {
            a->received_bytes = a->received_bytes - b->size + listed.bucket.size;
            clear_bucket(b);
            *b = (struct commit_bucket){xmemdup(listed.bucket.data, listed.bucket.size),
                    listed.bucket.size, listed.checksum};
            has_news = true;
        }
    }
    return has_news;
}

bool commit_archive_can_load(const struct commit_archive *a, struct bytes listing)
{
    struct reader r = reader_of(listing);

    for (size_t i = 0; listing.size > 0 && i < COMMIT_ARCHIVE_BUCKETS; i++) {
        uint64_t checksum = take_listed(&r).checksum;

        if (checksum != 0 && checksum != a->buckets[i].checksum &&
                checksum != a->received[i].checksum) {
            return false;
        }
    }
    return !r.failed && r.rest.size == 0;
}

void commit_archive_load(struct commit_archive *a, struct bytes listing)
{
    struct reader r = reader_of(listing);

    assert(commit_archive_can_load(a, listing));
    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        struct commit_bucket *b = &a->buckets[i];
        uint64_t checksum = take_listed(&r).checksum;

        if (checksum == b->checksum) {
            continue;
        }
        begin_change(a, b);
        clear_bucket(b);
        if (checksum != 0) {
            *b = a->received[i];
            a->received[i] = (struct commit_bucket){.data = NULL};
        }
        end_change(a, b);
    }
    drop_received(a);
}
