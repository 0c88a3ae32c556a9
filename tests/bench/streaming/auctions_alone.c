/* The baseline of the auctions example: its own reader, query and tables in a single process,
 * without Weft, snapshots, or the first pass that validates the input. It prints the results. */
#include <err.h>
#include <string.h>

#include "docs/examples/auctions/input.h"
#include "docs/examples/auctions/query.h"
#include "docs/examples/auctions/util.h"

#define ROUND_ROWS 20000

size_t group_owner(const struct group *group, uint64_t key)
{
    (void)group;
    (void)key;
    return 0;
}

void group_send_to(struct group *group, size_t rank, const void *data, size_t size)
{
    struct buffer *inbox = &group->inbox;

    (void)rank;
    if (inbox->size + size > inbox->capacity) {
        inbox->capacity = 2 * (inbox->size + size);
        inbox->data = resize(inbox->data, inbox->capacity, 1);
    }
    memcpy(inbox->data + inbox->size, data, size);
    inbox->size += size;
}

int main(int argc, char **argv)
{
    struct input input = {0};
    struct group group = {0};
    struct table tables[QUERY_TABLES] = {0};
    struct buffer *inbox = &group.inbox;

    if (argc != 2) {
        errx(2, "usage: auctions-alone INPUT_DIR");
    }
    input_open(&input, argv[1], false);
    input_assign(&input, 0, 1);
    while (input_time(&input) != TIME_END) {
        for (int i = 0; i < ROUND_ROWS && input_time(&input) != TIME_END; i++) {
            query_add(tables, input_peek(&input));
            input_advance(&input);
        }
        query_advance(tables, input_time(&input), &group);
        for (size_t offset = 0; offset < inbox->size; offset += query_info.row_size) {
            query_add(tables, (const struct row *)(inbox->data + offset));
        }
        inbox->size = 0;
        query_write_results(tables, input_time(&input), stdout);
    }
    input_close(&input);
    return 0;
}
