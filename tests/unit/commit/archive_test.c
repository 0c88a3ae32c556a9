/* The archive of source names, and the leader's policy that feeds it for a year. */
#include "commit/commit.h"
#include "commit/policy/name_plan.h"
#include "base/xmalloc.h"
#include "shuffle/wire/passed_position.h"
#include "tests/cmocka.h"
#include "tests/repeat.h"

enum {
    NAMES_PER_DAY = 24 * 60,
    STAGES = 3,
    NAME_BYTES = 32,
    /* The largest message that the first or the last epoch of a source may need. */
    VALUE_BYTES_MAX = 1024,
    /* The part of an archive that a node asks for at a time. */
    PIECE_BYTES = 384 * 1024,
};

static const char *const STAGE_NAMES[STAGES] = {"orders", "clicks", "audit"};

/* Returns a finished name, which points into `text`. Lower numbers have ended earlier. */
static struct shuffle_name name_of(size_t number, char text[static NAME_BYTES])
{
    (void)snprintf(text, NAME_BYTES, "import-%zu", number);
    return (struct shuffle_name){.stage = bytes_text(STAGE_NAMES[number % STAGES]),
            .name = bytes_text(text),
            .records = number + 1,
            .ended = number + 2};
}

static void add_names(struct commit_archive *a, size_t first, size_t end)
{
    char text[NAME_BYTES];

    for (size_t i = first; i < end; i++) {
        const struct shuffle_name name = name_of(i, text);

        commit_archive_add(a, &name);
        commit_archive_condense(a);
    }
}

static size_t bytes_in(const struct commit_archive *a)
{
    size_t size = 0;

    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        size += a->buckets[i].size;
    }
    return size;
}

/* Copies the archive as a lagging node would, in pieces that each fit into a message. */
static void copy(const struct commit_archive *from, struct commit_archive *to)
{
    bool is_complete = false;

    while (!is_complete) {
        struct writer known = {.data = NULL};
        struct writer listing = {.data = NULL};

        commit_archive_list_known(to, &known);
        is_complete = commit_archive_list(from, writer_bytes(&known), PIECE_BYTES, &listing);
        assert_in_range(listing.size / 3 * 4, 0, COMMIT_TEXT_BYTES * 3 / 4);
        assert_true(commit_archive_receive(to, writer_bytes(&listing)));
        if (is_complete) {
            commit_archive_load(to, writer_bytes(&listing));
        }
        free(known.data);
        free(listing.data);
    }
    assert_int_equal(to->count, from->count);
    assert_int_equal(to->groups_bytes, from->groups_bytes);
}

TEST(condensed_names_keep_their_stage_and_whether_they_were_incomplete)
{
    const size_t condensed = 999;
    struct commit_archive a = {.count = 0};
    char text[NAME_BYTES];
    struct shuffle_name name = name_of(0, text);
    struct shuffle_name entry;

    name.position = bytes_text(SHUFFLE_INCOMPLETE_POSITION);
    name.position_at = name.records;
    name.beginning = 0x1210;
    commit_archive_add(&a, &name);
    assert_true(commit_archive_find(&a, &name, &entry));
    assert_true(shuffle_name_is_incomplete(&entry) && entry.beginning == 0x1210);
    add_names(&a, 1, COMMIT_ARCHIVE_ENTRIES_MAX + condensed);
    for (size_t i = 0; i <= condensed; i++) {
        name = name_of(i, text);
        assert_true(commit_archive_find(&a, &name, &entry));
        assert_int_equal(entry.is_condensed, i < condensed);
        assert_int_equal(shuffle_name_is_incomplete(&entry), i == 0);
    }
    assert_int_equal(commit_archive_count_stage(&a, bytes_text("clicks")), 11000);
    commit_archive_remove_stage(&a, bytes_text("clicks"));
    assert_int_equal(a.count, 21999);
    for (size_t i = 0; i < condensed; i++) {
        name = name_of(i, text);
        assert_int_equal(commit_archive_find(&a, &name, &entry), i % STAGES != 1);
        commit_archive_remove(&a, &name);
        assert_false(commit_archive_find(&a, &name, &entry));
    }
    assert_false(commit_archive_is_extended(&a));
    assert_int_equal(bytes_in(&a), 41 * a.count);
    commit_archive_close(&a);
}

/* --- a year --- */

/* Plans the next epoch's value, and applies it as a node that has received its text would. */
static void decide(struct commit *c, const struct shuffle_names *names, bool has_cut)
{
    static const struct control_node voter = {.id = 1, .disk = 1};
    struct epoch_message msg = {EPOCH_ACCEPT,
            .accept = {.epoch = commit_head(c) + 1,
                    .proposer = 1,
                    .generation = 1,
                    .attempt = commit_head(c) + 1,
                    .has_cut = has_cut,
                    .names = names->items,
                    .names_count = names->count,
                    .roster = {.history = 1, .epoch = 1, .voters = &voter, .voters_count = 1}}};
    struct control_memory memory = {.lists_count = 0};
    struct commit_changes changes;
    char text[VALUE_BYTES_MAX];

    commit_name_plan_mark_archiving(c, &msg.accept);
    assert_int_equal(epoch_message_write(&msg, text, sizeof(text)), 0);
    assert_true(epoch_message_read(&memory, bytes_text(text), &msg));
    commit_decided_apply(&c->decided, &msg.accept, &changes);
    commit_changes_close(&changes);
    control_memory_close(&memory);
}

/* Requests the name, and returns whether the leader grants it. Its source then finishes. */
static bool run_source(struct commit *c, size_t number)
{
    char text[NAME_BYTES];
    struct shuffle_name name = name_of(number, text);
    const struct shuffle_name wanted = {
            .stage = name.stage, .name = name.name, .node = 1, .generation = 1, .number = number};
    struct shuffle_names changes;

    shuffle_names_set(&c->requested_names, &wanted);
    changes = commit_name_plan_make(c);
    if (changes.count == 0) {
        return false;
    }
    decide(c, &changes, false);
    shuffle_names_clear(&changes);
    name.ended = COMMIT_ARCHIVE_ENTRIES_MAX + commit_head(c);
    name.beginning = number << 8 | 16;
    decide(c, &(struct shuffle_names){&name, 1}, true);
    return true;
}

/* A short run begins with the archive of three weeks, and covers two days. */
TEST(one_name_a_minute_needs_no_operator_and_bounded_memory)
{
    const struct commit_options options = {.id = 1,
            .generation = 1,
            .align_timeout_ms = 10000,
            .voters_max = CONTROL_VOTERS_MAX,
            .has_disk = true};
    const size_t first = repeat_is_long() ? 0 : COMMIT_ARCHIVE_ENTRIES_MAX;
    const size_t end = first + (size_t)(repeat_is_long() ? 365 : 2) * NAMES_PER_DAY;
    const size_t condensed = end - CONTROL_NAMES_MAX - COMMIT_ARCHIVE_ENTRIES_MAX;
    struct shuffle_members members = {.count = 0};
    struct commit *c = xcalloc(1, sizeof(*c));
    struct commit_archive other = {.count = 0};
    char text[NAME_BYTES];

    assert_int_equal(commit_init(c, &options, &members, NULL), 0);
    add_names(&c->decided.archive, 0, first);
    for (size_t i = first; i < end; i++) {
        assert_true(run_source(c, i));
    }
    commit_decided_check(&c->decided);
    printf("%zu names take %zu bytes in the archive\n", end, bytes_in(&c->decided.archive));
    assert_in_range(bytes_in(&c->decided.archive), 0,
            49 * COMMIT_ARCHIVE_ENTRIES_MAX + 8 * condensed +
                    (size_t)COMMIT_ARCHIVE_BUCKETS * (41 + 12 * STAGES));
    copy(&c->decided.archive, &other);
    for (size_t i = 0; i < end - CONTROL_NAMES_MAX; i++) {
        const struct shuffle_name name = name_of(i, text);
        struct shuffle_name entry;

        assert_true(commit_archive_find(&other, &name, &entry));
        assert_int_equal(entry.records, i < condensed ? 0 : name.records);
    }
    assert_false(run_source(c, 0));
    assert_false(run_source(c, condensed - 1));
    assert_true(run_source(c, condensed));
    commit_archive_close(&other);
    commit_close(c);
    free(c);
}
