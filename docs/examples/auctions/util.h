/* Hashing, parsing and other small tools. As everywhere in this program, an error that a rollback
 * cannot repair ends the process. That is safe, because the job survives a crash at any point. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#define TICK_MS 50 /* The longest sleep, and thus the time that it takes to notice a signal. */

struct name {
    char text[288];
};

uint64_t hash_number(uint64_t bits);

/* To hash several fields, pass each result as the next seed. */
uint64_t hash_bytes(uint64_t seed, const void *data, size_t size);

/* These advance `*text` past a prefix or a decimal number, or return false if there is none. */
bool scan_text(const char **text, const char *prefix);
bool scan_number(const char **text, uint64_t *number);
bool scan_field(const char **text, uint64_t *number); /* A field is a hyphen and a number. */

struct name format_name(const char *format, ...);

/* A block is data that is followed by its checksum. Reading fails if it is short or damaged. */
void write_block(FILE *file, const void *data, size_t size);
bool read_block(FILE *file, void *data, size_t size);

/* Works like reallocarray, but never returns NULL. */
void *resize(void *array, size_t count, size_t size);

uint64_t random_id(void);
uint64_t now_ms(void);
