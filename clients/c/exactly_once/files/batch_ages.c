#include "clients/c/exactly_once/files/batch_ages.h"

#include "base/array.h"

void batch_ages_init(
        struct batch_ages *a, uint64_t now_ms, uint64_t now_unix_ms, uint64_t inherited_epoch)
{
    *a = (struct batch_ages){.start_ms = now_ms,
            .start_unix_ms = now_unix_ms,
            .inherited_epoch = inherited_epoch,
            .latest_epoch = inherited_epoch};
}

static void remove_notes(struct batch_ages *a, size_t first, size_t count)
{
    array_remove(a->notes, &a->count, first, count, sizeof(*a->notes));
}

/* Returns the time that the note at `index` and its successor cover together. */
static uint64_t pair_span_ms(const struct batch_ages *a, size_t index)
{
    return a->notes[index + 2].first_ms - a->notes[index].first_ms;
}

static void merge_closest_notes(struct batch_ages *a)
{
    size_t closest = 0;

    for (size_t i = 1; i + 2 < a->count; i++) {
        if (pair_span_ms(a, i) < pair_span_ms(a, closest)) {
            closest = i;
        }
    }
    a->notes[closest].last_epoch = a->notes[closest + 1].last_epoch;
    remove_notes(a, closest + 1, 1);
}

void batch_ages_note(struct batch_ages *a, uint64_t now_ms, uint64_t epoch)
{
    if (epoch <= a->latest_epoch) {
        return;
    }
    if (a->count == BATCH_AGES_MAX) {
        merge_closest_notes(a);
    }
    a->notes[a->count++] = (struct batch_ages_note){.last_epoch = epoch, .first_ms = now_ms};
    a->latest_epoch = epoch;
}

void batch_ages_forget(struct batch_ages *a, uint64_t epoch)
{
    size_t count = 0;

    while (count < a->count && a->notes[count].last_epoch <= epoch) {
        count++;
    }
    remove_notes(a, 0, count);
}

static uint64_t elapsed_ms(uint64_t from_ms, uint64_t to_ms)
{
    return to_ms > from_ms ? to_ms - from_ms : 0;
}

uint64_t batch_ages_age_ms(
        const struct batch_ages *a, uint64_t now_ms, uint64_t epoch, uint64_t file_unix_ms)
{
    if (epoch <= a->inherited_epoch) {
        return elapsed_ms(file_unix_ms, a->start_unix_ms) + elapsed_ms(a->start_ms, now_ms);
    }
    for (size_t i = 0; i < a->count; i++) {
        if (epoch <= a->notes[i].last_epoch) {
            return elapsed_ms(a->notes[i].first_ms, now_ms);
        }
    }
    return 0;
}
