/* What a member writes to its journal and when, what it recovers, and how it judges its disk. The
 * tests play the leader. Whole clusters with slow disks are in tests/sim/commits. */
#include <inttypes.h>

#include "commit/acceptor/disk.h"
#include "base/hash.h"
#include "commit/acceptor/messenger.h"
#include "commit/commit.h"
#include "tests/cmocka.h"
#include "tests/unit/commit/stored_file.h"

enum {
    LEADER = 1,
    MEMBER = 2,
    HISTORY = 77,
    SECTOR = COMMIT_JOURNAL_SECTOR_BYTES,
};

struct member {
    uint64_t now_ms;
    uint64_t generation;
    struct shuffle_members members;
    struct commit commit;
    struct control_memory memory;
    struct stored_file file;
    /* The running write, whose data is in `writing`, and all bytes that have been written. */
    struct commit_write write;
    uint8_t *writing;
    size_t written_bytes;
    size_t writes;
    /* How many messages of each kind the member has sent. */
    size_t sent[EPOCH_WANT_VOTER_REMOVAL + 1];
    char text[COMMIT_TEXT_BYTES];
};

static void settle(struct member *m)
{
    struct commit_action action;
    struct epoch_message msg;

    while (commit_next(&m->commit, &action)) {
        if (action.type == COMMIT_STORE) {
            assert_null(m->writing);
            m->writing = xmalloc(action.write.data.size);
            m->write = action.write;
            m->writes++;
            m->write.data.data = memcpy(m->writing, action.write.data.data, m->write.data.size);
        } else if (action.type == COMMIT_SEND) {
            assert_true(epoch_message_read(&m->memory, bytes_text(action.text), &msg));
            m->sent[msg.kind]++;
            if (msg.kind == EPOCH_STORING) {
                assert_string_equal(action.text, "{\"step\":\"storing\"}");
            }
        }
    }
    commit_check(&m->commit);
}

static void end_write(struct member *m, const char *error)
{
    assert_non_null(m->writing);
    if (error == NULL) {
        stored_file_write(&m->file, &m->write);
        m->written_bytes += m->write.offset == 0 ? m->write.file_bytes : m->write.data.size;
    }
    free(m->writing);
    m->writing = NULL;
    commit_on_stored(&m->commit, m->now_ms, error);
    settle(m);
}

static void pass_time(struct member *m, uint64_t ms)
{
    m->now_ms += ms;
    commit_tick(&m->commit, m->now_ms);
    settle(m);
}

static void receive(struct member *m, struct epoch_message msg)
{
    assert_int_equal(epoch_message_write(&msg, m->text, sizeof(m->text)), 0);
    assert_true(commit_receive(&m->commit, m->now_ms, LEADER, &m->memory, bytes_text(m->text)));
    settle(m);
}

static int start(struct member *m)
{
    const struct commit_options options = {.id = MEMBER,
            .generation = ++m->generation,
            .voters_max = CONTROL_VOTERS_MAX,
            .has_disk = true,
            .stored = stored_file_bytes(&m->file)};

    return commit_init(&m->commit, &options, &m->members, NULL);
}

static int crash_and_start(struct member *m)
{
    free(m->writing);
    m->writing = NULL;
    commit_close(&m->commit);
    return start(m);
}

static uint64_t head_of(const struct member *m)
{
    return commit_head(&m->commit);
}

static uint64_t disk_of(const struct member *m)
{
    return commit_self(&m->commit)->epochs->disk;
}

static const struct control_node VOTER = {.id = LEADER, .disk = 1};
static const struct epoch_roster ROSTER = {
        .history = HISTORY, .epoch = 1, .voters = &VOTER, .voters_count = 1};

static struct epoch_value next_cut(const struct member *m)
{
    return (struct epoch_value){.term = {1, LEADER},
            .epoch = head_of(m) + 1,
            .proposer = LEADER,
            .generation = 1,
            .attempt = head_of(m) + 1,
            .has_cut = true,
            .keeper = COMMIT_KEEPER_FENCE,
            .roster = ROSTER};
}

static void accept_value(struct member *m, struct epoch_value value)
{
    receive(m, (struct epoch_message){EPOCH_ACCEPT, .accept = value});
    end_write(m, NULL);
}

static void decide(struct member *m, struct epoch_value value)
{
    receive(m, (struct epoch_message){EPOCH_DECIDED, .decided = value});
}

static void accept_and_decide(struct member *m, struct epoch_value value)
{
    accept_value(m, value);
    decide(m, value);
}

static void begin_next_cut(struct member *m)
{
    static const uint64_t ids[] = {LEADER, MEMBER};

    receive(m, (struct epoch_message){EPOCH_PREPARE_CUT, .prepare_cut = {.value = next_cut(m),
                                                                 .members = ids,
                                                                 .members_count = 2,
                                                                 .sink_timeout_ms = 500}});
}

/* Reports that the sinks have synced the running cut. */
static void write_cut(struct member *m)
{
    commit_on_cut_written(&m->commit, m->now_ms, m->commit.local_cut.cut_id, 0,
            &(struct shuffle_names){.items = NULL}, true,
            &(struct shuffle_partitions){.items = NULL});
    settle(m);
}

static void write_next_cut(struct member *m)
{
    begin_next_cut(m);
    write_cut(m);
}

/* The member has stored epoch 1 of a history, in which it has a sink of the stage "words". */
static int set_up(void **state)
{
    struct member *m = xcalloc(1, sizeof(*m));
    uint8_t packed[SHUFFLE_SINK_BYTES];
    struct writer w = writer_of(packed, sizeof(packed));
    struct shuffle_cut_placement placement = {bytes_text("words"), {.epoch = 1}};

    shuffle_wire_put_sink(&w, &(struct shuffle_sink_id){MEMBER, 1, 1});
    placement.sinks.packed = writer_bytes(&w);
    assert_int_equal(start(m), 0);
    commit_set_sinks(&m->commit, 0,
            &(struct shuffle_member_sink){.stage = placement.stage, .number = 1, .commits = true},
            1);
    receive(m, (struct epoch_message){EPOCH_STATE, .state = {.epoch = 1,
                                                           .log = bytes_text("1 1 1 1 1\n"),
                                                           .roster = ROSTER,
                                                           .keeper = COMMIT_KEEPER_FENCE,
                                                           .placements = &placement,
                                                           .placements_count = 1}});
    end_write(m, NULL);
    *state = m;
    return 0;
}

static int tear_down(void **state)
{
    struct member *m = *state;

    commit_close(&m->commit);
    shuffle_members_close(&m->members);
    control_memory_close(&m->memory);
    stored_file_remove(&m->file);
    free(m->writing);
    free(m);
    return 0;
}

#define MEMBER_TEST(name) TEST_WITH(name, set_up, tear_down)

/* --- when the member writes --- */

MEMBER_TEST(voter_with_a_sink_writes_one_sector_for_each_commit)
{
    struct member *m = *state;

    m->written_bytes = 0;
    for (size_t i = 1; i <= 10; i++) {
        write_next_cut(m);
        assert_int_equal(m->sent[EPOCH_WRITTEN], i);
        accept_and_decide(m, next_cut(m));
        assert_int_equal(m->sent[EPOCH_ACCEPTED], i);
        pass_time(m, 99);
        assert_null(m->writing);
    }
    assert_int_equal(m->written_bytes, 10 * SECTOR);

    /* The last decision is lost, but an election would find its value. */
    assert_int_equal(crash_and_start(m), 0);
    assert_int_equal(head_of(m), 10);
    assert_int_equal(m->commit.acceptor.accepted.decoded.epoch, 11);
}

MEMBER_TEST(deferred_decisions_are_written_100_ms_after_the_first)
{
    struct member *m = *state;

    decide(m, next_cut(m));
    pass_time(m, 60);
    decide(m, next_cut(m));
    assert_null(m->writing);
    assert_int_equal(commit_deadline_ms(&m->commit), 100);
    pass_time(m, 40);
    end_write(m, NULL);
    assert_int_equal(crash_and_start(m), 0);
    assert_int_equal(head_of(m), 3);
}

MEMBER_TEST(written_waits_for_a_decision_whose_value_was_not_accepted)
{
    struct member *m = *state;

    decide(m, next_cut(m));
    write_next_cut(m);
    assert_int_equal(m->sent[EPOCH_WRITTEN], 0);
    end_write(m, NULL);
    assert_int_equal(m->sent[EPOCH_WRITTEN], 1);
}

MEMBER_TEST(written_waits_for_a_decision_whose_value_was_accepted_in_an_earlier_term)
{
    struct member *m = *state;
    struct epoch_value value = next_cut(m);

    accept_value(m, value);
    value.term.round++;
    decide(m, value);
    write_next_cut(m);
    assert_int_equal(m->sent[EPOCH_WRITTEN], 0);
    end_write(m, NULL);
    assert_int_equal(m->sent[EPOCH_WRITTEN], 1);
}

MEMBER_TEST(written_does_not_replace_the_promise_of_a_higher_term)
{
    struct member *m = *state;
    const struct epoch_elect elect = {.term = {2, LEADER}, .epoch = head_of(m), .history = HISTORY};

    begin_next_cut(m);
    receive(m, (struct epoch_message){EPOCH_ELECT, .elect = elect});
    write_cut(m);
    assert_int_equal(m->sent[EPOCH_PROMISE], 0);
    end_write(m, NULL);
    assert_int_equal(m->sent[EPOCH_PROMISE], 1);
    assert_int_equal(m->sent[EPOCH_WRITTEN], 0);
}

MEMBER_TEST(written_of_a_member_without_sinks_does_not_wait_for_the_disk)
{
    struct member *m = *state;

    commit_set_sinks(&m->commit, m->now_ms, NULL, 0);
    decide(m, next_cut(m));
    write_next_cut(m);
    assert_int_equal(m->sent[EPOCH_WRITTEN], 1);
    assert_null(m->writing);
}

MEMBER_TEST(decision_that_may_change_the_voters_or_the_keeper_is_written_at_once)
{
    struct member *m = *state;
    struct epoch_value value = next_cut(m);

    value.has_cut = false;
    accept_and_decide(m, value);
    end_write(m, NULL);
    value = next_cut(m);
    value.keeper = LEADER;
    accept_and_decide(m, value);
    end_write(m, NULL);
    assert_int_equal(crash_and_start(m), 0);
    assert_int_equal(head_of(m), 3);
    assert_int_equal(m->commit.decided.keeper, LEADER);
}

MEMBER_TEST(failed_write_is_retried_in_a_new_file)
{
    struct member *m = *state;

    accept_and_decide(m, next_cut(m));
    receive(m, (struct epoch_message){EPOCH_ACCEPT, .accept = next_cut(m)});
    assert_int_not_equal(m->write.offset, 0);
    end_write(m, "input/output error");
    assert_int_equal(m->sent[EPOCH_ACCEPTED], 1);
    pass_time(m, 1000);
    assert_int_equal(m->write.offset, 0);
    end_write(m, NULL);
    assert_int_equal(m->sent[EPOCH_ACCEPTED], 2);
    assert_int_equal(crash_and_start(m), 0);
    assert_int_equal(head_of(m), 2);
    assert_int_equal(m->commit.acceptor.accepted.decoded.epoch, 3);
}

/* Two stages take turns, so each cut lists other stages than the one before. */
MEMBER_TEST(bytes_per_commit_do_not_grow_with_names_stages_and_partitions)
{
    enum {
        COMMITS = 40
    };
    static char stages[COMMIT_STAGES_MAX][40];
    static struct stage_reason resting[COMMIT_STAGES_MAX];
    struct member *m = *state;
    struct shuffle_partition partition = {.count = CONTROL_PARTITIONS_MAX / COMMIT_STAGES_MAX};

    for (size_t i = 0; i < CONTROL_NAMES_MAX; i++) {
        char name[40];

        (void)snprintf(name, sizeof(name), "export-%04zu.csv", i);
        shuffle_names_set(&m->commit.decided.named_sources,
                &(struct shuffle_name){.stage = bytes_text("words"), .name = bytes_text(name)});
    }
    for (size_t i = 0; i < COMMIT_STAGES_MAX; i++) {
        (void)snprintf(stages[i], sizeof(stages[i]), "the-nightly-export-of-day-%zu", i);
        resting[i] =
                (struct stage_reason){.stage = bytes_text(stages[i]), .code = SHUFFLE_WAIT_RESTING};
        commit_decided_set_placements(
                &m->commit.decided, &(struct shuffle_cut_placement){.stage = resting[i].stage}, 1);
        (void)strcpy(partition.stage, stages[i]);
        (void)commit_partition_table_set(&m->commit.decided.partitions, &partition);
    }
    for (size_t i = 0; i <= COMMITS; i++) {
        struct epoch_value value = next_cut(m);

        m->written_bytes = i == 1 ? 0 : m->written_bytes;
        value.skipped_stages = &resting[i % 2];
        value.skipped_stages_count = COMMIT_STAGES_MAX - 1;
        accept_and_decide(m, value);
        pass_time(m, 1000);
        end_write(m, NULL);
    }
    assert_int_equal(m->written_bytes, COMMITS * 2 * SECTOR);
}

/* --- recovery --- */

static void commit_three_epochs(struct member *m)
{
    for (int i = 0; i < 3; i++) {
        accept_and_decide(m, next_cut(m));
    }
}

MEMBER_TEST(torn_last_entry_keeps_the_disk_id_and_is_never_appended_to)
{
    struct member *m = *state;
    uint64_t disk = disk_of(m);

    commit_three_epochs(m);
    m->file.data[m->write.offset + 40] ^= 1;
    assert_int_equal(crash_and_start(m), 0);
    assert_int_equal(disk_of(m), disk);
    assert_false(m->commit.startup.has_lost_entries);
    assert_int_equal(head_of(m), 2);
    accept_value(m, next_cut(m));
    assert_int_equal(m->write.offset, 0);
}

MEMBER_TEST(damage_before_a_later_entry_costs_the_disk_id)
{
    struct member *m = *state;
    uint64_t disk = disk_of(m);

    commit_three_epochs(m);
    m->file.data[m->write.offset - SECTOR + 40] ^= 1;
    assert_int_equal(crash_and_start(m), 0);
    assert_int_not_equal(disk_of(m), disk);
    assert_true(m->commit.startup.has_lost_entries);
    assert_int_equal(m->commit.decided.roster.history, HISTORY);
    assert_int_equal(head_of(m), 1);
}

MEMBER_TEST(damage_before_the_first_history_prevents_the_start)
{
    struct member *m = *state;

    stored_file_remove(&m->file);
    assert_int_equal(crash_and_start(m), 0);
    for (uint64_t round = 1; round <= 3; round++) {
        receive(m, (struct epoch_message){EPOCH_ELECT, .elect = {.term = {round, LEADER}}});
        end_write(m, NULL);
    }
    assert_int_equal(crash_and_start(m), 0);
    assert_int_equal(m->commit.acceptor.promised.round, 3);
    m->file.data[m->write.offset - SECTOR] ^= 1;
    assert_int_equal(crash_and_start(m), ERR_INVALID);
}

/* Replaces the journal with what 0.15 leaves at a clean stop: the state and its checksum. */
static void store_state_alone(struct member *m)
{
    char text[4096];
    size_t size;

    assert_true(commit_messenger_encode_state(&m->commit));
    size = strlen(m->commit.text) - 1;
    size = (size_t)snprintf(text, sizeof(text), "%.*s,\"weft:checksum\":\"%016" PRIx64 "\"}",
            (int)size, m->commit.text, hash_xxh3(bytes_of(m->commit.text, size)));
    assert_true(size < sizeof(text));
    stored_file_write(&m->file, &(struct commit_write){bytes_of(text, size), .file_bytes = size});
}

MEMBER_TEST(state_that_is_stored_alone_is_restored)
{
    struct member *m = *state;
    uint64_t disk = disk_of(m);

    commit_three_epochs(m);
    assert_int_equal(crash_and_start(m), 0);
    store_state_alone(m);
    assert_int_equal(crash_and_start(m), 0);
    assert_int_equal(commit_head(&m->commit), 3);
    assert_int_equal(disk_of(m), disk);
    assert_int_equal(m->commit.acceptor.accepted.decoded.epoch, 4);
}

MEMBER_TEST(changed_digit_in_a_state_that_is_stored_alone_is_noticed)
{
    struct member *m = *state;

    commit_three_epochs(m);
    store_state_alone(m);
    for (size_t i = 0; i < m->file.size; i++) {
        if (m->file.data[i] >= '0' && m->file.data[i] <= '9') {
            m->file.data[i] ^= 1;
            assert_int_equal(crash_and_start(m), ERR_INVALID);
            m->file.data[i] ^= 1;
        }
    }
    assert_int_equal(crash_and_start(m), 0);
}

/* --- repeated requests --- */

static int set_up_new(void **state)
{
    *state = xcalloc(1, sizeof(struct member));
    return start(*state);
}

#define NEW_MEMBER_TEST(name) TEST_WITH(name, set_up_new, tear_down)

static const struct epoch_message ELECT = {EPOCH_ELECT, .elect = {.term = {1, LEADER}}};
static const struct epoch_message ACCEPT = {EPOCH_ACCEPT, .accept = {.term = {1, LEADER},
                                                                  .epoch = 1,
                                                                  .proposer = LEADER,
                                                                  .generation = 1,
                                                                  .attempt = 1}};

NEW_MEMBER_TEST(repeated_elect_joins_the_running_write)
{
    struct member *m = *state;

    receive(m, ELECT);
    receive(m, ELECT);
    assert_int_equal(m->sent[EPOCH_PROMISE], 0);
    end_write(m, NULL);
    assert_int_equal(m->sent[EPOCH_PROMISE], 1);
    assert_int_equal(m->writes, 1);
}

NEW_MEMBER_TEST(repeated_accept_joins_the_waiting_write)
{
    struct member *m = *state;

    receive(m, ELECT);
    receive(m, ACCEPT);
    receive(m, ACCEPT);
    end_write(m, NULL);
    receive(m, ACCEPT);
    assert_int_equal(m->sent[EPOCH_ACCEPTED], 0);
    end_write(m, NULL);
    assert_int_equal(m->sent[EPOCH_ACCEPTED], 1);
    assert_int_equal(m->writes, 2);
}

NEW_MEMBER_TEST(repeated_elect_does_not_replace_a_waiting_acceptance)
{
    struct member *m = *state;

    receive(m, ACCEPT);
    receive(m, ELECT);
    end_write(m, NULL);
    assert_int_equal(m->sent[EPOCH_ACCEPTED], 1);
}

NEW_MEMBER_TEST(elect_of_a_higher_term_needs_a_write_of_its_own)
{
    struct member *m = *state;

    receive(m, ELECT);
    receive(m, (struct epoch_message){EPOCH_ELECT, .elect = {.term = {2, LEADER}}});
    end_write(m, NULL);
    assert_int_equal(m->sent[EPOCH_PROMISE], 0);
    end_write(m, NULL);
    assert_int_equal(m->sent[EPOCH_PROMISE], 1);
}

/* --- the slow flag --- */

static bool is_slow(const struct member *m)
{
    return commit_self(&m->commit)->epochs->has_slow_disk;
}

static void write_for(struct member *m, uint64_t duration_ms)
{
    receive(m, ELECT);
    m->now_ms += duration_ms;
    end_write(m, NULL);
}

NEW_MEMBER_TEST(disk_is_slow_after_two_long_writes_but_not_after_one)
{
    struct member *m = *state;

    write_for(m, 1200);
    write_for(m, 10);
    write_for(m, 1200);
    assert_false(is_slow(m));
    write_for(m, 1200);
    assert_true(is_slow(m));
}

NEW_MEMBER_TEST(disk_is_slow_while_a_write_hangs)
{
    struct member *m = *state;

    receive(m, ELECT);
    while (!is_slow(m)) {
        pass_time(m, commit_deadline_ms(&m->commit) - m->now_ms);
        assert_in_range(m->now_ms, 0, COMMIT_DISK_SLOW_MS);
    }
}

NEW_MEMBER_TEST(disk_stays_slow_while_some_writes_are_not_fast)
{
    struct member *m = *state;

    write_for(m, COMMIT_DISK_SLOW_MS);
    for (size_t i = 1; i <= 100; i++) {
        m->now_ms += 1000;
        write_for(m, i % 20 == 0 ? COMMIT_DISK_FAST_MS : 1);
        assert_true(is_slow(m));
    }
}

NEW_MEMBER_TEST(idle_node_finds_out_that_its_disk_has_recovered)
{
    struct member *m = *state;

    write_for(m, COMMIT_DISK_SLOW_MS);
    for (size_t i = 0; i < 10 && is_slow(m); i++) {
        pass_time(m, commit_deadline_ms(&m->commit) - m->now_ms);
        end_write(m, NULL);
    }
    assert_false(is_slow(m));
    assert_int_equal(m->now_ms, COMMIT_DISK_SLOW_MS + COMMIT_DISK_RECOVERY_MS);
    assert_true(commit_deadline_ms(&m->commit) == UINT64_MAX);
}

/* --- what the leader learns --- */

static void add_leader(struct member *m)
{
    shuffle_members_set(&m->members, &(struct shuffle_member){.id = LEADER,
                                             .generation = 1,
                                             .live = true,
                                             .active = true,
                                             .speaks_weft = true,
                                             .can_commit = true});
    control_epochs_set(
            &m->members, LEADER, &(struct control_epochs){.is_known = true, .can_lead = true});
    commit_on_member_changed(&m->commit, m->now_ms, LEADER);
    settle(m);
}

static void run_for(struct member *m, uint64_t duration_ms)
{
    for (uint64_t ms = 0; ms < duration_ms; ms += 100) {
        pass_time(m, 100);
    }
}

NEW_MEMBER_TEST(keepalives_end_when_a_write_is_overdue_which_is_later_on_a_slow_disk)
{
    struct member *m = *state;

    add_leader(m);
    receive(m, ELECT);
    run_for(m, 10000);
    assert_true(m->commit.disk.is_failing);
    assert_int_equal(m->sent[EPOCH_STORING], 4);
    end_write(m, NULL);
    receive(m, ACCEPT);
    run_for(m, 10000);
    assert_true(commit_self(&m->commit)->epochs->can_lead);
    assert_int_equal(m->sent[EPOCH_STORING], 4 + 10000 / COMMIT_KEEPALIVE_MS);
    run_for(m, 20000);
    assert_true(m->commit.disk.is_failing);
}
