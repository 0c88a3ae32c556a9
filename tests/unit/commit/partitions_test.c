/* Fixed partitions in the commit core. A single real node leads, and the tests play its streams and
 * the other members. tests/sim covers whole clusters with failures. */
#include "base/hash.h"
#include "base/xmalloc.h"
#include "commit/commit.h"
#include "commit/learner/learner.h"
#include "shuffle/wire/passed_position.h"
#include "tests/cmocka.h"
#include "tests/unit/commit/stored_file.h"

enum {
    GENERATION = 7,
    CLAIMS_MAX = CONTROL_PARTITIONS_MAX,
};

struct node {
    uint64_t now_ms;
    struct shuffle_members members;
    struct commit commit;
    struct control_memory memory;
    struct stored_file stored;
    size_t writes;
    struct shuffle_partition claims[CLAIMS_MAX];
    size_t claims_count;
    /* What the next cut reports as written. */
    struct shuffle_partitions written;
    size_t released;
    char waiting[SHUFFLE_REASON_BYTES];
    char refusal[SHUFFLE_REASON_BYTES];
};

static struct shuffle_partition entry_of(
        const char *stage, uint32_t index, uint32_t count, uint64_t node, uint64_t sink)
{
    struct shuffle_partition entry = {.index = index, .count = count};

    (void)snprintf(entry.stage, sizeof(entry.stage), "%s", stage);
    entry.holder = (struct shuffle_sink_id){node, sink == 0 ? 0 : GENERATION, sink};
    return entry;
}

/* The other members answer ELECT and ACCEPT at once, and are otherwise silent. */
static void answer_as_member(struct node *n, uint64_t id, const char *text)
{
    struct epoch_message msg;
    char answer[512];

    assert_true(epoch_message_read(&n->memory, bytes_text(text), &msg));
    if (msg.kind == EPOCH_ELECT || msg.kind == EPOCH_ACCEPT) {
        const struct epoch_message reply =
                msg.kind == EPOCH_ELECT
                        ? (struct epoch_message){EPOCH_PROMISE,
                                  .promise = {.promised = msg.elect.term, .disk = id}}
                        : (struct epoch_message){EPOCH_ACCEPTED,
                                  .accepted = {msg.accept.term, msg.accept.epoch, id}};

        assert_int_equal(epoch_message_write(&reply, answer, sizeof(answer)), 0);
        assert_true(commit_receive(&n->commit, n->now_ms, id, &n->memory, bytes_text(answer)));
    }
}

static void perform(struct node *n, const struct commit_action *action)
{
    struct commit *c = &n->commit;

    if (action->type == COMMIT_SEND && action->peer == 1) {
        assert_true(commit_receive(c, n->now_ms, 1, &n->memory, bytes_text(action->text)));
    } else if (action->type == COMMIT_SEND) {
        answer_as_member(n, action->peer, action->text);
    } else if (action->type == COMMIT_STORE) {
        stored_file_write(&n->stored, &action->write);
        n->writes++;
        commit_on_stored(c, n->now_ms, NULL);
    } else if (action->type == COMMIT_CUT) {
        commit_on_cut_written(c, n->now_ms, c->local_cut.cut_id, 0,
                &(struct shuffle_names){.items = NULL}, true, &n->written);
    } else if (action->type == COMMIT_INSTALL_PARTITIONS) {
        commit_on_partitions_installed(
                c, n->now_ms, &(struct shuffle_partitions){n->claims, n->claims_count});
    } else if (action->type == COMMIT_SINK_RELEASED && n->claims_count > 0 &&
               shuffle_wire_is_same_sink(&action->partitions.items->holder, &n->claims[0].holder)) {
        n->released++;
        n->claims_count = 0;
    } else if (action->type == COMMIT_EXPLAIN_CLAIM &&
               !shuffle_reason_is_refusal(action->reason->code)) {
        (void)snprintf(n->waiting, sizeof(n->waiting), "%s", action->reason->text);
    } else if (action->type == COMMIT_EXPLAIN_CLAIM) {
        (void)snprintf(n->refusal, sizeof(n->refusal), "%s", action->reason->text);
    }
}

static void run(struct node *n, uint64_t duration_ms)
{
    struct commit_action action;

    for (uint64_t end_ms = n->now_ms + duration_ms; n->now_ms < end_ms; n->now_ms += 10) {
        commit_tick(&n->commit, n->now_ms);
        while (commit_next(&n->commit, &action)) {
            perform(n, &action);
        }
        commit_check(&n->commit);
    }
}

static void start(struct node *n, uint64_t generation)
{
    const struct commit_options options = {.id = 1,
            .generation = generation,
            .align_timeout_ms = 10000,
            .voters_max = 1,
            .has_disk = true,
            .stored = stored_file_bytes(&n->stored)};

    n->claims_count = 0;
    assert_int_equal(commit_init(&n->commit, &options, &n->members, NULL), 0);
    commit_set_node_state(&n->commit, n->now_ms, true, false);
}

static int set_up(void **state)
{
    struct node *n = xcalloc(1, sizeof(*n));

    n->now_ms = 1000;
    start(n, GENERATION);
    *state = n;
    return 0;
}

static int tear_down(void **state)
{
    struct node *n = *state;

    commit_close(&n->commit);
    shuffle_members_close(&n->members);
    control_memory_close(&n->memory);
    stored_file_remove(&n->stored);
    free(n);
    return 0;
}

static void report_claims(struct node *n)
{
    commit_set_claims(
            &n->commit, n->now_ms, &(struct shuffle_partitions){n->claims, n->claims_count});
    run(n, 50);
}

static void attach(struct node *n, const char *stage, uint32_t index, uint32_t count, uint64_t sink)
{
    n->claims[n->claims_count++] = entry_of(stage, index, count, 1, sink);
    report_claims(n);
}

static void detach_all(struct node *n)
{
    n->claims_count = 0;
    report_claims(n);
}

static struct shuffle_member member_of(uint64_t id)
{
    return (struct shuffle_member){
            .id = id, .generation = GENERATION, .live = true, .active = true, .can_commit = true};
}

static void set_member_with(
        struct node *n, struct shuffle_member member, struct control_epochs epochs)
{
    shuffle_members_set(&n->members, &member);
    control_epochs_set(&n->members, member.id, &epochs);
    commit_on_member_changed(&n->commit, n->now_ms, member.id);
    run(n, 50);
}

static void set_member(struct node *n, struct shuffle_member member)
{
    set_member_with(n, member, (struct control_epochs){.is_known = true, .disk = member.id});
}

static void receive(struct node *n, uint64_t from, const struct epoch_message *msg)
{
    char text[1024];

    assert_int_equal(epoch_message_write(msg, text, sizeof(text)), 0);
    assert_true(commit_receive(&n->commit, n->now_ms, from, &n->memory, bytes_text(text)));
    run(n, 50);
}

static void claim_remotely(struct node *n, struct shuffle_partition claim, uint64_t release_epoch)
{
    receive(n, claim.holder.node,
            &(struct epoch_message){EPOCH_WANT_PARTITIONS,
                    .want_partitions = {.history = n->commit.decided.roster.history,
                            .release_epoch = release_epoch,
                            .partitions = &claim,
                            .partitions_count = 1}});
}

static const struct shuffle_partition *orders(const struct node *n)
{
    return commit_find_partitions(&n->commit, bytes_text("orders"));
}

static const struct commit_placement *placement_of_orders(const struct node *n)
{
    return commit_find_placement(&n->commit, bytes_text("orders"));
}

/* Asks for a cut in which the entry has records. */
static void cut(struct node *n, struct shuffle_partition written)
{
    n->written = (struct shuffle_partitions){&written, 1};
    commit_request_stage(&n->commit, n->now_ms, bytes_text(""), 0);
    run(n, 50);
    n->written = (struct shuffle_partitions){.items = NULL};
}

static int forget(struct node *n, struct commit_partition_forget request, struct error *err)
{
    bool is_done = false;
    int code = 0;

    for (int i = 0; i < 50 && code == 0 && !is_done; i++) {
        code = commit_forget_partitions(&n->commit, n->now_ms, &request, &is_done, err);
        run(n, 100);
    }
    assert_true(is_done != (code != 0));
    return code;
}

static void assert_waits(const struct node *n, const char *text)
{
    const struct stage_reason *wait = stage_reasons_find(&n->commit.waiting, bytes_text("orders"));

    assert_non_null(wait);
    assert_int_equal(wait->text.size, strlen(text));
    assert_memory_equal(wait->text.data, text, wait->text.size);
}

TEST_WITH(stage_is_placed_only_when_all_partitions_are_held, set_up, tear_down)
{
    struct node *n = *state;

    set_member(n, member_of(2));
    attach(n, "orders", 1, 3, 4);
    run(n, 300);
    assert_null(placement_of_orders(n));
    assert_waits(n, "waiting for partitions 0/3 and 2/3 of stage orders");

    claim_remotely(n, entry_of("orders", 0, 3, 2, 9), 0);
    assert_null(placement_of_orders(n));
    attach(n, "orders", 2, 3, 4);
    assert_int_equal(shuffle_wire_sinks_count(&placement_of_orders(n)->sinks), 2);
    assert_int_equal(placement_of_orders(n)->sinks.owners.size, 3);
    assert_memory_equal(placement_of_orders(n)->sinks.owners.data, "\1\0\0", 3);
    run(n, 300);
    assert_int_equal(n->commit.waiting.count, 0);
}

TEST_WITH(standby_writes_nothing_and_takes_over_from_a_dead_node, set_up, tear_down)
{
    struct node *n = *state;
    struct shuffle_member other = member_of(2);
    size_t writes;

    set_member(n, other);
    attach(n, "orders", 0, 2, 4);
    claim_remotely(n, entry_of("orders", 1, 2, 2, 9), 0);
    attach(n, "orders", 1, 2, 4);
    writes = n->writes;
    run(n, 20000);
    assert_int_equal(n->writes, writes);
    assert_string_equal(n->waiting,
            "waiting for partition 1/2 of stage orders, which a worker on node 2 holds");

    other.live = false;
    set_member(n, other);
    assert_int_equal(orders(n)[1].holder.node, 1);
    assert_memory_equal(placement_of_orders(n)->sinks.owners.data, "\0\0", 2);
    assert_int_equal(n->released, 0);
}

TEST_WITH(stage_that_lacks_a_partition_names_it_and_writes_nothing, set_up, tear_down)
{
    struct node *n = *state;
    struct shuffle_member other = member_of(2);
    size_t writes;

    set_member(n, other);
    attach(n, "orders", 0, 2, 4);
    claim_remotely(n, entry_of("orders", 1, 2, 2, 9), 0);
    other.generation++;
    set_member(n, other);
    writes = n->writes;
    run(n, 20000);
    assert_int_equal(n->writes, writes);
    assert_waits(n, "waiting for partition 1/2 of stage orders, last held by node 2");

    /* Without any program, the job has ended and nothing is waiting. */
    detach_all(n);
    run(n, 300);
    assert_int_equal(n->commit.waiting.count, 0);
}

TEST_WITH(claim_that_predates_a_release_is_ignored, set_up, tear_down)
{
    struct node *n = *state;
    const struct shuffle_partition claim = entry_of("orders", 1, 2, 2, 9);

    set_member(n, member_of(2));
    attach(n, "orders", 0, 2, 4);
    detach_all(n);
    claim_remotely(n, claim, n->commit.decided.partitions.release_epoch - 1);
    assert_int_equal(orders(n)[1].holder.number, 0);
    claim_remotely(n, claim, n->commit.decided.partitions.release_epoch);
    assert_int_equal(orders(n)[1].holder.number, 9);
}

TEST_WITH(lost_sink_is_released_with_all_its_partitions, set_up, tear_down)
{
    struct node *n = *state;

    attach(n, "orders", 0, 3, 4);
    attach(n, "orders", 1, 3, 4);
    commit_report_lost_sink(&n->commit, n->now_ms, bytes_text("orders"), &n->claims[0].holder);
    run(n, 50);
    assert_int_equal(commit_partition_count_held(orders(n)), 0);
    assert_int_not_equal(n->released, 0);
}

TEST_WITH(last_epoch_survives_release_and_restart, set_up, tear_down)
{
    struct node *n = *state;
    uint64_t epoch;

    attach(n, "orders", 0, 2, 4);
    attach(n, "orders", 1, 2, 4);
    cut(n, n->claims[1]);
    epoch = n->commit.decided.cut_epoch;
    assert_int_not_equal(epoch, 0);

    commit_close(&n->commit);
    start(n, GENERATION + 1);
    assert_memory_equal(placement_of_orders(n)->sinks.owners.data, "\0\0", 2);
    n->claims[n->claims_count] = entry_of("orders", 1, 2, 1, 1);
    n->claims[n->claims_count++].holder.generation = GENERATION + 1;
    report_claims(n);
    run(n, 300);
    assert_int_equal(orders(n)[0].holder.number, 0);
    assert_int_equal(orders(n)[0].epoch, 0);
    assert_int_equal(orders(n)[1].holder.generation, GENERATION + 1);
    assert_int_equal(orders(n)[1].epoch, epoch);
}

TEST_WITH(cut_with_records_of_a_sink_that_is_not_the_holder_is_aborted, set_up, tear_down)
{
    struct node *n = *state;
    uint64_t cut_epoch;

    attach(n, "orders", 0, 1, 4);
    cut_epoch = n->commit.decided.cut_epoch;
    cut(n, entry_of("orders", 0, 1, 1, 3));
    assert_int_equal(n->commit.decided.cut_epoch, cut_epoch);
    assert_int_equal(orders(n)->holder.number, 4);
}

TEST_WITH(only_partitions_without_a_holder_can_be_forgotten, set_up, tear_down)
{
    const struct commit_partition_forget partition = {.stage = "orders", .index = 0};
    const struct commit_partition_forget stage = {.stage = "orders", .is_whole_stage = true};
    struct node *n = *state;
    struct error err;

    assert_int_equal(forget(n, stage, &err), ERR_NOT_FOUND);
    attach(n, "orders", 0, 1, 4);
    cut(n, n->claims[0]);
    assert_int_equal(forget(n, stage, &err), ERR_INVALID);
    assert_int_equal(forget(n, partition, &err), ERR_INVALID);
    assert_string_equal(
            err.text, "a worker on node 1 holds partition 0/1 of stage orders; stop it first");
    assert_int_equal(
            forget(n, (struct commit_partition_forget){.stage = "orders", .index = 1}, &err),
            ERR_NOT_FOUND);

    detach_all(n);
    assert_int_not_equal(orders(n)->epoch, 0);
    assert_int_equal(forget(n, partition, &err), 0);
    assert_int_equal(orders(n)->epoch, 0);
    assert_int_equal(forget(n, partition, &err), 0);

    attach(n, "orders", 0, 2, 5);
    assert_non_null(strstr(n->refusal, "weft forget stage orders"));
    detach_all(n);
    assert_int_equal(forget(n, stage, &err), 0);
    assert_null(commit_find_unpartitioned_sinks(&n->commit, bytes_text("orders")));
    attach(n, "orders", 0, 2, 6);
    assert_int_equal(orders(n)->count, 2);
}

/* A worker that a supervisor keeps restarting claims the partition and commits between two calls. */
static void forget_while_a_worker_returns(struct node *n, struct commit_partition_forget request)
{
    bool is_done = false;
    uint64_t epoch;

    attach(n, "orders", 0, 1, 4);
    cut(n, n->claims[0]);
    detach_all(n);
    for (int i = 0; i < 5 && !request.is_requested; i++) {
        assert_int_equal(
                commit_forget_partitions(&n->commit, n->now_ms, &request, &is_done, NULL), 0);
        run(n, 50);
    }
    assert_false(is_done);
    attach(n, "orders", 0, 1, 5);
    assert_int_equal(orders(n)->epoch, 0);
    cut(n, n->claims[0]);
    epoch = n->commit.decided.cut_epoch;
    detach_all(n);

    assert_int_equal(commit_forget_partitions(&n->commit, n->now_ms, &request, &is_done, NULL), 0);
    assert_true(is_done);
    run(n, 50);
    assert_int_equal(orders(n)->epoch, epoch);
}

TEST_WITH(partition_is_forgotten_once_although_its_worker_returns, set_up, tear_down)
{
    forget_while_a_worker_returns(*state, (struct commit_partition_forget){.stage = "orders"});
}

TEST_WITH(stage_is_forgotten_once_although_a_worker_returns, set_up, tear_down)
{
    forget_while_a_worker_returns(
            *state, (struct commit_partition_forget){.stage = "orders", .is_whole_stage = true});
}

TEST_WITH(forgetting_is_not_repeated_after_missed_epochs_but_can_be_run_again, set_up, tear_down)
{
    struct commit_partition_forget request = {.stage = "orders", .is_whole_stage = true};
    struct node *n = *state;
    struct epoch_state newer = {.epoch = 0};
    struct shuffle_partition entry;
    bool is_done = false;
    struct error err;

    attach(n, "orders", 0, 1, 4);
    detach_all(n);
    assert_int_equal(commit_forget_partitions(&n->commit, n->now_ms, &request, &is_done, NULL), 0);
    run(n, 50);
    assert_int_equal(commit_forget_partitions(&n->commit, n->now_ms, &request, &is_done, NULL), 0);
    assert_true(request.is_requested);

    entry = *orders(n);
    newer.partitions = &entry;
    newer.partitions_count = 1;
    newer.epoch = newer.partitions_epoch = newer.release_epoch = commit_head(&n->commit);
    newer.keeper = n->commit.decided.keeper;
    commit_roster_write(&n->commit.decided.roster, &newer.roster);
    commit_learner_load(&n->commit, n->now_ms, &newer);
    run(n, 50);
    assert_int_equal(
            commit_forget_partitions(&n->commit, n->now_ms, &request, &is_done, &err), ERR_INVALID);
    assert_non_null(strstr(err.text, "cannot tell whether the command took effect"));
    assert_non_null(orders(n));

    request = (struct commit_partition_forget){.stage = "orders", .is_whole_stage = true};
    assert_int_equal(forget(n, request, NULL), 0);
    assert_null(orders(n));
}

TEST_WITH(claim_is_refused_if_a_sink_without_partition_stays, set_up, tear_down)
{
    const struct shuffle_member_sink sink = {bytes_text("orders"), 1, false};
    struct node *n = *state;
    struct shuffle_member other = member_of(2);

    other.sinks = &sink;
    other.sinks_count = 1;
    set_member(n, other);
    attach(n, "orders", 0, 1, 4);
    assert_string_equal(n->refusal, "");
    run(n, 4000);
    assert_null(orders(n));
    assert_non_null(strstr(n->refusal, "without --partition on node 2"));
}

TEST_WITH(full_table_refuses_another_stage_and_evicts_none, set_up, tear_down)
{
    const char *const stages[] = {"a", "b", "c", "d"};
    struct node *n = *state;

    for (size_t i = 0; i < CONTROL_PARTITIONS_MAX; i++) {
        n->claims[n->claims_count++] = entry_of(stages[i / SHUFFLE_PARTITIONS_MAX],
                (uint32_t)(i % SHUFFLE_PARTITIONS_MAX), SHUFFLE_PARTITIONS_MAX, 1, 4);
    }
    report_claims(n);
    assert_int_equal(n->commit.decided.placements_count, 4);
    detach_all(n);
    attach(n, "orders", 0, 1, 5);
    assert_non_null(strstr(n->refusal, "limit of 1024"));
    assert_null(orders(n));
    assert_int_equal(n->commit.decided.partitions.entries.count, CONTROL_PARTITIONS_MAX);
}

TEST(state_without_a_table_does_not_erase_it)
{
    const struct shuffle_partition entry = entry_of("orders", 1, 2, 1, 4);
    struct commit_partition_table table = {.changed_epoch = 0};

    commit_partition_table_apply(
            &table, &(struct epoch_value){.epoch = 5, .partitions = &entry, .partitions_count = 1});
    commit_partition_table_read(&table, &(struct epoch_state){.epoch = 9});
    assert_int_equal(table.entries.count, 2);
    commit_partition_table_read(&table, &(struct epoch_state){.epoch = 9, .partitions_epoch = 8});
    assert_int_equal(table.entries.count, 0);
    commit_partition_table_clear(&table);
}

/* Returns a table with the stages "first" and "orders". Partition 1/2 of "orders" is at epoch 9. */
static struct commit_partition_table table_with_records(void)
{
    struct shuffle_partition entry = entry_of("first", 0, 3, 1, 4);
    struct commit_partition_table table = {.changed_epoch = 5};

    (void)commit_partition_table_set(&table, &entry);
    entry = entry_of("orders", 1, 2, 1, 4);
    entry.epoch = 9;
    (void)commit_partition_table_set(&table, &entry);
    return table;
}

static struct shuffle_name name_of_pipe(
        uint32_t partition, uint64_t epoch, uint8_t memory[static SHUFFLE_PASSED_BYTES])
{
    const struct shuffle_passed passed = {hash_xxh3(bytes_text("orders")), partition, epoch};

    return (struct shuffle_name){.records = 1, .position = shuffle_passed_encode(&passed, memory)};
}

static void pass_on(struct commit_partition_table *table, uint32_t partition, uint64_t epoch)
{
    uint8_t memory[SHUFFLE_PASSED_BYTES];
    struct shuffle_name name = name_of_pipe(partition, epoch, memory);

    commit_partition_table_note_passed(table, &name);
    commit_partition_table_check(table);
}

static uint64_t passed_epoch(const struct commit_partition_table *table)
{
    return commit_partition_table_passed_epoch(
            table, shuffle_partitions_of(&table->entries, bytes_text("orders")) + 1);
}

TEST(position_of_a_pipe_has_golden_bytes)
{
    static const uint8_t golden[] = {
            0x89, 'W', 'P', 1, 7, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0};
    struct shuffle_passed passed = {7, 2, 9};
    uint8_t memory[SHUFFLE_PASSED_BYTES];

    assert_memory_equal(shuffle_passed_encode(&passed, memory).data, golden, sizeof(golden));
    for (size_t size = 0; size <= sizeof(golden); size++) {
        passed.epoch = 0;
        assert_int_equal(
                shuffle_passed_decode(bytes_of(golden, size), &passed), size == sizeof(golden));
    }
    assert_int_equal(passed.epoch, 9);
}

TEST(passed_epoch_only_rises_until_its_partition_is_forgotten)
{
    struct commit_partition_table table = table_with_records();

    pass_on(&table, 1, 7);
    pass_on(&table, 1, 6);
    pass_on(&table, 1, 10);
    pass_on(&table, 2, 8);
    assert_int_equal(passed_epoch(&table), 7);
    (void)commit_partition_table_set(&table, &(struct shuffle_partition){.stage = "first"});
    assert_int_equal(passed_epoch(&table), 7);
    (void)commit_partition_table_set(
            &table, &(struct shuffle_partition){.stage = "orders", .index = 1, .count = 2});
    pass_on(&table, 1, 7);
    assert_int_equal(passed_epoch(&table), 0);
    commit_partition_table_clear(&table);
}

TEST(passed_epoch_survives_in_a_state_without_the_name)
{
    struct commit_partition_table table = table_with_records();
    struct commit_partition_table other = {.changed_epoch = 0};
    struct epoch_message sent = {EPOCH_STATE, .state = {.epoch = 0}};
    struct control_memory memory = {.lists_count = 0};
    char text[1024];

    pass_on(&table, 1, 7);
    commit_partition_table_write(&table, &sent.state);
    assert_int_equal(epoch_message_write(&sent, text, sizeof(text)), 0);
    assert_non_null(strstr(text, "\"passed\":[\"0\",\"0\",\"0\",\"0\",\"7\"]"));
    assert_true(epoch_message_read(&memory, bytes_text(text), &sent));
    commit_partition_table_read(&other, &sent.state);
    assert_int_equal(passed_epoch(&other), 7);
    control_memory_close(&memory);
    commit_partition_table_clear(&other);
    commit_partition_table_clear(&table);
}

TEST(state_of_an_earlier_release_keeps_or_advances_the_passed_epoch)
{
    struct commit_partition_table table = table_with_records();
    struct commit_partition_table earlier = table_with_records();
    struct epoch_message sent = {EPOCH_STATE, .state = {.epoch = 0}};
    uint8_t memory[SHUFFLE_PASSED_BYTES];
    struct shuffle_name name = name_of_pipe(1, 9, memory);

    pass_on(&table, 1, 7);
    commit_partition_table_write(&earlier, &sent.state);
    commit_partition_table_read(&table, &sent.state);
    assert_int_equal(passed_epoch(&table), 7);
    sent.state.names = &name;
    sent.state.names_count = 1;
    commit_partition_table_read(&table, &sent.state);
    assert_int_equal(passed_epoch(&table), 9);
    commit_partition_table_clear(&earlier);
    commit_partition_table_clear(&table);
}

TEST(long_list_of_missing_partitions_is_abbreviated)
{
    const struct shuffle_partition entry = entry_of("orders", 1, 256, 1, 4);
    struct commit_partition_table table = {.changed_epoch = 0};
    struct shuffle_reason why;

    assert_false(commit_partition_table_set(&table, &entry));
    commit_partition_describe_missing(table.entries.items, &why);
    assert_int_equal(why.code, SHUFFLE_WAIT_PARTITION_MISSING);
    assert_string_equal(why.text,
            "waiting for partitions 0/256, 2/256, 3/256, 4/256 and 251 more of stage orders");
    commit_partition_table_clear(&table);
}

static bool reads_want(const char *fields)
{
    struct control_memory memory = {.lists_count = 0};
    struct epoch_message msg;
    char text[256];
    bool ok;

    (void)snprintf(text, sizeof(text),
            "{\"step\":\"want\",\"round\":\"0\",\"by\":\"0\",\"epoch\":\"0\",%s}", fields);
    ok = epoch_message_read(&memory, bytes_text(text), &msg);
    control_memory_close(&memory);
    return ok;
}

#define ENTRY(parts) "\"place\":{},\"partitions\":[[" parts "]]"
#define OWNERS(base64)                                                                             \
    "\"place\":{\"a\":{\"epoch\":\"1\",\"sinks\":[[\"1\",\"1\",\"1\"]],\"owners\":\"" base64 "\"}" \
    "}"

TEST(entries_and_owners_out_of_range_are_rejected)
{
    assert_true(reads_want(ENTRY("\"a\",\"255\",\"256\",\"1\",\"1\",\"1\",\"0\"")));
    assert_false(reads_want(ENTRY("\"a\",\"2\",\"2\",\"1\",\"1\",\"1\",\"0\"")));
    assert_false(reads_want(ENTRY("\"a\",\"0\",\"257\",\"1\",\"1\",\"1\",\"0\"")));
    assert_false(reads_want(ENTRY("\"a\",\"0\",\"2\",\"0\",\"1\",\"1\",\"0\"")));
    assert_false(reads_want(ENTRY("\"a\",\"0\",\"2\",\"1\",\"1\",\"1\"")));
    assert_false(reads_want(ENTRY("\"\",\"0\",\"2\",\"1\",\"1\",\"1\",\"0\"")));
    assert_true(reads_want(OWNERS("AAA=")));
    assert_false(reads_want(OWNERS("AAE=")));
}

TEST(published_placement_with_owners_is_rejected)
{
    const char *text = "{\"epoch\":\"1\",\"sinks\":[[\"1\",\"1\",\"1\"]],\"owners\":\"AAA=\"}";
    struct control_memory memory = {.lists_count = 0};
    struct shuffle_wire_sinks sinks;

    assert_false(control_read_placement(&memory, bytes_text(text), &sinks));
    control_memory_close(&memory);
}
