/* LaminarDB's barrier tracker and vnode registry, held to its own tests. */
#include "tests/unit/shuffle/laminar_model.h"

#include "tests/unit/aborts.h"

/* ---- barrier tracker ---- */

static bool has_seen(struct shuffle_tracker *tracker, uint64_t checkpoint, uint32_t input)
{
    const struct shuffle_tracker_entry *entry = shuffle_tracker_find(tracker, checkpoint);

    return entry != NULL && entry->seen[input];
}

static enum shuffle_tracker_result observe(
        struct shuffle_tracker *tracker, uint32_t input, uint64_t checkpoint)
{
    struct shuffle_wire_barrier barrier = shuffle_barrier(checkpoint, input);
    struct shuffle_wire_barrier aligned;

    return shuffle_tracker_observe(tracker, input, &barrier, &aligned);
}

TEST(three_inputs_align_on_the_third)
{
    struct shuffle_tracker tracker;

    shuffle_tracker_init(&tracker, 3);
    assert_int_equal(observe(&tracker, 0, 1), SHUFFLE_TRACKER_WAITING);
    assert_int_equal(observe(&tracker, 1, 1), SHUFFLE_TRACKER_WAITING);
    assert_int_equal(tracker.entries_count, 1);
    assert_int_equal(observe(&tracker, 2, 1), SHUFFLE_TRACKER_ALIGNED);
    assert_int_equal(tracker.entries_count, 0);
}

TEST(a_repetition_counts_once)
{
    struct shuffle_tracker tracker;

    shuffle_tracker_init(&tracker, 2);
    assert_int_equal(observe(&tracker, 0, 5), SHUFFLE_TRACKER_WAITING);
    assert_int_equal(observe(&tracker, 0, 5), SHUFFLE_TRACKER_REPEATED);
    assert_true(has_seen(&tracker, 5, 0));
    assert_false(has_seen(&tracker, 5, 1));
    assert_int_equal(observe(&tracker, 1, 5), SHUFFLE_TRACKER_ALIGNED);
}

TEST(two_checkpoints_align_each_for_itself)
{
    struct shuffle_tracker tracker;

    shuffle_tracker_init(&tracker, 2);
    assert_int_equal(observe(&tracker, 0, 2), SHUFFLE_TRACKER_WAITING);
    assert_int_equal(observe(&tracker, 0, 1), SHUFFLE_TRACKER_WAITING);
    assert_int_equal(tracker.entries_count, 2);
    assert_int_equal(observe(&tracker, 1, 1), SHUFFLE_TRACKER_ALIGNED);
    assert_int_equal(tracker.entries_count, 1);
    assert_int_equal(observe(&tracker, 1, 2), SHUFFLE_TRACKER_ALIGNED);
    assert_int_equal(tracker.entries_count, 0);
}

static void observe_input_nine_of_two(void)
{
    struct shuffle_tracker tracker;

    shuffle_tracker_init(&tracker, 2);
    observe(&tracker, 9, 1);
}

static void init_without_inputs(void)
{
    struct shuffle_tracker tracker;

    shuffle_tracker_init(&tracker, 0);
}

TEST(input_nine_of_two_is_a_programming_error)
{
    assert_aborts(observe_input_nine_of_two);
}

TEST(no_inputs_are_a_programming_error)
{
    assert_aborts(init_without_inputs);
}

TEST(a_barrier_is_24_bytes_and_has_exactly_its_flag)
{
    assert_int_equal(sizeof(struct shuffle_wire_barrier), 24);
    assert_int_equal(shuffle_barrier(1, 1).flags, 0);
    assert_int_equal(shuffle_barrier_full_snapshot(1, 1).flags, 1);
    assert_int_equal(shuffle_barrier_drain(1, 1).flags, 2);
    assert_int_equal(shuffle_barrier_drain(17, 42).cut_id, 17);
    assert_int_equal(shuffle_barrier_drain(17, 42).epoch, 42);
}

TEST(the_first_barrier_seen_is_handed_out)
{
    struct shuffle_wire_barrier first = shuffle_barrier_full_snapshot(7, 1);
    struct shuffle_wire_barrier second = shuffle_barrier_drain(7, 2);
    struct shuffle_wire_barrier aligned;
    struct shuffle_tracker tracker;

    shuffle_tracker_init(&tracker, 2);
    shuffle_tracker_observe(&tracker, 1, &first, &aligned);
    assert_int_equal(
            shuffle_tracker_observe(&tracker, 0, &second, &aligned), SHUFFLE_TRACKER_ALIGNED);
    assert_int_equal(aligned.epoch, 1);
    assert_int_equal(aligned.flags, SHUFFLE_FLAG_FULL_SNAPSHOT);
}

TEST(completing_forgets_all_before_it_and_late_ones_are_old)
{
    struct shuffle_tracker tracker;

    shuffle_tracker_init(&tracker, 2);
    observe(&tracker, 0, 3);
    observe(&tracker, 0, 4);
    observe(&tracker, 0, 5);
    assert_int_equal(observe(&tracker, 1, 4), SHUFFLE_TRACKER_ALIGNED);
    assert_int_equal(tracker.entries_count, 1);
    assert_int_equal(observe(&tracker, 1, 3), SHUFFLE_TRACKER_OLD);
    assert_int_equal(observe(&tracker, 1, 4), SHUFFLE_TRACKER_OLD);
    assert_int_equal(tracker.done, 4);
    assert_int_equal(observe(&tracker, 1, 5), SHUFFLE_TRACKER_ALIGNED);
}

TEST(cancelling_forgets_it_and_all_before_it)
{
    struct shuffle_tracker tracker;

    shuffle_tracker_init(&tracker, 2);
    observe(&tracker, 0, 3);
    observe(&tracker, 0, 9);
    shuffle_tracker_cancel(&tracker, 4);
    assert_int_equal(tracker.entries_count, 1);
    assert_int_equal(observe(&tracker, 1, 3), SHUFFLE_TRACKER_OLD);
    shuffle_tracker_cancel(&tracker, 2);
    assert_int_equal(tracker.done, 4);
    assert_int_equal(observe(&tracker, 1, 9), SHUFFLE_TRACKER_ALIGNED);
}

TEST(a_full_table_evicts_the_lowest_checkpoint)
{
    struct shuffle_tracker tracker;

    shuffle_tracker_init(&tracker, 2);
    for (uint64_t c = 10; c < 10 + SHUFFLE_TRACKER_MAX; c++) {
        observe(&tracker, 0, c);
    }
    assert_int_equal(observe(&tracker, 0, 9), SHUFFLE_TRACKER_FULL);
    assert_int_equal(observe(&tracker, 0, 20), SHUFFLE_TRACKER_WAITING);
    assert_int_equal(tracker.evicted, 1);
    assert_int_equal(tracker.entries_count, SHUFFLE_TRACKER_MAX);
    assert_false(has_seen(&tracker, 10, 0));
    assert_true(has_seen(&tracker, 11, 0));
    assert_true(has_seen(&tracker, 20, 0));
    assert_int_equal(observe(&tracker, 1, 20), SHUFFLE_TRACKER_ALIGNED);
}

TEST(many_inputs_are_tracked)
{
    struct shuffle_tracker tracker;

    shuffle_tracker_init(&tracker, 200);
    for (uint32_t i = 0; i < 199; i++) {
        assert_int_equal(observe(&tracker, i, 1), SHUFFLE_TRACKER_WAITING);
        assert_int_equal(observe(&tracker, i, 1), SHUFFLE_TRACKER_REPEATED);
    }
    assert_int_equal(observe(&tracker, 199, 1), SHUFFLE_TRACKER_ALIGNED);
}

/* ---- vnode registry ---- */

TEST(a_new_registry_is_all_unassigned)
{
    struct shuffle_vnodes vnodes;

    shuffle_vnodes_init(&vnodes, 8, SHUFFLE_UNASSIGNED);
    for (uint32_t v = 0; v < 8; v++) {
        assert_int_equal(shuffle_vnodes_owner(&vnodes, v), SHUFFLE_UNASSIGNED);
    }
    assert_int_equal(vnodes.version, 1);
    shuffle_vnodes_close(&vnodes);
}

TEST(a_single_owner_has_them_all)
{
    struct shuffle_vnodes vnodes;

    shuffle_vnodes_init(&vnodes, 4, 77);
    for (uint32_t v = 0; v < 4; v++) {
        assert_int_equal(shuffle_vnodes_owner(&vnodes, v), 77);
    }
    shuffle_vnodes_close(&vnodes);
}

TEST(an_assignment_changes_owners_and_version)
{
    static const uint64_t owners[] = {5, 6, 5, 6};
    struct shuffle_vnodes vnodes;

    shuffle_vnodes_init(&vnodes, 4, SHUFFLE_UNASSIGNED);
    shuffle_vnodes_assign(&vnodes, owners, 4);
    assert_int_equal(vnodes.version, 2);
    assert_int_equal(shuffle_vnodes_owner(&vnodes, 1), 6);
    shuffle_vnodes_assign_version(&vnodes, owners, 4, 2);
    shuffle_vnodes_assign_version(&vnodes, owners, 4, 40);
    assert_int_equal(vnodes.version, 40);
    shuffle_vnodes_close(&vnodes);
}

static void assign_three_of_four(void)
{
    static const uint64_t owners[] = {1, 2, 3};
    struct shuffle_vnodes vnodes;

    shuffle_vnodes_init(&vnodes, 4, SHUFFLE_UNASSIGNED);
    shuffle_vnodes_assign(&vnodes, owners, 3);
}

static void assign_an_older_version(void)
{
    static const uint64_t owners[] = {1};
    struct shuffle_vnodes vnodes;

    shuffle_vnodes_init(&vnodes, 1, SHUFFLE_UNASSIGNED);
    shuffle_vnodes_assign_version(&vnodes, owners, 1, 0);
}

static void init_none(void)
{
    struct shuffle_vnodes vnodes;

    shuffle_vnodes_init(&vnodes, 0, SHUFFLE_UNASSIGNED);
}

TEST(a_wrong_length_is_a_programming_error)
{
    assert_aborts(assign_three_of_four);
    assert_aborts(assign_an_older_version);
    assert_aborts(init_none);
}

TEST(a_key_has_one_vnode_in_range)
{
    struct shuffle_vnodes vnodes;

    shuffle_vnodes_init(&vnodes, 16, SHUFFLE_UNASSIGNED);
    for (int i = 0; i < 100; i++) {
        char key[16];
        uint32_t v;

        (void)snprintf(key, sizeof(key), "key-%d", i);
        v = shuffle_vnodes_of_key(&vnodes, bytes_text(key));
        assert_true(v < 16);
        assert_int_equal(v, shuffle_vnodes_of_key(&vnodes, bytes_text(key)));
    }
    assert_int_equal(shuffle_vnodes_of_key(&vnodes, bytes_text("")), 2);
    assert_int_equal(shuffle_vnodes_of_key(&vnodes, bytes_text("hello")), 13);
    assert_int_equal(shuffle_vnodes_of_key(&vnodes, bytes_text("key-x")), 8);
    shuffle_vnodes_close(&vnodes);
}

TEST(a_vnode_out_of_range_is_unassigned)
{
    struct shuffle_vnodes vnodes;

    shuffle_vnodes_init(&vnodes, 4, 77);
    assert_int_equal(shuffle_vnodes_owner(&vnodes, 4), SHUFFLE_UNASSIGNED);
    assert_int_equal(shuffle_vnodes_owner(&vnodes, UINT32_MAX), SHUFFLE_UNASSIGNED);
    shuffle_vnodes_close(&vnodes);
}

TEST(owned_vnodes_are_listed_in_order)
{
    static const uint64_t owners[] = {1, 2, 1, 2};
    struct shuffle_vnodes vnodes;
    uint32_t owned[8];

    shuffle_vnodes_init(&vnodes, 4, SHUFFLE_UNASSIGNED);
    shuffle_vnodes_assign(&vnodes, owners, 4);
    assert_int_equal(shuffle_vnodes_owned(&vnodes, 1, owned, 8), 2);
    assert_int_equal(owned[0], 0);
    assert_int_equal(owned[1], 2);
    assert_int_equal(shuffle_vnodes_owned(&vnodes, 2, owned, 1), 2);
    assert_int_equal(owned[0], 1);
    assert_int_equal(shuffle_vnodes_owned(&vnodes, 99, owned, 8), 0);
    shuffle_vnodes_close(&vnodes);

    shuffle_vnodes_init(&vnodes, 8, 3);
    assert_int_equal(shuffle_vnodes_owned(&vnodes, 3, owned, 8), 8);
    for (uint32_t v = 0; v < 8; v++) {
        assert_int_equal(owned[v], v);
    }
    shuffle_vnodes_close(&vnodes);
}

TEST(round_robin_does_not_depend_on_the_order_of_peers)
{
    static const uint64_t expected[] = {3, 5, 7, 3, 5, 7, 3, 5};
    static const uint64_t orders[][3] = {{7, 3, 5}, {3, 5, 7}, {5, 7, 3}, {7, 5, 3}};
    uint64_t owners[8];

    for (size_t i = 0; i < 4; i++) {
        shuffle_vnodes_round_robin(owners, 8, orders[i], 3);
        assert_memory_equal(owners, expected, sizeof(expected));
    }
}

TEST(one_peer_owns_all_and_duplicates_count)
{
    static const uint64_t one[] = {9};
    static const uint64_t twice[] = {9, 4, 9};
    static const uint64_t expected[] = {4, 9, 9, 4};
    uint64_t owners[4];

    shuffle_vnodes_round_robin(owners, 4, one, 1);
    for (int v = 0; v < 4; v++) {
        assert_int_equal(owners[v], 9);
    }
    shuffle_vnodes_round_robin(owners, 4, twice, 3);
    assert_memory_equal(owners, expected, sizeof(expected));
}

static void share_among_nobody(void)
{
    uint64_t owners[4] = {0};

    shuffle_vnodes_round_robin(owners, 4, owners, 0);
}

TEST(no_peer_is_a_programming_error)
{
    assert_aborts(share_among_nobody);
}
