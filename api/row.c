#include "api/row.h"

#include <assert.h>

#include "base/macros.h"

const struct row_field *row_next(const struct row_field **table, unsigned uses)
{
    while ((*table)->name != NULL) {
        const struct row_field *field = (*table)++;

        if ((field->uses & uses) != 0) {
            return field;
        }
    }
    return NULL;
}

void *row_member(const void *row, const struct row_field *field)
{
    return (void *)((uintptr_t)row + field->offset);
}

struct bytes *row_text(const void *row, const struct row_field *field)
{
    assert(field->type == ROW_TEXT);
    return row_member(row, field);
}

uint64_t *row_number(const void *row, const struct row_field *field)
{
    assert(field->type > ROW_FLAG);
    return row_member(row, field);
}

static bool may_be_unknown(const struct row_field *field)
{
    return field->type == ROW_NUMBER || field->type == ROW_AGE;
}

bool row_has(const void *row, const struct row_field *field)
{
    if (field->type == ROW_TEXT) {
        return row_text(row, field)->size > 0;
    }
    if (field->type == ROW_NAME || field->type == ROW_FLAG) {
        return *(const char *)row_member(row, field) != 0;
    }
    if (field->type == ROW_ID || field->type == ROW_CODE) {
        return *row_number(row, field) != 0;
    }
    return !may_be_unknown(field) || *row_number(row, field) != ROW_UNKNOWN;
}

uint64_t row_known_or_zero(uint64_t number)
{
    return number == ROW_UNKNOWN ? 0 : number;
}

void row_fill(const struct row_field *table, unsigned uses, void *row, uint64_t value)
{
    const struct row_field *field;

    while ((field = row_next(&table, uses)) != NULL) {
        *row_number(row, field) = value;
    }
}

void row_merge(const struct row_field *table, unsigned uses, void *total, const void *row)
{
    const struct row_field *field;

    while ((field = row_next(&table, uses)) != NULL) {
        uint64_t limit = may_be_unknown(field) ? ROW_UNKNOWN - 1 : UINT64_MAX;
        uint64_t before = row_has(total, field) ? *row_number(total, field) : 0;
        uint64_t value = *row_number(row, field);

        if (row_has(row, field)) {
            *row_number(total, field) = field->type == ROW_AGE
                                                ? MAX(before, value)
                                                : before + MIN(value, limit - before);
        }
    }
}
