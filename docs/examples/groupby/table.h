/* A hash table with linear probing, which maps keys to values of a fixed size. It grows as needed,
 * and ends the program if memory runs out. To create one, set `value_size` and zero the rest. */
#pragma once

#include <stddef.h>
#include <stdio.h>

#include "query.h"

struct table_entry {
    struct table_entry *next;
    struct key key;
    max_align_t value[]; /* The bytes of the key follow the value. */
};

struct table {
    size_t value_size;
    struct table_entry *entries; /* A list of all entries, with the newest first. */
    size_t entry_count;
    struct table_slot *slots;
    size_t slot_count; /* A power of two. At least a quarter of the slots are free. */
};

/* Returns the value of a key. A new key is copied, and its value is filled with zeros. */
void *table_value(struct table *table, struct key key);

/* Values are saved byte for byte, so they must not contain pointers. */
void table_save(const struct table *table, FILE *file);

/* Replaces the contents with the rest of a file, or empties the table if `file` is NULL. */
void table_load(struct table *table, FILE *file);
