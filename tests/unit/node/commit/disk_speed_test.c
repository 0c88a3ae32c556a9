/* One member whose writes end when the test says so. Whole clusters with slow disks are in
 * tests/sim/commits. */
#include "node/commit/acceptor/disk.h"
#include "node/commit/commit.h"
#include "tests/cmocka.h"

enum {
    LEADER = 1,
    TEXT_BYTES = 4096,
};

struct member {
    struct shuffle_members members;
    struct commit commit;
    struct control_memory memory;
    uint64_t now_ms;
    size_t writes;
    size_t promises;
    size_t acceptances;
    size_t keepalives;
};

static const struct epoch_message ELECT = {EPOCH_ELECT, .elect = {.term = {1, LEADER}}};
static const struct epoch_message ACCEPT = {EPOCH_ACCEPT, .accept = {.term = {1, LEADER},
                                                                  .epoch = 1,
                                                                  .proposer = LEADER,
                                                                  .generation = 1,
                                                                  .attempt = 1}};

static int set_up(void **state)
{
    struct member *m = calloc(1, sizeof(*m));
    const struct commit_options options = {.id = 2,
            .generation = 1,
            .align_timeout_ms = 10000,
            .voters_max = CONTROL_VOTERS_MAX,
            .has_disk = true};

    *state = m;
    control_memory_init(&m->memory);
    return commit_init(&m->commit, &options, &m->members, NULL);
}

static int tear_down(void **state)
{
    struct member *m = *state;

    commit_close(&m->commit);
    shuffle_members_close(&m->members);
    control_memory_close(&m->memory);
    free(m);
    return 0;
}

static void take_actions(struct member *m)
{
    struct commit_action action;
    struct epoch_message msg;

    while (commit_next(&m->commit, &action)) {
        if (action.type == COMMIT_STORE) {
            m->writes++;
        } else if (action.type == COMMIT_SEND) {
            assert_true(epoch_message_read(&m->memory, bytes_text(action.text), &msg));
            m->promises += msg.kind == EPOCH_PROMISE ? 1 : 0;
            m->acceptances += msg.kind == EPOCH_ACCEPTED ? 1 : 0;
            m->keepalives += strcmp(action.text, "{\"step\":\"storing\"}") == 0 ? 1 : 0;
        }
    }
    commit_check(&m->commit);
}

static void receive(struct member *m, const struct epoch_message *msg)
{
    char text[TEXT_BYTES];

    assert_int_equal(epoch_message_write(msg, text, sizeof(text)), 0);
    assert_true(commit_receive(&m->commit, m->now_ms, LEADER, &m->memory, bytes_text(text)));
    take_actions(m);
}

static void end_write(struct member *m)
{
    commit_on_stored(&m->commit, m->now_ms, NULL);
    take_actions(m);
}

TEST_WITH(repeated_elect_joins_the_running_write, set_up, tear_down)
{
    struct member *m = *state;

    receive(m, &ELECT);
    receive(m, &ELECT);
    assert_int_equal(m->promises, 0);
    end_write(m);
    assert_int_equal(m->promises, 1);
    assert_int_equal(m->writes, 1);
}

TEST_WITH(repeated_accept_joins_the_waiting_write, set_up, tear_down)
{
    struct member *m = *state;

    receive(m, &ELECT);
    receive(m, &ACCEPT);
    receive(m, &ACCEPT);
    end_write(m);
    receive(m, &ACCEPT);
    assert_int_equal(m->acceptances, 0);
    end_write(m);
    assert_int_equal(m->acceptances, 1);
    assert_int_equal(m->writes, 2);
}

TEST_WITH(repeated_elect_does_not_replace_a_waiting_acceptance, set_up, tear_down)
{
    struct member *m = *state;

    receive(m, &ACCEPT);
    receive(m, &ELECT);
    end_write(m);
    assert_int_equal(m->acceptances, 1);
}

TEST_WITH(elect_of_a_higher_term_needs_a_write_of_its_own, set_up, tear_down)
{
    struct member *m = *state;

    receive(m, &ELECT);
    receive(m, &(struct epoch_message){EPOCH_ELECT, .elect = {.term = {2, LEADER}}});
    end_write(m);
    assert_int_equal(m->promises, 0);
    end_write(m);
    assert_int_equal(m->promises, 1);
}

/* --- the slow flag --- */

static bool is_slow(const struct member *m)
{
    return commit_self(&m->commit)->epochs.has_slow_disk;
}

static void write_for(struct member *m, uint64_t duration_ms)
{
    receive(m, &ELECT);
    m->now_ms += duration_ms;
    end_write(m);
}

static void run_to_deadline(struct member *m)
{
    m->now_ms = commit_deadline_ms(&m->commit);
    commit_tick(&m->commit, m->now_ms);
    take_actions(m);
}

TEST_WITH(disk_is_slow_after_two_long_writes_but_not_after_one, set_up, tear_down)
{
    struct member *m = *state;

    write_for(m, 1200);
    write_for(m, 10);
    write_for(m, 1200);
    assert_false(is_slow(m));
    write_for(m, 1200);
    assert_true(is_slow(m));
}

TEST_WITH(disk_is_slow_while_a_write_hangs, set_up, tear_down)
{
    struct member *m = *state;

    receive(m, &ELECT);
    while (!is_slow(m)) {
        run_to_deadline(m);
        assert_in_range(m->now_ms, 0, COMMIT_DISK_SLOW_MS);
    }
}

TEST_WITH(disk_stays_slow_while_some_writes_are_not_fast, set_up, tear_down)
{
    struct member *m = *state;

    write_for(m, COMMIT_DISK_SLOW_MS);
    for (size_t i = 1; i <= 100; i++) {
        m->now_ms += 1000;
        write_for(m, i % 20 == 0 ? COMMIT_DISK_FAST_MS : 1);
        assert_true(is_slow(m));
    }
}

TEST_WITH(idle_node_finds_out_that_its_disk_has_recovered, set_up, tear_down)
{
    struct member *m = *state;

    write_for(m, COMMIT_DISK_SLOW_MS);
    for (size_t i = 0; i < 10 && is_slow(m); i++) {
        run_to_deadline(m);
        end_write(m);
    }
    assert_false(is_slow(m));
    assert_int_equal(m->now_ms, COMMIT_DISK_SLOW_MS + COMMIT_DISK_RECOVERY_MS);
    assert_true(commit_deadline_ms(&m->commit) == UINT64_MAX);
}

/* --- what the leader learns --- */

static void add_leader(struct member *m, bool is_current_release)
{
    shuffle_members_set(&m->members,
            &(struct shuffle_member){.id = LEADER,
                    .generation = 1,
                    .live = true,
                    .active = true,
                    .speaks_weft = true,
                    .can_commit = true,
                    .epochs = {
                            .is_known = true, .can_lead = true, .can_probe = is_current_release}});
    commit_on_member_changed(&m->commit, m->now_ms, LEADER);
    take_actions(m);
}

static void run_for(struct member *m, uint64_t duration_ms)
{
    for (uint64_t end_ms = m->now_ms + duration_ms; m->now_ms < end_ms;) {
        m->now_ms += 100;
        commit_tick(&m->commit, m->now_ms);
        take_actions(m);
    }
}

TEST_WITH(keepalives_end_when_a_write_is_overdue_which_is_later_on_a_slow_disk, set_up, tear_down)
{
    struct member *m = *state;

    add_leader(m, true);
    receive(m, &ELECT);
    run_for(m, 10000);
    assert_true(m->commit.disk.is_failing);
    assert_int_equal(m->keepalives, 4);
    end_write(m);
    receive(m, &ACCEPT);
    run_for(m, 10000);
    assert_true(commit_self(&m->commit)->epochs.can_lead);
    assert_int_equal(m->keepalives, 4 + 10000 / COMMIT_KEEPALIVE_MS);
    run_for(m, 20000);
    assert_true(m->commit.disk.is_failing);
}

TEST_WITH(earlier_release_gets_no_keepalives_and_sees_a_node_that_cannot_lead, set_up, tear_down)
{
    struct member *m = *state;

    add_leader(m, false);
    write_for(m, COMMIT_DISK_SLOW_MS);
    receive(m, &ACCEPT);
    run_for(m, 1000);
    assert_int_equal(m->keepalives, 0);
    assert_false(commit_self(&m->commit)->epochs.can_lead);
}
