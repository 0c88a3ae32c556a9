#include "shuffle/exactly_once/tables/unfinished.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/macros.h"

/* The stage of all traces, and the name of the trace that stands for every stage. */
#define TRACE_STAGE "_weft.dropped"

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

struct shuffle_name shuffle_unfinished_entry(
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

void shuffle_unfinished_apply(struct shuffle_names *table, const struct shuffle_names *names,
        const struct shuffle_name *note, uint64_t epoch)
{
    struct shuffle_name entry = shuffle_unfinished_entry(names, note);

    entry.began = epoch;
    if (note->ended != 0) {
        shuffle_unfinished_remove(table, &entry);
    } else if (entry.name.size > 0) {
        const struct shuffle_name *known = shuffle_names_find(table, entry.stage, entry.name);

        if (known != NULL) {
            entry.ended = known->ended; /* A tombstone lasts until its name finishes. */
        }
        shuffle_unfinished_add(table, &entry);
    }
}

static bool is_trace(const struct shuffle_name *entry)
{
    return bytes_equal_text(entry->stage, TRACE_STAGE);
}

static uint64_t traced_epoch(const struct shuffle_names *table, struct bytes stage)
{
    const struct shuffle_name *trace = shuffle_names_find(table, bytes_text(TRACE_STAGE), stage);

    return trace != NULL ? trace->began : 0;
}

uint64_t shuffle_unfinished_dropped_epoch(const struct shuffle_names *table, struct bytes stage)
{
    return MAX(traced_epoch(table, stage), traced_epoch(table, bytes_text(TRACE_STAGE)));
}

static size_t count_traces(const struct shuffle_names *table)
{
    size_t count = 0;

    for (size_t i = 0; i < table->count; i++) {
        if (is_trace(&table->items[i])) {
            count++;
        }
    }
    return count;
}

/* Returns the index of the source that a full table drops. */
static size_t find_oldest_source(const struct shuffle_names *table)
{
    uint64_t oldest_epoch = 0;
    size_t outside_jobs = 0;
    size_t oldest = table->count;

    for (size_t i = 0; i < table->count; i++) {
        if (table->items[i].began == 0 && !is_trace(&table->items[i])) {
            outside_jobs++;
        }
    }
    for (size_t i = 0; i < table->count; i++) {
        const struct shuffle_name *entry = &table->items[i];
        bool is_spared = entry->began != 0 && outside_jobs > SHUFFLE_UNFINISHED_MAX / 2;
        uint64_t epoch = MAX(entry->began, entry->ended);

        if (!is_trace(entry) && !is_spared && (oldest == table->count || epoch < oldest_epoch)) {
            oldest_epoch = epoch;
            oldest = i;
        }
    }
    return oldest;
}

/* Returns the index of the oldest trace that belongs to a single stage. There must be one. */
static size_t find_oldest_trace(const struct shuffle_names *table)
{
    size_t oldest = table->count;

    for (size_t i = 0; i < table->count; i++) {
        const struct shuffle_name *entry = &table->items[i];

        if (is_trace(entry) && !bytes_equal_text(entry->name, TRACE_STAGE) &&
                (oldest == table->count || entry->began < table->items[oldest].began)) {
            oldest = i;
        }
    }
    assert(oldest < table->count);
    return oldest;
}

/* Removes an entry, and records its epoch in the trace of its stage. */
static void drop(struct shuffle_names *table, size_t index)
{
    const struct shuffle_name trace = {.stage = bytes_text(TRACE_STAGE),
            .name = table->items[index].stage,
            .began = table->items[index].began};

    if (trace.began > traced_epoch(table, trace.name)) {
        shuffle_names_set(table, &trace);
    }
    shuffle_names_remove(table, index);
}

void shuffle_unfinished_add(struct shuffle_names *table, const struct shuffle_name *entry)
{
    shuffle_names_set(table, entry);
    if (table->count - count_traces(table) > SHUFFLE_UNFINISHED_MAX) {
        drop(table, find_oldest_source(table));
    }
    while (count_traces(table) > SHUFFLE_TRACES_MAX) {
        drop(table, find_oldest_trace(table));
    }
}

void shuffle_unfinished_add_tombstone(
        struct shuffle_names *table, const struct shuffle_name *name, uint64_t epoch)
{
    const struct shuffle_name *known = shuffle_names_find(table, name->stage, name->name);
    struct shuffle_name tombstone = {.stage = name->stage, .name = name->name, .ended = epoch};

    if (known != NULL) {
        tombstone.began = known->began;
    }
    shuffle_unfinished_add(table, &tombstone);
}

bool shuffle_unfinished_has_tombstone(
        const struct shuffle_names *table, const struct shuffle_name *name)
{
    const struct shuffle_name *entry = shuffle_names_find(table, name->stage, name->name);

    return entry != NULL && entry->ended != 0;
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
