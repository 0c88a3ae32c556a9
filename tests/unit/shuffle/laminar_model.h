/* LaminarDB's barrier tracker and vnode registry, which Weft's nodes do not
 * use: Weft aligns cuts in shuffle/cut/cuts.h and places keys in
 * shuffle/state/key_owners.h. This model is held to what LaminarDB's own tests
 * assert (tests/interop/reference.md), and stands in for a LaminarDB operator
 * in tests of the connections.
 *
 * Barrier tracker. A checkpoint is aligned when each input has shown its
 * barrier. Checkpoints may overlap. The reference keeps an aborted checkpoint
 * for ever, and a late repetition opens a finished one again. Here completing
 * or cancelling c drops every checkpoint up to c, and later barriers of those
 * are old.
 *
 * Vnode registry. The number of vnodes is fixed, each has one owner (0 =
 * unassigned), and the version of the assignment starts at 1 and never
 * decreases. */
#pragma once

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "shuffle/wire/wire.h"

enum {
    SHUFFLE_TRACKER_MAX = 4, /* a further checkpoint evicts the lowest */
    SHUFFLE_TRACKER_INPUTS_MAX = 4096,
    SHUFFLE_UNASSIGNED = 0,
};

enum shuffle_tracker_result {
    SHUFFLE_TRACKER_WAITING, /* counted; inputs are missing */
    SHUFFLE_TRACKER_ALIGNED, /* that was the last: `aligned` is set */
    SHUFFLE_TRACKER_REPEATED, /* this input has shown it before */
    SHUFFLE_TRACKER_OLD, /* at or below the last completed or cancelled */
    SHUFFLE_TRACKER_FULL, /* below every one of a full table: not kept */
};

struct shuffle_tracker_entry {
    struct shuffle_wire_barrier barrier; /* the first that was seen */
    bool seen[SHUFFLE_TRACKER_INPUTS_MAX];
    uint32_t seen_count;
};

struct shuffle_tracker {
    uint32_t inputs;
    bool has_done;
    uint64_t done; /* the highest completed or cancelled */
    uint64_t evicted;
    size_t entries_count;
    struct shuffle_tracker_entry entries[SHUFFLE_TRACKER_MAX]; /* ascending */
};

static inline void shuffle_tracker_init(struct shuffle_tracker *tracker, uint32_t inputs)
{
    assert(inputs > 0 && inputs <= SHUFFLE_TRACKER_INPUTS_MAX);
    memset(tracker, 0, sizeof(*tracker));
    tracker->inputs = inputs;
}

/* The first entry that is not below the checkpoint, or the end. */
static inline size_t shuffle_tracker_position(
        const struct shuffle_tracker *tracker, uint64_t checkpoint)
{
    size_t i = 0;

    while (i < tracker->entries_count && tracker->entries[i].barrier.cut_id < checkpoint) {
        i++;
    }
    return i;
}

static inline struct shuffle_tracker_entry *shuffle_tracker_find(
        struct shuffle_tracker *tracker, uint64_t checkpoint)
{
    size_t at = shuffle_tracker_position(tracker, checkpoint);

    return at < tracker->entries_count && tracker->entries[at].barrier.cut_id == checkpoint
                   ? &tracker->entries[at]
                   : NULL;
}

static inline void shuffle_tracker_drop_first(struct shuffle_tracker *tracker, size_t count)
{
    tracker->entries_count -= count;
    memmove(tracker->entries, tracker->entries + count,
            tracker->entries_count * sizeof(tracker->entries[0]));
}

/* The checkpoint will not be completed, or just was: drops all up to it. */
static inline void shuffle_tracker_cancel(struct shuffle_tracker *tracker, uint64_t checkpoint)
{
    bool is_pending = shuffle_tracker_find(tracker, checkpoint) != NULL;

    shuffle_tracker_drop_first(tracker, shuffle_tracker_position(tracker, checkpoint) + is_pending);
    if (!tracker->has_done || checkpoint > tracker->done) {
        tracker->done = checkpoint;
    }
    tracker->has_done = true;
}

/* Adds an entry; NULL when the table is full of higher checkpoints. */
static inline struct shuffle_tracker_entry *shuffle_tracker_add(
        struct shuffle_tracker *tracker, const struct shuffle_wire_barrier *barrier)
{
    size_t at = shuffle_tracker_position(tracker, barrier->cut_id);
    struct shuffle_tracker_entry *entry;

    if (tracker->entries_count == SHUFFLE_TRACKER_MAX) {
        if (at == 0) {
            return NULL;
        }
        shuffle_tracker_drop_first(tracker, 1);
        tracker->evicted++;
        at--;
    }
    entry = &tracker->entries[at];
    memmove(entry + 1, entry, (tracker->entries_count - at) * sizeof(*entry));
    memset(entry, 0, sizeof(*entry));
    entry->barrier = *barrier;
    tracker->entries_count++;
    return entry;
}

static inline enum shuffle_tracker_result shuffle_tracker_observe(struct shuffle_tracker *tracker,
        uint32_t input, const struct shuffle_wire_barrier *barrier,
        struct shuffle_wire_barrier *aligned)
{
    struct shuffle_tracker_entry *entry = shuffle_tracker_find(tracker, barrier->cut_id);

    assert(input < tracker->inputs);
    if (tracker->has_done && barrier->cut_id <= tracker->done) {
        return SHUFFLE_TRACKER_OLD;
    }
    if (entry == NULL) {
        entry = shuffle_tracker_add(tracker, barrier);
    }
    if (entry == NULL) {
        return SHUFFLE_TRACKER_FULL;
    }
    if (entry->seen[input]) {
        return SHUFFLE_TRACKER_REPEATED;
    }
    entry->seen[input] = true;
    if (++entry->seen_count < tracker->inputs) {
        return SHUFFLE_TRACKER_WAITING;
    }
    *aligned = entry->barrier;
    shuffle_tracker_cancel(tracker, barrier->cut_id);
    return SHUFFLE_TRACKER_ALIGNED;
}

static inline struct shuffle_wire_barrier shuffle_barrier(uint64_t checkpoint, uint64_t epoch)
{
    return (struct shuffle_wire_barrier){.cut_id = checkpoint, .epoch = epoch};
}

static inline struct shuffle_wire_barrier shuffle_barrier_full_snapshot(
        uint64_t checkpoint, uint64_t epoch)
{
    return (struct shuffle_wire_barrier){
            .cut_id = checkpoint, .epoch = epoch, .flags = SHUFFLE_FLAG_FULL_SNAPSHOT};
}

static inline struct shuffle_wire_barrier shuffle_barrier_drain(uint64_t checkpoint, uint64_t epoch)
{
    return (struct shuffle_wire_barrier){
            .cut_id = checkpoint, .epoch = epoch, .flags = SHUFFLE_FLAG_DRAIN};
}

struct shuffle_vnodes {
    uint64_t *owners; /* one id a vnode */
    uint32_t count;
    uint64_t version;
};

/* Gives all vnodes to one owner. */
static inline void shuffle_vnodes_init(
        struct shuffle_vnodes *vnodes, uint32_t count, uint64_t owner)
{
    assert(count > 0);
    *vnodes = (struct shuffle_vnodes){malloc(count * sizeof(vnodes->owners[0])), count, 1};
    assert(vnodes->owners != NULL);
    for (uint32_t v = 0; v < count; v++) {
        vnodes->owners[v] = owner;
    }
}

static inline void shuffle_vnodes_close(struct shuffle_vnodes *vnodes)
{
    free(vnodes->owners);
}

static inline void shuffle_vnodes_assign_version(struct shuffle_vnodes *vnodes,
        const uint64_t owners[], size_t owners_count, uint64_t version)
{
    assert(owners_count == vnodes->count);
    assert(version >= vnodes->version);
    memcpy(vnodes->owners, owners, owners_count * sizeof(owners[0]));
    vnodes->version = version;
}

static inline void shuffle_vnodes_assign(
        struct shuffle_vnodes *vnodes, const uint64_t owners[], size_t owners_count)
{
    shuffle_vnodes_assign_version(vnodes, owners, owners_count, vnodes->version + 1);
}

static inline uint64_t shuffle_vnodes_owner(const struct shuffle_vnodes *vnodes, uint32_t vnode)
{
    return vnode < vnodes->count ? vnodes->owners[vnode] : SHUFFLE_UNASSIGNED;
}

static inline uint32_t shuffle_vnodes_of_key(const struct shuffle_vnodes *vnodes, struct bytes key)
{
    return (uint32_t)(hash_xxh3(key) % vnodes->count);
}

/* Writes up to `max` vnodes of the owner, ascending; returns how many there
 * are. */
static inline size_t shuffle_vnodes_owned(
        const struct shuffle_vnodes *vnodes, uint64_t owner, uint32_t owned[], size_t max)
{
    size_t count = 0;

    for (uint32_t v = 0; v < vnodes->count; v++) {
        if (vnodes->owners[v] == owner) {
            if (count < max) {
                owned[count] = v;
            }
            count++;
        }
    }
    return count;
}

static inline int shuffle_vnodes_compare(const void *a, const void *b)
{
    uint64_t left = *(const uint64_t *)a;
    uint64_t right = *(const uint64_t *)b;

    return (left > right) - (left < right);
}

/* Fills `owners` with the sorted ids, over and over. */
static inline void shuffle_vnodes_round_robin(
        uint64_t owners[], size_t owners_count, const uint64_t ids[], size_t ids_count)
{
    uint64_t sorted[16];

    assert(ids_count > 0 && ids_count <= 16);
    memcpy(sorted, ids, ids_count * sizeof(sorted[0]));
    qsort(sorted, ids_count, sizeof(sorted[0]), shuffle_vnodes_compare);
    for (size_t v = 0; v < owners_count; v++) {
        owners[v] = sorted[v % ids_count];
    }
}
