#define _GNU_SOURCE /* sync_file_range */
#include "base/files/writeback_posix.h"

#include <fcntl.h>
#include <unistd.h>

/* The end of the file is excluded, because the next write would dirty its pages again. */
void writeback_add(int fd, size_t *pending, size_t size)
{
    off_t end;

    *pending += size;
    if (*pending < WRITEBACK_BYTES) {
        return;
    }
    end = lseek(fd, 0, SEEK_CUR);
    *pending = end < 0 ? 0 : (size_t)(end % WRITEBACK_BYTES);
    if (end >= WRITEBACK_BYTES) {
        (void)sync_file_range(fd, 0, end - (off_t)*pending, SYNC_FILE_RANGE_WRITE);
    }
}
