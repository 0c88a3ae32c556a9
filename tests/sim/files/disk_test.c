/* The simulated disk must lose what a real disk may lose, and nothing else. */
#include "tests/sim/files/disk.h"

#include "tests/cmocka.h"

struct fixture {
    struct disk disk;
    struct directory root;
    struct prng prng;
};

static int set_up(void **state)
{
    struct fixture *f = test_malloc(sizeof(*f));

    disk_init(&f->disk);
    f->root = disk_directory(&f->disk, ".");
    prng_init(&f->prng, 1);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    disk_close(&f->disk);
    test_free(f);
    return 0;
}

/* Returns -1 if there is no such file. */
static int size_of(struct directory *d, const char *name)
{
    struct file_status status;

    return d->ops->stat(d, name, &status) == 0 ? (int)status.size : -1;
}

TEST_WITH(names_and_contents_need_separate_syncs, set_up, tear_down)
{
    struct fixture *f = *state;
    struct directory *d = &f->root;

    assert_int_equal(d->ops->write(d, "whole", bytes_text("abc")), 0);
    assert_int_equal(d->ops->write(d, "empty", bytes_text("abc")), 0);
    assert_int_equal(d->ops->sync(d, "whole"), 0);
    assert_int_equal(d->ops->sync(d, "."), 0);
    assert_int_equal(d->ops->write(d, "unnamed", bytes_text("abc")), 0);
    assert_int_equal(d->ops->sync(d, "unnamed"), 0);
    disk_restart(&f->disk, DISK_LOSES_NOTHING, &f->prng);
    assert_int_equal(size_of(d, "unnamed"), 3);
    disk_restart(&f->disk, DISK_LOSES_ALL, &f->prng);
    assert_int_equal(size_of(d, "whole"), 3);
    assert_int_equal(size_of(d, "empty"), 0);
    assert_int_equal(size_of(d, "unnamed"), -1);
}

TEST_WITH(rename_between_directories_needs_both_syncs, set_up, tear_down)
{
    struct fixture *f = *state;
    struct directory *d = &f->root;
    struct directory out = disk_directory(&f->disk, "out");

    assert_int_equal(d->ops->make_directory(d, "out"), 0);
    assert_int_equal(d->ops->create(d, "a"), 0);
    disk_sync_all(&f->disk);
    for (int syncs = 1; syncs <= 2; syncs++) {
        assert_int_equal(d->ops->rename(d, "a", "out/a"), 0);
        assert_int_equal(out.ops->sync(&out, "."), 0);
        assert_int_equal(syncs == 2 ? d->ops->sync(d, ".") : 0, 0);
        disk_restart(&f->disk, DISK_LOSES_ALL, &f->prng);
        assert_int_equal(size_of(&out, "a"), syncs == 2 ? 0 : -1);
    }
}

TEST_WITH(nothing_changes_after_the_last_step, set_up, tear_down)
{
    struct fixture *f = *state;
    struct directory *d = &f->root;

    f->disk.steps_left = 1;
    assert_int_equal(d->ops->create(d, "a"), 0);
    assert_int_equal(d->ops->remove(d, "a"), ERR_IO);
    assert_true(f->disk.is_off);
    disk_restart(&f->disk, DISK_LOSES_NOTHING, &f->prng);
    assert_int_equal(size_of(d, "a"), 0);
}

TEST_WITH(only_a_disk_without_a_journal_reorders_changes, set_up, tear_down)
{
    struct fixture *f = *state;
    unsigned outcomes[DISK_LOSSES] = {0};

    assert_int_equal(f->root.ops->create(&f->root, "first"), 0);
    assert_int_equal(f->root.ops->create(&f->root, "second"), 0);
    for (int i = 0; i < 100 * DISK_LOSSES; i++) {
        struct disk copy;
        struct directory d = disk_directory(&copy, ".");

        disk_copy(&copy, &f->disk);
        disk_restart(&copy, (enum disk_loss)(i % DISK_LOSSES), &f->prng);
        outcomes[i % DISK_LOSSES] |=
                1U << ((size_of(&d, "first") == 0) + 2 * (size_of(&d, "second") == 0));
        disk_close(&copy);
    }
    /* The four bits stand for neither file, the first, the second, and both. */
    assert_int_equal(outcomes[DISK_LOSES_ALL], 1);
    assert_int_equal(outcomes[DISK_LOSES_LATEST], 1 | 2 | 8);
    assert_int_equal(outcomes[DISK_LOSES_ANY], 1 | 2 | 4 | 8);
}
