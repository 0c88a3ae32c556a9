/* Versioned keys of one node. */
#include "base/error.h"
#include "base/macros.h"
#include "kv/state.h"
#include "tests/cmocka.h"
#include "tests/unit/gossip/calls.h"

struct fixture {
    struct budget budget;
    struct kv_state state;
};

static int setup(void **context)
{
    static struct fixture fixture;

    fixture.budget = (struct budget){.max_bytes = 64 << 20};
    kv_state_init(&fixture.state, &fixture.budget);
    *context = &fixture;
    return 0;
}

static int teardown(void **context)
{
    struct fixture *fixture = *context;

    kv_state_check(&fixture->state);
    kv_state_close(&fixture->state);
    assert_int_equal(fixture->budget.used_bytes, 0);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, setup, teardown)

static struct kv_state *state_of(void **context)
{
    return &((struct fixture *)*context)->state;
}

static void set(struct kv_state *s, const char *key, const char *value)
{
    assert_int_equal(kv_state_set(s, bytes_text(key), bytes_text(value), KV_SET, 0), 0);
}

static const struct kv_entry *versioned(struct kv_state *s, const char *key)
{
    return kv_test_entry(s, bytes_text(key));
}

static void assert_entry(struct kv_state *s, const char *key, const char *value, uint64_t version,
        enum kv_status status)
{
    const struct kv_entry *entry = versioned(s, key);

    assert_non_null(entry);
    assert_true(bytes_equal_text(entry->value, value));
    assert_int_equal(entry->version, version);
    assert_int_equal(entry->status, status);
}

static void assert_absent(struct kv_state *s, const char *key)
{
    assert_null(kv_state_get(s, bytes_text(key)));
}

static void assert_pair(const struct kv_state *s, uint64_t gc, uint64_t max)
{
    assert_int_equal(s->last_gc_version, gc);
    assert_int_equal(s->max_version, max);
}

/* Applies a node delta as gossip/receive.c does. */
static enum kv_decision apply(struct kv_state *s, const struct kv_delta *delta,
        const struct kv_update *updates, size_t count)
{
    enum kv_decision decision = kv_state_decide(s, delta);
    uint64_t known;

    if (decision == KV_REJECT) {
        return decision;
    }
    if (decision == KV_RESET) {
        kv_state_reset(s, delta->last_gc_version);
    }
    known = s->max_version;
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(kv_state_receive(s, known, &updates[i], 0), 0);
    }
    kv_state_raise_max_version(s, delta->max_version);
    return decision;
}

static struct kv_update update(
        const char *key, const char *value, uint64_t version, enum kv_status status)
{
    return (struct kv_update){bytes_text(key), bytes_text(value), version, status};
}

/* A copy at (gc, max) that has `key` at version max. */
static void set_copy_at(struct kv_state *s, uint64_t gc, uint64_t max, const char *key)
{
    struct kv_update only = update(key, "old", max, KV_SET);

    kv_state_reset(s, gc);
    if (max > 0) {
        assert_int_equal(kv_state_receive(s, 0, &only, 0), 0);
    }
    assert_pair(s, gc, max);
}

FIXTURE_TEST(empty_state_has_no_entries)
{
    assert_null(kv_state_first_newer(state_of(state), 0));
    assert_int_equal(kv_state_count_newer(state_of(state), 0), 0);
}

FIXTURE_TEST(entries_are_listed_in_ascending_version)
{
    struct kv_state *s = state_of(state);
    const struct kv_entry *entry;

    set(s, "c", "1");
    set(s, "b", "2");
    set(s, "a", "3");
    entry = kv_state_first_newer(s, 1);
    assert_true(bytes_equal_text(entry->node.key, "b"));
    entry = entry->after;
    assert_true(bytes_equal_text(entry->node.key, "a"));
    assert_null(entry->after);
    assert_int_equal(kv_state_count_newer(s, 1), 2);
}

FIXTURE_TEST(first_write_has_version_1)
{
    set(state_of(state), "key", "");
    assert_entry(state_of(state), "key", "", 1, KV_SET);
}

FIXTURE_TEST(keys_share_one_version_counter)
{
    struct kv_state *s = state_of(state);

    set(s, "a", "1");
    set(s, "b", "2");
    assert_entry(s, "a", "1", 1, KV_SET);
    set(s, "a", "3");
    assert_entry(s, "b", "2", 2, KV_SET);
    assert_entry(s, "a", "3", 3, KV_SET);
}

FIXTURE_TEST(setting_the_same_value_is_a_no_op)
{
    struct kv_state *s = state_of(state);

    set(s, "key", "1");
    set(s, "key", "1");
    assert_entry(s, "key", "1", 1, KV_SET);
    assert_pair(s, 0, 1);
}

FIXTURE_TEST(deleted_key_can_be_set_again)
{
    struct kv_state *s = state_of(state);

    set(s, "key", "2");
    kv_state_delete(s, bytes_text("key"), 1234);
    assert_absent(s, "key");
    assert_entry(s, "key", "", 2, KV_DELETE);
    assert_int_equal(versioned(s, "key")->status_ms, 1234);
    set(s, "key", "2");
    assert_entry(s, "key", "2", 3, KV_SET);
    assert_int_equal(versioned(s, "key")->status_ms, 0);
}

FIXTURE_TEST(key_with_a_ttl_is_readable)
{
    struct kv_state *s = state_of(state);

    set(s, "key", "1");
    kv_test_delete_after_ttl(s, bytes_text("key"), 1234);
    assert_non_null(kv_state_get(s, bytes_text("key")));
    assert_entry(s, "key", "1", 2, KV_DELETE_AFTER_TTL);
    assert_int_equal(versioned(s, "key")->status_ms, 1234);
    set(s, "key", "2");
    assert_entry(s, "key", "2", 3, KV_SET);
}

FIXTURE_TEST(set_removes_the_ttl)
{
    struct kv_state *s = state_of(state);

    set(s, "key", "1");
    kv_test_delete_after_ttl(s, bytes_text("key"), 0);
    set(s, "key", "other");
    assert_entry(s, "key", "other", 3, KV_SET);
    kv_state_collect(s, 1000000, 1);
    assert_non_null(kv_state_get(s, bytes_text("key")));
}

FIXTURE_TEST(setting_a_ttl_key_to_its_own_value_is_a_write)
{
    struct kv_state *s = state_of(state);

    set(s, "key", "1");
    kv_test_delete_after_ttl(s, bytes_text("key"), 0);
    set(s, "key", "1");
    assert_entry(s, "key", "1", 3, KV_SET);
}

FIXTURE_TEST(key_set_with_a_ttl_is_readable)
{
    struct kv_state *s = state_of(state);

    kv_state_set(s, bytes_text("key"), bytes_text("v"), KV_DELETE_AFTER_TTL, 9);
    assert_non_null(kv_state_get(s, bytes_text("key")));
    assert_entry(s, "key", "v", 1, KV_DELETE_AFTER_TTL);
}

FIXTURE_TEST(tombstone_is_collected_after_the_grace_period)
{
    struct kv_state *s = state_of(state);

    set(s, "gone", "1");
    set(s, "kept", "2");
    kv_state_delete(s, bytes_text("gone"), 10000);
    kv_state_collect(s, 15000, 10000);
    assert_non_null(versioned(s, "gone"));
    kv_state_collect(s, 19999, 10000);
    assert_non_null(versioned(s, "gone"));
    kv_state_collect(s, 20000, 10000);
    assert_null(versioned(s, "gone"));
    assert_entry(s, "kept", "2", 2, KV_SET);
    assert_pair(s, 3, 3);
}

FIXTURE_TEST(prefix_lists_its_keys_in_order)
{
    static const char *const KEYS[] = {"Europe", "Europe:", "Europe:UK", "Europe:Italy",
            "Asia:Japan", "Africa:Uganda", "Oceania"};
    struct kv_state *s = state_of(state);
    struct bytes prefix = bytes_text("Europe:");
    const struct kv_entry *entry;

    for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
        set(s, KEYS[i], "x");
    }
    kv_state_delete(s, bytes_text("Europe:UK"), 0);
    entry = kv_state_first(s, prefix);
    assert_true(bytes_equal_text(entry->node.key, "Europe:"));
    entry = kv_state_next(entry, prefix);
    assert_true(bytes_equal_text(entry->node.key, "Europe:Italy"));
    assert_null(kv_state_next(entry, prefix));
}

FIXTURE_TEST(empty_prefix_lists_every_visible_key)
{
    struct kv_state *s = state_of(state);
    const struct kv_entry *entry;
    size_t count = 0;

    set(s, "", "empty key");
    set(s, "a", "1");
    set(s, "b", "2");
    kv_state_delete(s, bytes_text("a"), 0);
    for (entry = kv_state_first(s, bytes_text("")); entry != NULL;
            entry = kv_state_next(entry, bytes_text(""))) {
        count++;
    }
    assert_int_equal(count, 2);
    assert_int_equal(s->visible, 2);
    assert_int_equal(kv_state_count_newer(s, 0), 3);
}

FIXTURE_TEST(deleted_key_is_not_readable)
{
    struct kv_state *s = state_of(state);

    set(s, "key", "1");
    kv_state_delete(s, bytes_text("key"), 0);
    assert_absent(s, "key");
}

FIXTURE_TEST(deleting_an_absent_key_is_a_no_op)
{
    struct kv_state *s = state_of(state);

    set(s, "key", "1");
    kv_state_delete(s, bytes_text("other"), 0);
    kv_test_delete_after_ttl(s, bytes_text("other"), 0);
    assert_pair(s, 0, 1);
    assert_int_equal(kv_state_count_newer(s, 0), 1);
}

FIXTURE_TEST(deleting_a_tombstone_gives_it_a_new_version)
{
    struct kv_state *s = state_of(state);

    set(s, "key", "1");
    kv_state_delete(s, bytes_text("key"), 5);
    kv_state_delete(s, bytes_text("key"), 6);
    assert_entry(s, "key", "", 3, KV_DELETE);
    assert_int_equal(versioned(s, "key")->status_ms, 6);
}

FIXTURE_TEST(delete_after_ttl_does_not_restore_a_tombstone)
{
    struct kv_state *s = state_of(state);

    set(s, "key", "1");
    kv_state_delete(s, bytes_text("key"), 0);
    kv_test_delete_after_ttl(s, bytes_text("key"), 0);
    assert_absent(s, "key");
    assert_pair(s, 0, 2);
}

FIXTURE_TEST(unchanged_value_does_not_renew_the_ttl)
{
    struct kv_state *s = state_of(state);

    kv_state_set(s, bytes_text("key"), bytes_text("v"), KV_DELETE_AFTER_TTL, 100);
    kv_state_set(s, bytes_text("key"), bytes_text("v"), KV_DELETE_AFTER_TTL, 200);
    assert_entry(s, "key", "v", 1, KV_DELETE_AFTER_TTL);
    assert_int_equal(versioned(s, "key")->status_ms, 100);
}

FIXTURE_TEST(entries_are_applied_in_any_order)
{
    struct kv_state *s = state_of(state);
    struct kv_update updates[] = {update("c", "c4", 4, KV_SET), update("b", "b3", 3, KV_SET)};
    struct kv_delta delta = {.from_version = 2, .max_version = 4};

    set(s, "a", "a1");
    set(s, "b", "b2");
    assert_int_equal(apply(s, &delta, updates, 2), KV_APPLY);
    assert_entry(s, "a", "a1", 1, KV_SET);
    assert_entry(s, "b", "b3", 3, KV_SET);
    assert_entry(s, "c", "c4", 4, KV_SET);
    assert_pair(s, 0, 4);
}

FIXTURE_TEST(newer_of_two_entries_of_a_key_stays)
{
    struct kv_state *s = state_of(state);
    struct kv_update updates[] = {update("a", "newer", 4, KV_SET), update("a", "older", 3, KV_SET),
            update("a", "same", 4, KV_SET)};
    struct kv_delta delta = {.from_version = 1, .max_version = 4};

    set(s, "a", "first");
    assert_int_equal(apply(s, &delta, updates, 3), KV_APPLY);
    assert_entry(s, "a", "newer", 4, KV_SET);
}

/* Every floor, so that the search finds it from either end. */
FIXTURE_TEST(entries_are_listed_from_right_above_the_floor)
{
    struct kv_state *s = state_of(state);

    for (uint64_t i = 0; i < 9; i++) {
        char key[] = {(char)('a' + i), '\0'};

        kv_state_raise_max_version(s, 10 * i + 9);
        set(s, key, "v");
    }
    for (uint64_t floor = 0; floor < 100; floor++) {
        const struct kv_entry *entry = kv_state_first_newer(s, floor);

        if (floor >= 90) {
            assert_null(entry);
        } else {
            assert_int_equal(entry->version, floor / 10 * 10 + 10);
        }
    }
}

/* kv_state_check counts the entries above each version. */
FIXTURE_TEST(entries_are_counted_after_any_change)
{
    struct kv_state *s = state_of(state);
    struct prng prng;
    char key[] = "k";

    prng_init(&prng, 41);
    for (int i = 0; i < 2000; i++) {
        struct kv_update next = update(key, "v", 10 + prng_below(&prng, 1000) * 2, KV_SET);

        key[0] = (char)('0' + prng_below(&prng, 75));
        if (prng_below(&prng, 4) != 0) {
            kv_state_delete(s, bytes_text(key), (uint64_t)i);
            set(s, key, prng_below(&prng, 2) == 0 ? "a" : "b");
        } else if (kv_state_count_newer(s, next.version - 1) ==
                   kv_state_count_newer(s, next.version)) {
            assert_int_equal(kv_state_receive(s, 0, &next, (uint64_t)i), 0);
        }
        if (prng_below(&prng, 20) == 0) {
            kv_state_delete(s, bytes_text(key), (uint64_t)i);
            kv_state_collect(s, (uint64_t)i, 30);
        }
        kv_state_check(s);
    }
    assert_in_range(kv_state_count_newer(s, 0), 20, 75);
}

FIXTURE_TEST(equal_value_gets_the_new_version)
{
    struct kv_state *s = state_of(state);
    struct kv_update again = update("a", "v", 3, KV_SET);
    struct kv_delta delta = {.from_version = 1, .max_version = 3};

    set(s, "a", "v");
    apply(s, &delta, &again, 1);
    assert_entry(s, "a", "v", 3, KV_SET);
}

FIXTURE_TEST(delta_with_a_gap_before_it_is_rejected)
{
    struct kv_state *s = state_of(state);
    struct kv_update next = update("b", "v", 7, KV_SET);
    struct kv_delta delta = {.from_version = 6, .max_version = 7};

    set_copy_at(s, 0, 5, "a");
    assert_int_equal(apply(s, &delta, &next, 1), KV_REJECT);
    assert_pair(s, 0, 5);
    assert_null(versioned(s, "b"));
}

FIXTURE_TEST(entry_above_a_collection_is_applied)
{
    struct kv_state *s = state_of(state);
    struct kv_update next = update("new", "v", 32, KV_SET);
    struct kv_delta delta = {30, 31, 32};

    for (int i = 0; i < 15; i++) {
        set(s, "key", i % 2 == 0 ? "even" : "odd");
    }
    set(s, "gone", "");
    kv_state_delete(s, bytes_text("gone"), 0);
    kv_state_delete(s, bytes_text("gone"), 0);
    kv_state_collect(s, 10, 10);
    assert_pair(s, 18, 18);
    kv_state_raise_max_version(s, 31);
    assert_int_equal(apply(s, &delta, &next, 1), KV_APPLY);
    assert_pair(s, 18, 32);
    assert_entry(s, "new", "v", 32, KV_SET);
}

FIXTURE_TEST(reset_leaves_only_the_entries_of_the_delta)
{
    struct kv_state *s = state_of(state);
    struct kv_update next = update("new", "v", 32, KV_SET);
    struct kv_delta delta = {30, 0, 32};

    set_copy_at(s, 0, 17, "old");
    assert_int_equal(apply(s, &delta, &next, 1), KV_RESET);
    assert_null(versioned(s, "old"));
    assert_entry(s, "new", "v", 32, KV_SET);
    assert_pair(s, 30, 32);
}

FIXTURE_TEST(delta_of_an_older_copy_is_rejected)
{
    struct kv_state *s = state_of(state);
    struct kv_update old = update("key", "older", 30, KV_SET);
    struct kv_delta delta = {17, 0, 30};

    set_copy_at(s, 0, 32, "key");
    assert_int_equal(apply(s, &delta, &old, 1), KV_REJECT);
    assert_entry(s, "key", "old", 32, KV_SET);
}

FIXTURE_TEST(reset_may_end_below_its_last_gc)
{
    struct kv_state *s = state_of(state);
    struct kv_update next = update("new", "v", 80, KV_SET);
    struct kv_delta delta = {120, 0, 80};

    set_copy_at(s, 50, 70, "one");
    assert_int_equal(apply(s, &delta, &next, 1), KV_RESET);
    assert_pair(s, 120, 80);
    assert_int_equal(kv_state_count_newer(s, 0), 1);
    assert_entry(s, "new", "v", 80, KV_SET);
}

/* Two copies miss a deletion, and its tombstone is collected. One copy is reset
 * and is below the deletion when it gets a delta of the other one, which still
 * has the key. */
FIXTURE_TEST(reset_copy_rejects_entries_that_may_be_deleted)
{
    struct kv_state *s = state_of(state);
    struct kv_update kept = update("kept", "v", 65, KV_SET);
    struct kv_update gone = update("gone", "v", 66, KV_SET);
    struct kv_delta reset = {67, 0, 65};
    struct kv_delta behind = {0, 65, 66};
    struct kv_delta rest = {67, 65, 67};

    set_copy_at(s, 0, 66, "gone");
    assert_int_equal(apply(s, &reset, &kept, 1), KV_RESET);
    assert_int_equal(apply(s, &behind, &gone, 1), KV_REJECT);
    assert_int_equal(apply(s, &rest, NULL, 0), KV_APPLY);
    assert_pair(s, 67, 67);
    assert_absent(s, "gone");
    assert_entry(s, "kept", "v", 65, KV_SET);
}

FIXTURE_TEST(last_gc_at_our_max_version_is_no_gap)
{
    struct kv_state *s = state_of(state);
    struct kv_update next = update("key", "v", 100, KV_SET);
    struct kv_delta delta = {70, 70, 100};

    set_copy_at(s, 50, 70, "old");
    assert_int_equal(apply(s, &delta, &next, 1), KV_APPLY);
    assert_pair(s, 50, 100);
    assert_entry(s, "key", "v", 100, KV_SET);
}

FIXTURE_TEST(lower_max_version_never_resets)
{
    struct kv_state *s = state_of(state);
    struct kv_update old = update("key", "v", 18, KV_SET);
    struct kv_delta delta = {20, 0, 18};

    set_copy_at(s, 0, 20, "key");
    assert_int_equal(apply(s, &delta, &old, 1), KV_REJECT);
    assert_entry(s, "key", "old", 20, KV_SET);
    assert_pair(s, 0, 20);
}

FIXTURE_TEST(last_gc_at_our_max_version_does_not_reset)
{
    struct kv_state *s = state_of(state);
    struct kv_update next = update("new", "v", 25, KV_SET);
    struct kv_delta delta = {20, 0, 25};

    set_copy_at(s, 0, 20, "key");
    assert_int_equal(apply(s, &delta, &next, 1), KV_APPLY);
    assert_entry(s, "key", "old", 20, KV_SET);
    assert_pair(s, 0, 25);
}

/* The worked decisions of docs/internals/gossip.md, row by row. */
FIXTURE_TEST(every_worked_decision_matches)
{
    static const struct {
        uint64_t gc, max;
        struct kv_delta delta;
        enum kv_decision decision;
        uint64_t gc_after, max_after;
    } ROWS[] = {
            {0, 5, {0, 6, 7}, KV_REJECT, 0, 5},
            {0, 5, {0, 5, 7}, KV_APPLY, 0, 7},
            {0, 5, {0, 3, 7}, KV_APPLY, 0, 7},
            {0, 5, {0, 0, 5}, KV_REJECT, 0, 5},
            {0, 5, {0, 0, 7}, KV_APPLY, 0, 7},
            {18, 31, {30, 31, 32}, KV_APPLY, 18, 32},
            {0, 17, {30, 0, 32}, KV_RESET, 30, 32},
            {0, 32, {17, 0, 30}, KV_REJECT, 0, 32},
            {50, 70, {120, 0, 80}, KV_RESET, 120, 80},
            {120, 80, {120, 80, 130}, KV_APPLY, 120, 130},
            {120, 80, {120, 0, 100}, KV_APPLY, 120, 100},
            {50, 70, {70, 70, 100}, KV_APPLY, 50, 100},
            {0, 20, {20, 0, 18}, KV_REJECT, 0, 20},
            {0, 10, {15, 10, 20}, KV_REJECT, 0, 10},
            {0, 10, {15, 0, 0}, KV_RESET, 15, 0},
            {0, 0, {0, 0, 0}, KV_REJECT, 0, 0},
            {0, 0, {5, 0, 9}, KV_RESET, 5, 9},
            {0, 0, {0, 3, 9}, KV_REJECT, 0, 0},
            {67, 65, {60, 65, 66}, KV_REJECT, 67, 65},
            {67, 65, {60, 65, 67}, KV_APPLY, 67, 67},
            {67, 65, {67, 65, 66}, KV_APPLY, 67, 66},
    };
    struct kv_state *s = state_of(state);

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        printf("row %zu\n", i + 1);
        set_copy_at(s, ROWS[i].gc, ROWS[i].max, "key");
        assert_int_equal(apply(s, &ROWS[i].delta, NULL, 0), ROWS[i].decision);
        assert_pair(s, ROWS[i].gc_after, ROWS[i].max_after);
        kv_state_check(s);
    }
}

FIXTURE_TEST(apply_keeps_last_gc_and_reset_replaces_it)
{
    struct kv_state *s = state_of(state);
    struct kv_delta applied = {70, 70, 100};
    struct kv_delta reset = {120, 0, 130};

    set_copy_at(s, 50, 70, "key");
    apply(s, &applied, NULL, 0);
    assert_int_equal(s->last_gc_version, 50);
    apply(s, &reset, NULL, 0);
    assert_int_equal(s->last_gc_version, 120);
}

FIXTURE_TEST(collected_tombstone_is_not_stored)
{
    struct kv_state *s = state_of(state);
    struct kv_update updates[] = {update("gone", "", 90, KV_DELETE),
            update("ttl", "x", 91, KV_DELETE_AFTER_TTL), update("kept", "x", 92, KV_SET),
            update("last", "", 120, KV_DELETE), update("later", "", 121, KV_DELETE)};
    struct kv_delta delta = {120, 80, 130};

    set_copy_at(s, 120, 80, "key");
    apply(s, &delta, updates, 5);
    assert_null(versioned(s, "gone"));
    assert_null(versioned(s, "ttl"));
    assert_null(versioned(s, "last"));
    assert_non_null(versioned(s, "kept"));
    assert_non_null(versioned(s, "later"));
}

/* Random deltas of random owners. */
FIXTURE_TEST(last_gc_and_max_version_never_decrease)
{
    struct kv_state *s = state_of(state);
    struct prng prng;

    prng_init(&prng, 40);
    for (int round = 0; round < 20000; round++) {
        uint64_t gc = s->last_gc_version;
        uint64_t max = s->max_version;
        struct kv_update updates[4];
        struct kv_delta delta = {.last_gc_version = prng_below(&prng, 60),
                .from_version = prng_below(&prng, 3) == 0 ? 0 : prng_below(&prng, 60)};
        size_t count = (size_t)prng_below(&prng, 5);
        static const char *const KEYS[] = {"a", "b", "c", "d", "e"};

        for (size_t i = 0; i < count; i++) {
            delta.max_version += 1 + prng_below(&prng, 20);
            updates[i] = update(KEYS[prng_below(&prng, 5)], "v", delta.max_version,
                    (enum kv_status)prng_below(&prng, 3));
        }
        apply(s, &delta, updates, count);
        assert_true(s->last_gc_version > gc || (s->last_gc_version == gc && s->max_version >= max));
        kv_state_check(s);
        if (prng_below(&prng, 50) == 0) {
            kv_state_reset(s, 0);
        }
    }
}

FIXTURE_TEST(state_key_may_start_with_any_character)
{
    struct kv_state *s = state_of(state);

    set(s, "\xc3\xa4rger", "1");
    set(s, "\xf0\x9f\xa7\xb5", "2");
    assert_entry(s, "\xc3\xa4rger", "1", 1, KV_SET);
    assert_non_null(kv_state_first(s, bytes_text("\xc3\xa4")));
    assert_non_null(kv_state_first(s, bytes_text("\xf0\x9f\xa7\xb5")));
    assert_null(kv_state_first(s, bytes_text("\xc3\xa4z")));
}

FIXTURE_TEST(write_beyond_the_budget_changes_nothing)
{
    struct kv_state *s = state_of(state);

    s->budget->max_bytes = 2 * KV_ENTRY_BYTES + 10;
    set(s, "a", "1234");
    assert_int_equal(kv_state_set(s, bytes_text("b"), bytes_text("12345"), KV_SET, 0), ERR_FULL);
    assert_null(versioned(s, "b"));
    assert_pair(s, 0, 1);
    set(s, "b", "1234");
    assert_int_equal(kv_state_set(s, bytes_text("b"), bytes_text("12345"), KV_SET, 0), ERR_FULL);
    assert_entry(s, "b", "1234", 2, KV_SET);
    set(s, "b", "4321");
    assert_int_equal(kv_state_delete(s, bytes_text("a"), 0), 0);
    set(s, "b", "12345");
    assert_entry(s, "b", "12345", 5, KV_SET);
}

FIXTURE_TEST(delta_beyond_the_budget_leaves_an_older_state)
{
    struct kv_state *s = state_of(state);
    struct kv_update first = update("a", "1", 3, KV_SET);
    struct kv_update second = update("b", "2", 8, KV_SET);

    s->budget->max_bytes = KV_ENTRY_BYTES + 2;
    assert_int_equal(kv_state_receive(s, 0, &first, 0), 0);
    assert_int_equal(kv_state_receive(s, 0, &second, 0), ERR_FULL);
    assert_pair(s, 0, 3);
}

static void assert_change(struct kv_state *s, const char *key)
{
    const struct kv_entry *entry = kv_state_next_change(s);

    assert_non_null(entry);
    assert_true(bytes_equal_text(entry->node.key, key));
}

FIXTURE_TEST(changes_are_reported_once_in_version_order)
{
    struct kv_state *s = state_of(state);

    set(s, "a", "1");
    set(s, "b", "2");
    set(s, "a", "3");
    assert_change(s, "b");
    set(s, "c", "4");
    assert_change(s, "a");
    assert_change(s, "c");
    assert_null(kv_state_next_change(s));
    kv_state_delete(s, bytes_text("b"), 0);
    assert_change(s, "b");
    assert_null(kv_state_next_change(s));
}

FIXTURE_TEST(removed_entries_are_not_reported)
{
    struct kv_state *s = state_of(state);

    set(s, "a", "1");
    kv_state_set(s, bytes_text("b"), bytes_text("2"), KV_DELETE_AFTER_TTL, 0);
    set(s, "c", "3");
    assert_change(s, "a");
    kv_state_collect(s, 10, 5);
    assert_change(s, "c");
    set(s, "d", "4");
    kv_state_reset(s, 9);
    assert_null(kv_state_next_change(s));
}

/* Keys in an order that would degrade an unbalanced tree to a list. */
FIXTURE_TEST(writing_20000_ascending_keys_is_fast)
{
    struct kv_state *s = state_of(state);
    char key[16];

    for (int i = 0; i < 20000; i++) {
        snprintf(key, sizeof(key), "key-%06d", i);
        set(s, key, "v");
    }
    for (int i = 0; i < 20000; i += 2) {
        snprintf(key, sizeof(key), "key-%06d", i);
        kv_state_delete(s, bytes_text(key), 5);
    }
    assert_int_equal(kv_state_count_newer(s, 20000), 10000);
    kv_state_collect(s, 10, 5);
    assert_int_equal(kv_state_count_newer(s, 0), 10000);
    assert_pair(s, 30000, 30000);
}
