/* Key files as people save them, and those that are refused. */
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "conf/key_file_posix.h"
#include "tests/cmocka.h"

#define KEY "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"

static int read_bytes(const char *data, size_t size, mode_t mode, struct error *err)
{
    char path[] = "/tmp/weft-key-XXXXXX";
    int fd = mkstemp(path);
    struct keyring ring;
    int code;

    assert_true(fd >= 0);
    assert_int_equal(write(fd, data, size), size);
    assert_int_equal(fchmod(fd, mode), 0);
    assert_int_equal(close(fd), 0);
    assert_int_equal(keyring_init(&ring, bytes_of("weft", 4), err), 0);
    code = key_file_read(AT_FDCWD, path, &ring, err);
    assert_int_equal(ring.count, code == 0 ? 1 : 0);
    keyring_close(&ring);
    assert_int_equal(unlink(path), 0);
    return code;
}

static void expect(const char *data, size_t size, mode_t mode, const char *why)
{
    struct error err = {.text = ""};
    int refusal = (mode & S_IRWXO) != 0 ? ERR_DENIED : ERR_INVALID;

    assert_int_equal(read_bytes(data, size, mode, &err), why == NULL ? 0 : refusal);
    if (why != NULL) {
        assert_contains(err.text, why);
    }
}

TEST(a_key_file_is_read_or_refused_for_its_reason)
{
    char large[20000];

    memset(large, '#', sizeof(large));
    expect(KEY "\n", 65, 0600, NULL);
    expect(KEY, 64, 0440, NULL);
    expect(KEY "\r\n", 66, 0400, NULL);
    expect(KEY "\n", 65, 0644, "can be read by every user; run chmod o-r");
    expect(KEY "\n", 65, 0602, "can be changed by every user; run chmod o-rw");
    expect(KEY "\n", 65, 0660, NULL);
    expect("", 0, 0600,
            "does not contain a cluster key; create one with \"weft keys "
            "gen\"");
    expect("# none\n", 7, 0600, "does not contain a cluster key");
    expect("\xff\xfe"
           "0\0"
           "0\0",
            6, 0600, "contains NUL bytes, as UTF-16 does; save it as UTF-8");
    expect(large, sizeof(large), 0600, "is too large for a key file");
}

/* A pipe without a writer must not block the start. */
TEST(what_is_no_file_is_named)
{
    char directory[] = "/tmp/weft-key-XXXXXX";
    struct keyring ring;
    struct error err;

    assert_int_equal(keyring_init(&ring, bytes_of("weft", 4), &err), 0);
    assert_int_equal(key_file_read(AT_FDCWD, "/tmp", &ring, &err), ERR_INVALID);
    assert_string_equal(err.text, "is not a file");
    assert_non_null(mkdtemp(directory));
    assert_int_equal(chdir(directory), 0);
    assert_int_equal(mkfifo("pipe", 0600), 0);
    assert_int_equal(key_file_read(AT_FDCWD, "pipe", &ring, &err), ERR_INVALID);
    assert_string_equal(err.text, "is not a file");
    assert_int_equal(unlink("pipe"), 0);
    assert_int_equal(rmdir(directory), 0);
    assert_int_equal(key_file_read(AT_FDCWD, "/nowhere/weft.key", &ring, &err), ERR_NOT_FOUND);
    keyring_close(&ring);
}

TEST(a_secret_that_is_given_as_a_name_is_not_shown)
{
    assert_string_equal(key_file_shown_name(KEY), "********");
    assert_string_equal(key_file_shown_name("production-2031.key"), "production-2031.key");
    assert_string_equal(key_file_shown_name("/volumes/" KEY), "/volumes/" KEY);
}
