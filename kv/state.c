#include "kv/state.h"

#include <assert.h>
#include <stdlib.h>

#include "base/error.h"
#include "base/macros.h"
#include "base/writer.h"

void kv_state_init(struct kv_state *s, struct budget *budget)
{
    *s = (struct kv_state){.budget = budget};
}

static struct kv_entry *entry_of(struct kv_tree_node *node)
{
    /* The cast is valid because the tree node is the first field of the entry. */
    return (struct kv_entry *)(void *)node;
}

bool kv_entry_is_visible(const struct kv_entry *entry)
{
    return entry->status != KV_DELETE;
}

static size_t entry_bytes(const struct kv_entry *entry)
{
    return KV_ENTRY_BYTES + entry->node.key.size + entry->value.size;
}

/* --- order by version --------------------------------------------------
 *
 * The entries form a linked list in version order. They also form a red-black tree ordered by
 * version, in which each node stores the size of its subtree. During a large transfer, the entries
 * above some version must be found and counted for every datagram. The list alone would be too slow
 * for that. */

static uint32_t count_of(const struct kv_entry *root)
{
    return root == NULL ? 0 : root->count;
}

/* Updates the sizes of all subtrees that contain the entry. */
static void recount(struct kv_entry *entry)
{
    for (; entry != NULL; entry = RB_PARENT(entry, version_links)) {
        entry->count = 1 + count_of(RB_LEFT(entry, version_links)) +
                       count_of(RB_RIGHT(entry, version_links));
    }
}

static int compare_versions(const struct kv_entry *a, const struct kv_entry *b)
{
    return (a->version > b->version) - (a->version < b->version);
}

/* The tree calls RB_AUGMENT for each node whose children have changed. */
#undef RB_AUGMENT
#define RB_AUGMENT(entry) recount(entry)
RB_GENERATE_INTERNAL(
        kv_versions, kv_entry, version_links, compare_versions, __attribute__((unused)) static)

/* Returns the first entry above `version`, and stores the number of such entries in `*count`. */
static struct kv_entry *first_above(const struct kv_state *s, uint64_t version, uint32_t *count)
{
    struct kv_entry *root = RB_ROOT(&s->by_version);
    struct kv_entry *first = NULL;

    *count = 0;
    while (root != NULL) {
        if (root->version > version) {
            *count += 1 + count_of(RB_RIGHT(root, version_links));
            first = root;
            root = RB_LEFT(root, version_links);
        } else {
            root = RB_RIGHT(root, version_links);
        }
    }
    return first;
}

/* Returns the pointer of the list that leads to the entry, which must be in the tree. */
static struct kv_entry **link_to(struct kv_state *s, struct kv_entry *entry)
{
    struct kv_entry *before = RB_PREV(kv_versions, &s->by_version, entry);

    return before != NULL ? &before->after : &s->first;
}

static void link_entry(struct kv_state *s, struct kv_entry *entry)
{
    const struct kv_entry *duplicate;
    struct kv_entry **link;

    entry->count = 1;
    duplicate = RB_INSERT(kv_versions, &s->by_version, entry);
    assert(duplicate == NULL);
    link = link_to(s, entry);
    entry->after = *link;
    *link = entry;
}

static void unlink_entry(struct kv_state *s, struct kv_entry *entry)
{
    *link_to(s, entry) = entry->after;
    (void)RB_REMOVE(kv_versions, &s->by_version, entry);
}

/* Starting at `entry`, returns the first entry that is a tombstone or has a TTL. */
static struct kv_entry *first_collectable(struct kv_entry *entry)
{
    while (entry != NULL && entry->status == KV_SET) {
        entry = entry->after;
    }
    return entry;
}

/* Inserts the entry in version order, marks it as unreported, and updates the counts. */
static void attach_entry(struct kv_state *s, struct kv_entry *entry)
{
    link_entry(s, entry);
    if (entry->after == s->unreported) {
        s->unreported = entry;
    }
    if (entry->status != KV_SET &&
            (s->next_to_collect == NULL || entry->version < s->next_to_collect->version)) {
        s->next_to_collect = entry;
    }
    if (kv_entry_is_visible(entry)) {
        s->visible++;
    } else {
        s->tombstone_bytes += entry_bytes(entry);
    }
}

static void detach_entry(struct kv_state *s, struct kv_entry *entry)
{
    if (entry == s->unreported) {
        s->unreported = entry->after;
    }
    if (entry == s->next_to_collect) {
        s->next_to_collect = first_collectable(entry->after);
    }
    unlink_entry(s, entry);
    if (kv_entry_is_visible(entry)) {
        s->visible--;
    } else {
        s->tombstone_bytes -= entry_bytes(entry);
    }
}

/* --- memory ------------------------------------------------------------ */

static void destroy(struct kv_state *s, struct kv_entry *entry)
{
    budget_release(s->budget, entry_bytes(entry));
    free(entry);
}

/* --- dropped entries --------------------------------------------------- */

/* Disposes of an entry that has been removed from both trees. If `is_news` is set, the removal has
 * yet to be reported, so only the value is freed and the entry moves to `dropped`. */
static void drop(struct kv_state *s, struct kv_entry *entry, bool is_news)
{
    struct kv_entry *shrunk;

    if (!is_news) {
        destroy(s, entry);
        return;
    }
    budget_release(s->budget, entry->value.size);
    shrunk = realloc(entry, sizeof(*entry) + entry->node.key.size);
    if (shrunk != NULL) {
        entry = shrunk;
    }
    *entry = (struct kv_entry){.node.key = bytes_of(entry + 1, entry->node.key.size),
            .version = entry->version,
            .status = KV_DELETE};
    kv_tree_insert(&s->dropped, &entry->node);
}

static void forget_dropped(struct kv_state *s, struct kv_tree_node *node)
{
    if (node != NULL) {
        kv_tree_remove(&s->dropped, node);
        destroy(s, entry_of(node));
    }
}

const struct kv_entry *kv_state_next_dropped(struct kv_state *s)
{
    if (s->last_dropped != NULL) {
        destroy(s, s->last_dropped);
    }
    s->last_dropped = s->is_catching_up ? NULL : entry_of(RB_ROOT(&s->dropped));
    if (s->last_dropped != NULL) {
        kv_tree_remove(&s->dropped, &s->last_dropped->node);
    }
    return s->last_dropped;
}

const struct kv_entry *kv_state_peek_dropped(
        const struct kv_state *s, const struct kv_entry *previous)
{
    if (previous == NULL) {
        return entry_of(kv_tree_lower_bound(s->dropped, bytes_of(NULL, 0)));
    }
    return entry_of(kv_tree_next(&previous->node));
}

/* --- writing ----------------------------------------------------------- */

static struct kv_entry *find_entry(const struct kv_state *s, struct bytes key)
{
    return entry_of(kv_tree_find(s->by_key, key));
}

/* Initializes an entry in `memory`, and copies the update's key and value directly after it. */
static struct kv_entry *create_entry(void *memory, const struct kv_update *update, uint64_t now_ms)
{
    struct kv_entry *entry = memory;
    struct writer w = writer_of(entry + 1, SIZE_MAX);

    *entry = (struct kv_entry){.version = update->version,
            .status = update->status,
            .status_ms = now_ms,
            .node.key = bytes_of(w.data, update->key.size),
            .value = bytes_of(w.data + update->key.size, update->value.size)};
    writer_put(&w, update->key);
    writer_put(&w, update->value);
    return entry;
}

/* Stores an update. `old` is the entry that it replaces, or NULL. */
static int store(
        struct kv_state *s, struct kv_entry *old, const struct kv_update *update, uint64_t now_ms)
{
    size_t old_bytes = old != NULL ? entry_bytes(old) : 0;
    size_t text_bytes = update->key.size + update->value.size;
    void *memory = malloc(sizeof(*old) + text_bytes);
    struct kv_entry *entry;

    budget_release(s->budget, old_bytes);
    if (memory == NULL || !budget_take(s->budget, KV_ENTRY_BYTES + text_bytes)) {
        (void)budget_take(s->budget, old_bytes); /* The old entry is kept, so charge it again. */
        free(memory);
        return ERR_FULL;
    }
    entry = create_entry(memory, update, now_ms);
    if (old != NULL) {
        detach_entry(s, old);
        kv_tree_remove(&s->by_key, &old->node);
        free(old);
    }
    forget_dropped(s, kv_tree_find(s->dropped, entry->node.key));
    kv_tree_insert(&s->by_key, &entry->node);
    attach_entry(s, entry);
    kv_state_raise_max_version(s, update->version);
    return 0;
}

static uint64_t next_version(const struct kv_state *s)
{
    assert(s->max_version < UINT64_MAX);
    return s->max_version + 1;
}

int kv_state_set(struct kv_state *s, struct bytes key, struct bytes value, enum kv_status status,
        uint64_t now_ms)
{
    struct kv_entry *entry = find_entry(s, key);

    if (entry != NULL && entry->status == status && bytes_equal(entry->value, value)) {
        return 0;
    }
    return store(s, entry,
            &(struct kv_update){
                    .key = key, .value = value, .version = next_version(s), .status = status},
            now_ms);
}

int kv_state_delete(struct kv_state *s, struct bytes key, uint64_t now_ms)
{
    struct kv_entry *entry = find_entry(s, key);

    if (entry == NULL) {
        return 0;
    }
    return store(s, entry,
            &(struct kv_update){.key = key, .version = next_version(s), .status = KV_DELETE},
            now_ms);
}

bool kv_state_expire(struct kv_state *s, uint64_t now_ms, uint64_t grace_ms)
{
    struct kv_entry *entry = s->next_to_collect;
    bool any = false;

    while (entry != NULL && now_ms - entry->status_ms >= grace_ms) {
        struct kv_entry *next = first_collectable(entry->after);

        if (entry->status == KV_DELETE_AFTER_TTL) {
            any |= kv_state_delete(s, entry->node.key, now_ms) == 0;
        }
        entry = next;
    }
    return any;
}

/* --- reading ----------------------------------------------------------- */

const struct kv_entry *kv_state_get(const struct kv_state *s, struct bytes key)
{
    const struct kv_entry *entry = find_entry(s, key);

    return entry != NULL && kv_entry_is_visible(entry) ? entry : NULL;
}

/* Returns the first visible entry that has the prefix, starting the search at `node`. */
static const struct kv_entry *visible_from(struct kv_tree_node *node, struct bytes prefix)
{
    while (node != NULL && bytes_starts_with(node->key, prefix)) {
        if (kv_entry_is_visible(entry_of(node))) {
            return entry_of(node);
        }
        node = kv_tree_next(node);
    }
    return NULL;
}

const struct kv_entry *kv_state_first(const struct kv_state *s, struct bytes prefix)
{
    return visible_from(kv_tree_lower_bound(s->by_key, prefix), prefix);
}

const struct kv_entry *kv_state_next(const struct kv_entry *entry, struct bytes prefix)
{
    return visible_from(kv_tree_next(&entry->node), prefix);
}

const struct kv_entry *kv_state_first_newer(const struct kv_state *s, uint64_t floor)
{
    uint32_t count;

    return first_above(s, floor, &count);
}

size_t kv_state_count_newer(const struct kv_state *s, uint64_t floor)
{
    uint32_t count;

    (void)first_above(s, floor, &count);
    return count;
}

bool kv_state_is_reported(const struct kv_state *s, const struct kv_entry *entry)
{
    return s->unreported == NULL || entry->version < s->unreported->version;
}

const struct kv_entry *kv_state_next_change(struct kv_state *s)
{
    struct kv_entry *entry = s->unreported;

    if (entry != NULL) {
        s->unreported = entry->after;
    }
    return entry;
}

/* --- copies ------------------------------------------------------------ */

/* True if the delta's sender has not yet seen all the tombstones that this copy has
 * garbage-collected. Applying the delta could then bring deleted entries back. */
static bool may_hold_deleted(const struct kv_state *s, const struct kv_delta *delta)
{
    return delta->last_gc_version < s->last_gc_version && delta->max_version < s->last_gc_version;
}

enum kv_decision kv_state_decide(const struct kv_state *s, const struct kv_delta *delta)
{
    if (delta->from_version > s->max_version || may_hold_deleted(s, delta)) {
        return KV_REJECT;
    }
    if (delta->last_gc_version <= s->last_gc_version || delta->last_gc_version <= s->max_version) {
        return delta->max_version > s->max_version ? KV_APPLY : KV_REJECT;
    }
    return delta->from_version == 0 ? KV_RESET : KV_REJECT;
}

static void remove_entry(struct kv_state *s, struct kv_entry *entry)
{
    detach_entry(s, entry);
    kv_tree_remove(&s->by_key, &entry->node);
    drop(s, entry, kv_entry_is_visible(entry));
}

/* The trees are discarded as a whole, which is faster than removing each entry from them. */
void kv_state_reset(struct kv_state *s, uint64_t last_gc_version)
{
    struct kv_entry *entry = s->first;
    bool is_unreported = false;

    while (entry != NULL) {
        struct kv_entry *after = entry->after;

        is_unreported |= entry == s->unreported;
        drop(s, entry, is_unreported || kv_entry_is_visible(entry));
        entry = after;
    }
    *s = (struct kv_state){.last_gc_version = last_gc_version,
            .dropped = s->dropped,
            .last_dropped = s->last_dropped,
            .is_catching_up = true,
            .budget = s->budget};
}

void kv_state_end_reset(struct kv_state *s)
{
    s->is_catching_up = false;
}

void kv_state_close(struct kv_state *s)
{
    while (s->first != NULL) {
        struct kv_entry *entry = s->first;

        s->first = entry->after;
        destroy(s, entry);
    }
    while (!RB_EMPTY(&s->dropped)) {
        forget_dropped(s, RB_ROOT(&s->dropped));
    }
    (void)kv_state_next_dropped(s); /* This frees `last_dropped`. */
    *s = (struct kv_state){.budget = s->budget};
}

int kv_state_receive(
        struct kv_state *s, uint64_t known, const struct kv_update *update, uint64_t now_ms)
{
    struct kv_entry *entry;

    if (update->version <= known ||
            (update->status != KV_SET && update->version <= s->last_gc_version)) {
        return 0;
    }
    entry = find_entry(s, update->key);
    if (entry != NULL && entry->version >= update->version) {
        return 0;
    }
    return store(s, entry, update, now_ms);
}

void kv_state_raise_max_version(struct kv_state *s, uint64_t max_version)
{
    s->max_version = MAX(s->max_version, max_version);
}

bool kv_state_collect(struct kv_state *s, uint64_t now_ms, uint64_t grace_ms)
{
    bool any = false;

    while (s->next_to_collect != NULL && now_ms - s->next_to_collect->status_ms >= grace_ms) {
        s->last_gc_version = MAX(s->last_gc_version, s->next_to_collect->version);
        remove_entry(s, s->next_to_collect);
        any = true;
    }
    return any;
}

void kv_state_check(const struct kv_state *s)
{
    const struct kv_entry *entry;
    size_t remaining = count_of(RB_ROOT(&s->by_version));
    size_t visible = 0;
    uint64_t version = 0;

    for (entry = s->first; entry != NULL; entry = entry->after) {
        assert(entry->version > version);
        assert(find_entry(s, entry->node.key) == entry);
        assert(kv_tree_find(s->dropped, entry->node.key) == NULL);
        assert(kv_state_first_newer(s, entry->version) == entry->after);
        assert(kv_state_count_newer(s, entry->version) == remaining - 1);
        version = entry->version;
        remaining--;
        visible += kv_entry_is_visible(entry) ? 1 : 0;
    }
    assert(version <= s->max_version);
    assert(s->next_to_collect == first_collectable(s->first));
    assert(remaining == 0);
    assert(visible == s->visible);
}
