/* Exactly-once output into files: the steps of each event, and random runs on a model
 * disk that loses what was not synced. */
#include "base/macros.h"
#include "base/prng.h"
#include "clients/c/exactly_once/files/commit_files.h"
#include "tests/cmocka.h"
#include "tests/repeat.h"

TEST_SET(sanitized);

static const char CURRENT[] = ".words-000000000000-3.99";

static void begin(struct commit_files *f)
{
    commit_files_init(f, bytes_text("words"), 3, 99);
}

static struct commit_files sink;

static int set_up(void **state)
{
    begin(&sink);
    return 0;
}

/* `to` is NULL if the step has none. */
static void expect(
        struct commit_files *f, enum commit_step_kind kind, const char *name, const char *to)
{
    struct commit_step step;

    assert_true(commit_files_next(f, &step));
    assert_int_equal(step.kind, kind);
    assert_string_equal(step.name, name);
    assert_string_equal(step.to, to == NULL ? "" : to);
}

static void expect_end(struct commit_files *f)
{
    struct commit_step step;

    assert_false(commit_files_next(f, &step));
}

static void add_records(struct commit_files *f)
{
    commit_files_on_records(f);
    expect(f, FILE_STEP_CREATE, CURRENT, NULL);
    expect_end(f);
}

static void mark(struct commit_files *f, uint64_t checkpoint, uint64_t epoch, const char *name,
        const char *final_name)
{
    assert_int_equal(commit_files_on_mark(f, checkpoint, epoch, NULL), 0);
    expect(f, FILE_STEP_CHECK, final_name, NULL);
    expect(f, FILE_STEP_MARK, CURRENT, name);
    expect(f, FILE_STEP_SYNC, name, NULL);
    expect(f, FILE_STEP_SYNC_DIRECTORY, "", NULL);
    expect(f, FILE_STEP_ECHO, "", NULL);
    expect_end(f);
}

TEST(final_names_in_an_output_directory_may_have_any_suffix)
{
    static const struct {
        const char *name;
        bool is_final;
        uint64_t worker;
    } CASES[] = {
            {"a.b-000000000007-3", true, 0},
            {"a.b-000000000007-3.csv", true, 0},
            {"a.b-000000000007-3.2.csv", true, 2},
            {"a.b-000000000007-3.V2.1-x", true, 0},
            {"a.b-000000000007-3.", false, 0},
            {"a.b-000000000007-3csv", false, 0},
            {"a.c-000000000007-3.csv", false, 0},
            {".a.b-000000000007-3.70", false, 0},
            {"a", false, 0},
    };
    struct commit_file file;

    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        assert_int_equal(commit_files_parse_output(&file, bytes_text("a.b"), CASES[i].name),
                CASES[i].is_final);
        assert_true(!CASES[i].is_final ||
                    (file.epoch == 7 && file.node == 3 && file.worker == CASES[i].worker));
    }
}

TEST_WITH(a_committed_epoch_gets_its_final_name, set_up, NULL)
{
    add_records(&sink);
    commit_files_on_records(&sink);
    expect_end(&sink);
    mark(&sink, 1234, 7, ".words-000000000007-3.1234", "words-000000000007-3");
    assert_false(commit_files_is_settled(&sink));
    commit_files_on_outcome(&sink, 1234, SHUFFLE_OUTCOME_COMMITTED);
    expect(&sink, FILE_STEP_PUBLISH, ".words-000000000007-3.1234", "words-000000000007-3");
    expect(&sink, FILE_STEP_SYNC_DIRECTORY, "", NULL);
    expect_end(&sink);
    assert_true(commit_files_is_settled(&sink));
}

TEST_WITH(records_of_an_aborted_epoch_stay_in_the_current_file, set_up, NULL)
{
    add_records(&sink);
    mark(&sink, 1234, 7, ".words-000000000007-3.1234", "words-000000000007-3");
    commit_files_on_outcome(&sink, 1234, SHUFFLE_OUTCOME_ABORTED);
    expect(&sink, FILE_STEP_RESUME, ".words-000000000007-3.1234", CURRENT);
    expect_end(&sink);

    mark(&sink, 1235, 8, ".words-000000000008-3.1235", "words-000000000008-3");
    add_records(&sink);
    commit_files_on_outcome(&sink, 1235, SHUFFLE_OUTCOME_ABORTED);
    expect(&sink, FILE_STEP_APPEND, CURRENT, ".words-000000000008-3.1235");
    expect(&sink, FILE_STEP_RESUME, ".words-000000000008-3.1235", CURRENT);
    expect_end(&sink);
    assert_false(commit_files_is_settled(&sink));
}

TEST_WITH(an_epoch_without_records_has_no_file, set_up, NULL)
{
    assert_int_equal(commit_files_on_mark(&sink, 1234, 7, NULL), 0);
    expect(&sink, FILE_STEP_ECHO, "", NULL);
    expect_end(&sink);
    add_records(&sink);
    commit_files_on_outcome(&sink, 1234, SHUFFLE_OUTCOME_COMMITTED);
    expect_end(&sink);
    mark(&sink, 1235, 8, ".words-000000000008-3.1235", "words-000000000008-3");
}

TEST_WITH(an_unknown_outcome_changes_nothing, set_up, NULL)
{
    commit_files_on_outcome(&sink, 0, SHUFFLE_OUTCOME_COMMITTED);
    expect_end(&sink);
    add_records(&sink);
    mark(&sink, 1234, 7, ".words-000000000007-3.1234", "words-000000000007-3");
    commit_files_on_outcome(&sink, 1234, SHUFFLE_OUTCOME_UNKNOWN);
    expect_end(&sink);
    commit_files_on_outcome(&sink, 1233, SHUFFLE_OUTCOME_COMMITTED);
    expect_end(&sink);
    commit_files_on_outcome(&sink, 1234, SHUFFLE_OUTCOME_COMMITTED);
    expect(&sink, FILE_STEP_PUBLISH, ".words-000000000007-3.1234", "words-000000000007-3");
    expect(&sink, FILE_STEP_SYNC_DIRECTORY, "", NULL);
    commit_files_on_outcome(&sink, 1234, SHUFFLE_OUTCOME_COMMITTED);
    expect_end(&sink);
}

TEST_WITH(a_mark_before_the_outcome_of_the_last_is_rejected, set_up, NULL)
{
    struct error err;

    assert_int_equal(commit_files_on_mark(&sink, 1, 0, &err), ERR_INVALID);
    assert_int_equal(commit_files_on_mark(&sink, 1234, 7, &err), 0);
    expect(&sink, FILE_STEP_ECHO, "", NULL);
    assert_int_equal(commit_files_on_mark(&sink, 1235, 8, &err), ERR_INVALID);
    assert_contains(err.text, "epoch 8 before reporting the outcome of epoch 7");
    expect_end(&sink);
}

TEST(only_unfinished_files_of_the_stage_are_found)
{
    static const struct {
        const char *stage;
        const char *name;
        uint64_t epoch; /* UINT64_MAX = it is not found */
    } rows[] = {
            {"words", ".words-000000000007-3.1234", 7},
            {"words", ".words-000000000000-3.99", 0},
            {"words", ".words-1234567890123-3.1", 1234567890123},
            {"words", "words-000000000007-3", UINT64_MAX},
            {"words", ".words-000000000007-3", UINT64_MAX},
            {"words", ".words-7-3.1234", UINT64_MAX},
            {"words", ".words-000000000007-03.1234", UINT64_MAX},
            {"words", ".words-000000000007-3.1234.tmp", UINT64_MAX},
            {"words", ".words-000000000007-3.2.1234", 7},
            {"words", ".words-000000000007-3.1.1234", UINT64_MAX},
            {"words", ".words-000000000007-3.2.5.1234", UINT64_MAX},
            {"words", ".words-000000000007-3.", UINT64_MAX},
            {"words", ".words-", UINT64_MAX},
            {"words", ".", UINT64_MAX},
            {"words", "", UINT64_MAX},
            {"words", ".Words-000000000007-3.1234", UINT64_MAX},
            {"words", ".words-a-000000000007-3.1234", UINT64_MAX},
            {"words-a", ".words-a-000000000007-3.1234", 7},
            {"words", ".words-18446744073709551616-3.1234", UINT64_MAX},
            {"w-000000000001", ".w-000000000001-000000000002-3.4", 2},
            {"w", ".w-000000000001-000000000002-3.4", UINT64_MAX},
            {".w", "..w-000000000002-3.4", 2},
            {"w", "..w-000000000002-3.4", UINT64_MAX},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct commit_file file;
        bool is_found = commit_files_parse(&file, bytes_text(rows[i].stage), rows[i].name);

        print_message("%s: %s\n", rows[i].stage, rows[i].name);
        assert_int_equal(is_found, rows[i].epoch != UINT64_MAX);
        assert_true(!is_found || file.epoch == rows[i].epoch);
    }
}

/* Settles the file `name`, whose epoch ended with `code`. */
static void settle(struct commit_files *f, const char *name, enum shuffle_outcome_code code)
{
    struct commit_file file;

    assert_true(commit_files_parse(&file, bytes_text("words"), name));
    commit_files_settle(f, &file, code);
}

TEST_WITH(files_of_earlier_runs_are_named_or_removed, set_up, NULL)
{
    settle(&sink, ".words-000000000007-8.1234", SHUFFLE_OUTCOME_COMMITTED);
    expect(&sink, FILE_STEP_PUBLISH, ".words-000000000007-8.1234", "words-000000000007-8");
    expect(&sink, FILE_STEP_SYNC_DIRECTORY, "", NULL);
    settle(&sink, ".words-000000000007-8.1234", SHUFFLE_OUTCOME_ABORTED);
    expect(&sink, FILE_STEP_REMOVE, ".words-000000000007-8.1234", NULL);
    settle(&sink, ".words-000000000000-8.5", SHUFFLE_OUTCOME_COMMITTED);
    expect(&sink, FILE_STEP_REMOVE, ".words-000000000000-8.5", NULL);
    expect_end(&sink);
}

TEST(files_are_visited_by_node_and_epoch)
{
    static const struct commit_file files[] = {
            {.node = 3, .epoch = 0, .cut_id = 99},
            {.node = 3, .epoch = 7, .cut_id = 5},
            {.node = 3, .epoch = 7, .cut_id = 60},
            {.node = 3, .epoch = 1000000000000, .cut_id = 1},
            {.node = 3, .worker = 2, .epoch = 5, .cut_id = 1},
            {.node = 20, .epoch = 6, .cut_id = 1},
    };
    const size_t count = COUNT_OF(files);

    for (size_t i = 0; i < count; i++) {
        for (size_t j = 0; j < count; j++) {
            assert_true(commit_files_precedes(&files[i], &files[j]) == (i < j));
        }
    }
}

/* Records, their mark, and the commit of the epoch. */
static void commit(struct commit_files *f, uint64_t epoch)
{
    struct commit_step step;

    commit_files_on_records(f);
    while (commit_files_next(f, &step)) {
    }
    assert_int_equal(commit_files_on_mark(f, epoch * 10, epoch, NULL), 0);
    while (commit_files_next(f, &step)) {
    }
    commit_files_on_outcome(f, epoch * 10, SHUFFLE_OUTCOME_COMMITTED);
}

TEST_WITH(a_committed_epoch_waits_for_an_earlier_file, set_up, NULL)
{
    commit_files_end_pass(&sink, 7);
    commit(&sink, 7); /* the file of epoch 7 is of an aborted attempt */
    expect(&sink, FILE_STEP_PUBLISH, ".words-000000000007-3.70", "words-000000000007-3");
    expect(&sink, FILE_STEP_SYNC_DIRECTORY, "", NULL);
    commit(&sink, 8);
    expect(&sink, FILE_STEP_LEAVE, ".words-000000000008-3.80", NULL);
    expect_end(&sink);
    assert_true(commit_files_is_settled(&sink));

    commit_files_end_pass(&sink, UINT64_MAX);
    commit(&sink, 9);
    expect(&sink, FILE_STEP_PUBLISH, ".words-000000000009-3.90", "words-000000000009-3");
    expect(&sink, FILE_STEP_SYNC_DIRECTORY, "", NULL);
    expect_end(&sink);
}

/* It may have had another number before, whose files are found in the next pass. */
TEST_WITH(a_sink_with_a_number_waits_for_a_pass, set_up, NULL)
{
    static const char current[] = ".words-000000000000-3.2.99";
    static const char name[] = ".words-000000000007-3.2.70";

    commit_files_set_worker(&sink, 2);
    commit_files_on_records(&sink);
    expect(&sink, FILE_STEP_CREATE, current, NULL);
    assert_int_equal(commit_files_on_mark(&sink, 70, 7, NULL), 0);
    expect(&sink, FILE_STEP_CHECK, "words-000000000007-3.2", NULL);
    expect(&sink, FILE_STEP_MARK, current, name);
    expect(&sink, FILE_STEP_SYNC, name, NULL);
    expect(&sink, FILE_STEP_SYNC_DIRECTORY, "", NULL);
    expect(&sink, FILE_STEP_ECHO, "", NULL);
    commit_files_on_outcome(&sink, 70, SHUFFLE_OUTCOME_COMMITTED);
    expect(&sink, FILE_STEP_LEAVE, name, NULL);
    settle(&sink, name, SHUFFLE_OUTCOME_COMMITTED);
    expect(&sink, FILE_STEP_PUBLISH, name, "words-000000000007-3.2");
    expect(&sink, FILE_STEP_SYNC_DIRECTORY, "", NULL);
    expect_end(&sink);
}

TEST_WITH(an_aborted_epoch_does_not_wait, set_up, NULL)
{
    commit_files_end_pass(&sink, 6);
    add_records(&sink);
    mark(&sink, 1234, 7, ".words-000000000007-3.1234", "words-000000000007-3");
    commit_files_on_outcome(&sink, 1234, SHUFFLE_OUTCOME_ABORTED);
    expect(&sink, FILE_STEP_RESUME, ".words-000000000007-3.1234", CURRENT);
    expect_end(&sink);
}

TEST_WITH(a_mark_is_rejected_while_too_many_files_wait, set_up, NULL)
{
    const uint64_t last = 7 + COMMIT_WAITING_MAX;
    struct error err;

    commit_files_end_pass(&sink, 7);
    for (uint64_t epoch = 8; epoch <= last; epoch++) {
        struct commit_step step;

        commit(&sink, epoch);
        assert_true(commit_files_next(&sink, &step));
        assert_int_equal(step.kind, FILE_STEP_LEAVE);
    }
    assert_int_equal(commit_files_on_mark(&sink, 1, last + 1, &err), ERR_FULL);
    assert_contains(err.text, "64 files are waiting for the file of epoch 7");
    commit_files_end_pass(&sink, UINT64_MAX);
    assert_int_equal(commit_files_on_mark(&sink, 1, last + 1, &err), 0);
}

TEST_WITH(a_run_owns_its_unfinished_files, set_up, NULL)
{
    struct commit_file current;
    struct commit_file marked;

    assert_true(commit_files_parse(&current, bytes_text("words"), CURRENT));
    assert_true(commit_files_parse(&marked, bytes_text("words"), ".words-000000000007-3.1234"));
    assert_false(commit_files_owns(&sink, &current));
    add_records(&sink);
    assert_true(commit_files_owns(&sink, &current));
    mark(&sink, 1234, 7, ".words-000000000007-3.1234", "words-000000000007-3");
    assert_false(commit_files_owns(&sink, &current));
    assert_true(commit_files_owns(&sink, &marked));
    marked.cut_id++;
    assert_false(commit_files_owns(&sink, &marked));
}

/* --- random runs --- */

enum {
    RECORDS = 1000, /* of the source in one run */
    CHECKPOINTS = 400,
    EVENTS = 1500,
    FILES = 512,
    HISTORY = 32, /* changes of the directory since it was synced */
};

struct inode {
    uint32_t records[RECORDS];
    size_t count;
    size_t synced; /* records that survive a power failure */
};

struct directory {
    struct {
        char name[COMMIT_NAME_BYTES];
        size_t inode;
    } entries[FILES];
    size_t count;
};

/* A file system with a journal: after a power failure the changes of the directory since
 * its last sync survive up to one of them, and so do the records of a file. */
struct disk {
    struct inode inodes[FILES];
    size_t inodes_count;
    /* the first is synced, the last is in force */
    struct directory states[HISTORY];
    size_t states_count;
};

struct attempt {
    uint64_t epoch;
    enum shuffle_outcome_code outcome;
};

/* The node keeps a record until its epoch has committed, and sends it again after the
 * sink was lost. */
struct run {
    struct prng random;
    struct disk disk;
    struct commit_files files;
    bool is_crashed;

    uint64_t epoch_of[RECORDS]; /* 0 = not committed */
    uint32_t source_next; /* number of the next new record */
    uint32_t send_next; /* the same for this sink, which skips committed ones */
    /* the records below it, if not committed, are before the mark */
    uint32_t cut;
    bool is_marked;
    bool is_echoed;
    uint64_t epoch;
    struct attempt attempts[CHECKPOINTS];
    size_t attempts_count; /* checkpoint n is attempt n */
    size_t crashes;
    size_t committed;
    size_t aborted;
    size_t left;
};

static bool chance(struct run *r, uint64_t one_in)
{
    return prng_below(&r->random, one_in) == 0;
}

static struct directory *live(struct disk *d)
{
    return &d->states[d->states_count - 1];
}

/* The entry of this name, or the number of entries. */
static size_t lookup(const struct directory *dir, const char *name)
{
    size_t i = 0;

    while (i < dir->count && strcmp(dir->entries[i].name, name) != 0) {
        i++;
    }
    return i;
}

static bool exists(const struct directory *dir, const char *name)
{
    return lookup(dir, name) < dir->count;
}

static struct inode *open_file(struct disk *d, const char *name)
{
    size_t i = lookup(live(d), name);

    assert_true(i < live(d)->count);
    return &d->inodes[live(d)->entries[i].inode];
}

/* Begins a change of the directory. */
static struct directory *change(struct disk *d)
{
    assert_true(d->states_count < HISTORY);
    d->states[d->states_count] = *live(d);
    d->states_count++;
    return live(d);
}

static void remove_file(struct directory *dir, const char *name)
{
    size_t i = lookup(dir, name);

    assert_true(i < dir->count);
    dir->count--;
    dir->entries[i] = dir->entries[dir->count];
}

static void add_file(struct directory *dir, const char *name, size_t inode)
{
    assert_true(dir->count < FILES);
    (void)strcpy(dir->entries[dir->count].name, name);
    dir->entries[dir->count].inode = inode;
    dir->count++;
}

static void create_file(struct disk *d, const char *name)
{
    assert_false(exists(live(d), name));
    assert_true(d->inodes_count < FILES);
    d->inodes[d->inodes_count] = (struct inode){.count = 0};
    add_file(change(d), name, d->inodes_count);
    d->inodes_count++;
}

static void rename_file(struct disk *d, const char *name, const char *to)
{
    struct directory *dir = change(d);
    size_t inode = dir->entries[lookup(dir, name)].inode;

    if (exists(dir, to)) {
        remove_file(dir, to);
    }
    remove_file(dir, name);
    add_file(dir, to, inode);
}

static void put_record(struct inode *file, uint32_t record)
{
    assert_true(file->count < RECORDS);
    file->records[file->count] = record;
    file->count++;
}

static void lose_power(struct run *r)
{
    struct disk *d = &r->disk;
    size_t kept = prng_below(&r->random, d->states_count);

    d->states[0] = d->states[kept];
    d->states_count = 1;
    for (size_t i = 0; i < d->inodes_count; i++) {
        struct inode *file = &d->inodes[i];

        file->count = file->synced + prng_below(&r->random, file->count - file->synced + 1);
        file->synced = file->count;
    }
}

/* Half of the crashes end the process only. */
static bool crashes(struct run *r)
{
    if (!r->is_crashed && chance(r, 40)) {
        r->is_crashed = true;
        r->crashes++;
        if (chance(r, 2)) {
            lose_power(r);
        }
    }
    return r->is_crashed;
}

/* A crash may leave a part of the records. */
static void append(struct run *r, const struct commit_step *step)
{
    const struct inode *from = open_file(&r->disk, step->name);

    for (size_t i = 0; i < from->count && !crashes(r); i++) {
        put_record(open_file(&r->disk, step->to), from->records[i]);
    }
}

/* The names of one stage and node are in the order of the epochs. */
static void check_last(const struct directory *dir, const char *name)
{
    for (size_t i = 0; i < dir->count; i++) {
        const char *other = dir->entries[i].name;

        assert_true(other[0] == '.' || strcmp(other, name) < 0);
    }
}

static void perform(struct run *r, const struct commit_step *step)
{
    struct disk *d = &r->disk;

    switch (step->kind) {
    case FILE_STEP_CREATE:
        create_file(d, step->name);
        break;
    case FILE_STEP_CHECK:
        assert_false(exists(live(d), step->name));
        break;
    case FILE_STEP_SYNC:
        open_file(d, step->name)->synced = open_file(d, step->name)->count;
        break;
    case FILE_STEP_APPEND:
        append(r, step);
        break;
    case FILE_STEP_PUBLISH:
        check_last(live(d), step->to);
        rename_file(d, step->name, step->to);
        break;
    case FILE_STEP_MARK:
        assert_false(exists(live(d), step->to));
        rename_file(d, step->name, step->to);
        break;
    case FILE_STEP_LEAVE:
        r->left++;
        break;
    case FILE_STEP_RESUME:
        rename_file(d, step->name, step->to);
        break;
    case FILE_STEP_REMOVE:
        remove_file(change(d), step->name);
        break;
    case FILE_STEP_SYNC_DIRECTORY:
        d->states[0] = *live(d);
        d->states_count = 1;
        break;
    case FILE_STEP_ECHO:
        r->is_echoed = true;
        break;
    }
}

static void perform_all(struct run *r)
{
    struct commit_step step;

    while (!crashes(r) && commit_files_next(&r->files, &step)) {
        perform(r, &step);
    }
}

/* The node ends the attempt. It cannot commit without the echo of the mark. */
static void decide(struct run *r)
{
    struct attempt *attempt = &r->attempts[r->attempts_count - 1];

    r->is_marked = false;
    if (!r->is_echoed || chance(r, 3)) {
        attempt->outcome = SHUFFLE_OUTCOME_ABORTED;
        r->aborted++;
        return;
    }
    attempt->outcome = SHUFFLE_OUTCOME_COMMITTED;
    r->committed++;
    for (uint32_t i = 0; i < r->cut; i++) {
        if (r->epoch_of[i] == 0) {
            r->epoch_of[i] = attempt->epoch;
        }
    }
}

static void send_records(struct run *r)
{
    for (size_t n = 1 + prng_below(&r->random, 4); n > 0; n--) {
        while (r->send_next < r->source_next && r->epoch_of[r->send_next] != 0) {
            r->send_next++;
        }
        if (r->send_next == RECORDS) {
            return;
        }
        if (r->send_next == r->source_next) {
            r->source_next++;
        }
        commit_files_on_records(&r->files);
        perform_all(r);
        if (r->is_crashed) {
            return;
        }
        put_record(open_file(&r->disk, CURRENT), r->send_next);
        r->send_next++;
    }
}

/* An aborted epoch may be tried again with its number. */
static void send_mark(struct run *r)
{
    if (r->attempts_count == CHECKPOINTS) {
        return;
    }
    if (r->attempts_count == 0 || chance(r, 2) ||
            r->attempts[r->attempts_count - 1].outcome == SHUFFLE_OUTCOME_COMMITTED) {
        r->epoch++;
    }
    r->attempts[r->attempts_count] = (struct attempt){.epoch = r->epoch};
    r->cut = r->send_next;
    r->is_marked = true;
    r->is_echoed = false;
    assert_int_equal(commit_files_on_mark(&r->files, r->attempts_count, r->epoch, NULL), 0);
    r->attempts_count++;
    perform_all(r);
}

static void send_outcome(struct run *r)
{
    uint64_t checkpoint = r->attempts_count - 1;

    if (chance(r, 4)) {
        commit_files_on_outcome(&r->files, checkpoint, SHUFFLE_OUTCOME_UNKNOWN);
        perform_all(r);
        return;
    }
    decide(r);
    commit_files_on_outcome(&r->files, checkpoint, r->attempts[checkpoint].outcome);
    perform_all(r);
}

/* Every committed record is in the file of its epoch, in order, and nothing else is in
 * files with final names. */
static void check(const struct run *r)
{
    const struct directory *dir = &r->disk.states[r->disk.states_count - 1];
    size_t positions[FILES] = {0};

    for (uint32_t record = 0; record < r->source_next; record++) {
        char name[COMMIT_NAME_BYTES];
        const struct inode *file;
        size_t i;

        if (r->epoch_of[record] == 0) {
            continue;
        }
        (void)snprintf(name, sizeof(name), "words-%012" PRIu64 "-3", r->epoch_of[record]);
        i = lookup(dir, name);
        assert_true(i < dir->count);
        file = &r->disk.inodes[dir->entries[i].inode];
        assert_true(positions[i] < file->count);
        assert_int_equal(file->records[positions[i]], record);
        positions[i]++;
    }
    for (size_t i = 0; i < dir->count; i++) {
        assert_int_equal(positions[i], r->disk.inodes[dir->entries[i].inode].count);
    }
}

/* Replaces `file` by the next one; false if there is none. */
static bool next_file(struct run *r, struct commit_file *file)
{
    const struct directory *dir = live(&r->disk);
    struct commit_file next = {.node = UINT64_MAX};
    struct commit_file found;

    for (size_t i = 0; i < dir->count; i++) {
        if (commit_files_parse(&found, bytes_text("words"), dir->entries[i].name) &&
                !commit_files_owns(&r->files, &found) && commit_files_precedes(file, &found) &&
                commit_files_precedes(&found, &next)) {
            next = found;
        }
    }
    *file = next;
    return next.node != UINT64_MAX;
}

/* Settles the files of earlier runs, as long as the node answers. */
static void settle_all(struct run *r)
{
    struct commit_file file = {.epoch = 0};

    while (!r->is_crashed && next_file(r, &file)) {
        if (file.epoch != 0 && chance(r, 4)) {
            commit_files_end_pass(&r->files, file.epoch);
            return;
        }
        commit_files_settle(&r->files, &file,
                file.epoch == 0 ? SHUFFLE_OUTCOME_ABORTED : r->attempts[file.cut_id].outcome);
        perform_all(r);
    }
    commit_files_end_pass(&r->files, UINT64_MAX);
}

/* A new process settles the files and attaches. It may crash as well. */
static void start_again(struct run *r)
{
    if (r->is_marked) {
        decide(r);
    }
    r->is_crashed = false;
    begin(&r->files);
    settle_all(r);
    r->send_next = 0;
    if (!r->is_crashed && r->files.earliest == UINT64_MAX) {
        check(r);
    }
}

static void run_randomly(struct run *r)
{
    for (size_t i = 0; i < EVENTS; i++) {
        if (r->is_crashed) {
            start_again(r);
        } else if (r->files.earliest != UINT64_MAX && chance(r, 4)) {
            settle_all(r);
        } else if (r->is_marked && chance(r, 3)) {
            send_outcome(r);
        } else if (!r->is_marked && chance(r, 4)) {
            send_mark(r);
        } else {
            send_records(r);
        }
    }
    do {
        start_again(r);
    } while (r->is_crashed || r->files.earliest != UINT64_MAX);
}

TEST(each_committed_record_is_in_one_final_file)
{
    size_t crashed = 0;
    size_t committed = 0;
    size_t aborted = 0;
    size_t left = 0;
    struct seeds s = seeds_from(1, 40);

    while (seeds_next(&s)) {
        struct run *r = calloc(1, sizeof(*r));

        assert_non_null(r);
        prng_init(&r->random, s.seed);
        r->disk.states_count = 1;
        begin(&r->files);
        run_randomly(r);
        crashed += r->crashes;
        committed += r->committed;
        aborted += r->aborted;
        left += r->left;
        free(r);
    }
    print_message("%zu crashes, %zu epochs committed, %zu aborted, %zu left\n", crashed, committed,
            aborted, left);
    assert_true(crashed > 0 && committed > 0 && aborted > 0);
    assert_true(left > 0 || s.is_replay);
}
