#include "agreement/commit/tables/archive.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/reader.h"
#include "base/xmalloc.h"
#include "shuffle/wire/wire.h"

enum {
    ENTRY_HEAD_BYTES = 5 * 8 + 1,
    BUCKET_HEAD_BYTES = 8 + 4,
    /* Twice the size of the largest archive. No node has a reason to send more. */
    RECEIVED_BYTES_MAX = 2 * COMMIT_ARCHIVE_NAMES_MAX * (ENTRY_HEAD_BYTES + SHUFFLE_POSITION_MAX),
};

/* --- buckets --- */

static struct bytes entries_of(const struct commit_bucket *b)
{
    return bytes_of(b->entries, b->size);
}

static uint64_t checksum_of(struct bytes entries)
{
    return entries.size == 0 ? 0 : hash_xxh3(entries) | 1;
}

static void clear_bucket(struct commit_bucket *b)
{
    free(b->entries);
    *b = (struct commit_bucket){.entries = NULL};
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
    a->count = 0;
}

/* --- entries --- */

/* The two hashes with which an entry begins. */
struct key {
    uint64_t fingerprint;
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
    return (size_t)(key.fingerprint % COMMIT_ARCHIVE_BUCKETS);
}

/* Returns the bytes of the next entry, which are empty at the end or if the entry is malformed. */
static struct bytes take_entry(struct reader *r)
{
    size_t position_size =
            r->rest.size < ENTRY_HEAD_BYTES ? SIZE_MAX : r->rest.data[ENTRY_HEAD_BYTES - 1];

    if (position_size > SHUFFLE_POSITION_MAX || ENTRY_HEAD_BYTES + position_size > r->rest.size) {
        return bytes_of(NULL, 0);
    }
    return reader_take(r, ENTRY_HEAD_BYTES + position_size);
}

static struct key key_in(struct bytes entry)
{
    struct reader r = reader_of(entry);
    struct key key;

    key.fingerprint = reader_u64le(&r);
    key.stage_hash = reader_u64le(&r);
    return key;
}

/* Returns the bytes of the entry, which are empty if there is none. */
static struct bytes find_entry(const struct commit_archive *a, struct key key)
{
    struct reader r = reader_of(entries_of(&a->buckets[bucket_of(key)]));
    struct bytes entry;

    while ((entry = take_entry(&r)).size > 0) {
        struct key found = key_in(entry);

        if (found.fingerprint == key.fingerprint && found.stage_hash == key.stage_hash) {
            break;
        }
    }
    return entry;
}

bool commit_archive_find(
        const struct commit_archive *a, const struct shuffle_name *name, struct shuffle_name *entry)
{
    struct reader r = reader_of(find_entry(a, key_of(name)));

    if (r.rest.size == 0) {
        return false;
    }
    *entry = (struct shuffle_name){.stage = name->stage, .name = name->name};
    (void)reader_take(&r, sizeof(struct key));
    entry->records = reader_u64le(&r);
    entry->ended = reader_u64le(&r);
    entry->position_at = reader_u64le(&r);
    entry->position = reader_string8(&r);
    return true;
}

void commit_archive_add(struct commit_archive *a, const struct shuffle_name *name)
{
    struct key key = key_of(name);
    struct commit_bucket *b = &a->buckets[bucket_of(key)];
    size_t size = ENTRY_HEAD_BYTES + name->position.size;
    struct writer w;

    b->entries = xrealloc(b->entries, b->size + size);
    w = writer_of(b->entries + b->size, size);
    writer_u64le(&w, key.fingerprint);
    writer_u64le(&w, key.stage_hash);
    writer_u64le(&w, name->records);
    writer_u64le(&w, name->ended);
    writer_u64le(&w, name->position_at);
    writer_string8(&w, name->position);
    assert(!w.failed);
    b->size += size;
    b->checksum = checksum_of(entries_of(b));
    a->count++;
}

void commit_archive_remove(struct commit_archive *a, const struct shuffle_name *name)
{
    struct key key = key_of(name);
    struct commit_bucket *b = &a->buckets[bucket_of(key)];
    struct bytes entry = find_entry(a, key);

    if (entry.size > 0) {
        array_remove(b->entries, &b->size, (size_t)(entry.data - b->entries), entry.size, 1);
        b->checksum = checksum_of(entries_of(b));
        a->count--;
    }
}

size_t commit_archive_count_stage(const struct commit_archive *a, struct bytes stage)
{
    uint64_t stage_hash = hash_xxh3(stage);
    size_t count = 0;

    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        struct reader r = reader_of(entries_of(&a->buckets[i]));
        struct bytes entry;

        while ((entry = take_entry(&r)).size > 0) {
            count += key_in(entry).stage_hash == stage_hash ? 1 : 0;
        }
    }
    return count;
}

void commit_archive_remove_stage(struct commit_archive *a, struct bytes stage)
{
    uint64_t stage_hash = hash_xxh3(stage);

    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        struct commit_bucket *b = &a->buckets[i];
        struct reader r = reader_of(entries_of(b));
        struct bytes entry;

        b->size = 0;
        while ((entry = take_entry(&r)).size > 0) {
            if (key_in(entry).stage_hash == stage_hash) {
                a->count--;
            } else {
                memmove(b->entries + b->size, entry.data, entry.size);
                b->size += entry.size;
            }
        }
        b->checksum = checksum_of(entries_of(b));
    }
}

/* --- listings --- */

/* A bucket as a listing describes it. */
struct listed {
    uint64_t checksum;
    struct bytes entries;
};

/* After the end of the listing, all buckets are empty. */
static struct listed take_listed(struct reader *r)
{
    struct listed listed;

    listed.checksum = reader_u64le(r);
    listed.entries = reader_take(r, reader_u32le(r));
    return listed;
}

static void put_listed(struct writer *w, struct listed listed)
{
    w->data = array_reserve(
            w->data, &w->capacity, w->size + BUCKET_HEAD_BYTES + listed.entries.size, 1);
    writer_u64le(w, listed.checksum);
    writer_u32le(w, (uint32_t)listed.entries.size);
    writer_put(w, listed.entries);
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
            listed.entries = entries_of(b);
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

/* Returns the number of entries, or 0 if any of them is malformed. */
static size_t count_entries(struct bytes entries)
{
    struct reader r = reader_of(entries);
    size_t count = 0;

    while (take_entry(&r).size > 0) {
        count++;
    }
    return r.rest.size == 0 ? count : 0;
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

        if (listed.checksum != b->checksum && count_entries(listed.entries) > 0 &&
                checksum_of(listed.entries) == listed.checksum) {
            a->received_bytes = a->received_bytes - b->size + listed.entries.size;
            clear_bucket(b);
            *b = (struct commit_bucket){xmemdup(listed.entries.data, listed.entries.size),
                    listed.entries.size, listed.checksum};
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
        a->count -= count_entries(entries_of(b));
        clear_bucket(b);
        if (checksum != 0) {
            *b = a->received[i];
            a->received[i] = (struct commit_bucket){.entries = NULL};
            a->count += count_entries(entries_of(b));
        }
    }
    drop_received(a);
}
