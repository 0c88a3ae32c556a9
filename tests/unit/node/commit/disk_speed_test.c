/* One member whose writes end when the test says so. Whole clusters with slow disks are in
 * tests/sim/commits. */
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
};

static const struct epoch_message ELECT = {EPOCH_ELECT, .elect = {.term = {1, LEADER}}};
static const struct epoch_message ACCEPT = {EPOCH_ACCEPT,
        .accept = {.term = {1, LEADER},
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
