#include "clients/c/marks.h"

#include "base/array.h"

void marks_add(struct marks *marks, const struct shuffle_wire_mark *wire)
{
    if (marks->count == MARKS_MAX) {
        array_remove(marks->items, &marks->count, 0, 1, sizeof(*marks->items));
    }
    marks->items[marks->count] = (struct mark){.wire = *wire};
    marks->count++;
}

const struct mark *marks_find(const struct marks *marks, uint64_t cut_id)
{
    for (size_t i = marks->count; i > 0; i--) {
        if (marks->items[i - 1].wire.cut_id == cut_id) {
            return &marks->items[i - 1];
        }
    }
    return NULL;
}

struct mark *marks_next_to_echo(struct marks *marks, uint64_t acked)
{
    for (size_t i = 0; i < marks->count; i++) {
        if (!marks->items[i].is_echoed) {
            return marks->items[i].wire.records_before <= acked ? &marks->items[i] : NULL;
        }
    }
    return NULL;
}
