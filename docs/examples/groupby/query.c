/* Counts and adds up rows of the form KEY,INTEGER. The key is everything before the last comma. */

#include "query.h"

#include <err.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "table.h"

struct total {
    long long count;
    long long sum;
};

static struct table totals = {.value_size = sizeof(struct total)};

const char *query_find_key(const char *row, struct key *key)
{
    const char *comma = strrchr(row, ',');
    char *end;

    if (comma == NULL) {
        return "the row has no comma";
    }
    errno = 0;
    (void)strtoll(comma + 1, &end, 10);
    if (errno != 0 || end == comma + 1 || *end != '\0') {
        return "the last field is not a 64-bit integer; if this is a header, remove it";
    }
    *key = (struct key){row, (size_t)(comma - row)};
    return NULL;
}

void query_add(const char *row)
{
    const char *comma = strrchr(row, ',');
    struct total *total = table_value(&totals, (struct key){row, (size_t)(comma - row)});

    total->count++;
    if (__builtin_add_overflow(total->sum, strtoll(comma + 1, NULL, 10), &total->sum)) {
        errx(1, "a sum exceeds 64 bits at the row %s", row);
    }
}

void query_save(FILE *file)
{
    table_save(&totals, file);
}

void query_load(FILE *file)
{
    table_load(&totals, file);
}

void query_print_result(FILE *file)
{
    for (const struct table_entry *entry = totals.entries; entry != NULL; entry = entry->next) {
        const struct total *total = (const void *)entry->value;

        fprintf(file, "%.*s,%lld,%lld\n", (int)entry->key.size, entry->key.data, total->count,
                total->sum);
    }
}
