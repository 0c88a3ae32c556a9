/* Counts and adds up rows of the form KEY,INTEGER. The key is everything before the last comma. */
#define _GNU_SOURCE /* tdestroy and twalk_r */

#include "query.h"

#include <err.h>
#include <errno.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>

struct total {
    struct key key;
    long long count;
    long long sum;
};

static void *totals; /* A search tree of struct total. */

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

static int compare(const void *one, const void *other)
{
    const struct key *a = one;
    const struct key *b = other;

    if (a->size != b->size) {
        return a->size < b->size ? -1 : 1;
    }
    return memcmp(a->data, b->data, a->size);
}

static struct total *total_of(struct key key)
{
    struct total **found = tfind(&key, &totals, compare);
    struct total *total;

    if (found != NULL) {
        return *found;
    }
    total = calloc(1, sizeof(*total) + key.size);
    if (total == NULL) {
        err(1, "cannot add a key");
    }
    total->key = (struct key){memcpy(total + 1, key.data, key.size), key.size};
    if (tsearch(total, &totals, compare) == NULL) {
        err(1, "cannot add a key");
    }
    return total;
}

void query_add(const char *row)
{
    const char *comma = strrchr(row, ',');
    struct total *total = total_of((struct key){row, (size_t)(comma - row)});

    total->count++;
    if (__builtin_add_overflow(total->sum, strtoll(comma + 1, NULL, 10), &total->sum)) {
        errx(1, "a sum exceeds 64 bits at the row %s", row);
    }
}

static void print_total(const void *entry, VISIT visit, void *file)
{
    const struct total *total = *(struct total *const *)entry;

    if (visit == postorder || visit == leaf) {
        fprintf(file, "%.*s,%lld,%lld\n", (int)total->key.size, total->key.data, total->count,
                total->sum);
    }
}

void query_print_result(FILE *file)
{
    twalk_r(totals, print_total, file);
}

void query_save(FILE *file)
{
    query_print_result(file);
}

/* Removes the last field from a line of the state, and returns its value. */
static long long cut_number(char *line)
{
    char *comma = strrchr(line, ',');

    if (comma == NULL) {
        errx(1, "a snapshot is damaged");
    }
    *comma = '\0';
    return strtoll(comma + 1, NULL, 10);
}

void query_load(FILE *file)
{
    char *line = NULL;
    size_t capacity = 0;

    tdestroy(totals, free);
    totals = NULL;
    while (file != NULL && getline(&line, &capacity, file) > 0) {
        long long sum = cut_number(line);
        long long count = cut_number(line);
        struct total *total = total_of((struct key){line, strlen(line)});

        total->count = count;
        total->sum = sum;
    }
    free(line);
}
