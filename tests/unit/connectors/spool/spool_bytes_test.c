/* The size of a pipe's spool, which one thread measures while another renames its files. */
#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "connectors/spool/spool_posix.h"
#include "tests/cmocka.h"

static bool rename_repeatedly(int directory)
{
    for (int i = 0; i < 2000; i++) {
        if (renameat(directory, "a", directory, "b") != 0 ||
                renameat(directory, "b", directory, "a") != 0) {
            return false;
        }
    }
    return true;
}

TEST(spool_is_not_empty_while_its_file_is_renamed)
{
    static struct spool spool;
    char path[] = "/tmp/weft-XXXXXX";
    int empty_count = 0;
    int status = 0;
    pid_t sender;
    int file;

    assert_non_null(mkdtemp(path));
    spool.fd = open(path, O_RDONLY | O_DIRECTORY);
    file = openat(spool.fd, "a", O_WRONLY | O_CREAT, 0600);
    assert_int_equal(write(file, "line\n", 5), 5);
    (void)close(file);
    sender = fork();
    assert_true(sender >= 0);
    if (sender == 0) {
        _exit(rename_repeatedly(spool.fd) ? 0 : 1);
    }
    while (waitpid(sender, &status, WNOHANG) == 0) {
        empty_count += spool_bytes(&spool) == 0;
    }
    assert_int_equal(unlinkat(spool.fd, "a", 0), 0);
    assert_int_equal(spool_bytes(&spool), 0);
    (void)close(spool.fd);
    assert_int_equal(rmdir(path), 0);
    assert_int_equal(status, 0);
    assert_int_equal(empty_count, 0);
}
