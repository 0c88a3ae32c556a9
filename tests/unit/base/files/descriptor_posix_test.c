#include "base/files/descriptor_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/cmocka.h"

TEST(existing_name_is_not_replaced)
{
    char path[] = "/tmp/weft-rename-XXXXXX";
    int directory;

    assert_non_null(mkdtemp(path));
    directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_int_equal(mkfifoat(directory, "a", 0600), 0);
    assert_int_equal(mkfifoat(directory, "b", 0600), 0);
    assert_false(descriptor_rename_exclusive(directory, "a", directory, "b"));
    assert_int_equal(errno, EEXIST);
    assert_true(descriptor_rename_exclusive(directory, "a", directory, "c"));

    assert_int_equal(unlinkat(directory, "b", 0), 0);
    assert_int_equal(unlinkat(directory, "c", 0), 0);
    assert_int_equal(close(directory), 0);
    assert_int_equal(rmdir(path), 0);
}
