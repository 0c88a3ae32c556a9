/* The tables of the commit core at their limits, in clusters too large for a quick simulation. */
#include <inttypes.h>

#include "base/xmalloc.h"
#include "commit/acceptor/disk.h"
#include "commit/acceptor/messenger.h"
#include "commit/commit.h"
#include "commit/policy/placement_plan.h"
#include "commit/state/lost_sinks.h"
#include "commit/state/stages.h"
#include "shuffle/exactly_once/tables/unfinished.h"
#include "tests/cmocka.h"

struct leader {
    struct shuffle_members members;
    struct commit commit;
    char names[COMMIT_STAGES_MAX][8];
    struct shuffle_member_sink sinks[COMMIT_STAGES_MAX];
};

/* Node 1 leads and has no sinks. */
static int set_up(void **state)
{
    const struct commit_options options = {.id = 1,
            .generation = 1,
            .align_timeout_ms = 10000,
            .voters_max = CONTROL_VOTERS_MAX,
            .has_disk = true};
    struct leader *l = xcalloc(1, sizeof(*l));

    for (size_t i = 0; i < COMMIT_STAGES_MAX; i++) {
        (void)snprintf(l->names[i], sizeof(l->names[i]), "s%zu", i);
        l->sinks[i] = (struct shuffle_member_sink){
                .stage = bytes_text(l->names[i]), .number = 1, .commits = true};
    }
    *state = l;
    return commit_init(&l->commit, &options, &l->members, NULL);
}

static int tear_down(void **state)
{
    struct leader *l = *state;

    commit_close(&l->commit);
    shuffle_members_close(&l->members);
    free(l);
    return 0;
}

/* Gives each of the nodes from 2 on a sink of the first `stages` stages. */
static void add_nodes(struct leader *l, size_t nodes, size_t stages)
{
    for (uint64_t id = 2; id < 2 + nodes; id++) {
        shuffle_members_set(&l->members, &(struct shuffle_member){.id = id,
                                                 .generation = 1767225600000,
                                                 .live = true,
                                                 .active = true,
                                                 .can_commit = true,
                                                 .sinks = l->sinks,
                                                 .sinks_count = stages});
        control_epochs_set(&l->members, id, &(struct control_epochs){.is_known = true});
    }
}

/* Applies plans until no placement has to change. */
static void settle(struct commit *c)
{
    size_t changes = 1;

    for (int i = 0; i < 10 && changes > 0; i++) {
        struct commit_plan plan;

        commit_placement_plan_make(c, &plan);
        commit_decided_set_placements(&c->decided, plan.placements, plan.count);
        changes = plan.count;
        free(plan.memory);
    }
    assert_int_equal(changes, 0);
}

TEST_WITH(stages_are_placed_until_the_cluster_has_too_many_sinks, set_up, tear_down)
{
    const size_t nodes = 40;
    const size_t admitted = COMMIT_ADMITTED_SINKS_MAX / nodes;
    struct leader *l = *state;
    const struct stage_reason *wait;

    add_nodes(l, nodes, COMMIT_STAGES_MAX - 100);
    settle(&l->commit);
    add_nodes(l, nodes, COMMIT_STAGES_MAX);
    settle(&l->commit);
    assert_int_equal(l->commit.decided.placements_count, admitted);
    assert_true(commit_messenger_encode_state(&l->commit));
    l->commit.startup.has_joined = true; /* All stages wait while the node is listening. */
    commit_waiting_update(&l->commit, 1);
    assert_int_equal(l->commit.waiting.count, COMMIT_STAGES_MAX - admitted);
    wait = &l->commit.waiting.items[0];
    assert_true(
            bytes_equal_text(wait->text, "waiting because the cluster is at its limit of 8192 "
                                         "exactly-once sinks; stop the sinks of another stage"));
}

TEST_WITH(state_that_is_too_long_is_reported_and_retried_later, set_up, tear_down)
{
    static uint8_t packed[200 * SHUFFLE_SINK_BYTES];
    struct writer w = writer_of(packed, sizeof(packed));
    struct leader *l = *state;
    struct commit_action action;

    for (uint64_t id = 1; id <= 200; id++) {
        shuffle_wire_put_sink(&w, &(struct shuffle_sink_id){id, 1767225600000, 1});
    }
    for (size_t i = 0; i < COMMIT_STAGES_MAX; i++) {
        commit_decided_set_placements(&l->commit.decided,
                &(struct shuffle_cut_placement){
                        l->sinks[i].stage, {.epoch = 1, .packed = writer_bytes(&w)}},
                1);
    }
    l->commit.disk.changed_version++;
    commit_tick(&l->commit, 5000);
    assert_true(commit_next(&l->commit, &action));
    assert_int_equal(action.type, COMMIT_STORE_FAILED);
    assert_non_null(strstr(action.text, "exceed the limit of 1 MiB"));
    assert_true(commit_deadline_ms(&l->commit) > 5000);

    /* A smaller state is stored at the next attempt. */
    for (size_t i = 0; i < COMMIT_STAGES_MAX; i++) {
        commit_decided_set_placements(&l->commit.decided,
                &(struct shuffle_cut_placement){l->sinks[i].stage,
                        {.epoch = 2, .packed = bytes_of(packed, SHUFFLE_SINK_BYTES)}},
                1);
    }
    commit_disk_begin_write(&l->commit, l->commit.disk.retry_ms);
    assert_true(l->commit.disk.writing_version > l->commit.disk.stored_version);
}

/* An epoch whose range was dropped is unknown; it must never be reported as aborted. */
TEST(full_log_forgets_its_oldest_range_and_can_be_read_back)
{
    static struct commit_log log;
    static struct commit_log copy;
    static uint8_t text[COMMIT_RANGES_MAX * COMMIT_RANGE_BYTES];
    struct writer w = writer_of(text, sizeof(text));
    const uint64_t base = UINT64_MAX / 4 * 3; /* numbers have 20 digits */

    for (uint64_t i = 0; i <= COMMIT_RANGES_MAX; i++) {
        commit_log_add(&log, base + i, base, base, base + 2 * i);
    }
    commit_log_write(&log, 0, &w);
    assert_false(w.failed);
    assert_true(commit_log_merge(&copy, writer_bytes(&w)));
    for (uint64_t i = 0; i <= COMMIT_RANGES_MAX; i++) {
        assert_int_equal(commit_log_find(&copy, base + i, commit_cut_id(base, base, base + 2 * i)),
                i == 0 ? SHUFFLE_OUTCOME_UNKNOWN : SHUFFLE_OUTCOME_COMMITTED);
    }
}

/* Lost sinks of stages that never got new ones stay placed, and so stay in the table. */
TEST_WITH(sink_is_replaced_although_former_sinks_fill_the_table_of_lost_ones, set_up, tear_down)
{
    struct leader *l = *state;
    struct commit *c = &l->commit;
    struct shuffle_sink_id sink = {.generation = 1767225600000, .number = 1};

    add_nodes(l, 2, COMMIT_STAGES_MAX);
    settle(c);
    add_nodes(l, 2, 1);
    for (size_t i = 2; i < 2 * COMMIT_STAGES_MAX; i++) {
        sink.node = 2 + i % 2;
        commit_lost_sinks_add(c, 1, l->sinks[i / 2].stage, &sink);
    }
    settle(c);
    commit_lost_sinks_add(c, 1, l->sinks[0].stage, &sink);
    settle(c);
    assert_int_equal(
            shuffle_wire_sinks_count(&commit_find_placement(c, l->sinks[0].stage)->sinks), 1);
}

/* An earlier release has rewritten this node's file without the roster and the partitions. */
TEST_WITH(state_with_the_same_epochs_restores_only_dropped_tables, set_up, tear_down)
{
    struct leader *l = *state;
    struct commit_decided *d = &l->commit.decided;
    const struct shuffle_name name = {.stage = bytes_text("orders"), .name = bytes_text("import")};
    const struct shuffle_partition partition = {.stage = "orders", .count = 2};
    const struct control_node voter = {.id = 2, .disk = 1};
    struct epoch_state other = {.epoch = 3, .log = bytes_text("1 3 2 1 1\n")};
    struct commit_changes changes;

    assert_true(commit_decided_load(d, &other, &changes));
    commit_changes_close(&changes);
    other.roster = (struct epoch_roster){.history = 7, .voters = &voter, .voters_count = 1};
    other.partitions = &partition;
    other.partitions_count = 1;
    other.partitions_epoch = 2;
    other.names = &name;
    other.names_count = 1;
    for (int is_first = 1; is_first >= 0; is_first--) {
        assert_true(commit_decided_load(d, &other, &changes));
        assert_int_equal(changes.has_new_holders, is_first);
        assert_int_equal(changes.has_new_deciders, is_first);
        assert_int_equal(d->roster.history, 7);
        assert_int_equal(d->partitions.entries.count, 2);
        assert_int_equal(d->named_sources.count, 0);
        commit_changes_close(&changes);
    }
}

/* Applies the next epoch, which changes one source name. */
static void apply_name(struct commit_decided *d, struct shuffle_name name)
{
    const struct epoch_value value = {.epoch = commit_log_head(&d->log) + 1,
            .proposer = 2,
            .generation = 1,
            .attempt = commit_log_head(&d->log) + 1,
            .names = &name,
            .names_count = 1};
    struct commit_changes changes;

    name.stage = bytes_text("orders");
    name.name = bytes_text("import");
    commit_decided_apply(d, &value, &changes);
    commit_changes_close(&changes);
}

/* The name finishes in epoch 1, and is reopened in epoch 2. */
static void begin_with_unfinished_name(struct commit_decided *d)
{
    apply_name(d, (struct shuffle_name){.records = 5, .ended = 1});
    apply_name(d, (struct shuffle_name){.records = 5, .is_reopened = true});
    assert_int_equal(d->unfinished.count, 1);
}

/* Passes the state of one node to another, in the form that it has on the wire and on disk. */
static void catch_up(struct commit_decided *d, struct commit *from)
{
    struct control_memory memory = {.lists_count = 0};
    struct epoch_message msg;
    struct commit_changes changes;

    assert_true(commit_messenger_encode_state(from));
    assert_true(epoch_message_read(&memory, bytes_text(from->text), &msg));
    assert_true(commit_decided_load(d, &msg.state, &changes));
    commit_changes_close(&changes);
    control_memory_close(&memory);
}

TEST_WITH(node_that_catches_up_drops_a_name_that_finished_in_a_missed_epoch, set_up, tear_down)
{
    struct commit *ahead = &((struct leader *)*state)->commit;
    struct commit_decided *behind = xcalloc(1, sizeof(*behind));

    begin_with_unfinished_name(behind);
    begin_with_unfinished_name(&ahead->decided);
    apply_name(&ahead->decided, (struct shuffle_name){.records = 6, .ended = 3});
    /* The name gets further records outside of any job, so the name itself has not ended. */
    apply_name(&ahead->decided, (struct shuffle_name){.records = 7});
    assert_int_equal(ahead->decided.unfinished.count, 0);

    catch_up(behind, ahead);
    assert_int_equal(behind->unfinished.count, 0);
    assert_int_equal(behind->all_finished_epoch, 3);
    commit_decided_close(behind);
    free(behind);
}

TEST_WITH(state_of_a_release_without_the_table_leaves_a_name_unfinished, set_up, tear_down)
{
    struct commit *ahead = &((struct leader *)*state)->commit;
    struct commit_decided *behind = xcalloc(1, sizeof(*behind));

    begin_with_unfinished_name(behind);
    begin_with_unfinished_name(&ahead->decided);
    shuffle_names_clear(&ahead->decided.unfinished);
    apply_name(&ahead->decided, (struct shuffle_name){.records = 6});

    catch_up(behind, ahead);
    assert_int_equal(commit_log_head(&behind->log), 3);
    assert_int_equal(behind->unfinished.count, 1);
    commit_decided_close(behind);
    free(behind);
}

/* Loads a newer state with one name for each letter, and returns how many names it has removed. */
static size_t load_letters(struct commit_decided *d, const char *letters)
{
    struct shuffle_name names[8];
    struct epoch_state other = {.epoch = commit_log_head(&d->log) + 1, .names = names};
    struct commit_changes changes;
    size_t removed = 0;
    char log[COMMIT_RANGE_BYTES];

    (void)snprintf(log, sizeof(log), "1 %" PRIu64 " 2 1 1\n", other.epoch);
    other.log = bytes_text(log);
    for (const char *letter = letters; *letter != '\0'; letter++) {
        names[other.names_count++] = (struct shuffle_name){
                .stage = bytes_text("orders"), .name = bytes_of(letter, 1), .records = other.epoch};
    }
    assert_true(commit_decided_load(d, &other, &changes));
    while (actions_pop(&changes.names) != NULL) {
        removed++;
    }
    commit_changes_close(&changes);
    return removed;
}

TEST_WITH(loaded_table_has_each_name_of_the_state_once_and_in_order, set_up, tear_down)
{
    struct commit_decided *d = &((struct leader *)*state)->commit.decided;
    const char *expected = "bfeca";

    assert_int_equal(load_letters(d, "abcdeg"), 0);
    assert_int_equal(load_letters(d, "bfebcaf"), 2);
    assert_int_equal(d->named_sources.count, strlen(expected));
    for (size_t i = 0; i < d->named_sources.count; i++) {
        assert_int_equal(d->named_sources.items[i].name.data[0], expected[i]);
        assert_int_equal(d->named_sources.items[i].records, 2);
    }
}

static bool has_tombstone(const struct commit_decided *d, const char *name)
{
    return shuffle_unfinished_has_tombstone(&d->unfinished,
            &(struct shuffle_name){.stage = bytes_text("orders"), .name = bytes_text(name)});
}

TEST_WITH(tombstone_reaches_a_lagging_node_and_lasts_until_the_name_finishes, set_up, tear_down)
{
    struct commit *ahead = &((struct leader *)*state)->commit;
    struct commit_decided *behind = xcalloc(1, sizeof(*behind));

    apply_name(behind, (struct shuffle_name){.records = 5, .ended = 1});
    apply_name(&ahead->decided, (struct shuffle_name){.records = 5, .ended = 1});
    apply_name(&ahead->decided, (struct shuffle_name){.is_removed = true, .is_reopened = true});
    catch_up(behind, ahead);
    assert_true(has_tombstone(behind, "import"));
    assert_int_equal(behind->unfinished.items[0].began, 0);
    apply_name(behind, (struct shuffle_name){.records = 1});
    assert_true(has_tombstone(behind, "import"));
    apply_name(behind, (struct shuffle_name){.records = 2, .ended = 4});
    assert_false(has_tombstone(behind, "import"));

    /* A leader of release 0.8 does not ask for a tombstone. */
    apply_name(behind, (struct shuffle_name){.is_removed = true});
    assert_false(has_tombstone(behind, "import"));
    commit_decided_close(behind);
    free(behind);
}

TEST_WITH(tombstones_enter_a_full_table_but_displace_only_its_older_half, set_up, tear_down)
{
    struct commit_decided *d = &((struct leader *)*state)->commit.decided;
    struct shuffle_name name = {.stage = bytes_text("orders")};
    char text[SHUFFLE_NOTE_NAME_BYTES];

    for (unsigned epoch = 1; epoch <= 2 * SHUFFLE_UNFINISHED_MAX; epoch++) {
        (void)snprintf(text, sizeof(text), "name-%u", epoch);
        name.name = bytes_text(text);
        if (epoch <= SHUFFLE_UNFINISHED_MAX) {
            name.began = epoch;
            shuffle_unfinished_add(&d->unfinished, &name);
        } else {
            shuffle_unfinished_add_tombstone(&d->unfinished, &name, epoch);
            assert_true(has_tombstone(d, text));
        }
    }
    assert_int_equal(d->unfinished.count, SHUFFLE_UNFINISHED_MAX + 1);
    assert_int_equal(d->unfinished.items[0].began, SHUFFLE_UNFINISHED_MAX / 2 + 1);
    assert_int_equal(shuffle_unfinished_dropped_epoch(&d->unfinished, name.stage),
            SHUFFLE_UNFINISHED_MAX / 2);
    assert_int_equal(shuffle_unfinished_dropped_epoch(&d->unfinished, bytes_text("other")), 0);
}

TEST(dropped_source_leaves_a_trace_however_many_stages_there_are)
{
    struct shuffle_names table = {.items = NULL};
    char text[SHUFFLE_NOTE_NAME_BYTES];

    for (unsigned epoch = 1; epoch <= 2 * SHUFFLE_UNFINISHED_MAX; epoch++) {
        (void)snprintf(text, sizeof(text), "stage-%u", epoch);
        shuffle_unfinished_add(&table,
                &(struct shuffle_name){
                        .stage = bytes_text(text), .name = bytes_text("a"), .began = epoch});
    }
    assert_int_equal(table.count, SHUFFLE_UNFINISHED_MAX + SHUFFLE_TRACES_MAX);
    for (unsigned epoch = 1; epoch <= SHUFFLE_UNFINISHED_MAX; epoch++) {
        (void)snprintf(text, sizeof(text), "stage-%u", epoch);
        assert_in_range(shuffle_unfinished_dropped_epoch(&table, bytes_text(text)), epoch,
                SHUFFLE_UNFINISHED_MAX);
    }
    shuffle_names_clear(&table);
}
