/* Abridged states, and the requests with which a lagging node obtains a whole one. */
#include "base/xmalloc.h"
#include "commit/acceptor/messenger.h"
#include "commit/commit.h"
#include "tests/cmocka.h"

enum {
    NODES = 5,
    HISTORY = 7,
    HEAD = 3,
    TEXT_BYTES = 4096,
};

static const struct control_node voters[] = {
        {.id = 2, .disk = 1}, {.id = 3, .disk = 1}, {.id = 4, .disk = 1}};

/* Node 1, which has a full table of names, and what it has sent. */
struct fixture {
    struct shuffle_members members;
    struct commit commit;
    struct control_memory memory;
    uint64_t now_ms;
    unsigned sent[EPOCH_WANT_VOTER_REMOVAL + 1];
    /* The size of the latest message, and the number of names in the latest STATE. */
    size_t bytes;
    size_t names;
};

static void take_actions(struct fixture *f)
{
    struct commit_action action;
    struct epoch_message msg;

    while (commit_next(&f->commit, &action)) {
        if (action.type != COMMIT_SEND) {
            continue;
        }
        assert_true(epoch_message_read(&f->memory, bytes_text(action.text), &msg));
        f->sent[msg.kind]++;
        f->bytes = strlen(action.text);
        if (msg.kind == EPOCH_STATE) {
            f->names = msg.state.names_count;
        }
    }
}

static void receive(struct fixture *f, uint64_t from, const struct epoch_message *msg)
{
    char text[TEXT_BYTES];

    assert_int_equal(epoch_message_write(msg, text, sizeof(text)), 0);
    assert_true(commit_receive(&f->commit, f->now_ms, from, &f->memory, bytes_text(text)));
    take_actions(f);
}

static void receive_state(
        struct fixture *f, uint64_t from, enum epoch_kind kind, unsigned epoch, bool is_abridged)
{
    char log[COMMIT_RANGE_BYTES];
    struct epoch_state other = {.is_abridged = is_abridged,
            .promised = f->commit.lead.term,
            .disk = 1,
            .epoch = epoch,
            .roster = {.history = HISTORY, .voters = voters, .voters_count = 3}};

    (void)snprintf(log, sizeof(log), "1 %u 2 1 1\n", epoch);
    other.log = bytes_text(log);
    receive(f, from, &(struct epoch_message){kind, .state = other});
}

static void set_member(struct fixture *f, uint64_t id, uint64_t history)
{
    shuffle_members_set(&f->members, &(struct shuffle_member){.id = id,
                                             .generation = 1,
                                             .live = true,
                                             .active = true,
                                             .speaks_weft = true,
                                             .can_commit = true});
    control_epochs_set(&f->members, id,
            &(struct control_epochs){.is_known = true, .history = history, .disk = 1});
}

static int set_up(void **state)
{
    const struct commit_options options = {.id = 1,
            .generation = 1,
            .align_timeout_ms = 10000,
            .voters_max = CONTROL_VOTERS_MAX,
            .has_disk = true};
    struct fixture *f = xcalloc(1, sizeof(*f));
    char name[SHUFFLE_STAGE_MAX];

    for (uint64_t id = 2; id <= NODES; id++) {
        set_member(f, id, HISTORY);
    }
    assert_int_equal(commit_init(&f->commit, &options, &f->members, NULL), 0);
    receive_state(f, 2, EPOCH_STATE, HEAD, false);
    for (unsigned i = 0; i < CONTROL_NAMES_MAX; i++) {
        (void)snprintf(name, sizeof(name), "export-%u", i);
        shuffle_names_set(&f->commit.decided.named_sources,
                &(struct shuffle_name){.stage = bytes_text("orders"), .name = bytes_text(name)});
    }
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    commit_close(&f->commit);
    shuffle_members_close(&f->members);
    control_memory_close(&f->memory);
    free(f);
    return 0;
}

#define NODE_TEST(name) TEST_WITH(name, set_up, tear_down)

static size_t promise_bytes(struct fixture *f, uint64_t to)
{
    commit_messenger_send_state(&f->commit, to, EPOCH_PROMISE);
    take_actions(f);
    return f->bytes;
}

NODE_TEST(state_is_abridged_only_for_a_current_release_with_the_same_history)
{
    struct fixture *f = *state;

    set_member(f, 4, HISTORY + 1);
    assert_true(promise_bytes(f, 1) < 500);
    assert_true(promise_bytes(f, 2) < 500);
    assert_true(promise_bytes(f, 4) > 50000);
}

NODE_TEST(only_the_request_of_a_lagging_node_is_answered_with_the_tables)
{
    struct fixture *f = *state;

    receive_state(f, 2, EPOCH_STATE_REQUEST, HEAD - 1, true);
    assert_int_equal(f->names, CONTROL_NAMES_MAX);
    receive_state(f, 2, EPOCH_STATE_REQUEST, HEAD, true);
    assert_int_equal(f->names, 0);
}

NODE_TEST(whole_state_is_encoded_again_only_when_it_has_changed)
{
    struct fixture *f = *state;

    receive_state(f, 2, EPOCH_STATE_REQUEST, HEAD - 1, true);
    /* No real table changes without an epoch, so this shows which text is sent. */
    shuffle_names_remove(&f->commit.decided.named_sources, 0);
    receive_state(f, 3, EPOCH_STATE_REQUEST, HEAD - 1, true);
    assert_int_equal(f->names, CONTROL_NAMES_MAX);
    f->commit.acceptor.promised.round++;
    receive_state(f, 4, EPOCH_STATE_REQUEST, HEAD - 1, true);
    assert_int_equal(f->names, CONTROL_NAMES_MAX - 1);
}

NODE_TEST(abridged_state_is_not_loaded_by_any_release)
{
    struct fixture *f = *state;
    struct commit_changes changes;
    struct epoch_message msg;

    receive_state(f, 2, EPOCH_STATE, HEAD + 1, true);
    assert_int_equal(commit_head(&f->commit), HEAD);
    assert_int_equal(f->sent[EPOCH_STATE_REQUEST], 1);

    commit_messenger_send_state(&f->commit, 2, EPOCH_STATE);
    assert_non_null(strstr(f->commit.text, "\"abridged\":true,\"log_end\":\"1 3 2 1 1"));
    assert_null(strstr(f->commit.text, "\"log\""));
    assert_true(epoch_message_read(&f->memory, bytes_text(f->commit.text), &msg));
    assert_false(commit_decided_load(&f->commit.decided, &msg.state, &changes));
    commit_changes_close(&changes);
}

NODE_TEST(lagging_leader_requests_one_state_and_is_then_elected)
{
    struct fixture *f = *state;

    commit_set_node_state(&f->commit, 0, true, false);
    commit_agenda_add(&f->commit, COMMIT_DUE_CUT);
    receive(f, 2, &(struct epoch_message){EPOCH_WANT_OUTCOME, .want_outcome = {HEAD + 2}});
    assert_int_equal(f->sent[EPOCH_ELECT], NODES);
    for (uint64_t id = 2; id <= NODES; id++) {
        receive_state(f, id, EPOCH_PROMISE, HEAD + 1, true);
    }
    assert_int_equal(f->sent[EPOCH_STATE_REQUEST], 1);
    assert_int_equal(f->sent[EPOCH_ELECT], NODES);
    assert_int_equal(f->sent[EPOCH_ACCEPT], 0);

    receive_state(f, 2, EPOCH_STATE, HEAD + 1, false);
    assert_int_equal(f->sent[EPOCH_ELECT], 2 * NODES);
    for (uint64_t id = 1; id <= NODES; id++) {
        receive_state(f, id, EPOCH_PROMISE, HEAD + 1, true);
    }
    assert_int_not_equal(f->sent[EPOCH_ACCEPT], 0);
}

NODE_TEST(decisions_after_a_gap_cause_requests_at_growing_intervals)
{
    struct fixture *f = *state;
    struct epoch_value value = {.epoch = HEAD + 1, .has_cut = true, .roster.history = HISTORY};

    for (f->now_ms = 0; f->now_ms < 6000; f->now_ms += 10) {
        value.epoch++;
        receive(f, 2, &(struct epoch_message){EPOCH_DECIDED, .decided = value});
    }
    /* They are sent after 0, 500, 1,500, 3,500 and 5,500 ms. */
    assert_int_equal(f->sent[EPOCH_STATE_REQUEST], 5);
}
