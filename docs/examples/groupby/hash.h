/* A fast 64-bit hash for tables and checksums. It does not resist deliberate collisions. */
#pragma once

#include <stdint.h>
#include <string.h>

static inline uint64_t hash_number(uint64_t hash, uint64_t number)
{
    hash = (hash ^ number) * UINT64_C(0x9e3779b97f4a7c15);
    return hash ^ (hash >> 32);
}

/* `hash` is 0, or the result for the preceding data. */
static inline uint64_t hash_bytes(uint64_t hash, const char *data, size_t size)
{
    uint64_t word;
    size_t at = 0;

    for (; at + sizeof(word) <= size; at += sizeof(word)) {
        memcpy(&word, data + at, sizeof(word));
        hash = hash_number(hash, word);
    }
    for (word = 0; at < size; at++) {
        word = (word << 8) | (unsigned char)data[at];
    }
    return hash_number(hash_number(hash, word), size);
}
