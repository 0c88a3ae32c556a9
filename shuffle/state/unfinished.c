#include "shuffle/state/unfinished.h"

#include <inttypes.h>
#include <stdio.h>

struct shuffle_name shuffle_unfinished_note(struct bytes stage,
        const struct shuffle_source_id *source, char text[static SHUFFLE_NOTE_NAME_BYTES])
{
    (void)snprintf(text, SHUFFLE_NOTE_NAME_BYTES, "_source.%" PRIu64 ".%" PRIu64 ".%" PRIu32,
            source->node, source->generation, source->number);
    return (struct shuffle_name){.stage = stage,
            .name = bytes_text(text),
            .node = source->node,
            .generation = source->generation,
            .number = source->number,
            .is_removed = true};
}

/* Returns the entry that the note's source would have. Its name is empty if that is unknown. */
static struct shuffle_name entry_of(
        const struct shuffle_names *names, const struct shuffle_name *note)
{
    struct shuffle_name entry = {.stage = note->stage, .name = bytes_text("")};

    if (!shuffle_source_has_name(&(struct shuffle_source_id){.number = (uint32_t)note->number})) {
        entry = *note;
        entry.is_removed = false;
    }
    for (size_t i = 0; entry.name.size == 0 && i < names->count; i++) {
        if (shuffle_name_has_same_source(&names->items[i], note)) {
            entry.name = names->items[i].name;
        }
    }
    return entry;
}

const struct shuffle_name *shuffle_unfinished_find(const struct shuffle_names *table,
        const struct shuffle_names *names, const struct shuffle_name *note)
{
    return shuffle_names_find(table, note->stage, entry_of(names, note).name);
}

void shuffle_unfinished_apply(struct shuffle_names *table, const struct shuffle_names *names,
        const struct shuffle_name *note, uint64_t epoch)
{
    struct shuffle_name entry = entry_of(names, note);

    entry.began = epoch;
    if (note->ended != 0) {
        shuffle_unfinished_remove(table, &entry);
    } else if (entry.name.size > 0) {
        shuffle_unfinished_add(table, &entry);
    }
}

void shuffle_unfinished_add(struct shuffle_names *table, const struct shuffle_name *entry)
{
    size_t oldest = 0;

    shuffle_names_set(table, entry);
    if (table->count <= SHUFFLE_UNFINISHED_MAX) {
        return;
    }
    for (size_t i = 1; i < table->count; i++) {
        oldest = table->items[i].began < table->items[oldest].began ? i : oldest;
    }
    shuffle_names_remove(table, oldest);
}

void shuffle_unfinished_remove(struct shuffle_names *table, const struct shuffle_name *name)
{
    const struct shuffle_name *entry = shuffle_names_find(table, name->stage, name->name);

    if (entry != NULL) {
        shuffle_names_remove(table, (size_t)(entry - table->items));
    }
}

static void drop_notes(struct shuffle_names *list, size_t count_max, bool has_ended)
{
    for (size_t i = list->count; i > 0 && list->count > count_max; i--) {
        const struct shuffle_name *name = &list->items[i - 1];

        if (shuffle_unfinished_is_note(name) && (name->ended != 0) == has_ended) {
            shuffle_names_remove(list, i - 1);
        }
    }
}

void shuffle_unfinished_trim_notes(struct shuffle_names *list, size_t count_max)
{
    drop_notes(list, count_max, false);
    drop_notes(list, count_max, true);
}
