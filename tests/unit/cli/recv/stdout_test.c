/* Standard output that is a pipe. */
#define _GNU_SOURCE /* F_GETPIPE_SZ */

#include <fcntl.h>
#include <unistd.h>

#include "cli/recv/stdout_posix.h"
#include "tests/cmocka.h"

enum {
    PIECE_BYTES = 4096,
    PIECES = 2 * STDOUT_FAST_BYTES / PIECE_BYTES,
};

/* By how many bytes the pipe has grown when its reader has taken all pieces in that time. */
static int growth(uint64_t ms)
{
    static uint8_t piece[PIECE_BYTES];
    struct stdout_file out = {0};
    int saved = dup(STDOUT_FILENO);
    int fds[2];
    int size;

    assert_int_equal(pipe(fds), 0);
    size = fcntl(fds[0], F_SETPIPE_SZ, 64 << 10);
    (void)fflush(stdout);
    (void)dup2(fds[1], STDOUT_FILENO);
    (void)stdout_open(&out);
    (void)dup2(saved, STDOUT_FILENO);
    for (uint64_t i = 0; i < PIECES; i++) {
        assert_int_equal(
                stdout_write(&out, bytes_of(piece, PIECE_BYTES), ms * i / PIECES), PIECE_BYTES);
        assert_int_equal(read(fds[0], piece, PIECE_BYTES), PIECE_BYTES);
    }
    size = fcntl(fds[0], F_GETPIPE_SZ) - size;
    stdout_close(&out);
    assert_int_equal(close(saved) | close(fds[0]) | close(fds[1]), 0);
    return size;
}

TEST(pipe_grows_for_a_fast_reader_only)
{
    assert_int_equal(growth(1900), STDOUT_PIPE_BYTES - (64 << 10));
    assert_int_equal(growth(2100), 0);
}
