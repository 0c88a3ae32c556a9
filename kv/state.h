/* The versioned KV entries of one node: the state that scuttlebutt reconciliation replicates (van
 * Renesse et al., 2008).
 *
 * Only the owning node writes its state; every other node holds a replica, called a *copy*. Each
 * write is assigned the next version from a single counter, and only the latest version of each
 * entry is kept. To update a copy that is complete up to version v, a peer sends the entries above
 * v in ascending order. The sender may stop after any entry, which leaves the copy in an older but
 * consistent state.
 *
 * A deletion is stored as an entry too, a *tombstone*, because a copy that missed the deletion
 * would otherwise bring the entry back. Tombstones and entries with a TTL are garbage-collected
 * after a grace period. On each copy, that period starts when the entry arrives. `last_gc_version`
 * is the highest version that has been collected. If a copy's max_version is below a peer's
 * `last_gc_version`, the copy may have missed deletions and must be reset (see kv_state_decide).
 *
 * The owner changes its state with kv_state_set and kv_state_delete. A copy is changed with
 * kv_state_reset, kv_state_receive and kv_state_raise_max_version, as kv_state_decide directs. Both
 * the owner's state and the copies are garbage-collected with kv_state_collect. Keys and values are
 * copied into the state. A returned entry is valid until the state changes.
 *
 * An entry is *dropped* if garbage collection or a reset removes it without leaving a tombstone.
 * Its key is kept until kv_state_next_dropped has reported the removal, or until the key is stored
 * again.
 *
 * Memory is charged to a budget, which several states may share. Each entry costs KV_ENTRY_BYTES
 * plus the size of its key and value. A dropped entry costs as much as a tombstone. A write that
 * would exceed the budget returns ERR_FULL and changes nothing. Looking up an entry takes O(log n)
 * time, as does finding or counting the entries above a version. */
#pragma once

#include "base/budget.h"
#include "kv/tree.h"

/* These values are part of gossip's wire format. */
enum kv_status {
    KV_SET = 0, /* An ordinary entry. */
    /* A tombstone, which readers do not see. It is kept until it is garbage-collected. */
    KV_DELETE = 1,
    KV_DELETE_AFTER_TTL = 2, /* An entry with a TTL: visible until it is garbage-collected. */
};

struct kv_entry {
    struct kv_tree_node node; /* Holds the key, and links the entry into the tree `by_key`. */
    struct kv_entry *after; /* The entry with the next higher version, or NULL. */
    RB_ENTRY(kv_entry) version_links; /* Links the entry into the tree `by_version`. */
    struct bytes value;
    uint64_t version;
    uint64_t status_ms; /* When this copy learned of the deletion or the TTL. */
    enum kv_status status;
    uint32_t count; /* The size of this entry's subtree in the tree `by_version`. */
};

enum {
    /* The overhead charged for each entry. It is a constant rather than a sizeof, so that adding a
     * field to the struct cannot push an existing state over its limit. */
    KV_ENTRY_BYTES = 96,
};

struct kv_state {
    struct kv_tree by_key;
    RB_HEAD(kv_versions, kv_entry) by_version;
    struct kv_entry *first; /* The entry with the lowest version. */
    /* The next entry to be garbage-collected: the oldest that is a tombstone or has a TTL. */
    struct kv_entry *next_to_collect;
    struct kv_entry *unreported; /* The entry that kv_state_next_change returns next. */
    uint64_t max_version;
    uint64_t last_gc_version;
    size_t visible; /* The number of entries, excluding tombstones. */
    size_t tombstone_bytes; /* The part of the budget that tombstones use. */
    /* A tree of the removed entries that kv_state_next_dropped has yet to report. */
    struct kv_tree dropped;
    /* The entry that kv_state_next_dropped returned last. The next call frees it. */
    struct kv_entry *last_dropped;
    bool is_catching_up; /* True from kv_state_reset until kv_state_end_reset. */
    struct budget *budget;
};

/* The header of a node delta, which is the part of a gossip message that carries the entries of one
 * node. */
struct kv_delta {
    uint64_t last_gc_version;
    /* The delta contains only the entries above this version. */
    uint64_t from_version;
    uint64_t max_version;
};

/* One entry of a node delta. The key and the value are borrowed from the message. */
struct kv_update {
    struct bytes key;
    struct bytes value;
    uint64_t version;
    enum kv_status status;
};

/* Initializes an empty state. `budget` is borrowed until kv_state_close. */
void kv_state_init(struct kv_state *s, struct budget *budget);

/* Frees the entries and releases their share of the budget. */
void kv_state_close(struct kv_state *s);

/* These two functions write to this node's own state. A successful write assigns the next version
 * to the entry and returns 0. If the budget is exhausted, the write changes nothing and returns
 * ERR_FULL.
 *
 * kv_state_set accepts the status KV_SET or KV_DELETE_AFTER_TTL. If the entry already has this
 * value and status, it does nothing, and does not renew a TTL. kv_state_delete does nothing if
 * there is no such entry. Deleting a tombstone gives it a new version. */
int kv_state_set(struct kv_state *s, struct bytes key, struct bytes value, enum kv_status status,
        uint64_t now_ms);
int kv_state_delete(struct kv_state *s, struct bytes key, uint64_t now_ms);

/* Replaces expired entries with tombstones, and returns true if there were any. An entry expires
 * `grace_ms` after it was given a TTL. Call this only on this node's own state. Without the
 * tombstone, a stream of joining nodes could keep the entry alive forever, because each replica
 * restarts the TTL when it receives the entry. */
bool kv_state_expire(struct kv_state *s, uint64_t now_ms, uint64_t grace_ms);

/* Returns the entry with this key, or NULL if it is absent or deleted. */
const struct kv_entry *kv_state_get(const struct kv_state *s, struct bytes key);

/* Iterate over the visible entries whose keys start with `prefix`, in byte order. Both functions
 * return NULL at the end. */
const struct kv_entry *kv_state_first(const struct kv_state *s, struct bytes prefix);
const struct kv_entry *kv_state_next(const struct kv_entry *entry, struct bytes prefix);

/* Returns the entry with the lowest version above `floor`, or NULL. The entry may be a tombstone.
 * Follow `after` to reach the newer entries. */
const struct kv_entry *kv_state_first_newer(const struct kv_state *s, uint64_t floor);

/* Returns the number of entries whose version is above `floor`. */
size_t kv_state_count_newer(const struct kv_state *s, uint64_t floor);

/* Returns the next new or changed entry, or NULL if all changes have been reported. Entries are
 * reported in version order, including tombstones. An entry that changed twice between two calls is
 * returned once. */
const struct kv_entry *kv_state_next_change(struct kv_state *s);

/* Returns a tombstone for the next entry that garbage collection or a reset has removed, or NULL if
 * all have been reported. Between kv_state_reset and kv_state_end_reset it returns NULL, because
 * most of the removed entries are about to be received again. */
const struct kv_entry *kv_state_next_dropped(struct kv_state *s);

/* Iterates over the removed entries that kv_state_next_dropped has yet to report, without consuming
 * them. Pass NULL to get the first entry. Returns NULL at the end. */
const struct kv_entry *kv_state_peek_dropped(
        const struct kv_state *s, const struct kv_entry *previous);

/* True if kv_state_next_change has returned this version of the entry. */
bool kv_state_is_reported(const struct kv_state *s, const struct kv_entry *entry);

/* True unless the entry is a tombstone. */
bool kv_entry_is_visible(const struct kv_entry *entry);

/* What a copy does with a delta from a peer (docs/internals/gossip.md, "Applying"). The first
 * matching rule decides:
 *
 * 1. If the delta starts above the copy's max_version, reject it, because the entries in between
 *    are missing.
 * 2. If the delta's last_gc_version and max_version are both below the copy's last_gc_version,
 *    reject it, because it may contain entries that have been deleted.
 * 3. If the delta's last_gc_version is at most the copy's last_gc_version or max_version, the copy
 *    has missed no tombstone. Apply the delta if it raises max_version, and otherwise reject it.
 * 4. Otherwise the copy has missed tombstones. If the delta starts at version 0, reset the copy and
 *    then apply the delta. If it starts later, reject it. */
enum kv_decision {
    KV_REJECT,
    KV_APPLY,
    KV_RESET,
};

enum kv_decision kv_state_decide(const struct kv_state *s, const struct kv_delta *delta);

/* Drops all entries, sets max_version to 0, and adopts the given last_gc_version. */
void kv_state_reset(struct kv_state *s, uint64_t last_gc_version);

/* Call this when the copy has been refilled after a reset. kv_state_next_dropped then reports the
 * entries that are still missing. */
void kv_state_end_reset(struct kv_state *s);

/* Stores one entry of a delta. `known` is the max_version that the copy had before this delta. The
 * entry is skipped if its version is at most `known`, if it has already been garbage-collected, or
 * if the copy has a newer version of it. Each stored entry raises max_version, so the copy stays
 * consistent if ERR_FULL interrupts the delta. */
int kv_state_receive(
        struct kv_state *s, uint64_t known, const struct kv_update *update, uint64_t now_ms);

/* Records that the copy is complete up to `max_version`. Call this after the last entry of a delta.
 * It never lowers the version. */
void kv_state_raise_max_version(struct kv_state *s, uint64_t max_version);

/* Garbage-collects the entries that were deleted or given a TTL at least `grace_ms` ago, and raises
 * last_gc_version. Returns true if any were removed. */
bool kv_state_collect(struct kv_state *s, uint64_t now_ms, uint64_t grace_ms);

void kv_state_check(const struct kv_state *s);
