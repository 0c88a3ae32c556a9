/* Batches that an earlier run has left in the directory. No node is needed for them. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/macros.h"
#include "clients/c/exactly_once/files/batch_files_posix.h"
#include "clients/c/exactly_once/files/directory_lock_posix.h"
#include "clients/c/weft.h"
#include "tests/cmocka.h"

/* The begin of a file without a header. */
#define HEAD "\x89WB\x01\0\0\0\0"

/* Text with NULs, and its size. */
#define BYTES(text) bytes_of(text, sizeof(text) - 1)

enum {
    PATH_BYTES = 128,
};

static char directory[PATH_BYTES];

static int begin(void **state)
{
    (void)state;
    (void)snprintf(directory, sizeof(directory), "/tmp/weft-batches-XXXXXX");
    return mkdtemp(directory) == NULL ? -1 : 0;
}

static int end(void **state)
{
    char command[PATH_BYTES + 16];

    (void)state;
    (void)snprintf(command, sizeof(command), "rm -r %s", directory);
    return system(command); /* NOLINT(cert-env33-c): a fixed text */
}

static void path_of(const char *name, char path[static 2 * PATH_BYTES])
{
    (void)snprintf(path, 2 * PATH_BYTES, "%s/%s", directory, name);
}

static void put(const char *name, struct bytes content)
{
    char path[2 * PATH_BYTES];
    FILE *file;

    path_of(name, path);
    file = fopen(path, "wb");
    assert_non_null(file);
    assert_int_equal(fwrite(content.data, 1, content.size, file), content.size);
    assert_int_equal(fclose(file), 0);
}

static bool exists(const char *name)
{
    char path[2 * PATH_BYTES];

    path_of(name, path);
    return access(path, F_OK) == 0;
}

static struct weft_batches *open_batches(uint64_t after)
{
    struct weft_batches *batches =
            weft_batches_open("/nonexistent/s", "words", 1, directory, after);

    weft_batches_set_timeout(batches, 5000);
    return batches;
}

static void expect_record(struct weft_batches *batches, const char *text)
{
    struct weft_record record;

    assert_int_equal(weft_batches_record(batches, &record), WEFT_OK);
    assert_int_equal(record.size, strlen(text));
    assert_memory_equal(record.data, text, record.size);
}

static void expect_last(struct weft_batches *batches)
{
    struct weft_record record;

    assert_int_equal(weft_batches_record(batches, &record), WEFT_END);
}

static void expect_none(struct weft_batches *batches, const char *reason)
{
    uint64_t number;

    weft_batches_set_timeout(batches, 200);
    assert_int_equal(weft_batches_next(batches, &number), WEFT_AGAIN);
    assert_contains(weft_batches_error(batches), reason);
}

/* Closes the batches after their first call has failed with this message. */
static void expect_failure(struct weft_batches *batches, const char *message)
{
    uint64_t number;

    assert_int_equal(weft_batches_next(batches, &number), WEFT_ERROR);
    assert_contains(weft_batches_error(batches), message);
    weft_batches_close(batches);
}

TEST_WITH(batches_come_in_the_order_of_their_epochs, begin, end)
{
    struct weft_batches *batches;
    uint64_t number;

    put("words-000000000009-1", BYTES(HEAD "\1\0\0\0c"));
    put("words-000000000008-3", BYTES(HEAD "\3\0\0\0a\nb\0\0\0\0"));
    put("words-000000000007-2", BYTES(HEAD "\1\0\0\0x"));
    put("words-8-000000000001-2", BYTES("of another stage"));
    batches = open_batches(7);
    assert_int_equal(weft_batches_next(batches, &number), WEFT_OK);
    assert_int_equal(number, 8);
    assert_string_equal(weft_batches_header(batches), "");
    assert_false(exists("words-000000000007-2"));
    expect_record(batches, "a\nb");
    expect_record(batches, "");
    expect_last(batches);
    assert_int_equal(weft_batches_next(batches, &number), WEFT_OK);
    assert_int_equal(number, 9);
    assert_false(exists("words-000000000008-3"));
    expect_none(batches, "no node answers at /nonexistent/s");
    assert_false(exists("words-000000000009-1"));
    assert_true(exists("words-8-000000000001-2"));
    weft_batches_close(batches);
}

TEST_WITH(all_waiting_batches_with_one_header_are_taken_at_once, begin, end)
{
    struct weft_batches *batches;
    uint64_t number;

    put("words-000000000001-1", BYTES("\x89WB\x01\2\0\0\0id\1\0\0\0a"));
    put("words-000000000002-1", BYTES("\x89WB\x01\2\0\0\0id\1\0\0\0b"));
    put("words-000000000005-2", BYTES("\x89WB\x01\2\0\0\0id\1\0\0\0c"));
    put("words-000000000006-2", BYTES("\x89WB\x01\2\0\0\0no\1\0\0\0d"));
    batches = open_batches(0);
    assert_int_equal(weft_batches_next_all(batches, &number), WEFT_OK);
    assert_int_equal(number, 5);
    assert_string_equal(weft_batches_header(batches), "id");
    expect_record(batches, "a");
    expect_record(batches, "b");
    expect_record(batches, "c");
    expect_last(batches);
    assert_true(exists("words-000000000001-1"));
    assert_int_equal(weft_batches_remove(batches, 6), WEFT_OK);
    assert_false(exists("words-000000000005-2"));
    assert_int_equal(weft_batches_next_all(batches, &number), WEFT_OK);
    assert_int_equal(number, 6);
    assert_string_equal(weft_batches_header(batches), "no");
    expect_record(batches, "d");
    weft_batches_close(batches);
    assert_true(exists("words-000000000006-2"));
}

TEST_WITH(unfinished_file_of_any_node_holds_up_later_ones, begin, end)
{
    struct weft_batches *batches;
    uint64_t number;

    put("words-000000000003-2", BYTES(HEAD));
    put(".words-000000000004-1.77", BYTES(HEAD));
    put("words-000000000005-2", BYTES(HEAD));
    batches = open_batches(0);
    assert_int_equal(weft_batches_next_all(batches, &number), WEFT_OK);
    assert_int_equal(number, 3);
    expect_last(batches);
    expect_none(batches, "no node answers");
    assert_true(exists("words-000000000005-2"));
    weft_batches_close(batches);
}

TEST_WITH(damaged_file_is_reported, begin, end)
{
    static const struct bytes damaged[] = {
            {(const uint8_t *)HEAD "\2\0\0\0a", 13},
            {(const uint8_t *)HEAD "\2\0\0", 11},
            {(const uint8_t *)HEAD "\1\0\0\1a", 13},
            {(const uint8_t *)HEAD, 7},
            {(const uint8_t *)"a,b\n", 4},
            {(const uint8_t *)"", 0},
    };

    for (size_t i = 0; i < COUNT_OF(damaged); i++) {
        struct weft_batches *batches;
        struct weft_record record;
        uint64_t number;
        int rc;

        put("words-000000000001-1", damaged[i]);
        batches = open_batches(0);
        rc = weft_batches_next(batches, &number);
        if (rc == WEFT_OK) {
            rc = weft_batches_record(batches, &record);
        }
        assert_int_equal(rc, WEFT_ERROR);
        assert_contains(weft_batches_error(batches), "words-000000000001-1 is damaged");
        weft_batches_close(batches);
    }
}

TEST_WITH(event_loop_waits_for_a_batch, begin, end)
{
    struct weft_batches *batches;
    uint64_t number;
    int rc;

    put("words-000000000001-1", BYTES(HEAD));
    batches = open_batches(0);
    weft_batches_set_timeout(batches, 0);
    while ((rc = weft_batches_next(batches, &number)) == WEFT_AGAIN) {
        struct weft_poll what = weft_batches_poll(batches);
        struct pollfd fd = {what.fd, what.events, 0};

        assert_int_equal(poll(&fd, 1, 5000), 1);
    }
    assert_int_equal(rc, WEFT_OK);
    weft_batches_close(batches);
}

TEST_WITH(child_can_only_close_its_copy, begin, end)
{
    struct weft_batches *batches;
    uint64_t number;
    pid_t child;
    int status;

    put("words-000000000001-1", BYTES(HEAD "\1\0\0\0a"));
    batches = open_batches(0);
    assert_int_equal(weft_batches_next(batches, &number), WEFT_OK);
    child = fork();
    if (child == 0) {
        int rc = weft_batches_next(batches, &number);
        bool is_explained =
                strstr(weft_batches_error(batches), "open another one after the fork") != NULL;

        weft_batches_close(batches);
        _exit(rc == WEFT_ERROR && is_explained ? 0 : 1);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    expect_record(batches, "a");
    weft_batches_close(batches);
}

TEST_WITH(wrong_arguments_are_reported, begin, end)
{
    uint64_t number;

    expect_failure(weft_batches_open(NULL, "no stage/", 1, directory, 0), "batches need a");
    expect_failure(weft_batches_open(NULL, "words", 1, "/nonexistent/words", 0),
            "cannot create the directory /nonexistent/words");
    assert_int_equal(weft_batches_next(NULL, &number), WEFT_ERROR);
    weft_batches_close(NULL);
}

/* --- partitions --- */

/* The number that a program has stored in its database. */
struct stored {
    uint64_t after;
    int reads;
    bool is_broken;
};

static int read_after(void *context, uint64_t *after)
{
    struct stored *stored = context;

    stored->reads++;
    *after = stored->after;
    return stored->is_broken ? -1 : 0;
}

static struct weft_batches *open_partition(uint32_t index, uint32_t count, struct stored *stored)
{
    struct weft_batches *batches = weft_batches_open_partition("/nonexistent/s", "words", 1,
            directory, index, count, stored == NULL ? NULL : read_after, stored);

    weft_batches_set_timeout(batches, 5000);
    return batches;
}

/* Calls weft_batches_next until the batches wait for this reason. */
static void expect_wait(struct weft_batches *batches, const char *reason)
{
    uint64_t number;

    weft_batches_set_timeout(batches, 10);
    for (int i = 0; strstr(weft_batches_error(batches), reason) == NULL; i++) {
        assert_true(i < 1000);
        assert_int_equal(weft_batches_next(batches, &number), WEFT_AGAIN);
    }
    weft_batches_set_timeout(batches, 5000);
}

TEST_WITH(waiting_process_cannot_overtake_a_holder_whose_lock_file_is_deleted, begin, end)
{
    int parent = open(directory, O_RDONLY | O_DIRECTORY);
    int holder = -1;
    int waiter = -1;

    assert_int_equal(directory_lock(parent, 0600, &holder), 0);
    assert_int_equal(directory_lock(parent, 0600, &waiter), -1);
    assert_int_equal(unlinkat(parent, DIRECTORY_LOCK_FILE, 0), 0);
    assert_int_equal(directory_lock(parent, 0600, &waiter), -1);
    assert_int_equal(directory_lock(parent, 0600, &holder), 0);
    assert_int_equal(directory_lock(parent, 0600, &waiter), -1);
    directory_unlock(&holder);
    assert_int_equal(directory_lock(parent, 0600, &waiter), 0);
    directory_unlock(&waiter);
    assert_int_equal(close(parent), 0);
}

TEST_WITH(standby_reads_its_number_only_after_it_has_the_lock, begin, end)
{
    struct stored stored = {.after = 0};
    int holder = open(directory, O_RDONLY | O_DIRECTORY);
    struct weft_batches *standby;
    int lock_fd = -1;

    put(".words.2-of-3.partition", BYTES(""));
    put("words-000000000001-1", BYTES(HEAD "\1\0\0\0a"));
    put("words-000000000002-1", BYTES(HEAD "\1\0\0\0b"));
    assert_int_equal(directory_lock(holder, 0600, &lock_fd), 0);
    standby = open_partition(2, 3, &stored);
    expect_wait(standby, "waiting for the worker that is using");
    assert_int_equal(stored.reads, 0);

    stored.after = 1;
    directory_unlock(&lock_fd);
    expect_wait(standby, "/nonexistent/s"); /* Batch 2 waits until a node grants the partition. */
    assert_int_equal(stored.reads, 1);
    assert_false(exists("words-000000000001-1"));
    assert_true(exists("words-000000000002-1"));
    /* Without a node, the standby has given up the lock again. */
    assert_int_equal(directory_lock(holder, 0600, &lock_fd), 0);
    directory_unlock(&lock_fd);
    assert_int_equal(close(holder), 0);
    weft_batches_close(standby);
}

TEST_WITH(no_batch_is_delivered_while_the_number_cannot_be_read, begin, end)
{
    struct stored stored = {.is_broken = true};
    struct weft_batches *batches;
    uint64_t number;

    put(".words.0-of-1.partition", BYTES(""));
    put("words-000000000001-1", BYTES(HEAD));
    batches = open_partition(0, 1, &stored);
    assert_int_equal(weft_batches_next(batches, &number), WEFT_ERROR);
    stored.is_broken = false;
    expect_wait(batches, "/nonexistent/s");
    assert_int_equal(stored.reads, 2);
    weft_batches_close(batches);
}

TEST_WITH(lost_database_is_refused, begin, end)
{
    struct weft_batches *batches;

    put(".words.0-of-1.partition", BYTES(""));
    put(".words-000000000004-1.0.removed", BYTES(""));
    expect_failure(open_partition(0, 1, &(struct stored){.after = 0}), "database was restored");
    batches = open_partition(0, 1, NULL);
    expect_wait(batches, "/nonexistent/s");
    weft_batches_close(batches);
}

TEST_WITH(directory_of_another_partition_is_refused, begin, end)
{
    put(".words.2-of-3.partition", BYTES(""));
    expect_failure(open_partition(1, 3, NULL), "belongs to partition 2/3 of stage words");
    expect_failure(open_partition(2, 4, NULL), "belongs to partition 2/3 of stage words");
    expect_failure(open_batches(0), "belongs to partition 2/3 of stage words");
    assert_true(exists(".words.2-of-3.partition"));
}

TEST_WITH(directory_with_commits_cannot_become_a_partition, begin, end)
{
    put(".words-000000000004-1.0.removed", BYTES(""));
    expect_failure(open_partition(0, 2, NULL), "choose a new directory for partition 0/2");
    assert_false(exists(".words.0-of-2.partition"));
}

TEST_WITH(unused_directory_loses_its_marker_again, begin, end)
{
    struct weft_batches *batches;

    put(".words.1.0-of-2.partition", BYTES("")); /* This marker is of the stage "words.1". */
    batches = open_partition(255, 256, NULL);
    expect_wait(batches, "/nonexistent/s");
    assert_true(exists(".words.1.0-of-2.partition"));
    weft_batches_close(batches);
    assert_false(exists(".words.255-of-256.partition"));
}

TEST_WITH(partition_out_of_range_is_reported, begin, end)
{
    expect_failure(open_partition(3, 3, NULL), "there is no partition 3/3");
    expect_failure(open_partition(0, 0, NULL), "there is no partition 0/0");
    expect_failure(open_partition(0, 257, NULL), "there is no partition 0/257");
}

/* --- bindings --- */

static void expect_batch(struct weft_batches *batches, uint64_t expected)
{
    uint64_t number;

    assert_int_equal(weft_batches_next(batches, &number), WEFT_OK);
    assert_int_equal(number, expected);
}

TEST_WITH(sink_waits_until_the_program_has_set_its_number, begin, end)
{
    struct weft_batches *batches;
    uint64_t number;

    put("words-000000000001-1", BYTES(HEAD));
    put("words-000000000002-1", BYTES(HEAD));
    batches = weft_batches_open_with(
            "/nonexistent/s", "words", directory, &(struct weft_batches_options){.asks_after = 1});
    assert_int_equal(weft_batches_set_after(batches, 2), WEFT_ERROR);
    assert_int_equal(errno, EINVAL);
    assert_int_equal(weft_batches_next(batches, &number), WEFT_PENDING);
    assert_int_equal(weft_batches_next(batches, &number), WEFT_PENDING);
    assert_int_equal(weft_batches_set_after(batches, 1), WEFT_OK);
    expect_batch(batches, 2);
    assert_false(exists("words-000000000001-1"));
    weft_batches_close(batches);
}

TEST_WITH(unprocessed_batch_is_delivered_again, begin, end)
{
    struct weft_batches *batches;

    put("words-000000000001-1", BYTES(HEAD "\1\0\0\0a"));
    put("words-000000000002-1", BYTES(HEAD));
    batches = open_batches(0);
    for (int is_processed = 0; is_processed <= 1; is_processed++) {
        expect_batch(batches, 1);
        expect_record(batches, "a");
        assert_int_equal(weft_batches_finish(batches, is_processed), WEFT_OK);
        assert_int_equal(exists("words-000000000001-1"), !is_processed);
    }
    expect_batch(batches, 2);
    weft_batches_close(batches);
}

/* Leaves the batches 2 and 3 in a directory that has handed out only batch 2. */
static void hand_out_first_of_two(void)
{
    struct weft_batches *batches;

    put("words-000000000002-1", BYTES(HEAD));
    put("words-000000000003-1", BYTES(HEAD));
    batches = open_batches(1);
    expect_batch(batches, 2);
    weft_batches_close(batches);
}

static void expect_accepted(uint64_t after)
{
    struct weft_batches *batches = open_batches(after);

    expect_wait(batches, "/nonexistent/s");
    weft_batches_close(batches);
    assert_false(exists("words-000000000003-1"));
}

TEST_WITH(number_above_the_batches_handed_out_is_refused_while_batches_wait, begin, end)
{
    struct weft_batches *batches;

    hand_out_first_of_two();
    expect_failure(open_batches(3), "has handed out no batch after 2");
    assert_true(exists("words-000000000002-1"));
    batches = open_batches(2);
    expect_batch(batches, 3);
    weft_batches_close(batches);
    expect_accepted(3);
    expect_accepted(9);
}

TEST_WITH(number_of_another_reader_is_refused_before_any_batch_was_handed_out, begin, end)
{
    put(".words-000000000001-1.0.removed", BYTES(""));
    expect_accepted(1);
    put(".words-000000000002-1.77", BYTES(HEAD));
    expect_failure(open_batches(2), "has handed out no batch after 1");
}

TEST_WITH(number_is_trusted_if_the_mark_is_from_another_boot, begin, end)
{
    char path[2 * PATH_BYTES];
    int fd;

    hand_out_first_of_two();
    path_of(".words.taken", path);
    fd = open(path, O_WRONLY);
    assert_int_equal(pwrite(fd, "x", 1, lseek(fd, -2, SEEK_END)), 1);
    assert_int_equal(close(fd), 0);
    expect_accepted(3);
}

TEST_WITH(number_is_trusted_if_the_mark_is_restored_from_a_backup, begin, end)
{
    char path[2 * PATH_BYTES];

    hand_out_first_of_two();
    path_of(".words.taken", path);
    assert_int_equal(utimensat(AT_FDCWD, path, (struct timespec[]){{1, 0}, {1, 0}}, 0), 0);
    expect_accepted(3);
}

TEST_WITH(number_is_trusted_if_a_reader_has_not_kept_the_mark, begin, end)
{
    hand_out_first_of_two();
    put(".words-000000000003-1.0.removed", BYTES(""));
    expect_accepted(3);
}

TEST_WITH(repeated_call_does_not_skip_a_damaged_file, begin, end)
{
    char path[2 * PATH_BYTES];
    struct weft_batches *batches;
    uint64_t number;

    put("words-000000000001-1", BYTES("a,b\n"));
    put("words-000000000002-1", BYTES(HEAD));
    batches = open_batches(0);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(weft_batches_next(batches, &number), WEFT_ERROR);
        assert_int_equal(errno, EIO);
        assert_false(weft_batches_has_ended(batches));
    }
    path_of("words-000000000001-1", path);
    assert_int_equal(unlink(path), 0);
    expect_batch(batches, 2);
    weft_batches_close(batches);
}

TEST_WITH(file_that_is_published_late_keeps_its_place, begin, end)
{
    struct batch_files files;
    uint64_t epoch = 2;

    put("words-000000000002-1", BYTES(HEAD));
    put("words-000000000005-1", BYTES(HEAD));
    assert_int_equal(batch_files_open(&files, directory, "words", NULL), 0);
    assert_int_equal(batch_files_next(&files, &epoch, NULL), 1);
    put("words-000000000003-1", BYTES(HEAD));
    epoch = 5;
    assert_int_equal(batch_files_next(&files, &epoch, NULL), 1);
    assert_int_equal(epoch, 3);
    batch_files_close(&files);
}

TEST_WITH(files_of_a_batch_are_read_in_blocks, begin, end)
{
    struct weft_batches *batches;
    struct weft_batch_file *file;
    struct weft_record header;
    const void *records;
    size_t size;

    put("words-000000000001-1", BYTES(HEAD));
    put("words-000000000001-2", BYTES("\x89WB\x01\2\0\0\0id\1\0\0\0x\1\0\0\0y"));
    put("words-000000000002-1", BYTES(HEAD));
    batches = open_batches(0);
    expect_batch(batches, 1);
    assert_null(weft_batches_file(batches, 2));
    file = weft_batch_file_open(weft_batches_file(batches, 1));
    weft_batches_close(batches);
    assert_int_equal(weft_batch_file_header(file, &header), WEFT_OK);
    assert_true(weft_headers_equal(header, (struct weft_record){"\"id\"", 4}));
    assert_int_equal(weft_batch_file_take(file, &records, &size), WEFT_OK);
    assert_int_equal(size, 10);
    assert_memory_equal(records, "\1\0\0\0x\1\0\0\0y", size);
    assert_int_equal(weft_batch_file_take(file, &records, &size), WEFT_END);
    weft_batch_file_close(file);
}

TEST_WITH(stopped_batches_unlock_their_directory, begin, end)
{
    struct weft_batches *stopped;
    struct weft_batches *successor;
    struct weft_event event;
    uint64_t number;

    put("words-000000000001-1", BYTES(HEAD));
    stopped = open_batches(0);
    expect_batch(stopped, 1);
    weft_batches_stop(stopped);
    successor = open_batches(0);
    expect_batch(successor, 1);
    weft_batches_report_failure(stopped, "it has failed");
    assert_int_equal(weft_batches_next_event(stopped, &event), WEFT_END);
    assert_int_equal(weft_batches_received(stopped), 0);
    assert_int_equal(weft_batches_next(stopped, &number), WEFT_ERROR);
    assert_true(exists("words-000000000001-1"));
    weft_batches_close(stopped);
    weft_batches_close(successor);
}
