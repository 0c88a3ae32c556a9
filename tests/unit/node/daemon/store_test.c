/* The files in data_dir: written atomically, locked, and rejected if invalid. */
#define _GNU_SOURCE /* O_PATH */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/macros.h"
#include "node/daemon/store_posix.h"
#include "tests/cmocka.h"

static ino_t first_synced; /* 0: nothing yet */
static bool is_sync_failing;

/* In place of the library's, to see what the store syncs. */
int fsync(int fd)
{
    struct stat st;

    if (is_sync_failing) {
        errno = EIO;
        return -1;
    }
    if (first_synced == 0 && fstat(fd, &st) == 0) {
        first_synced = st.st_ino;
    }
    return (int)syscall(SYS_fsync, fd);
}

struct fixture {
    char base[32]; /* a directory of the test's own */
    char dir[64]; /* what the store is given; not there yet */
    char path[96];
    struct store s;
    struct error err;
};

/* Returns the path of a file in the data directory, which is valid until the next call. */
static const char *path_of(struct fixture *f, const char *name)
{
    snprintf(f->path, sizeof(f->path), "%s/%s", f->dir, name);
    return f->path;
}

static int make_directory(void **context)
{
    struct fixture *f = calloc(1, sizeof(*f));

    assert_non_null(f);
    strcpy(f->base, "/tmp/weft-store-XXXXXX");
    assert_non_null(mkdtemp(f->base));
    snprintf(f->dir, sizeof(f->dir), "%s/kept", f->base);
    f->s.dir_fd = f->s.lock_fd = f->s.journal_fd = -1;
    *context = f;
    return 0;
}

static int remove_directory(void **context)
{
    static const char *const NAMES[] = {"identity", "identity.new", "decisions", "decisions.new",
            "promise", "promise.new", "lock", "commits", "commits.new", "backup"};
    struct fixture *f = *context;

    store_close(&f->s);
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        (void)unlink(path_of(f, NAMES[i]));
    }
    (void)rmdir(f->dir);
    (void)rmdir(f->base);
    free(f);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, make_directory, remove_directory)

static void write_file(struct fixture *f, const char *name, struct bytes text)
{
    FILE *file;

    (void)mkdir(f->dir, 0700);
    file = fopen(path_of(f, name), "w");
    assert_non_null(file);
    assert_int_equal(fwrite(text.data, 1, text.size, file), text.size);
    fclose(file);
}

/* Checks that the store does not open with this content of a file, and names the file. */
static void assert_rejected(struct fixture *f, const char *name, struct bytes text)
{
    write_file(f, name, text);
    assert_int_equal(store_open(&f->s, f->dir, false, &f->err), ERR_INVALID);
    assert_contains(f->err.text, path_of(f, name));
    assert_int_equal(f->s.dir_fd, -1);
    assert_int_equal(f->s.lock_fd, -1);
}

/* Opens the store, after the end of the node that had it. */
static void open_store(struct fixture *f)
{
    store_close(&f->s);
    if (store_open(&f->s, f->dir, false, &f->err) != 0) {
        fail_msg("%s", f->err.text);
    }
}

FIXTURE_TEST(without_a_directory_nothing_is_stored)
{
    struct fixture *f = *state;

    assert_int_equal(store_open(&f->s, "", false, &f->err), 0);
    assert_int_equal(f->s.id, 0);
    assert_int_equal(store_write_identity(&f->s, 7, 1000, &f->err), 0);
    store_close(&f->s);
    assert_int_equal(store_open(&f->s, "", false, &f->err), 0);
    assert_int_equal(f->s.id, 0);
}

FIXTURE_TEST(the_identity_is_read_again)
{
    struct fixture *f = *state;
    struct stat st;

    open_store(f);
    assert_int_equal(f->s.id, 0);
    assert_int_equal(f->s.generation, 0);
    assert_int_equal(store_write_identity(&f->s, 7, 1000, &f->err), 0);
    assert_int_equal(store_write_identity(&f->s, UINT64_MAX, UINT64_MAX, &f->err), 0);
    open_store(f);
    assert_true(f->s.id == UINT64_MAX);
    assert_true(f->s.generation == UINT64_MAX);
    store_close(&f->s);
    assert_int_equal(stat(f->dir, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0700);
}

FIXTURE_TEST(a_new_directory_is_synced_in_its_parent)
{
    struct fixture *f = *state;
    struct stat st;

    assert_int_equal(stat(f->base, &st), 0);
    first_synced = 0;
    open_store(f);
    assert_int_equal(first_synced, st.st_ino);
}

/* The first of a node is that of its id: another one has had other disks. */
FIXTURE_TEST(the_first_generation_stays_until_the_id_changes)
{
    struct fixture *f = *state;

    write_file(f, "identity", bytes_text("7 1000\n")); /* as it once was */
    open_store(f);
    assert_int_equal(f->s.first_generation, 1000);
    for (uint64_t generation = 1001; generation < 1004; generation++) {
        assert_int_equal(store_write_identity(&f->s, 7, generation, &f->err), 0);
        open_store(f);
        assert_int_equal(f->s.generation, generation);
        assert_int_equal(f->s.first_generation, 1000);
    }
    assert_int_equal(store_write_identity(&f->s, 8, 1004, &f->err), 0);
    assert_int_equal(f->s.first_generation, 1004);
}

FIXTURE_TEST(a_crash_before_the_rename_leaves_the_former_text)
{
    struct fixture *f = *state;

    open_store(f);
    assert_int_equal(store_write_identity(&f->s, 7, 1000, &f->err), 0);
    store_close(&f->s);
    write_file(f, "identity.new", bytes_text("7 20"));
    open_store(f);
    assert_int_equal(f->s.generation, 1000);
    assert_int_equal(store_write_identity(&f->s, 7, 1001, &f->err), 0);
    open_store(f);
    assert_int_equal(f->s.generation, 1001);
}

FIXTURE_TEST(an_invalid_file_is_rejected_by_name)
{
    static const struct {
        const char *name;
        const char *text;
        size_t size;
    } ROWS[] = {
            {"empty", "", 0},
            {"no line feed", "7 1000", 6},
            {"one number", "7\n", 2},
            {"no generation", "7 \n", 3},
            {"two spaces", "7  1000\n", 8},
            {"a leading zero", "07 1000\n", 8},
            {"a sign", "7 -1000\n", 8},
            {"two lines", "7 1000\n7 1001\n", 14},
            {"a NUL", "7 10\0000\n", 7},
            {"an id of nobody", "0 1000\n", 7},
            {"too large", "18446744073709551616 1\n", 23},
            {"longer than any",
                    "1 1                                     "
                    "                              \n",
                    71},
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        printf("%s\n", ROWS[i].name);
        assert_rejected(f, "identity", bytes_of(ROWS[i].text, ROWS[i].size));
    }
}

/* Locks belong to processes, so the second node is one. */
FIXTURE_TEST(a_second_node_finds_the_directory_locked)
{
    struct fixture *f = *state;
    int status;
    pid_t child;

    open_store(f);
    child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        struct store second;
        int code = store_open(&second, f->dir, false, &f->err);

        _exit(code == ERR_IO && strstr(f->err.text, "data_dir") != NULL ? 0 : 1);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 0);
    store_close(&f->s);
    child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        struct store second;

        _exit(store_open(&second, f->dir, false, &f->err) == 0 ? 0 : 1);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
}

FIXTURE_TEST(system_errors_are_reported)
{
    struct fixture *f = *state;

    assert_int_equal(store_open(&f->s, path_of(f, "not/there"), false, &f->err), ERR_IO);
    assert_contains(f->err.text, path_of(f, "not/there"));
    open_store(f);
    assert_int_equal(store_write_identity(&f->s, 7, 1000, &f->err), 0);
    assert_int_equal(mkdir(path_of(f, "identity.new"), 0700), 0); /* in the way of the next one */
    assert_int_equal(store_write_identity(&f->s, 7, 1001, &f->err), ERR_IO);
    assert_int_equal(rmdir(path_of(f, "identity.new")), 0);
    open_store(f);
    assert_int_equal(f->s.generation, 1000);
}

/* --- decisions --- */

static struct checkpoint_decision decision_of(uint64_t epoch, bool is_committed)
{
    return (struct checkpoint_decision){
            .leader = 1, .generation = 1000, .epoch = epoch, .is_committed = is_committed};
}

static void keep_decision(struct fixture *f, uint64_t epoch, bool is_committed)
{
    struct checkpoint_decision decision = decision_of(epoch, is_committed);

    if (store_write_decision(&f->s, &decision, &f->err) != 0) {
        fail_msg("%s", f->err.text);
    }
}

static void assert_stored(struct fixture *f, const char *name, const char *expected)
{
    size_t size;
    char *text = store_read_file(&f->s, name, &size, &f->err);

    assert_non_null(text);
    assert_string_equal(text, expected);
    free(text);
}

static void assert_decision(const struct store *s, size_t i, uint64_t epoch, bool is_committed)
{
    assert_true(i < s->decisions_count);
    assert_int_equal(s->decisions[i].leader, 1);
    assert_int_equal(s->decisions[i].generation, 1000);
    assert_int_equal(s->decisions[i].epoch, epoch);
    assert_int_equal(s->decisions[i].is_committed, is_committed);
}

FIXTURE_TEST(decisions_are_read_again_in_their_order)
{
    static const char TEXT[] = "1 1000 1 committed\n"
                               "1 1000 2 aborted\n"
                               "18446744073709551615 18446744073709551615 18446744073709551615 "
                               "committed\n";
    struct fixture *f = *state;
    struct checkpoint_decision largest = {UINT64_MAX, UINT64_MAX, UINT64_MAX, true};

    open_store(f);
    assert_int_equal(f->s.decisions_count, 0);
    keep_decision(f, 1, true);
    keep_decision(f, 2, false);
    assert_int_equal(store_write_decision(&f->s, &largest, &f->err), 0);
    assert_stored(f, "decisions", TEXT);
    open_store(f);
    assert_int_equal(f->s.decisions_count, 3);
    assert_decision(&f->s, 0, 1, true);
    assert_decision(&f->s, 1, 2, false);
    assert_true(f->s.decisions[2].leader == UINT64_MAX);
    assert_true(f->s.decisions[2].generation == UINT64_MAX);
    assert_true(f->s.decisions[2].epoch == UINT64_MAX);
    assert_true(f->s.decisions[2].is_committed);
}

FIXTURE_TEST(the_65th_decision_replaces_the_first)
{
    struct fixture *f = *state;

    open_store(f);
    for (uint64_t epoch = 1; epoch <= STORE_DECISIONS_MAX; epoch++) {
        keep_decision(f, epoch, epoch % 2 == 0);
    }
    assert_int_equal(f->s.decisions_count, STORE_DECISIONS_MAX);
    assert_decision(&f->s, 0, 1, false);
    keep_decision(f, 65, true);
    for (int life = 0; life < 2; life++) {
        assert_int_equal(f->s.decisions_count, STORE_DECISIONS_MAX);
        assert_decision(&f->s, 0, 2, true);
        assert_decision(&f->s, 62, 64, true);
        assert_decision(&f->s, 63, 65, true);
        open_store(f);
    }
}

FIXTURE_TEST(an_attempt_is_decided_once)
{
    struct fixture *f = *state;
    struct checkpoint_decision other = decision_of(1, false);

    open_store(f);
    keep_decision(f, 1, true);
    keep_decision(f, 2, true);
    keep_decision(f, 1, true); /* the newest now */
    assert_int_equal(f->s.decisions_count, 2);
    assert_decision(&f->s, 0, 2, true);
    assert_decision(&f->s, 1, 1, true);
    assert_int_equal(store_write_decision(&f->s, &other, &f->err), ERR_INVALID);
    assert_string_equal(f->err.text,
            "epoch 1 of leader 1 was committed before, and cannot be aborted "
            "now");
    assert_false(f->s.in_doubt);
    other.generation++; /* another life of the leader may */
    assert_int_equal(store_write_decision(&f->s, &other, &f->err), 0);
    open_store(f);
    assert_int_equal(f->s.decisions_count, 3);
    assert_decision(&f->s, 1, 1, true);
}

FIXTURE_TEST(invalid_decisions_are_rejected_by_name)
{
    static const struct {
        const char *name;
        const char *text;
    } ROWS[] = {
            {"empty", ""},
            {"torn", "1 1000 1 committed\n1 1000 2 comm"},
            {"no line feed", "1 1000 1 committed"},
            {"an empty line", "1 1000 1 committed\n\n"},
            {"a word too few", "1 1000 committed\n"},
            {"a word too many", "1 1000 1 committed 2\n"},
            {"another outcome", "1 1000 1 unknown\n"},
            {"no outcome", "1 1000 1 \n"},
            {"two spaces", "1  1000 1 aborted\n"},
            {"a leader of nobody", "0 1000 1 aborted\n"},
            {"a leading zero", "1 1000 01 aborted\n"},
            {"a sign", "1 1000 -1 aborted\n"},
            {"too large", "1 18446744073709551616 1 aborted\n"},
            {"a carriage return", "1 1000 1 aborted\r\n"},
            {"both outcomes", "1 1000 1 aborted\n1 1000 1 committed\n"},
            {"somebody's notes", "buy milk\n"},
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        printf("%s\n", ROWS[i].name);
        assert_rejected(f, "decisions", bytes_text(ROWS[i].text));
    }
}

FIXTURE_TEST(too_many_decisions_are_rejected)
{
    struct fixture *f = *state;
    char text[STORE_DECISIONS_MAX * 32];
    size_t size = 0;

    for (int epoch = 1; epoch <= STORE_DECISIONS_MAX + 1; epoch++) {
        size += (size_t)snprintf(&text[size], sizeof(text) - size, "1 1 %d aborted\n", epoch);
        write_file(f, "decisions", bytes_of(text, size));
        assert_int_equal(store_open(&f->s, f->dir, false, &f->err),
                epoch <= STORE_DECISIONS_MAX ? 0 : ERR_INVALID);
        store_close(&f->s);
    }
}

/* A crash at each step, as the directory looks afterwards. */
FIXTURE_TEST(a_crash_leaves_the_former_decisions_or_the_new_ones)
{
    static const struct {
        const char *name;
        const char *beside;
    } ROWS[] = {
            {"before the first byte", ""},
            {"in the middle of a line", "1 1000 1 committed\n1 1000 2 c"},
            {"before the rename", "1 1000 1 committed\n1 1000 2 committed\n"},
    };
    struct fixture *f = *state;

    open_store(f);
    keep_decision(f, 1, true);
    store_close(&f->s);
    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        printf("%s\n", ROWS[i].name);
        write_file(f, "decisions.new", bytes_text(ROWS[i].beside));
        open_store(f);
        assert_int_equal(f->s.decisions_count, i + 1);
        keep_decision(f, 10 + i, false);
        open_store(f);
        assert_int_equal(f->s.decisions_count, i + 2);
        assert_decision(&f->s, i + 1, 10 + i, false);
        store_close(&f->s);
    }
}

FIXTURE_TEST(a_failed_decision_is_not_written_later)
{
    static const char *const IN_THE_WAY[] = {"decisions.new", "decisions"};
    struct fixture *f = *state;

    for (size_t i = 0; i < 2; i++) {
        struct checkpoint_decision refused = decision_of(7, true);

        printf("%s\n", IN_THE_WAY[i]);
        open_store(f);
        (void)unlink(path_of(f, IN_THE_WAY[i]));
        assert_int_equal(mkdir(path_of(f, IN_THE_WAY[i]), 0700), 0);
        assert_int_equal(store_write_decision(&f->s, &refused, &f->err), ERR_IO);
        assert_contains(f->err.text, "epoch 7");
        assert_contains(f->err.text, "data_dir");
        assert_false(f->s.in_doubt);
        assert_int_equal(rmdir(path_of(f, IN_THE_WAY[i])), 0);
        /* the opposite, which was never announced */
        keep_decision(f, 7, false);
        keep_decision(f, 8, true);
        open_store(f);
        assert_int_equal(f->s.decisions_count, 2);
        assert_decision(&f->s, 0, 7, false);
        store_close(&f->s);
        assert_int_equal(unlink(path_of(f, "decisions")), 0);
    }
}

FIXTURE_TEST(a_directory_that_may_not_be_written_refuses)
{
    struct fixture *f = *state;
    struct checkpoint_decision decision = decision_of(1, true);
    uid_t user = geteuid();
    int code;

    open_store(f);
    assert_int_equal(chmod(f->dir, 0500), 0);
    /* Root may write anywhere, so it becomes the user nobody for this call. */
    skip_unless(user != 0 || seteuid(65534) == 0, "a user other than root");
    code = store_write_decision(&f->s, &decision, &f->err);
    assert_int_equal(seteuid(user), 0);
    assert_int_equal(code, ERR_IO);
    assert_contains(f->err.text, "ermission");
    assert_int_equal(chmod(f->dir, 0700), 0);
}

/* A directory that is open only as a place cannot be synced. */
FIXTURE_TEST(a_failed_sync_after_the_rename_is_uncertain)
{
    struct fixture *f = *state;
    struct checkpoint_decision decision = decision_of(2, true);

    open_store(f);
    keep_decision(f, 1, true);
    assert_int_equal(close(f->s.dir_fd), 0);
    f->s.dir_fd = open(f->dir, O_PATH | O_DIRECTORY);
    assert_true(f->s.dir_fd >= 0);
    assert_int_equal(store_write_decision(&f->s, &decision, &f->err), ERR_IO);
    assert_true(f->s.in_doubt);
    open_store(f); /* this time the new text was left */
    assert_false(f->s.in_doubt);
    assert_int_equal(f->s.decisions_count, 2);
}

FIXTURE_TEST(a_reservation_is_read_again_and_rises)
{
    static const uint64_t PROMISES[] = {1024, 2048, UINT64_MAX};
    struct fixture *f = *state;

    open_store(f);
    assert_int_equal(f->s.reserved_epoch, 0);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(store_write_reservation(&f->s, PROMISES[i], &f->err), 0);
        assert_true(f->s.reserved_epoch == PROMISES[i]);
        open_store(f);
        assert_true(f->s.reserved_epoch == PROMISES[i]);
    }
}

FIXTURE_TEST(an_invalid_reservation_is_rejected_by_name)
{
    static const char *const TEXTS[] = {"", "0\n", "1024", "01024\n", "-1\n", "1024\n\n",
            "1024 1\n", "18446744073709551616\n", "a\n"};
    struct fixture *f = *state;

    for (size_t i = 0; i < COUNT_OF(TEXTS); i++) {
        printf("%zu: %s\n", i, TEXTS[i]);
        assert_rejected(f, "promise", bytes_text(TEXTS[i]));
    }
}

FIXTURE_TEST(a_failed_reservation_leaves_the_old_one)
{
    struct fixture *f = *state;

    open_store(f);
    assert_int_equal(store_write_reservation(&f->s, 1024, &f->err), 0);
    assert_int_equal(mkdir(path_of(f, "promise.new"), 0700), 0);
    assert_int_equal(store_write_reservation(&f->s, 2048, &f->err), ERR_IO);
    assert_contains(f->err.text, "data_dir");
    assert_int_equal(f->s.reserved_epoch, 1024);
    assert_int_equal(rmdir(path_of(f, "promise.new")), 0);
    open_store(f);
    assert_int_equal(f->s.reserved_epoch, 1024);
}

static int begin_commits(struct fixture *f, const char *text, size_t file_bytes)
{
    return store_write_commits(&f->s,
            &(struct commit_write){.data = bytes_text(text), .file_bytes = file_bytes}, &f->err);
}

static void write_commits(struct fixture *f, const char *text)
{
    assert_int_equal(begin_commits(f, text, strlen(text)), 0);
    assert_stored(f, STORE_COMMITS, text);
}

static int append_commits(struct fixture *f, struct bytes data, size_t offset)
{
    return store_write_commits(
            &f->s, &(struct commit_write){.data = data, .offset = offset}, &f->err);
}

FIXTURE_TEST(entries_overwrite_the_zeros_of_a_preallocated_file)
{
    uint8_t expected[10240] = "snapshot";
    struct fixture *f = *state;
    struct stat file;
    size_t size;
    char *found;

    open_store(f);
    assert_int_equal(begin_commits(f, "snapshot", sizeof(expected)), 0);
    assert_int_equal(fstatat(f->s.dir_fd, STORE_COMMITS, &file, 0), 0);
    assert_int_equal(file.st_size, sizeof(expected));
    memset(&expected[512], 'a', 1024);
    assert_int_equal(append_commits(f, bytes_of(&expected[512], 1024), 512), 0);
    /* A direct write rejects this size, as it rejects an entry on a disk with large sectors. */
    memset(&expected[1536], 'b', 100);
    assert_int_equal(append_commits(f, bytes_of(&expected[1536], 100), 1536), 0);
    open_store(f);
    found = store_read_file(&f->s, STORE_COMMITS, &size, &f->err);
    assert_int_equal(size, sizeof(expected));
    assert_memory_equal(found, expected, size);
    assert_int_equal(faccessat(f->s.dir_fd, "commits.new", F_OK, 0), -1);
    free(found);
}

FIXTURE_TEST(an_entry_for_a_deleted_file_fails)
{
    static const uint8_t entry[512] = {1};
    struct fixture *f = *state;

    open_store(f);
    assert_int_equal(begin_commits(f, "snapshot", 4096), 0);
    assert_int_equal(unlinkat(f->s.dir_fd, STORE_COMMITS, 0), 0);
    assert_int_equal(append_commits(f, bytes_of(entry, sizeof(entry)), 512), ERR_IO);
    write_commits(f, "next");
}

FIXTURE_TEST(an_entry_for_a_renamed_file_fails)
{
    static const uint8_t entry[512] = {1};
    struct fixture *f = *state;

    open_store(f);
    assert_int_equal(begin_commits(f, "snapshot", 4096), 0);
    assert_int_equal(renameat(f->s.dir_fd, STORE_COMMITS, f->s.dir_fd, "moved"), 0);
    assert_int_equal(append_commits(f, bytes_of(entry, sizeof(entry)), 512), ERR_IO);
    assert_int_equal(unlinkat(f->s.dir_fd, "moved", 0), 0);
    write_commits(f, "next");
}

FIXTURE_TEST(a_hard_link_to_commits_keeps_its_content)
{
    struct fixture *f = *state;

    open_store(f);
    write_commits(f, "first");
    assert_int_equal(linkat(f->s.dir_fd, STORE_COMMITS, f->s.dir_fd, "backup", 0), 0);
    write_commits(f, "second");
    write_commits(f, "third");
    assert_stored(f, "backup", "first");
}

FIXTURE_TEST(a_new_commits_file_fails_unless_its_name_is_synced)
{
    struct fixture *f = *state;

    open_store(f);
    is_sync_failing = true;
    assert_int_equal(begin_commits(f, "in doubt", 4096), ERR_IO);
    is_sync_failing = false;
    assert_contains(f->err.text, "cannot save commits in node.data_dir: Input/output error");
    write_commits(f, "retried");
}

FIXTURE_TEST(a_temporary_file_left_by_a_crash_is_ignored)
{
    struct fixture *f = *state;

    write_file(f, "commits", bytes_text("current"));
    write_file(f, "commits.new", bytes_text("a torn and much longer text"));
    open_store(f);
    assert_stored(f, STORE_COMMITS, "current");
    write_commits(f, "next");
}

FIXTURE_TEST(a_copied_identity_is_not_taken_for_the_original)
{
    struct fixture *f = *state;

    open_store(f);
    assert_false(f->s.is_original);
    assert_int_equal(store_write_identity(&f->s, 7, 1000, &f->err), 0);
    open_store(f);
    assert_true(f->s.is_original);
    write_file(f, "backup", bytes_text("7 1000 1000\n"));
    assert_int_equal(renameat(f->s.dir_fd, "backup", f->s.dir_fd, "identity"), 0);
    open_store(f);
    assert_int_equal(f->s.generation, 1000);
    assert_false(f->s.is_original);
}
