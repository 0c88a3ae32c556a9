#include "clients/records/spool/spool_taken_posix.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "base/files/entries_posix.h"
#include "base/files/rename_posix.h"
#include "base/xmalloc.h"

enum {
    NUMBER_BYTES = 20, /* digits of RECORDS, and of SERIAL */
    NUMBERS_END = sizeof(SPOOL_TAKEN_PREFIX) + (size_t)2 * NUMBER_BYTES,
    FILE_MODE = 0666,
};

static const char MARKER_PREFIX[] = SPOOL_SOURCE_FILE ".sending-";

/* Numbers in names have leading zeros, so that the names sort in the order of the files. */
static bool read_number(struct bytes digits, uint64_t *number)
{
    while (digits.size > 1 && digits.data[0] == '0') {
        digits = bytes_skip(digits, 1);
    }
    return bytes_to_u64(digits, number);
}

static bool parse_name(const char *name, uint64_t *begin, uint64_t *serial)
{
    struct bytes rest = bytes_text(name);

    if (!bytes_starts_with(rest, bytes_text(SPOOL_TAKEN_PREFIX)) || rest.size < NUMBERS_END) {
        return false;
    }
    rest.size = NUMBERS_END;
    rest = bytes_skip(rest, strlen(SPOOL_TAKEN_PREFIX));
    return read_number(bytes_cut(&rest, '-'), begin) && read_number(rest, serial);
}

const char *spool_taken_former_name(const struct spool_file *file)
{
    return file->name[NUMBERS_END] == '-' ? file->name + NUMBERS_END + 1 : file->name;
}

struct spool_file *spool_taken_at(const struct spool_taken *t, size_t index)
{
    assert(index < t->count);
    return &t->slots[t->first + index];
}

/* When the last slot is used, the files move to the front of an array twice their number. */
static void append(struct spool_taken *t, const char *name, uint64_t begin, uint64_t serial)
{
    struct spool_file *file;

    if (t->first + t->count == t->capacity) {
        if (t->count > 0) {
            memmove(t->slots, t->slots + t->first, t->count * sizeof(*file));
        }
        t->first = 0;
        t->capacity = 2 * t->count + 16;
        t->slots = xrealloc(t->slots, t->capacity * sizeof(*file));
    }
    file = &t->slots[t->first + t->count++];
    *file = (struct spool_file){.begin = begin, .end = UINT64_MAX, .serial = serial};
    (void)snprintf(file->name, sizeof(file->name), "%s", name);
}

static int compare_names(const void *a, const void *b)
{
    const struct spool_file *left = a;
    const struct spool_file *right = b;

    return strcmp(left->name, right->name);
}

bool spool_taken_load(struct spool_taken *t, int directory)
{
    DIR *list = entries_open(directory);
    const struct dirent *entry;
    uint64_t begin;
    uint64_t serial;
    int reason;

    assert(t->first == 0 && t->count == 0);
    if (list == NULL) {
        return false;
    }
    while ((errno = 0, entry = readdir(list)) != NULL) {
        if (parse_name(entry->d_name, &begin, &serial)) {
            append(t, entry->d_name, begin, serial);
            t->serial = serial > t->serial ? serial : t->serial;
        } else if (bytes_starts_with(bytes_text(entry->d_name), bytes_text(MARKER_PREFIX))) {
            t->has_marker =
                    bytes_to_u64(bytes_text(entry->d_name + strlen(MARKER_PREFIX)), &t->marked);
        }
    }
    reason = errno;
    (void)closedir(list);
    if (t->count > 0) {
        qsort(t->slots, t->count, sizeof(*t->slots), compare_names);
    }
    errno = reason;
    return reason == 0;
}

void spool_taken_close(struct spool_taken *t)
{
    free(t->slots);
    *t = (struct spool_taken){0};
}

bool spool_taken_push(struct spool_taken *t, int directory, const char *name, uint64_t begin)
{
    char taken[SPOOL_NAME_BYTES];

    (void)snprintf(taken, sizeof(taken), SPOOL_TAKEN_PREFIX "%020" PRIu64 "-%020" PRIu64, begin,
            t->serial + 1);
    if (NUMBERS_END + 1 + strlen(name) < sizeof(taken)) {
        taken[NUMBERS_END] = '-';
        memcpy(taken + NUMBERS_END + 1, name, strlen(name) + 1);
    }
    if (renameat(directory, name, directory, taken) != 0) {
        return false;
    }
    append(t, taken, begin, ++t->serial);
    return true;
}

void spool_taken_name_with(
        const struct spool_file *file, uint64_t begin, char name[static SPOOL_NAME_BYTES])
{
    (void)snprintf(name, SPOOL_NAME_BYTES, SPOOL_TAKEN_PREFIX "%020" PRIu64 "%s", begin,
            file->name + strlen(SPOOL_TAKEN_PREFIX) + NUMBER_BYTES);
}

bool spool_taken_renumber(struct spool_file *file, int directory, uint64_t begin)
{
    char name[SPOOL_NAME_BYTES];

    spool_taken_name_with(file, begin, name);
    if (renameat(directory, file->name, directory, name) != 0) {
        return false;
    }
    memcpy(file->name, name, sizeof(name));
    file->begin = begin;
    return true;
}

bool spool_taken_keep(
        const struct spool_file *file, int directory, char name[static SPOOL_NAME_BYTES])
{
    uint64_t serial = file->serial;

    do {
        (void)snprintf(name, SPOOL_NAME_BYTES, ".kept-%020" PRIu64 "-%020" PRIu64 "%s", file->begin,
                serial++, file->name + NUMBERS_END);
        if (rename_exclusive(directory, file->name, directory, name)) {
            return true;
        }
    } while (errno == EEXIST);
    return false;
}

static const char *marker_name(uint64_t begin, char name[static SPOOL_NAME_BYTES])
{
    (void)snprintf(name, SPOOL_NAME_BYTES, "%s%" PRIu64, MARKER_PREFIX, begin);
    return name;
}

void spool_taken_mark(struct spool_taken *t, int directory, const struct spool_file *file)
{
    char name[SPOOL_NAME_BYTES];

    if (t->has_marker && (file == NULL || file->begin != t->marked)) {
        (void)unlinkat(directory, marker_name(t->marked, name), 0);
        t->has_marker = false;
    }
    if (!t->has_marker && file != NULL) {
        int fd = openat(directory, marker_name(file->begin, name), O_WRONLY | O_CREAT | O_CLOEXEC,
                FILE_MODE);

        t->marked = file->begin;
        t->has_marker = fd >= 0;
        descriptor_close(&fd);
    }
}

uint64_t spool_taken_count_removed(const struct spool_taken *t, uint64_t committed)
{
    bool has_current_file = t->count > 0 && spool_taken_at(t, 0)->begin <= committed;

    return t->has_marker && t->marked < committed && !has_current_file ? committed - t->marked : 0;
}

void spool_taken_pop(struct spool_taken *t)
{
    assert(t->count > 0);
    t->first++;
    t->count--;
}

bool spool_taken_undo(struct spool_taken *t, int directory)
{
    const struct spool_file *file = spool_taken_at(t, t->count - 1);
    const char *name = spool_taken_former_name(file);

    if (name == file->name || !rename_exclusive(directory, file->name, directory, name)) {
        return false;
    }
    t->count--;
    t->serial--;
    return true;
}
