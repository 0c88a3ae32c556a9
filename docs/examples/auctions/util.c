#define _GNU_SOURCE
#include "util.h"

#include <err.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define HASH_MULTIPLIER 0x9e3779b97f4a7c15

/* This is the finalizer of SplitMix64. */
uint64_t hash_number(uint64_t bits)
{
    bits = (bits ^ (bits >> 30)) * 0xbf58476d1ce4e5b9;
    bits = (bits ^ (bits >> 27)) * 0x94d049bb133111eb;
    return bits ^ (bits >> 31);
}

uint64_t hash_bytes(uint64_t seed, const void *data, size_t size)
{
    const unsigned char *bytes = data;
    uint64_t hash = hash_number(seed + size);
    size_t i = 0;

    for (uint64_t word; i + sizeof(word) <= size; i += sizeof(word)) {
        memcpy(&word, bytes + i, sizeof(word));
        hash = hash * HASH_MULTIPLIER + hash_number(word);
    }
    for (; i < size; i++) {
        hash = hash_number(hash ^ bytes[i]);
    }
    return hash;
}

bool scan_text(const char **text, const char *prefix)
{
    size_t length = 0;

    for (; prefix[length] != '\0'; length++) {
        if ((*text)[length] != prefix[length]) {
            return false;
        }
    }
    *text += length;
    return true;
}

bool scan_number(const char **text, uint64_t *number)
{
    const char *digits = *text;
    uint64_t value = 0;
    size_t length = 0;

    for (; digits[length] >= '0' && digits[length] <= '9'; length++) {
        uint64_t digit = (uint64_t)(digits[length] - '0');

        if (value >= UINT64_MAX / 10 && value > (UINT64_MAX - digit) / 10) {
            return false;
        }
        value = 10 * value + digit;
    }
    *number = value;
    *text += length;
    return length > 0;
}

bool scan_field(const char **text, uint64_t *number)
{
    return scan_text(text, "-") && scan_number(text, number);
}

struct name format_name(const char *format, ...)
{
    struct name name;
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(name.text, sizeof(name.text), format, arguments);
    va_end(arguments);
    return name;
}

void write_block(FILE *file, const void *data, size_t size)
{
    uint64_t checksum = hash_bytes(1, data, size);

    if (size > 0) {
        fwrite(data, 1, size, file);
    }
    fwrite(&checksum, sizeof(checksum), 1, file);
}

bool read_block(FILE *file, void *data, size_t size)
{
    uint64_t checksum;

    return fread(data, 1, size, file) == size && fread(&checksum, sizeof(checksum), 1, file) == 1 &&
           checksum == hash_bytes(1, data, size);
}

void *resize(void *array, size_t count, size_t size)
{
    array = reallocarray(array, count > 0 ? count : 1, size);
    if (array == NULL) {
        errx(1, "out of memory");
    }
    return array;
}

uint64_t random_id(void)
{
    uint64_t id;

    if (getentropy(&id, sizeof(id)) != 0) {
        err(1, "cannot get a random number");
    }
    return id;
}

uint64_t now_ms(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}
