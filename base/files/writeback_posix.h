/* Early writeback of a file that will be synced.
 *
 * The system keeps written bytes in memory until fsync, so the disk and the program would work in
 * turns. Starting the disk meanwhile leaves little for fsync. That is only a hint: it makes
 * nothing durable, and fsync reports the errors. */
#pragma once

#include <stddef.h>

enum {
    WRITEBACK_BYTES = 2 << 20,
};

/* `size` bytes were appended at the file's position. `*pending` counts the bytes since the disk
 * was started last, and is 0 at first. */
void writeback_add(int fd, size_t *pending, size_t size);
