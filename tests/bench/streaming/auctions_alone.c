/* The baseline of the auctions example: its own reader, query and tables in a single process,
 * without Weft, snapshots, or the first pass that validates the input. It prints the results. */
#include <err.h>

#include "docs/examples/auctions/input.h"
#include "docs/examples/auctions/query.h"
#include "docs/examples/auctions/util.h"

#define ROUND_ROWS 20000

void group_send(struct group *group, const struct row *row)
{
    table_add(&group->inbox, row);
}

int main(int argc, char **argv)
{
    struct input input = {0};
    struct group group = {0};
    struct table tables[QUERY_TABLES] = {0};
    struct table *inbox = &group.inbox;

    if (argc != 2) {
        errx(2, "usage: auctions-alone INPUT_DIR");
    }
    input_open(&input, argv[1]);
    input_assign(&input, 0, 1);
    while (input_time(&input) != TIME_END) {
        for (int i = 0; i < ROUND_ROWS && input_time(&input) != TIME_END; i++) {
            query_add(tables, input_peek(&input));
            input_advance(&input);
        }
        query_advance(tables, input_time(&input), &group);
        for (const struct row *row = table_first(inbox); row; row = table_next(inbox, row)) {
            query_add(tables, row);
        }
        table_clear(inbox);
        query_write_results(tables, input_time(&input), stdout);
    }
    input_close(&input);
    return 0;
}
