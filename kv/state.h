/* Versioned keys of one node: the state that scuttlebutt reconciliation
 * replicates (van Renesse et al., 2008).
 *
 * The owner numbers its writes; all its keys share one version counter, and
 * only the latest version of a key is kept. A copy that is complete up to
 * version v is brought up to date by the entries above v in ascending version
 * order. The sender may stop after any entry: the copy is then an older,
 * correct state.
 *
 * Tombstones. A deletion is an entry too; otherwise a copy that missed it would
 * restore the key. Tombstones and keys with a TTL are garbage-collected a grace
 * period after *this* copy learned of them. `last_gc_version` is the highest
 * version that was collected. A copy that had not reached it may hold deleted
 * keys and must be reset (`kv_state_decide`).
 *
 * The owner changes its state by the `set` and `delete` functions. A copy is
 * changed by `decide`, `reset`, `receive` and `raise_max_version`. `collect` is
 * for both. Keys and values are copied in. Returned entries, and the bytes in
 * them, are valid until the state changes.
 *
 * Memory: an entry takes KV_ENTRY_BYTES, about its real overhead, plus its key and
 * value from a budget that several states may share. A write that exceeds the budget
 * returns ERR_FULL and changes nothing. Access to a key is O(log n), and so is finding
 * or counting the entries above a version. */
#pragma once

#include "base/budget.h"
#include "base/prng.h"
#include "kv/tree.h"

/* The numbers are those of the gossip wire. */
enum kv_status {
    KV_SET = 0, /* visible */
    KV_DELETE = 1, /* a tombstone: invisible, kept until it is collected */
    KV_DELETE_AFTER_TTL = 2, /* visible until it is collected */
};

struct kv_entry {
    struct kv_tree_node node; /* holds the key */
    struct kv_entry *after; /* by version */
    struct kv_entry *lower; /* the tree of versions, with the node's priority */
    struct kv_entry *higher;
    struct bytes value; /* empty in our own tombstones */
    uint64_t version;
    uint64_t status_ms; /* when this copy learned of the deletion or TTL */
    enum kv_status status;
    uint32_t count; /* of entries in its part of that tree */
};

enum {
    KV_ENTRY_BYTES = 96, /* fixed: a state that has fitted a limit still does */
};

struct kv_state {
    struct kv_tree_node *by_key;
    struct kv_entry *by_version;
    struct kv_entry *first; /* by version */
    /* the next one to collect: the first that is not KV_SET. A copy learns of higher versions
     * later. */
    struct kv_entry *timed;
    struct kv_entry *unreported; /* the next result of kv_state_next_change */
    uint64_t max_version;
    uint64_t last_gc_version;
    size_t entries; /* with tombstones */
    size_t visible; /* without tombstones */
    struct budget *budget;
    struct prng chance;
};

/* The header of a node delta. */
struct kv_delta {
    uint64_t last_gc_version;
    uint64_t from_version; /* the copy must be complete up to this version */
    uint64_t max_version;
};

/* One entry of a node delta, borrowed. */
struct kv_update {
    struct bytes key;
    struct bytes value;
    uint64_t version;
    enum kv_status status;
};

/* Starts empty. `budget` is borrowed until `close`; the seed shapes the
 * tree. */
void kv_state_init(struct kv_state *s, struct budget *budget, uint64_t seed);

/* Frees the entries and returns their bytes to the budget. */
void kv_state_close(struct kv_state *s);

/* The owner's writes. Each takes the next version and returns 0. Without
 * effect, and without a new `max_version`, they return 0 for a no-op and
 * ERR_FULL at the end of the budget.
 *
 * set, with KV_SET or KV_DELETE_AFTER_TTL: a no-op if the key has this value and
 * status; a TTL is not renewed. delete: a no-op if the key
 * is absent; a tombstone gets a new version. */
int kv_state_set(struct kv_state *s, struct bytes key, struct bytes value, enum kv_status status,
        uint64_t now_ms);
int kv_state_delete(struct kv_state *s, struct bytes key, uint64_t now_ms);
/* The visible entry of a key, or NULL. */
const struct kv_entry *kv_state_get(const struct kv_state *s, struct bytes key);

/* Visible keys that start with `prefix`, in byte order: the first one, and the
 * one after `entry`; NULL at the end. */
const struct kv_entry *kv_state_first(const struct kv_state *s, struct bytes prefix);
const struct kv_entry *kv_state_next(
        const struct kv_state *s, const struct kv_entry *entry, struct bytes prefix);

/* The first entry above a version, tombstones included; NULL if there is none. Those
 * above it follow by `after`. */
const struct kv_entry *kv_state_stale(const struct kv_state *s, uint64_t floor);

/* The number of entries above a version. */
size_t kv_state_stale_count(const struct kv_state *s, uint64_t floor);

/* Returns each written or received entry once, tombstones included, in version
 * order; NULL when all are reported. A key that changed twice between two calls
 * is returned once. Collected keys, and keys removed by a reset, are not
 * reported. */
const struct kv_entry *kv_state_next_change(struct kv_state *s);

/* True if kv_state_next_change has returned this version of the entry. */
bool kv_state_is_reported(const struct kv_state *s, const struct kv_entry *entry);

/* True for all but tombstones. */
bool kv_entry_is_visible(const struct kv_entry *entry);

/* How a copy treats a node delta (docs/wire.md, "Applying"):
 *
 *   from_version > max                  reject: entries between are missing
 *   gc and max below our gc             reject: may contain deleted keys
 *   gc <= our gc or our max:
 *       max > our max                   apply
 *       otherwise                       reject: nothing new
 *   gc above both:
 *       from_version = 0                reset, then apply
 *       otherwise                       reject: collected tombstones between */
enum kv_decision {
    KV_REJECT,
    KV_APPLY,
    KV_RESET,
};

enum kv_decision kv_state_decide(const struct kv_state *s, const struct kv_delta *delta);

/* Removes all entries; max_version becomes 0. */
void kv_state_reset(struct kv_state *s, uint64_t last_gc_version);

/* Stores one entry of a delta. `known` is the max_version before the delta's
 * first entry. Skips entries at or below `known`, collected deletions, and
 * entries older than the key's. Raises max_version with each entry, so a delta
 * that ends with ERR_FULL leaves a correct older state. */
int kv_state_receive(
        struct kv_state *s, uint64_t known, const struct kv_update *update, uint64_t now_ms);

/* After the last entry of a delta: the copy is complete up to `max_version`.
 * Never lowers it. */
void kv_state_raise_max_version(struct kv_state *s, uint64_t max_version);

/* Removes entries that have been deleted or had a TTL for at least `grace_ms`,
 * and raises last_gc_version. True if any were removed. Linear in their
 * number. */
bool kv_state_collect(struct kv_state *s, uint64_t now_ms, uint64_t grace_ms);

/* Asserts that tree, lists and counts agree. */
void kv_state_check(const struct kv_state *s);
