/* Epochs reserved on disk: with `expect`, no epoch commits twice across restarts. */
#include "tests/unit/node/checkpoint/harness.h"

enum {
    FAILOVER_MS = 8000,
};

/* Active nodes 1, 2, … with a disk each and `expect` members. */
static void start(struct harness *h, size_t count, uint32_t expect)
{
    h_create(h, count);
    for (size_t i = 0; i < count; i++) {
        h->nodes[i]->options.has_disk = true;
        h->nodes[i]->options.expect = expect;
    }
    h_boot_all(h);
    h_run(h, 2);
}

static size_t commits_of(const struct harness *h, uint64_t epoch)
{
    size_t count = 0;

    for (size_t i = 0; i < h->outcomes_count; i++) {
        count += h->outcomes[i].epoch == epoch && h->outcomes[i].is_committed
                         ? 1
                         : 0;
    }
    return count;
}

static uint64_t commit_at(struct harness *h, size_t i)
{
    for (int tries = 0; tries < 3; tries++) {
        const struct h_answer *answer = h_request(h, i, FAILOVER_MS);

        assert_non_null(answer);
        if (answer->outcome == SHUFFLE_OUTCOME_COMMITTED) {
            return answer->epoch;
        }
    }
    return 0;
}

/* Node 3 acks an epoch on one side. After a restart it is on the other side, whose
 * nodes do not know that epoch. */
H_TEST(a_member_that_restarts_on_the_other_side_acks_no_epoch_twice)
{
    struct harness *h = *state;
    uint64_t first;
    uint64_t second;

    start(h, 3, 3);
    assert_true(commit_at(h, 0) > 0);
    h_split(h, 1);
    h_run(h, 2 * FAILOVER_MS);
    first = commit_at(h, 1);
    assert_true(first > 0);
    h_kill(h, 2);
    h_split(h, 2);
    h_run(h, 2 * FAILOVER_MS);
    h_restart(h, 2);
    h_run(h, 2000);
    second = commit_at(h, 0);
    assert_true(second > 0);
    assert_int_equal(commits_of(h, first), 1);
    assert_int_equal(commits_of(h, second), 1);
}

/* The same for a leader, which acks its own attempts. */
H_TEST(a_restarted_leader_acks_none_of_its_own_epochs)
{
    struct harness *h = *state;
    uint64_t first;

    start(h, 3, 3);
    h_split(h, 1);
    h_run(h, 2 * FAILOVER_MS);
    first = commit_at(h, 1);
    h_kill(h, 1);
    h_split(h, 4);
    h_run(h, 2 * FAILOVER_MS);
    h_restart(h, 1);
    h_run(h, 2000);
    assert_true(commit_at(h, 0) > first);
    assert_int_equal(commits_of(h, first), 1);
}

H_TEST(one_write_reserves_a_thousand_epochs)
{
    struct harness *h = *state;

    h_create(h, 2);
    for (size_t i = 0; i < 2; i++) {
        h->nodes[i]->options.has_disk = true;
        h->nodes[i]->options.interval_ms = 10;
    }
    h_boot_all(h);
    h_run(h, 7000);
    assert_true(h->nodes[1]->commits > 500);
    assert_int_equal(h->nodes[0]->reservations, 1);
    assert_int_equal(h->nodes[1]->reservations, 1);
    assert_int_equal(h->nodes[1]->reserved, CHECKPOINT_RESERVED);
    h_run(h, 3000); /* the next epochs are reserved in time */
    assert_true(h->nodes[1]->commits < CHECKPOINT_RESERVED);
    assert_int_equal(h->nodes[1]->reservations, 2);
}

/* Node 1 alone gets a Prepare with a much higher epoch. */
static void prepare_with_high_epoch(
        struct harness *h, struct h_made_prepare *prepare)
{
    start(h, 1, 0);
    h->is_watched = false;
    h_member_changed(h, 0, h_member(9));
    h_make_prepare(h, 0, 9, 100000, prepare);
}

H_TEST(an_epoch_is_acked_after_it_is_reserved)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    prepare_with_high_epoch(h, &prepare);
    h->nodes[0]->reserve_us = 50 * H_MS;
    h_announce(h, 0, 9, 0, prepare.a);
    h_run(h, 40);
    assert_int_equal(h->nodes[0]->sent, 0);
    h_run(h, 20);
    assert_true(h->nodes[0]->reserved >= 100000);
    assert_contains(h->nodes[0]->last_sent, "\"ok\":true");
}

H_TEST(a_failed_reservation_is_a_refusal_with_the_error)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    prepare_with_high_epoch(h, &prepare);
    h->nodes[0]->reserve_fails_with = "no space left on device";
    h_announce(h, 0, 9, 0, prepare.a);
    h_run(h, 2);
    assert_contains(h->nodes[0]->last_sent, "\"ok\":false");
    assert_contains(h->nodes[0]->last_sent,
            "node 1 has not reserved epoch 100000 on its disk yet: no "
            "space left on device");
    h->nodes[0]->reserve_fails_with = NULL;
    h_run(h, 2000); /* the write is repeated */
    assert_true(h->nodes[0]->reserved >= 100000);
}

H_TEST(a_hanging_reservation_is_a_refusal_at_the_deadline)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    prepare_with_high_epoch(h, &prepare);
    h->nodes[0]->reserve_hangs = true;
    h_announce(h, 0, 9, 0, prepare.a);
    h_run(h, prepare.a.left_ms - 1);
    assert_int_equal(h->nodes[0]->sent, 0);
    h_run(h, 2);
    assert_contains(h->nodes[0]->last_sent,
            "node 1 has not reserved epoch 100000 on its disk yet\"");
}

H_TEST(a_leader_without_a_reservation_refuses_requests)
{
    struct harness *h = *state;

    h_create(h, 1);
    h->nodes[0]->options.has_disk = true;
    h->nodes[0]->reserve_hangs = true;
    h_boot(h, 0);
    h_refuse(h, 0, H_ALIGN_MS + 100,
            "node 1 has not reserved epoch 1 on its disk yet");
}

H_TEST(without_a_disk_nothing_is_reserved)
{
    struct harness *h = *state;

    h_start(h, 2);
    assert_true(commit_at(h, 0) > 0);
    assert_int_equal(h->nodes[0]->reservations, 0);
    assert_int_equal(h->nodes[1]->reservations, 0);
}
