/* Early writeback of a file that will be synced.
 *
 * The kernel buffers written data until fsync, so the program and the disk would otherwise take
 * turns. Starting writeback early lets them work in parallel and leaves little for fsync to do. It
 * is only a hint: it makes nothing durable, and errors are reported by fsync. */
#pragma once

#include <stddef.h>

enum {
    WRITEBACK_BYTES = 2 << 20,
};

/* Call this after appending `size` bytes to the file. `*pending` counts the bytes since writeback
 * was last started, and must initially be 0. */
void writeback_add(int fd, size_t *pending, size_t size);
