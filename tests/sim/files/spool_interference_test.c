/* What a spool does when another program or a restore has interfered with its files.
 * spool_test.c tests power failures. */
#include "connectors/spool/spool_queue.h"
#include "tests/cmocka.h"
#include "tests/sim/files/disk.h"

struct fixture {
    struct disk disk;
    struct directory directory;
    struct spool_queue queue;
    bool has_writer; /* Every file is open for writing. */
    bool loses_file; /* The next file is removed just before it is opened. */
    struct error err;
};

static int open_file(void *context, const char *name, struct file_status *status)
{
    struct fixture *f = context;

    if (f->loses_file) {
        f->loses_file = false;
        assert_int_equal(f->directory.ops->remove(&f->directory, name), 0);
    }
    return f->directory.ops->stat(&f->directory, name, status);
}

static bool has_writer(void *context, const char *name)
{
    const struct fixture *f = context;

    return f->has_writer;
}

static size_t find_upcoming(void *context, struct spool_candidate *files, size_t limit)
{
    return 0;
}

/* Ends the command, and begins another one when the cluster has `committed` records. */
static int run_again(struct fixture *f, uint64_t committed)
{
    uint64_t skip;

    spool_queue_close(&f->queue);
    spool_queue_init(&f->queue, &f->directory,
            (struct spool_hooks){open_file, has_writer, find_upcoming, NULL, f, NULL});
    return spool_queue_recover(&f->queue, "shop", committed, &skip, &f->err);
}

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));

    assert_non_null(f);
    disk_init(&f->disk);
    f->directory = disk_directory(&f->disk, ".");
    *state = f;
    return run_again(f, 0);
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    spool_queue_close(&f->queue);
    disk_close(&f->disk);
    free(f);
    return 0;
}

#define SPOOL_TEST(name) TEST_WITH(name, set_up, tear_down)

static bool exists(struct fixture *f, const char *name)
{
    struct file_status status;

    return f->directory.ops->stat(&f->directory, name, &status) == 0;
}

static enum spool_take_result take(struct fixture *f, const char *name)
{
    return spool_queue_take(&f->queue, (struct spool_candidate){.name = name}, &f->err);
}

static enum spool_take_result deliver_and_take(struct fixture *f, const char *name)
{
    assert_int_equal(f->directory.ops->write(&f->directory, name, bytes_text("text")), 0);
    return take(f, name);
}

SPOOL_TEST(file_that_has_a_writer_gets_its_name_back)
{
    struct fixture *f = *state;

    f->has_writer = true;
    assert_int_equal(deliver_and_take(f, "a"), SPOOL_TAKE_HAS_WRITER);
    assert_true(exists(f, "a"));
    f->has_writer = false;
    assert_int_equal(take(f, "a"), SPOOL_TAKE_OPENED);
    assert_int_equal(spool_queue_current(&f->queue)->serial, 1);
}

SPOOL_TEST(file_that_disappears_while_it_is_taken_counts_as_empty)
{
    struct fixture *f = *state;

    assert_int_equal(take(f, "a"), SPOOL_TAKE_GONE);
    f->loses_file = true;
    assert_int_equal(deliver_and_take(f, "b"), SPOOL_TAKE_GONE);
    assert_int_equal(deliver_and_take(f, "c"), SPOOL_TAKE_OPENED);
    assert_int_equal(spool_queue_current(&f->queue)->begin, 0);
}

SPOOL_TEST(file_gets_its_name_back_only_if_none_of_its_records_is_committed)
{
    struct fixture *f = *state;

    assert_int_equal(deliver_and_take(f, "a"), SPOOL_TAKE_OPENED);
    assert_true(spool_queue_restore_name(&f->queue));
    assert_int_equal(take(f, "a"), SPOOL_TAKE_OPENED);
    assert_int_equal(spool_queue_committed(&f->queue, 1, NULL), 0);
    assert_false(spool_queue_restore_name(&f->queue));
    assert_false(exists(f, "a"));
}

SPOOL_TEST(new_file_with_the_former_name_is_not_replaced)
{
    struct fixture *f = *state;

    assert_int_equal(deliver_and_take(f, "a"), SPOOL_TAKE_OPENED);
    assert_int_equal(f->directory.ops->create(&f->directory, "a"), 0);
    assert_false(spool_queue_restore_name(&f->queue));
    assert_true(exists(f, spool_queue_current(&f->queue)->name));
}

SPOOL_TEST(removal_of_a_partly_committed_file_stops_one_command)
{
    struct fixture *f = *state;
    struct directory *d = &f->directory;

    assert_int_equal(deliver_and_take(f, "a"), SPOOL_TAKE_OPENED);
    assert_int_equal(d->ops->remove(d, spool_queue_current(&f->queue)->name), 0);
    assert_int_equal(run_again(f, 2), ERR_INVALID);
    assert_contains(f->err.text, "while it was being sent, and 2 of its records are committed");
    assert_int_equal(run_again(f, 2), 0);
}

SPOOL_TEST(changed_file_is_refused_under_its_former_name)
{
    struct fixture *f = *state;

    assert_int_equal(deliver_and_take(f, "a"), SPOOL_TAKE_OPENED);
    assert_int_equal(run_again(f, 1200), 0);
    assert_int_equal(spool_queue_resume_next(&f->queue, NULL), 1);
    assert_int_equal(spool_queue_refuse_changed(&f->queue, "it differs", &f->err), ERR_INVALID);
    assert_string_equal(
            f->err.text, "cannot resume ./a, of which 1,200 records are committed: it differs");
    assert_contains(f->queue.remedy, spool_queue_current(&f->queue)->name);
}

SPOOL_TEST(file_that_is_ahead_of_a_restored_cluster_is_sent_after_the_advised_rename)
{
    struct fixture *f = *state;
    struct directory *d = &f->directory;
    struct spool_file ahead = spool_format_taken("a", 9, 3);
    struct spool_file advised = spool_format_renumbered(&ahead, 5);

    assert_int_equal(d->ops->create(d, ahead.name), 0);
    assert_int_equal(run_again(f, 5), ERR_INVALID);
    assert_contains(f->err.text,
            "follows record 9 of the source shop, but the cluster has committed only 5");
    assert_contains(f->queue.remedy, advised.name);
    assert_int_equal(d->ops->rename(d, ahead.name, advised.name), 0);
    assert_int_equal(run_again(f, 5), 0);
    assert_int_equal(f->queue.to_skip, 0);
    assert_int_equal(spool_queue_resume_next(&f->queue, NULL), 1);
}
