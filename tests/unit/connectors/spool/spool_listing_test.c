#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/macros.h"
#include "connectors/spool/spool_listing_posix.h"
#include "tests/cmocka.h"

TEST(leases_are_trusted_only_on_file_systems_that_are_known_to_be_local)
{
    /* FUSE, the shared folders of Docker Desktop and VirtualBox, GPFS, and two unknown types. */
    static const uint32_t others[] = {0x65735546, 0x6A656A63, 0x786F4256, 0x47504653, 0, 12345};

    assert_int_equal(spool_listing_leases_of(0xEF53), SPOOL_LEASES_COMPLETE);
    assert_int_equal(spool_listing_leases_of(0x6969), SPOOL_LEASES_USELESS);
    for (size_t i = 0; i < COUNT_OF(others); i++) {
        assert_int_equal(spool_listing_leases_of(others[i]), SPOOL_LEASES_PARTIAL);
    }
}

/* Appends half a line to a file, and makes its ctime later than its mtime, as chmod would. */
static void upload(int directory, const char *name)
{
    int fd = openat(directory, name, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);

    assert_int_equal(write(fd, "half", 4), 4);
    assert_int_equal(futimens(fd, (struct timespec[]){{.tv_sec = 1}, {.tv_sec = 1}}), 0);
    assert_int_equal(close(fd), 0);
}

TEST(timestamps_suggest_a_rename_but_inotify_decides)
{
    char path[] = "/tmp/weft-spool-XXXXXX";
    int directory = open(mkdtemp(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct spool_listing l = {0};
    int watch;

    upload(directory, "a");
    assert_true(spool_listing_refresh(&l, directory, -1));
    assert_int_equal(l.entries[0].arrival, SPOOL_ARRIVAL_UNKNOWN);
    upload(directory, "b.part");
    assert_int_equal(renameat(directory, "b.part", directory, "b"), 0);
    assert_int_equal(futimens(directory, NULL), 0);
    assert_true(spool_listing_refresh(&l, directory, -1));
    assert_int_equal(l.entries[0].arrival, SPOOL_ARRIVAL_UNKNOWN);
    assert_int_equal(l.entries[1].arrival, SPOOL_ARRIVAL_RENAMED);

    watch = spool_listing_watch(path);
    assert_true(watch >= 0);
    upload(directory, "c");
    assert_int_equal(renameat(directory, "a", directory, "b"), 0);
    assert_true(spool_listing_refresh(&l, directory, watch));
    assert_int_equal(l.entries[0].arrival, SPOOL_ARRIVAL_RENAMED);
    assert_int_equal(l.entries[1].arrival, SPOOL_ARRIVAL_IN_PLACE);

    assert_int_equal(unlinkat(directory, "b", 0), 0);
    assert_int_equal(unlinkat(directory, "c", 0), 0);
    assert_int_equal(rmdir(path), 0);
    spool_listing_clear(&l);
    (void)close(watch);
    (void)close(directory);
}
