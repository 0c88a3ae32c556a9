/* Counts the rows that the copies of the auctions example read more than once. Link it into the
 * example with -Wl,--wrap=input_advance. All copies map the file $AUCTIONS_COUNTER, whose first
 * eight bytes are the count. */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "docs/examples/auctions/input.h"

#define PARTITIONS_MAX 64

struct counter {
    _Atomic uint64_t repeated_rows;
    _Atomic uint64_t lines_read[PARTITIONS_MAX];
};

static struct counter *map_counter(void)
{
    const char *path = getenv("AUCTIONS_COUNTER");
    int fd = path == NULL ? -1 : open(path, O_RDWR | O_CREAT, 0600);

    if (fd < 0 || ftruncate(fd, sizeof(struct counter)) != 0) {
        errx(1, "cannot create the file $AUCTIONS_COUNTER");
    }
    void *counter = mmap(NULL, sizeof(struct counter), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

    if (counter == MAP_FAILED) {
        err(1, "cannot map %s", path);
    }
    return counter;
}

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker chooses these names. */
void __real_input_advance(struct input *input);
void __wrap_input_advance(struct input *input);

void __wrap_input_advance(struct input *input)
{
    static struct counter *counter;
    const struct partition *partition = input->heap[0];

    if (input->count > PARTITIONS_MAX) {
        errx(1, "the counter has room for only %d partitions", PARTITIONS_MAX);
    }
    if (counter == NULL) {
        counter = map_counter();
    }
    _Atomic uint64_t *lines_read = &counter->lines_read[partition - input->partitions];

    if (partition->end.lines <= *lines_read) {
        counter->repeated_rows++;
    } else {
        *lines_read = partition->end.lines;
    }
    __real_input_advance(input);
}
/* NOLINTEND(bugprone-reserved-identifier) */
