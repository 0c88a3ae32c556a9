/* When a cluster that has committed with a keeper may switch to voters. The switch itself is tested
 * in paxos_test.c. */
#include "commit/commit.h"
#include "commit/policy/keeper.h"
#include "tests/cmocka.h"

/* Node 1 reports an epoch that was committed without voters. */
static void learn_first_epoch(struct commit *c)
{
    const struct epoch_message msg = {
            EPOCH_STATE, .state = {.epoch = 1, .log = bytes_text("1 1 1 1 1\n")}};
    struct control_memory memory = {.lists_count = 0};
    char text[1024];

    assert_int_equal(epoch_message_write(&msg, text, sizeof(text)), 0);
    assert_true(commit_receive(c, 0, 1, &memory, bytes_text(text)));
    assert_int_equal(commit_head(c), 1);
    control_memory_close(&memory);
}

TEST(switch_to_voters_waits_while_an_expected_node_is_draining)
{
    const struct commit_options options = {.id = 2,
            .generation = 1,
            .expect = 2,
            .voters_max = CONTROL_VOTERS_MAX,
            .has_disk = true};
    struct shuffle_member peer = {.id = 1, .live = true, .active = true, .can_commit = true};
    struct shuffle_members members = {0};
    struct commit c;
    struct error why;

    shuffle_members_set(&members, &peer);
    control_epochs_set(&members, peer.id, &(struct control_epochs){.disk = 1});
    assert_int_equal(commit_init(&c, &options, &members, NULL), 0);
    commit_set_node_state(&c, 0, true, false);
    learn_first_epoch(&c);
    assert_false(commit_keeper_rule_is_required(&c, &why));

    peer.active = false;
    peer.draining = true;
    shuffle_members_set(&members, &peer);
    assert_true(commit_keeper_rule_is_required(&c, &why));
    assert_string_equal(why.text, "only 1 of the 2 expected nodes (checkpoint.expect) are active");
    commit_close(&c);
    shuffle_members_close(&members);
}
