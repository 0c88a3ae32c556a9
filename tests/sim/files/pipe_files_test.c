/* The names and markers in a pipe's directory. pipe_test.c tests the runs under faults. */
#include "connectors/pipe/pipe_files.h"

#include "clients/c/exactly_once/files/commit_files.h"
#include "tests/cmocka.h"
#include "tests/sim/files/disk.h"

#define RUN_MARKER PIPE_IN "/.s-000000000000-1.1" COMMIT_MARKER_SUFFIX

struct fixture {
    struct disk disk;
    struct directory root; /* The directory without the fence, as other programs see it. */
    struct fence fence;
    struct pipe_files files;
    char set_aside[PIPE_NAME_BYTES]; /* The file that was set aside last. */
    struct error err;
};

static int remove_batches(void *context, uint64_t epoch, struct error *err)
{
    return 0;
}

static void on_set_aside(void *context, const char *name, uint64_t records)
{
    struct fixture *f = context;

    (void)snprintf(f->set_aside, sizeof(f->set_aside), "%s", name);
}

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));

    assert_non_null(f);
    disk_init(&f->disk);
    f->root = disk_directory(&f->disk, ".");
    assert_int_equal(f->root.ops->make_directory(&f->root, PIPE_IN), 0);
    assert_int_equal(f->root.ops->make_directory(&f->root, PIPE_OUT), 0);
    f->fence = (struct fence){.directory = f->root};
    f->files = (struct pipe_files){.directory = f->root,
            .fence = &f->fence,
            .stage = "s",
            .remove_batches = remove_batches,
            .on_set_aside = on_set_aside,
            .context = f};
    assert_int_equal(fence_raise(&f->fence, 1, NULL), 0);
    fence_guard(&f->fence, &f->files.directory);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    disk_close(&f->disk);
    free(f);
    return 0;
}

#define PIPE_TEST(name) TEST_WITH(name, set_up, tear_down)

static void put(struct fixture *f, const char *name, const char *text)
{
    assert_int_equal(f->root.ops->write(&f->root, name, bytes_text(text)), 0);
}

static bool exists(struct fixture *f, const char *name)
{
    struct file_status status;

    return f->root.ops->stat(&f->root, name, &status) == 0;
}

static void set_aside(struct fixture *f, uint64_t epoch, const char *input)
{
    put(f, f->fence.output, input);
    assert_int_equal(pipe_files_set_aside(&f->files, epoch, 1, NULL), 0);
}

static struct pipe_job find_job(struct fixture *f)
{
    struct pipe_job job;

    assert_int_equal(pipe_files_find_job(&f->files, &job, NULL), 0);
    return job;
}

PIPE_TEST(batch_of_another_stage_is_reported)
{
    struct fixture *f = *state;

    put(f, PIPE_IN "/s-000000000001-1", "a");
    put(f, PIPE_IN "/notes.txt", "a");
    assert_int_equal(pipe_files_check_stage(&f->files, &f->err), 0);
    put(f, PIPE_IN "/s-2-000000000001-1", "a");
    assert_int_equal(pipe_files_check_stage(&f->files, &f->err), ERR_INVALID);
    assert_contains(f->err.text, "in/s-2-000000000001-1 is a batch of another stage");
}

PIPE_TEST(repeated_epoch_does_not_replace_input_that_was_set_aside)
{
    struct fixture *f = *state;

    set_aside(f, 7, "a");
    assert_string_equal(f->set_aside, PIPE_FAILED "/s-000000000007");
    set_aside(f, 7, "bc");
    assert_string_equal(f->set_aside, PIPE_FAILED "/s-000000000007.2");
    set_aside(f, 7, "def");
    assert_string_equal(f->set_aside, PIPE_FAILED "/s-000000000007.3");
    assert_int_equal(pipe_files_measure_failed(&f->files).files, 3);
    assert_int_equal(pipe_files_measure_failed(&f->files).bytes, 6);
}

PIPE_TEST(hidden_file_counts_as_set_aside_only_if_it_is_named_after_the_stage)
{
    struct fixture *f = *state;

    f->files.stage = ".s";
    set_aside(f, 7, "a");
    put(f, PIPE_FAILED "/.notes.swp", "bc");
    assert_int_equal(f->root.ops->make_directory(&f->root, PIPE_FAILED "/old"), 0);
    assert_int_equal(pipe_files_measure_failed(&f->files).files, 1);
    assert_int_equal(pipe_files_measure_failed(&f->files).bytes, 1);
}

PIPE_TEST(note_stays_while_a_file_may_need_it)
{
    struct fixture *f = *state;

    assert_int_equal(pipe_files_update_note(&f->files, ".note", true, NULL), 0);
    set_aside(f, 7, "a");
    assert_int_equal(pipe_files_update_note(&f->files, ".note", false, NULL), 0);
    assert_true(exists(f, ".note"));
    assert_int_equal(f->root.ops->remove(&f->root, f->set_aside), 0);
    assert_int_equal(pipe_files_update_note(&f->files, ".note", false, NULL), 0);
    assert_false(exists(f, ".note"));
}

PIPE_TEST(job_that_sets_input_aside_is_incomplete_until_it_finishes)
{
    struct fixture *f = *state;
    struct prng unused;

    set_aside(f, 1, "a");
    assert_false(pipe_files_is_incomplete(&f->files));
    f->files.has_job = true;
    set_aside(f, 2, "b");
    disk_restart(&f->disk, DISK_LOSES_ALL, &unused);
    assert_true(pipe_files_is_incomplete(&f->files));
    assert_int_equal(pipe_files_finish_job(&f->files, NULL), 0);
    assert_false(pipe_files_is_incomplete(&f->files));
}

static bool has_failed_input(struct fixture *f, const char *list)
{
    f->files.list = list;
    return pipe_files_has_failed_input(&f->files);
}

PIPE_TEST(failed_file_belongs_to_the_names_of_its_job_until_it_is_removed)
{
    struct fixture *f = *state;
    struct prng unused;

    f->files.list = "a,b";
    set_aside(f, 1, "x");
    f->files.list = "c";
    set_aside(f, 2, "y");
    assert_int_equal(pipe_files_finish_job(&f->files, NULL), 0);
    disk_restart(&f->disk, DISK_LOSES_ALL, &unused);
    assert_true(has_failed_input(f, "b,a"));
    assert_true(has_failed_input(f, "b,d"));
    assert_false(has_failed_input(f, "ab"));
    assert_false(has_failed_input(f, NULL));
    assert_int_equal(f->root.ops->remove(&f->root, PIPE_FAILED "/s-000000000001"), 0);
    assert_false(has_failed_input(f, "a,b"));
    assert_true(has_failed_input(f, "c"));
    assert_int_equal(pipe_files_recover(&f->files, NULL), 0);
    assert_false(exists(f, PIPE_FAILED_LISTS "/s-000000000001"));
}

PIPE_TEST(file_does_not_inherit_the_list_of_a_removed_file_with_its_name)
{
    struct fixture *f = *state;

    f->files.list = "a";
    set_aside(f, 1, "x");
    assert_int_equal(f->root.ops->remove(&f->root, f->set_aside), 0);
    f->files.list = "b";
    set_aside(f, 1, "y");
    assert_false(has_failed_input(f, "a"));
    assert_true(has_failed_input(f, "b"));
}

TEST(failed_file_keeps_its_list_if_another_job_recovers_from_a_power_failure)
{
    struct prng unused;
    int rc = ERR_IO;

    for (uint64_t steps = 0; rc != 0; steps++) {
        struct fixture *f;

        assert_true(steps < 100);
        set_up(state);
        f = *state;
        f->files.has_job = true;
        f->files.list = "a";
        put(f, f->fence.output, "x");
        disk_sync_all(&f->disk);
        f->disk.steps_left = steps;
        rc = pipe_files_set_aside(&f->files, 1, 1, NULL);
        disk_restart(&f->disk, DISK_LOSES_ALL, &unused);
        f->files.list = "b";
        assert_int_equal(pipe_files_recover(&f->files, NULL), 0);
        assert_int_equal(has_failed_input(f, "a"), exists(f, PIPE_FAILED "/s-000000000001"));
        assert_false(has_failed_input(f, "b"));
        tear_down(state);
    }
}

PIPE_TEST(file_of_release_0_8_belongs_to_the_job_only_if_that_is_incomplete)
{
    struct fixture *f = *state;

    set_aside(f, 1, "x");
    f->files.list = "a";
    assert_int_equal(pipe_files_recover(&f->files, NULL), 0);
    assert_false(has_failed_input(f, "a"));
    put(f, PIPE_INCOMPLETE, "");
    assert_int_equal(pipe_files_recover(&f->files, NULL), 0);
    assert_int_equal(pipe_files_finish_job(&f->files, NULL), 0);
    assert_true(has_failed_input(f, "a"));
}

PIPE_TEST(end_of_the_input_is_kept_until_the_input_reopens)
{
    struct fixture *f = *state;

    assert_false(find_job(f).is_unfinished);
    put(f, RUN_MARKER, "");
    assert_true(find_job(f).is_unfinished);
    assert_false(find_job(f).has_ended);
    assert_int_equal(pipe_files_end_input(&f->files, NULL), 0);
    assert_true(find_job(f).has_ended);
    assert_int_equal(pipe_files_reopen_input(&f->files, NULL), 0);
    assert_false(find_job(f).has_ended);
}

PIPE_TEST(pipe_that_was_replaced_leaves_the_markers_of_its_successor)
{
    struct fixture *f = *state;
    struct fence successor = {.directory = f->root};

    assert_int_equal(fence_raise(&successor, 2, NULL), 0);
    put(f, PIPE_ENDED, "");
    assert_int_equal(pipe_files_reopen_input(&f->files, NULL), ERR_DENIED);
    assert_int_equal(pipe_files_finish_job(&f->files, NULL), ERR_DENIED);
    assert_int_equal(pipe_files_mark_incomplete(&f->files, NULL), ERR_DENIED);
    assert_true(exists(f, PIPE_ENDED));
    assert_false(exists(f, PIPE_INCOMPLETE));
}
