/* Counts and adds up rows of the form KEY,INTEGER. The key is everything before the last comma. */
#define _GNU_SOURCE

#include "query.h"

#include <err.h>
#include <ctype.h>
#include <stdbool.h>
#include <string.h>

#include "table.h"

struct total {
    long long count;
    long long sum;
};

static struct table totals = {.value_size = sizeof(struct total)};

/* --- parsing --- */

/* Copies a CSV field without its quotes. Returns its end, or NULL if the quotes are invalid. */
static const char *read_field(const char *text, char *field)
{
    if (*text != '"') {
        size_t size = strcspn(text, ",");

        memcpy(field, text, size);
        field[size] = '\0';
        return text + size;
    }
    for (text++; *text != '\0'; text++) {
        if (*text == '"') {
            text++;
            if (*text != '"') { /* Two quotes stand for one, and a single quote ends the field. */
                *field = '\0';
                return *text == ',' || *text == '\0' ? text : NULL;
            }
        }
        *field++ = *text;
    }
    return NULL;
}

/* Writes a CSV field, in quotes only if it needs them. Returns its end. */
static char *write_field(char *text, const char *field)
{
    if (strpbrk(field, ",\"") == NULL) {
        return stpcpy(text, field);
    }
    *text++ = '"';
    for (; *field != '\0'; field++) {
        if (*field == '"') {
            *text++ = '"';
        }
        *text++ = *field;
    }
    return stpcpy(text, "\"");
}

/* Removes needless quotes, so that "c" and c are the same key. Returns a row that is valid until
 * the next call, or NULL if the quotes are invalid. */
static const char *normalize_quotes(const char *row)
{
    static char field[ROW_BYTES];
    static char normalized[2 * ROW_BYTES];
    char *end = normalized;

    if (strchr(row, '"') == NULL) {
        return row;
    }
    while ((row = read_field(row, field)) != NULL) {
        end = write_field(end, field);
        if (*row == '\0') {
            return normalized;
        }
        *end++ = *row++; /* This copies the comma. */
    }
    return NULL;
}

/* Every row is parsed twice, and this is faster than strtoll. */
static bool parse_integer(const char *text, long long *value)
{
    long long number = 0;
    int sign;

    while (isspace((unsigned char)*text)) {
        text++;
    }
    sign = *text == '-' ? -1 : 1;
    if (*text == '-' || *text == '+') {
        text++;
    }
    do {
        if (*text < '0' || *text > '9' || __builtin_mul_overflow(number, 10, &number) ||
                __builtin_add_overflow(number, sign * (*text - '0'), &number)) {
            return false;
        }
    } while (*++text != '\0');
    *value = number;
    return true;
}

/* Returns NULL, or else what is wrong with the row. */
static const char *parse_row(const char *row, struct key *key, long long *value)
{
    const char *comma;

    row = normalize_quotes(row);
    if (row == NULL) {
        return "a quoted field must end with a quote, before a comma or the end of the line";
    }
    comma = strrchr(row, ',');
    if (comma == NULL) {
        return "the row has no comma";
    }
    if (!parse_integer(comma + 1, value)) {
        return "the last field is not a 64-bit integer; if this is a header, remove it";
    }
    *key = (struct key){row, (size_t)(comma - row)};
    return NULL;
}

/* --- the query --- */

const char *query_find_key(const char *row, struct key *key)
{
    long long value;

    return parse_row(row, key, &value);
}

void query_add(const char *row)
{
    struct total *total;
    struct key key;
    long long value;

    if (parse_row(row, &key, &value) != NULL) {
        errx(1, "a peer has sent the invalid row %s", row);
    }
    total = table_value(&totals, key);
    total->count++;
    if (__builtin_add_overflow(total->sum, value, &total->sum)) {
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
