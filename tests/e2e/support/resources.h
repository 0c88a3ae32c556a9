/* What the process of a cmocka test uses. */
#pragma once

#include "tests/cmocka.h"

#include <dirent.h>
#include <malloc.h>
#include <poll.h>

/* Repeats a check until it holds, for at most the LIMIT_MS of the test. */
#define await(condition)                                                                           \
    for (int waited_ms = 0; !(condition); waited_ms++) {                                           \
        assert_true(waited_ms < LIMIT_MS);                                                         \
        (void)poll(NULL, 0, 1);                                                                    \
    }

static inline size_t count_entries(const char *path)
{
    DIR *directory = opendir(path);
    size_t count = 0;

    while (directory != NULL && readdir(directory) != NULL) {
        count++;
    }
    assert_true(directory != NULL && closedir(directory) == 0);
    return count;
}

#define DESCRIPTORS count_entries("/proc/self/fd")
#define THREADS_OF_PROCESS count_entries("/proc/self/task")
#ifdef __GLIBC__
#define HEAP_BYTES (mallinfo2().uordblks + mallinfo2().hblkhd)
#else
#define HEAP_BYTES ((size_t)0) /* musl does not report the size of its heap. */
#endif
