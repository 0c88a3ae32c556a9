/* The simulated directory of `recv --commit-to`. */
#include "tests/cmocka.h"
#include "tests/sim/commits/directory.h"
#include "tests/sim/harness.h"

enum {
    CRASHES = 100,
    RECORDS = 5,
};

static void write_records(struct world_directory *d, const char *name)
{
    for (uint64_t i = 0; i < RECORDS; i++) {
        world_file_append(world_directory_find(d, name), &(struct world_record){.number = i});
    }
}

TEST(what_is_synced_survives_a_crash)
{
    struct world *w = world_open(&(struct world_options){.nodes = 1});
    struct world_directory d = {.files_count = 0};

    world_directory_change(&d, "", "a");
    write_records(&d, "a");
    world_directory_find(&d, "a")->synced = RECORDS;
    world_directory_change(&d, "a", "b");
    world_directory_sync(&d);
    world_directory_crash(w, &d);
    assert_null(world_directory_find(&d, "a"));
    assert_int_equal(world_directory_find(&d, "b")->count, RECORDS);
    world_directory_free(&d);
    world_free(w);
}

/* The names are set back to any moment since the last sync, and records to any number. */
TEST(the_rest_is_sometimes_lost)
{
    struct world *w = world_open(&(struct world_options){.nodes = 1});
    size_t renamed = 0;
    size_t records = 0;

    for (size_t i = 0; i < CRASHES; i++) {
        struct world_directory d = {.files_count = 0};

        world_directory_change(&d, "", "a");
        world_directory_sync(&d);
        write_records(&d, "a");
        world_directory_change(&d, "a", "b");
        world_directory_crash(w, &d);
        assert_int_equal(d.now.count, 1);
        renamed += world_directory_find(&d, "b") != NULL ? 1 : 0;
        records += d.now.items[0].file->count;
        world_directory_free(&d);
    }
    assert_in_range(renamed, 1, CRASHES - 1);
    assert_in_range(records, 1, CRASHES * RECORDS - 1);
    world_free(w);
}

TEST(a_renamed_file_replaces_another)
{
    struct world_directory d = {.files_count = 0};

    world_directory_change(&d, "", "a");
    world_directory_change(&d, "", "b");
    write_records(&d, "a");
    world_directory_change(&d, "a", "b");
    assert_int_equal(d.now.count, 1);
    assert_int_equal(world_directory_find(&d, "b")->count, RECORDS);
    world_directory_change(&d, "b", "");
    assert_int_equal(d.now.count, 0);
    world_directory_free(&d);
}
