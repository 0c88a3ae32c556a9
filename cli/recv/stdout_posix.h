/* Standard output, written without blocking.
 *
 * O_NONBLOCK cannot be set on standard output: the flag belongs to the open file, which
 * other processes share. So a pipe is opened again for this process. If that is not
 * possible, as for a terminal, the caller polls for room, and each write has at most
 * PIPE_BUF bytes, which then fit.
 *
 * A pipe of 256 KiB wakes both ends less often than one of the usual 64 KiB. But its content
 * counts as written, and is lost if the reader fails. So the pipe grows only when its reader has
 * taken STDOUT_FAST_BYTES within a second: it then holds at most 16 ms of the reader's work. */
#pragma once

#include <sys/types.h>

#include "base/bytes.h"

enum {
    STDOUT_PIPE_BYTES = 256 << 10,
    STDOUT_FAST_BYTES = 16 << 20,
};

struct stdout_file {
    int fd; /* Standard output, or its reopened pipe. It is -1 after closing. */
    size_t write_max; /* The largest write that cannot block. */
    bool may_grow; /* The output is a pipe that is smaller than STDOUT_PIPE_BYTES. */
    size_t taken_bytes; /* bytes that the pipe has accepted since `since_ms` */
    uint64_t since_ms;
};

/* Returns -1 if standard output is open only for reading. Call stdout_close even then. */
int stdout_open(struct stdout_file *out);
void stdout_close(struct stdout_file *out);

/* Writes some of `data`, after poll has reported room. Returns the same as write(2). */
ssize_t stdout_write(struct stdout_file *out, struct bytes data, uint64_t now_ms);
