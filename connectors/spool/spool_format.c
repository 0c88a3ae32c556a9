#include "connectors/spool/spool_format.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"

enum {
    NUMBER_BYTES = 20, /* The digits of RECORDS, and of SERIAL. */
    /* The offset at which SERIAL ends in the name of a taken file. */
    NUMBERS_END = sizeof(SPOOL_TAKEN_PREFIX) + (size_t)2 * NUMBER_BYTES,
    PLAN_ENTRY_BYTES = 3 * (NUMBER_BYTES + 1) + DIRECTORY_NAME_BYTES,
    PLAN_BYTES = SPOOL_PLAN_MAX * PLAN_ENTRY_BYTES,
};

static const char MARKER_PREFIX[] = SPOOL_SOURCE_FILE ".sending-";
static const char NEW_SOURCE_FILE[] = SPOOL_SOURCE_FILE ".new";

/* --- names --- */

struct spool_file spool_format_taken(const char *former_name, uint64_t begin, uint64_t serial)
{
    struct spool_file file = {.begin = begin, .serial = serial, .end = UINT64_MAX};

    (void)snprintf(file.name, sizeof(file.name), SPOOL_TAKEN_PREFIX "%020" PRIu64 "-%020" PRIu64,
            begin, serial);
    if (NUMBERS_END + 1 + strlen(former_name) < sizeof(file.name)) {
        file.name[NUMBERS_END] = '-';
        memcpy(file.name + NUMBERS_END + 1, former_name, strlen(former_name) + 1);
    }
    return file;
}

static bool parse_padded(struct bytes digits, uint64_t *number)
{
    while (digits.size > 1 && digits.data[0] == '0') {
        digits = bytes_skip(digits, 1);
    }
    return bytes_to_u64(digits, number);
}

bool spool_format_parse_taken(struct spool_file *file, const char *name)
{
    struct bytes rest = bytes_text(name);

    if (!bytes_starts_with(rest, bytes_text(SPOOL_TAKEN_PREFIX)) || rest.size < NUMBERS_END) {
        return false;
    }
    *file = (struct spool_file){.end = UINT64_MAX};
    (void)snprintf(file->name, sizeof(file->name), "%s", name);
    rest.size = NUMBERS_END;
    rest = bytes_skip(rest, strlen(SPOOL_TAKEN_PREFIX));
    return parse_padded(bytes_cut(&rest, '-'), &file->begin) && parse_padded(rest, &file->serial);
}

struct spool_file spool_format_renumbered(const struct spool_file *file, uint64_t begin)
{
    struct spool_file renumbered = *file;

    renumbered.begin = begin;
    (void)snprintf(renumbered.name, sizeof(renumbered.name), SPOOL_TAKEN_PREFIX "%020" PRIu64 "%s",
            begin, file->name + strlen(SPOOL_TAKEN_PREFIX) + NUMBER_BYTES);
    return renumbered;
}

const char *spool_format_former_name(const struct spool_file *file)
{
    return file->name[NUMBERS_END] == '-' ? file->name + NUMBERS_END + 1 : file->name;
}

const char *spool_format_kept(
        const struct spool_file *file, uint64_t serial, char name[static DIRECTORY_NAME_BYTES])
{
    (void)snprintf(name, DIRECTORY_NAME_BYTES, ".kept-%020" PRIu64 "-%020" PRIu64 "%s", file->begin,
            serial, file->name + NUMBERS_END);
    return name;
}

const char *spool_format_marker(uint64_t begin, char name[static DIRECTORY_NAME_BYTES])
{
    (void)snprintf(name, DIRECTORY_NAME_BYTES, "%s%" PRIu64, MARKER_PREFIX, begin);
    return name;
}

bool spool_format_parse_marker(uint64_t *begin, const char *name)
{
    return bytes_starts_with(bytes_text(name), bytes_text(MARKER_PREFIX)) &&
           bytes_to_u64(bytes_text(name + strlen(MARKER_PREFIX)), begin);
}

/* --- the plan --- */

/* Nothing relies on a plan before it is durable, so a torn plan is harmless. */
bool spool_format_store_plan(
        struct directory *d, uint64_t serial, const struct spool_candidate *files, size_t count)
{
    char *plan = xmalloc(count * PLAN_ENTRY_BYTES);
    size_t size = 0;
    int rc;

    assert(count <= SPOOL_PLAN_MAX);
    for (size_t i = 0; i < count; i++) {
        size += 1 + (size_t)snprintf(plan + size, PLAN_ENTRY_BYTES,
                            "%" PRIu64 " %" PRIu64 " %" PRIu64 " %s", serial + i,
                            files[i].status.size, files[i].status.modified_ns, files[i].name);
    }
    rc = d->ops->write(d, SPOOL_PLAN_FILE, bytes_of(plan, size));
    free(plan);
    return rc == 0 && d->ops->sync(d, SPOOL_PLAN_FILE) == 0 && d->ops->sync(d, ".") == 0;
}

/* Stores the name in `entry` if the entry has this serial number and its file is unchanged. */
static bool match_entry(struct directory *d, struct bytes entry, uint64_t serial,
        char name[static DIRECTORY_NAME_BYTES])
{
    struct file_status planned = {0};
    struct file_status found;
    uint64_t number;

    if (!bytes_to_u64(bytes_cut(&entry, ' '), &number) || number != serial ||
            !bytes_to_u64(bytes_cut(&entry, ' '), &planned.size) ||
            !bytes_to_u64(bytes_cut(&entry, ' '), &planned.modified_ns) || entry.size == 0 ||
            entry.size >= DIRECTORY_NAME_BYTES) {
        return false;
    }
    memcpy(name, entry.data, entry.size);
    name[entry.size] = '\0';
    return strchr(name, '/') == NULL && d->ops->stat(d, name, &found) == 0 &&
           directory_is_unmodified(planned, found);
}

bool spool_format_find_planned(
        struct directory *d, uint64_t serial, char name[static DIRECTORY_NAME_BYTES])
{
    uint8_t *memory = xmalloc(PLAN_BYTES);
    struct bytes plan = {.data = memory};
    bool is_found = false;

    if (d->ops->read(d, SPOOL_PLAN_FILE, memory, PLAN_BYTES, &plan.size) == 0) {
        /* A torn plan may end inside an entry. */
        while (!is_found && memchr(plan.data, '\0', plan.size) != NULL) {
            is_found = match_entry(d, bytes_cut(&plan, '\0'), serial, name);
        }
    }
    free(memory);
    return is_found;
}

/* --- the source's name --- */

int spool_format_load_source(
        struct directory *d, char source[static SHUFFLE_STAGE_MAX + 1], struct error *err)
{
    size_t size;
    int rc = d->ops->read(d, SPOOL_SOURCE_FILE, source, SHUFFLE_STAGE_MAX, &size);

    if (rc != 0) {
        return rc == ERR_NOT_FOUND ? rc : directory_fail(d, "read", SPOOL_SOURCE_FILE, err);
    }
    source[size] = '\0';
    return shuffle_wire_is_stage(bytes_text(source))
                   ? 0
                   : error_set(err, ERR_INVALID,
                             "%.300s/" SPOOL_SOURCE_FILE " does not contain a valid source name",
                             d->path);
}

/* The name is written to another file first, so that a crash cannot leave an empty one. */
int spool_format_store_source(struct directory *d, const char *source, struct error *err)
{
    int rc = d->ops->write(d, NEW_SOURCE_FILE, bytes_text(source));

    rc = rc == 0 ? d->ops->sync(d, NEW_SOURCE_FILE) : rc;
    rc = rc == 0 ? d->ops->rename(d, NEW_SOURCE_FILE, SPOOL_SOURCE_FILE) : rc;
    rc = rc == 0 ? d->ops->sync(d, ".") : rc;
    return rc == 0 ? 0
                   : error_set(err, rc,
                             "cannot write %.300s/" SPOOL_SOURCE_FILE
                             ": %s; the directory must be writable, because its files are removed "
                             "after they are sent",
                             d->path, strerror(d->error));
}
