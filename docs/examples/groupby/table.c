#define _GNU_SOURCE

#include "table.h"

#include <err.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "hash.h"

enum {
    SLOTS_MIN = 1024
};

struct table_slot {
    uint64_t hash; /* This saves reading the entries of other keys. */
    struct table_entry *entry; /* NULL if the slot is free. */
};

static void *allocate(size_t size)
{
    void *memory = calloc(1, size);

    if (memory == NULL) {
        err(1, "cannot add a key");
    }
    return memory;
}

static bool are_equal(const struct key *a, const struct key *b)
{
    return a->size == b->size && memcmp(a->data, b->data, a->size) == 0;
}

/* Returns the slot that contains the key, or else the free slot in which it belongs. */
static struct table_slot *find_slot(const struct table *table, uint64_t hash, const struct key *key)
{
    for (uint64_t i = hash;; i++) {
        struct table_slot *slot = &table->slots[i & (table->slot_count - 1)];

        if (slot->entry == NULL || (slot->hash == hash && are_equal(&slot->entry->key, key))) {
            return slot;
        }
    }
}

static void grow(struct table *table)
{
    struct table_slot *old = table->slots;
    size_t old_count = table->slot_count;

    table->slot_count = old_count == 0 ? SLOTS_MIN : 2 * old_count;
    table->slots = allocate(table->slot_count * sizeof(*old));
    for (size_t i = 0; i < old_count; i++) {
        if (old[i].entry != NULL) {
            *find_slot(table, old[i].hash, &old[i].entry->key) = old[i];
        }
    }
    free(old);
}

static struct table_entry *add_entry(struct table *table, struct key key)
{
    struct table_entry *entry = allocate(sizeof(*entry) + table->value_size + key.size);

    entry->key.data = memcpy((char *)entry->value + table->value_size, key.data, key.size);
    entry->key.size = key.size;
    entry->next = table->entries;
    table->entries = entry;
    table->entry_count++;
    return entry;
}

void *table_value(struct table *table, struct key key)
{
    uint64_t hash = hash_bytes(0, key.data, key.size);
    struct table_slot *slot;

    if (table->entry_count == table->slot_count / 4 * 3) {
        grow(table);
    }
    slot = find_slot(table, hash, &key);
    if (slot->entry == NULL) {
        *slot = (struct table_slot){hash, add_entry(table, key)};
    }
    return slot->entry->value;
}

/* --- snapshots, in which an entry consists of the size of its key, its value and its key --- */

void table_save(const struct table *table, FILE *file)
{
    for (const struct table_entry *entry = table->entries; entry != NULL; entry = entry->next) {
        fwrite_unlocked(&entry->key.size, sizeof(entry->key.size), 1, file);
        fwrite_unlocked(entry->value, table->value_size + entry->key.size, 1, file);
    }
}

static void clear(struct table *table)
{
    while (table->entries != NULL) {
        struct table_entry *entry = table->entries;

        table->entries = entry->next;
        free(entry);
    }
    free(table->slots);
    table->slots = NULL;
    table->slot_count = 0;
    table->entry_count = 0;
}

void table_load(struct table *table, FILE *file)
{
    struct key key;

    clear(table);
    while (file != NULL && fread(&key.size, sizeof(key.size), 1, file) == 1) {
        size_t size = table->value_size + key.size;
        char *saved = allocate(size);

        if (fread(saved, 1, size, file) != size) {
            errx(1, "a snapshot is damaged; delete the directory to start again");
        }
        key.data = saved + table->value_size;
        memcpy(table_value(table, key), saved, table->value_size);
        free(saved);
    }
}
