#define _GNU_SOURCE /* mremap */

#include "clients/c/peers/posix/peer_mapping_posix.h"

#include <pthread.h>
#include <stdbool.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

enum {
    /* The maximum number of sinks in a process that use shared memory. The rest use sockets. */
    COPIED_MAX = 64,
};

struct mapping {
    uint8_t *memory;
    size_t bytes;
    const struct peer_pins *pins;
    uint8_t *copy; /* The child's private copy, which exists only during a fork. */
};

static struct {
    pthread_once_t once;
    pthread_mutex_t lock;
    bool has_handlers;
    size_t count;
    struct mapping items[COPIED_MAX];
    /* NOLINTNEXTLINE(cppcoreguidelines-*): the handlers of a fork have no argument. */
} copied = {.once = PTHREAD_ONCE_INIT, .lock = PTHREAD_MUTEX_INITIALIZER};

void peer_mapping_pin(struct peer_pins *pins, size_t offset, size_t size)
{
    size_t end = size == 0 ? 0 : offset + size;

    atomic_store_explicit(
            &pins->ends[offset / SHUFFLE_SHARED_MIN_BYTES], (unsigned)end, memory_order_release);
}

static void copy_pinned(const struct mapping *m)
{
    /* Disable huge pages, or copying a small frame would allocate megabytes. */
    (void)madvise(m->copy, m->bytes, MADV_NOHUGEPAGE);
    for (size_t start = 0; start < m->bytes; start += SHUFFLE_SHARED_MIN_BYTES) {
        size_t end = atomic_load(&m->pins->ends[start / SHUFFLE_SHARED_MIN_BYTES]);

        if (end > 0) {
            memcpy(m->copy + start, m->memory + start, end - start);
        }
    }
}

static void before_fork(void)
{
    (void)pthread_mutex_lock(&copied.lock);
    for (struct mapping *m = copied.items; m < copied.items + copied.count; m++) {
        m->copy = mmap(NULL, m->bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        if (m->copy != MAP_FAILED) {
            copy_pinned(m);
        }
    }
}

static void after_fork_in_parent(void)
{
    for (const struct mapping *m = copied.items; m < copied.items + copied.count; m++) {
        if (m->copy != MAP_FAILED) {
            (void)munmap(m->copy, m->bytes);
        }
    }
    (void)pthread_mutex_unlock(&copied.lock);
}

static void after_fork_in_child(void)
{
    for (const struct mapping *m = copied.items; m < copied.items + copied.count; m++) {
        if (m->copy != MAP_FAILED) {
            (void)mremap(m->copy, m->bytes, m->bytes, MREMAP_MAYMOVE | MREMAP_FIXED, m->memory);
        }
    }
    copied.count = 0;
    (void)pthread_mutex_unlock(&copied.lock);
}

static void install_handlers(void)
{
    copied.has_handlers =
            pthread_atfork(before_fork, after_fork_in_parent, after_fork_in_child) == 0;
}

static bool copy_at_fork(struct mapping mapping)
{
    bool has_room;

    (void)pthread_mutex_lock(&copied.lock);
    has_room = copied.count < COPIED_MAX;
    if (has_room) {
        copied.items[copied.count++] = mapping;
    }
    (void)pthread_mutex_unlock(&copied.lock);
    return has_room;
}

uint8_t *peer_mapping_open(int fd, size_t bytes, const struct peer_pins *pins)
{
    struct stat file;
    void *memory;

    (void)pthread_once(&copied.once, install_handlers);
    if (!copied.has_handlers || bytes > SHUFFLE_AREA_MAX_BYTES || fstat(fd, &file) != 0 ||
            file.st_size != (off_t)bytes) {
        return NULL;
    }
    memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (memory == MAP_FAILED) {
        return NULL;
    }
    if (madvise(memory, bytes, MADV_DONTFORK) != 0 ||
            (pins != NULL && !copy_at_fork((struct mapping){memory, bytes, pins, NULL}))) {
        (void)munmap(memory, bytes);
        return NULL;
    }
    return memory;
}

void peer_mapping_close(uint8_t *memory, size_t bytes)
{
    (void)pthread_mutex_lock(&copied.lock);
    for (size_t i = 0; i < copied.count; i++) {
        if (copied.items[i].memory == memory) {
            copied.items[i] = copied.items[--copied.count];
        }
    }
    (void)pthread_mutex_unlock(&copied.lock);
    (void)munmap(memory, bytes);
}
