/* The order in which nodes are chosen as the leader, and the effect of probes on one node. */
#include "commit/commit.h"
#include "commit/state/leadership.h"
#include "tests/cmocka.h"

enum {
    SELF = 4,
    ROUND_MS = 500,
};

/* Node 4, with the nodes 1 to 3 as its members. */
struct view {
    struct shuffle_members members;
    struct commit commit;
    struct control_memory memory;
    uint64_t now_ms;
};

static void publish(struct view *v, uint64_t id, struct control_epochs epochs)
{
    epochs.is_known = true;
    shuffle_members_set(&v->members,
            &(struct shuffle_member){
                    .id = id, .generation = 1, .live = true, .active = true, .can_commit = true});
    control_epochs_set(&v->members, id, &epochs);
    commit_on_member_changed(&v->commit, v->now_ms, id);
}

static struct control_epochs healthy(void)
{
    return (struct control_epochs){.can_lead = true};
}

static struct control_epochs reporting(const uint64_t *ids, size_t count, bool is_in_use)
{
    struct control_epochs epochs = healthy();

    epochs.unreachable = ids;
    epochs.unreachable_count = count;
    epochs.is_in_use = is_in_use;
    return epochs;
}

static int set_up(void **state)
{
    static struct view v;
    const struct commit_options options = {
            .id = SELF, .generation = 1, .voters_max = CONTROL_VOTERS_MAX, .has_disk = true};

    v = (struct view){.now_ms = 1};
    assert_int_equal(commit_init(&v.commit, &options, &v.members, NULL), 0);
    for (uint64_t id = 1; id < SELF; id++) {
        publish(&v, id, healthy());
    }
    *state = &v;
    return 0;
}

static int tear_down(void **state)
{
    struct view *v = *state;

    commit_close(&v->commit);
    shuffle_members_close(&v->members);
    control_memory_close(&v->memory);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, set_up, tear_down)

static uint64_t leader(const struct view *v)
{
    return commit_leadership_find_leader(&v->commit);
}

FIXTURE_TEST(reports_weigh_more_than_a_slow_disk_and_a_slow_disk_more_than_the_id)
{
    struct view *v = *state;
    struct control_epochs slow = healthy();

    slow.has_slow_disk = true;
    assert_int_equal(leader(v), 1);
    publish(v, 1, slow);
    assert_int_equal(leader(v), 2);
    publish(v, 3, reporting((uint64_t[]){2}, 1, false));
    assert_int_equal(leader(v), 3);
    publish(v, 2, reporting((uint64_t[]){3}, 1, false));
    assert_int_equal(leader(v), 1);
}

FIXTURE_TEST(same_order_applies_if_no_node_can_lead)
{
    struct view *v = *state;
    struct control_epochs isolated = {.can_lead = false};

    publish(v, 1, isolated);
    publish(v, 3, isolated);
    publish(v, 2, reporting((uint64_t[]){1}, 1, true));
    assert_int_equal(leader(v), 2);
    isolated = reporting((uint64_t[]){1}, 1, true);
    isolated.can_lead = false;
    isolated.has_slow_disk = true;
    publish(v, 2, isolated);
    assert_int_equal(leader(v), 3);
}

/* Runs for ten rounds, in which only the nodes from `first` on reply. Returns the number of
 * probes. */
static size_t run_rounds(struct view *v, uint64_t first, bool is_in_use)
{
    struct commit_action action;
    struct epoch_message msg;
    size_t probes = 0;

    commit_set_stream_use(&v->commit, is_in_use, &(struct stage_reasons){.items = NULL});
    commit_set_node_state(&v->commit, v->now_ms, true, false);
    for (int round = 0; round < 10; round++) {
        v->now_ms += ROUND_MS;
        commit_tick(&v->commit, v->now_ms);
        while (commit_next(&v->commit, &action)) {
            if (action.type != COMMIT_SEND ||
                    !epoch_message_read(&v->memory, bytes_text(action.text), &msg) ||
                    msg.kind != EPOCH_PROBE) {
                continue;
            }
            probes++;
            if (action.peer >= first) {
                assert_true(commit_receive(&v->commit, v->now_ms, action.peer, &v->memory,
                        bytes_text("{\"step\":\"reply\"}")));
            }
        }
    }
    return probes;
}

static size_t probe(struct view *v, uint64_t first)
{
    return run_rounds(v, first, true);
}

FIXTURE_TEST(report_stays_when_this_node_is_no_longer_in_use)
{
    struct view *v = *state;

    (void)probe(v, 2);
    assert_int_equal(leader(v), 2);
    (void)run_rounds(v, 2, false);
    assert_int_equal(leader(v), 2);
}

FIXTURE_TEST(report_is_withdrawn_when_the_node_replies)
{
    struct view *v = *state;

    (void)probe(v, 3);
    assert_int_equal(leader(v), 3);
    (void)probe(v, 2);
    assert_int_equal(leader(v), 2);
}

FIXTURE_TEST(probe_is_answered_without_a_promise_or_a_write)
{
    struct view *v = *state;
    struct commit_action action;

    assert_true(commit_receive(
            &v->commit, v->now_ms, 2, &v->memory, bytes_text("{\"step\":\"probe\"}")));
    assert_true(commit_next(&v->commit, &action));
    assert_int_equal(action.peer, 2);
    assert_string_equal(action.text, "{\"step\":\"reply\"}");
    assert_false(commit_next(&v->commit, &action));
    assert_int_equal(v->commit.acceptor.promised.round, 0);
}
